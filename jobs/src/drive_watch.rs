//! Decides which of this node's drives may have lost shards, and has all groups reconcile those. From feature level 5 on.
//!
//! A drive that merely was away needs no check: what it missed has repair rows and garbage rows. One that failed, was
//! missing, had damage, rebuilt its index, or came back with an older log does.

use crate::{
    context::Context,
    drive_reconcile, records,
    runner::{Batch, Job, JobError, Pausing, Record, Scope, Spec, Step, Urgency},
};
use ashlar_proto::node::DriveCondition;
use ashlar_storage::RecoveryReport;
use ashlar_types::{DriveId, Feature};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const NAME: &str = "drive-watch";
const INTERVAL: Duration = Duration::from_secs(1);
/// Between two writes of the record for new record numbers alone. A drive that loses less is found by the weekly pass.
const STORE_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "requests a reconcile of this node's drives that failed, had damage or lost writes";
    let make = |context: &Context, _, _: &Record| {
        let stored: Seen = records::load_file(&context.member, NAME, 0).unwrap_or_default().position();
        Watch { seen: stored.clone(), stored, stored_at: None, opened: BTreeSet::new() }
    };
    Spec {
        pausing: Pausing::Never,
        retry_max: STORE_INTERVAL,
        ..Spec::new(NAME, purpose, "drives", Scope::Node, make)
    }
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Seen {
    /// By drive.
    next_records: BTreeMap<u32, u64>,
    /// Drives whose reconcile has not been requested yet.
    suspects: BTreeSet<u32>,
}

struct Watch {
    seen: Seen,
    stored: Seen,
    stored_at: Option<Duration>,
    /// Drives whose recovery has been judged.
    opened: BTreeSet<DriveId>,
}

fn may_have_lost_shards(report: &RecoveryReport, next_record_before: u64) -> bool {
    let has_damage = !report.damaged.is_empty() || !report.lost.is_empty() || report.inconsistent;
    has_damage || report.rebuilt || report.next_record < next_record_before
}

impl Job<Context> for Watch {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        if !context.has(Feature::DriveWatch) {
            return Ok(Step::Idle { again: INTERVAL });
        }
        let (member, mut working) = (&context.member, Vec::new());
        for report in member.drives.reports() {
            let store = member
                .drives
                .get(report.id)
                .ok()
                .filter(|_| report.health.condition != DriveCondition::Failed);
            let Some(store) = store else {
                self.seen.suspects.insert(report.id.0);
                continue;
            };
            let before = self.seen.next_records.insert(report.id.0, store.next_record()).unwrap_or(0);
            if self.opened.insert(report.id) && may_have_lost_shards(store.recovery(), before) {
                self.seen.suspects.insert(report.id.0);
            }
            working.push(report.id);
        }
        // First, so that a restart does not forget a suspect. A full metadata disk must not hold up the request.
        let stored = self.store(context);
        for drive in working {
            if self.seen.suspects.contains(&drive.0) {
                drive_reconcile::request(member, drive).await?;
                tracing::info!(%drive, "the drive may have lost shards; reconciling it");
                batch.done += u64::from(self.seen.suspects.remove(&drive.0));
            }
        }
        stored.map(|()| Step::Passed { again: INTERVAL })
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Prompt
    }
}

impl Watch {
    fn store(&mut self, context: &Context) -> Result<(), JobError> {
        let is_due = self.stored_at.is_none_or(|at| context.now() >= at + STORE_INTERVAL);
        if self.seen.suspects != self.stored.suspects || (is_due && self.seen != self.stored) {
            let record = Record { position: serde_json::to_value(&self.seen)?, ..Record::default() };
            records::store_file(&context.member, NAME, 0, &record)?;
            (self.stored, self.stored_at) = (self.seen.clone(), Some(context.now()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_torn_tail_is_no_loss_unless_the_log_is_shorter_than_it_was() {
        let torn = RecoveryReport { torn_tail: true, next_record: 100, ..RecoveryReport::default() };
        assert_eq!([100, 101].map(|before| may_have_lost_shards(&torn, before)), [false, true]);
        assert!(may_have_lost_shards(&RecoveryReport { rebuilt: true, ..torn }, 0));
    }
}
