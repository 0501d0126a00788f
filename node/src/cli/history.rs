//! The commands of bucket history, and the wording that they share. Times are printed in UTC.

mod changes;
mod follow;
mod job;
mod recover;
mod settings;
mod snapshot;

pub(super) use changes::Deleted;
pub(super) use job::{Purge, Rollback, Undelete};
pub(super) use recover::{Recover, deleted_bytes, list_deleted};
pub(super) use settings::History;
pub(super) use snapshot::Snapshot;

use ashlar_member::{cluster::settings::duration::show_duration, text::counted};
use ashlar_proto::admin as wire;
use ashlar_types::Timestamp;
use std::time::Duration;

fn time(ms: u64) -> String {
    Timestamp(ms).rfc3339()
}

fn duration(ms: u64) -> String {
    show_duration(Duration::from_millis(ms))
}

fn count(number: u64, word: &str) -> String {
    format!("{number} {}", counted(number.try_into().unwrap_or(usize::MAX), word))
}

fn schedule(history: &wire::BucketHistory) -> String {
    history
        .schedule
        .map_or("none".into(), |set| format!("every {}, keep {}", duration(set.every_ms), set.keep))
}

fn recoverable(until_ms: Option<u64>) -> String {
    until_ms.map_or("while it has snapshots".into(), |until| format!("until {}", time(until)))
}

fn print_delayed(bucket: &str, request: &wire::DelayedEdit) {
    eprintln!("not done yet: the lock delays this until {}: {}", time(request.due_ms), request.what);
    eprintln!("to cancel it: ashlar bucket history {bucket} --cancel {}", request.id);
}
