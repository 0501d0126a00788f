//! The stories of the third tier: `.ci/release stories` runs them.
#![allow(
    clippy::disallowed_methods,
    reason = "real processes run in real time: there is no simulated clock here"
)]

mod stories {
    pub(crate) mod extended_lock;
    pub(crate) mod full;
    pub(crate) mod given_up;
    pub(crate) mod grown;
    pub(crate) mod lost_object;
    pub(crate) mod package;
    pub(crate) mod restored_twice;
    pub(crate) mod small_drive;
}

ashlar_cluster_tests::stories! {
    mod heavy: Heavy;
    a_full_store_is_emptied_and_filled_again: full,
    a_node_that_is_given_up_is_not_missed: given_up,
    a_cluster_grows_and_shrinks_under_a_writer: grown,
    a_small_drive_does_not_fill_or_stall_a_rebuild: small_drive,
}

ashlar_cluster_tests::stories! {
    mod light: Light;
    a_packed_node_installs_and_keeps_an_object: package,
    an_older_backup_is_tried_without_harming_a_newer_one: restored_twice,
    a_lost_object_is_named_and_no_command_silently_loses_more: lost_object,
    no_rule_deletes_before_a_restore_is_confirmed: extended_lock,
}
