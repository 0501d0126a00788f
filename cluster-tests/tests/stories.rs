//! Stories of a cluster of real processes that `cargo test` runs. They take turns: one cluster at a time.
//!
//! `ASHLAR_SEED=N` chooses another run, `ASHLAR_BIN=PATH` another binary.
#![allow(
    clippy::disallowed_methods,
    reason = "real processes run in real time: there is no simulated clock here"
)]

mod stories {
    pub(crate) mod anywhere;
    pub(crate) mod configuration;
    pub(crate) mod dead_nodes;
    pub(crate) mod dev;
    pub(crate) mod expired;
    pub(crate) mod flipped_bytes;
    pub(crate) mod habits;
    pub(crate) mod keys;
    pub(crate) mod missing_drive;
    pub(crate) mod released;
    pub(crate) mod settings;
    pub(crate) mod total_kill;
    pub(crate) mod tree;
}

ashlar_cluster_tests::stories! {
    a_tree_of_files_comes_back_bit_for_bit: tree,
    two_dead_nodes_do_not_stop_reads_or_writes: dead_nodes,
    flipped_bytes_in_shards_are_read_around: flipped_bytes,
    everything_acknowledged_survives_killing_all_six: total_kill,
    bad_configuration_and_foreign_drives_are_refused: configuration,
    dev_survives_a_restart: dev,
    rules_delete_what_is_over: expired,
    a_store_changes_its_keys: keys,
    released_stores_open: released,
    a_node_without_one_of_its_drives_reads_and_writes: missing_drive,
    a_setting_is_changed_while_the_cluster_runs: settings,
    an_operator_is_anywhere: anywhere,
    commands_typed_from_habit_work: habits,
}
