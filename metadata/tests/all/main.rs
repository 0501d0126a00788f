//! Tests of the Raft log, of groups and of reads.

mod groups;
mod log;
mod reads;
