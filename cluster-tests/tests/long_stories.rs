//! The stories of the second tier: `.ci/run` asks for them with `--test long_stories`.
#![allow(
    clippy::disallowed_methods,
    reason = "real processes run in real time: there is no simulated clock here"
)]

mod stories {
    pub(crate) mod anywhere;
    pub(crate) mod archived;
    pub(crate) mod busy;
    pub(crate) mod configuration;
    pub(crate) mod copied;
    pub(crate) mod core_dumps;
    pub(crate) mod dead_nodes;
    pub(crate) mod destroyed_drive;
    pub(crate) mod dev_again;
    pub(crate) mod escaped;
    pub(crate) mod expired;
    pub(crate) mod expiry_race;
    pub(crate) mod finalized;
    pub(crate) mod flipped_bytes;
    pub(crate) mod habits;
    pub(crate) mod idle_clients;
    pub(crate) mod jobs;
    pub(crate) mod key_rotation;
    pub(crate) mod keys;
    pub(crate) mod killed_leaders;
    pub(crate) mod long_names;
    pub(crate) mod long_read;
    pub(crate) mod lost_disk;
    pub(crate) mod lost_majority;
    pub(crate) mod margins;
    pub(crate) mod measured;
    pub(crate) mod memory;
    pub(crate) mod missing_drive;
    pub(crate) mod mistyped;
    pub(crate) mod moved_since;
    pub(crate) mod new_store;
    pub(crate) mod no_space;
    pub(crate) mod old_metadata;
    pub(crate) mod one_way;
    pub(crate) mod other_keys;
    pub(crate) mod outage;
    pub(crate) mod power_cut;
    pub(crate) mod race;
    pub(crate) mod received_backup;
    pub(crate) mod released;
    pub(crate) mod released_early;
    pub(crate) mod renumbered;
    pub(crate) mod replaced_drive;
    pub(crate) mod restored;
    pub(crate) mod returned_drive;
    pub(crate) mod rights;
    pub(crate) mod service_manager;
    pub(crate) mod settings;
    pub(crate) mod short_of_space;
    pub(crate) mod starting;
    pub(crate) mod strangers;
    pub(crate) mod suspended;
    pub(crate) mod taken_over;
    pub(crate) mod tls;
    pub(crate) mod total_kill;
    pub(crate) mod tree;
    pub(crate) mod verified;
}

ashlar_cluster_tests::stories! {
    mod heavy: Heavy;
    a_tree_of_files_comes_back_bit_for_bit: tree,
    two_dead_nodes_do_not_stop_reads_or_writes: dead_nodes,
    flipped_bytes_in_shards_are_read_around: flipped_bytes,
    everything_acknowledged_survives_killing_all_six: total_kill,
    killing_each_leader_loses_and_repeats_nothing: killed_leaders,
    suspended_leaders_wake_to_a_group_that_has_advanced: suspended,
    a_leader_cut_off_in_one_direction_is_replaced: one_way,
    five_hundred_uploads_at_once_stay_within_the_memory_limit: memory,
    idle_and_slow_clients_shut_nobody_out: idle_clients,
    a_node_without_one_of_its_drives_reads_and_writes: missing_drive,
    eight_large_uploads_at_once_keep_every_shard: busy,
    shards_missed_during_an_outage_are_repaired: outage,
}

ashlar_cluster_tests::stories! {
    mod light: Light;
    bad_configuration_and_foreign_drives_are_refused: configuration,
    rules_delete_what_has_expired: expired,
    a_store_changes_its_keys: keys,
    released_stores_open: released,
    early_released_stores_open: released_early,
    a_setting_is_changed_while_the_cluster_runs: settings,
    an_operator_is_anywhere: anywhere,
    commands_typed_from_habit_work: habits,
    jobs_are_shown_paused_and_started_through_any_node: jobs,
    finalizing_enables_features_and_converts_drives: finalized,
    a_key_is_erased_only_when_nothing_needs_it: key_rotation,
    an_aborted_process_dumps_no_core: core_dumps,
    a_rule_spares_what_changed_at_the_last_moment: expiry_race,
    a_full_store_frees_deleted_objects_but_not_a_download: short_of_space,
    control_characters_do_not_reach_the_terminal: escaped,
    no_long_name_stops_the_cluster: long_names,
    mistyped_removals_fail_and_concurrent_changes_all_count: mistyped,
    a_new_store_keeps_locks_at_once: new_store,
    a_backup_is_written_where_its_caller_sees_it: received_backup,
    a_right_gives_no_more_than_it_names: rights,
    strangers_are_refused_and_a_node_that_moved_is_found: strangers,
    a_probe_sees_a_node_start_run_and_stop: starting,
    a_download_slower_than_the_read_grace_is_whole: long_read,
    dev_starts_what_is_there: dev_again,
    cold_objects_move_to_their_drives_and_are_restored: archived,
    a_backup_finds_what_rules_have_moved_since: moved_since,
    nodes_with_other_keys_are_named: other_keys,
    metadata_from_a_backup_is_not_used: old_metadata,
    of_two_machines_with_one_identity_the_second_yields: copied,
    a_moment_without_space_for_metadata_passes: no_space,
    groups_that_lost_their_majority_recover_from_one_node: lost_majority,
    a_cluster_recovers_from_a_backup_of_its_metadata: restored,
    a_single_node_recovers_without_its_system_disk: lost_disk,
    all_nodes_get_new_addresses_at_once: renumbered,
    a_new_machine_under_a_dead_ones_address_is_not_the_dead_one: taken_over,
    a_new_certificate_is_served_without_a_restart: tls,
    the_margin_is_reported_in_nodes_where_nodes_fail: margins,
    a_destroyed_drive_is_replaced_with_one_command: destroyed_drive,
    a_lost_drive_is_replaced_while_its_node_runs: replaced_drive,
    a_restart_reconciles_nothing_and_a_drive_that_lost_writes_is_reconciled_at_once: returned_drive,
    a_decaying_drive_is_read_again_and_repaired: verified,
    acknowledged_writes_survive_a_power_cut: power_cut,
    a_store_is_measured_and_left_as_it_was: measured,
    a_service_manager_is_notified_of_the_state_of_a_node: service_manager,
}
