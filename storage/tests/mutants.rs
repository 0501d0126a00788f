//! Bugs planted in the drive store, each of which the crash harness or a scenario has to catch.
//!
//! Debug builds have a switch for each bug (`storage/src/planted.rs`). It acts on the whole process, so this is a
//! program of its own.

#[cfg(test)]
#[path = "crash/harness.rs"]
#[allow(dead_code, reason = "some of the harness is for the crash proof alone")]
mod harness;

#[cfg(test)]
mod mutants {
    mod oracles;
    mod scenarios;
    mod table;
}
