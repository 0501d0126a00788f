//! Background work of a node: repair, scrub, garbage collection, lifecycle rules and the rest.
//!
//! [`runner`] is the one engine, and [`all`] lists the jobs that it runs. To add one, implement [`runner::Job`] in
//! a file of its own, give it a [`runner::Spec`], and add that to the list and to `docs/operations/background.md`.

mod abandoned;
pub mod all;
pub mod backup_grace;
mod bucket_cleanup;
pub mod cluster;
pub mod context;
pub mod copies;
mod drive_reconcile;
mod drive_upgrade;
mod drive_watch;
mod events;
mod fences;
mod garbage;
pub mod history;
mod host;
mod import;
mod keys;
mod ldap_binding;
mod levels;
pub mod lifecycle;
mod log_delivery;
mod metadata_copy;
mod metrics;
mod monitor;
mod more_groups;
mod move_scan;
mod older_maps;
pub mod orphans;
mod packed;
pub mod pauses;
mod placement;
mod policies;
mod progress;
pub mod ranges;
mod reconcile;
mod records;
pub mod repair;
mod replication;
mod restored;
pub mod restripe;
pub mod rewrap;
pub mod runner;
mod samples;
mod scrub;
mod scrub_file;
mod sharing;
mod site;
pub mod sizes;
pub mod totals;
mod transfer_work;
mod transfers;
mod verify;
pub mod waiting_rules;
pub mod work;
