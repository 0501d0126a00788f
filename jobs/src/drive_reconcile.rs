//! Reconciles single drives on request: each group's leader checks only their placement groups, and asks only them.
//!
//! A request is a setting with a random value. It stays; each group stores the values that it has dealt with.

use crate::{
    context::Context,
    packed::{pack, unpack},
    records,
    runner::{Backlog, Batch, Job, JobError, Pacing, Record, Schedule, Scope, Spec, Step, Urgency},
};
use ashlar_catalog::command::Walk;
use ashlar_member::{cluster::error::ChangeError, member::Member};
use ashlar_runtime::RngExt;
use ashlar_types::{DriveId, GroupId};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, time::Duration};

/// Followed by the drive.
const REQUEST: &str = "job/drive-reconcile/request/";
const NAME: &str = "drive-reconcile";
const AGAIN: Duration = Duration::from_secs(1);

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "checks at once that a drive that failed or had damage has all its shards";
    let make = |_: &Context, group, record: &Record| DriveReconcile {
        group: GroupId(group),
        position: unpack(&record.position),
    };
    Spec {
        schedule: Schedule::OnRequest,
        pacing: Pacing::Share,
        retry_max: AGAIN * 5,
        ..Spec::new(NAME, purpose, "chunks", Scope::LedGroup, make)
    }
}

pub(crate) async fn request(member: &Member, drive: DriveId) -> Result<(), ChangeError> {
    member.put_setting(format!("{REQUEST}{drive}"), Some(member.env.rng.u64().to_string())).await
}

/// The value of each drive's request.
type Requests = BTreeMap<DriveId, u64>;

#[derive(Default, Serialize, Deserialize)]
struct Position {
    done: Requests,
    /// The requests that the current pass serves.
    running: Requests,
    at: Walk,
}

struct DriveReconcile {
    group: GroupId,
    position: Position,
}

/// Whether the group has a request left, according to its stored position.
pub(crate) fn is_pending(context: &Context, group: GroupId) -> bool {
    let record = records::cached_setting(&context.member, NAME, group.0).unwrap_or_default();
    !DriveReconcile { group, position: unpack(&record.position) }.open_requests(context).is_empty()
}

impl DriveReconcile {
    /// The requests that this group has not dealt with, of drives that respond.
    fn open_requests(&self, context: &Context) -> Requests {
        let (member, map) = (&context.member, context.member.map.borrow().clone());
        let requests = member.upkeep.below(REQUEST).into_iter();
        requests
            .filter_map(|(drive, value)| Some((DriveId(drive.parse().ok()?), value.parse().ok()?)))
            .filter(|(drive, value)| self.position.done.get(drive) != Some(value))
            .filter(|(drive, _)| member.health.answers(&map, *drive) && !map.is_removed(*drive))
            .collect()
    }
}

impl Job<Context> for DriveReconcile {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let open = self.open_requests(context);
        let Position { done, running, at } = &mut self.position;
        // A drive that is gone, or was requested again, waits for the next pass.
        running.retain(|drive, value| open.get(drive) == Some(value));
        if running.is_empty() {
            (*running, *at) = (open, Walk::Begin);
        }
        let drives = running.keys().copied().collect();
        let (compared, next) = context.member.store.compare_drives(self.group, *at, &drives).await?;
        (batch.done, *at) = (compared.chunks, next);
        if next != Walk::Ended {
            return Ok(Step::More);
        }
        done.append(running);
        let map = context.member.map.borrow().clone();
        done.retain(|drive, _| !map.is_removed(*drive));
        Ok(Step::Passed { again: AGAIN })
    }

    /// Until it has run, nothing knows what is to be rebuilt.
    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Steady
    }

    fn backlog(&self, _: &Context) -> Backlog {
        Backlog::at_least((!self.position.running.is_empty()).into())
    }

    fn is_triggered(&mut self, context: &Context) -> bool {
        !self.open_requests(context).is_empty()
    }

    fn position(&self) -> serde_json::Value {
        pack(&self.position)
    }
}
