//! Hostile bytes from clients: signatures, bodies, forms, documents, policies and headers of any content.
//!
//! `cargo test` replays `fuzz/corpus`, which holds valid inputs and every one that was ever found, then mutates them a fixed
//! number of times; `s3api/fuzz` runs the same doors under libFuzzer for as long as one likes. `ASHLAR_FUZZ_SEED` sets
//! the seed, `ASHLAR_FUZZ_CASES` or `ASHLAR_FUZZ_SECONDS` the length of each target's run.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is its failure")]

/// The client and the model of the protocol's tests.
#[path = "protocol"]
#[allow(dead_code, reason = "some of it is for the tests of the protocol only")]
mod protocol {
    pub(crate) mod client;
    pub(crate) mod clock;
    pub(crate) mod memory;
}

use protocol::{client, clock, memory};

#[cfg(test)]
mod fuzz {
    mod archives;
    mod campaign;
    mod chunks;
    mod door;
    mod forms;
    mod mutator;
    mod policies;
    mod proxies;
    mod replicas;
    mod requests;
    mod signatures;
    mod text;
    mod world;

    mod longest;
    mod replay;
}
