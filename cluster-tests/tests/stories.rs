//! The story of the first tier, which `cargo test` runs. `ASHLAR_SEED=N` chooses another run, `ASHLAR_BIN=PATH` another
//! binary.
#![allow(
    clippy::disallowed_methods,
    reason = "real processes run in real time: there is no simulated clock here"
)]

mod stories {
    pub(crate) mod dev;
}

ashlar_cluster_tests::stories! {
    mod light: Light;
    dev_survives_a_restart: dev,
}
