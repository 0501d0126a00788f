//! Bugs planted in the metadata plane, each of which an oracle has to catch.
//!
//! Debug builds have a switch for each bug (`catalog/src/planted.rs`). It acts on the whole process, so this is a
//! program of its own.

#![allow(clippy::wildcard_enum_match_arm, reason = "what a bug makes of an answer is not foreseen")]

#[cfg(test)]
mod planted_bugs {
    mod log;
    mod nodes;
    mod oracles;
    mod seeds;
    mod state;
    mod table;
}
