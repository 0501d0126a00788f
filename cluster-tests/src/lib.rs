//! End-to-end scenarios (stories) that run real processes and observe them only through sockets.
//!
//! This library is the harness: it builds the `ashlar` binary, runs clusters of it in temporary directories, talks
//! to them as an operator (`ashlar ... --json`) and as a client (the AWS SDK), and keeps the records that the
//! oracles judge. The stories themselves are in `tests/stories`.
//!
//! Nothing here shares code with the product but the vocabulary of `types`, so that an oracle cannot repeat a
//! mistake of what it judges. All choices of a run come from one seed (`ASHLAR_SEED`); a failing story prints the
//! command that repeats it, though the interleaving of real processes is the machine's own.
#![allow(
    clippy::disallowed_methods,
    reason = "real processes run in real time: there is no simulated clock here"
)]

pub mod binary;
pub mod cli;
pub mod client;
pub mod cluster;
pub mod content;
pub mod dev;
pub mod device;
pub mod files;
pub mod history;
pub mod ledger;
pub mod node;
pub mod operator;
pub mod ports;
pub mod process;
pub mod proxy;
pub mod random;
pub mod released;
pub mod status;
pub mod story;
pub mod sync;
pub mod tree;
pub mod tunnel;
pub mod until;
pub mod workers;
