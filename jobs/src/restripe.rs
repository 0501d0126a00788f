//! Re-striping: the leader of each group walks the placement groups of closed profiles, and has all nodes re-encode the
//! versions that it finds. Passes repeat until nothing is left; `retire` then removes the profile.
//!
//! Old copies stay for backups, so `room` limits how far a pass goes before it waits.

pub(crate) mod retire;
pub mod room;

use crate::{
    context::Context,
    packed::{pack, unpack},
    runner::{Backlog, Batch, Job, JobError, Record, Schedule, Scope, Spec, Step},
    sharing::{Rows, share, workers},
};
use ashlar_catalog::{
    Ask, ask,
    command::{Transfer, Walk},
    query::RestripePage,
};
use ashlar_placement::ClusterMap;
use ashlar_types::{GroupId, PgId};
use room::SpaceEstimate;
use std::time::Duration;

pub const NAME: &str = "restripe";
const INTERVAL: Duration = Duration::from_secs(2);
const DEADLINE: Duration = Duration::from_secs(10);
/// Chunks of one step for each node, and at most.
const PAGE: u32 = 64;
const PAGE_MAX: u32 = 4096;
const QUERY_PGS: usize = 512;
/// A pass that re-encoded nothing waits so many times its duration: it may have walked millions of old copies.
const RESCAN_FACTOR: u32 = 10;

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "re-encodes existing objects after `ashlar cluster restripe`";
    let make = |_: &Context, group, record: &Record| Restripe {
        group: GroupId(group),
        at: unpack(&record.position),
        page: None,
        pass: Pass::default(),
        stalled: None,
    };
    Spec {
        schedule: Schedule::OnRequest,
        retry_max: Duration::from_secs(10),
        // One object can have terabytes.
        step_max: Duration::from_secs(24 * 3600),
        ..Spec::new(NAME, purpose, "bytes", Scope::LedGroup, make)
    }
}

struct Restripe {
    group: GroupId,
    at: Walk,
    /// The versions after `at` that are not done yet, and the position after them.
    page: Option<(Vec<Transfer>, Walk)>,
    pass: Pass,
    /// After a pass that achieved nothing: until when the next waits, and why objects are left.
    stalled: Option<(Duration, Option<String>)>,
}

#[derive(Default)]
struct Pass {
    took: Duration,
    bytes: u64,
    obstacle: Option<String>,
    has_failed: bool,
}

/// The placement groups of closed profiles, beginning with this one.
fn closed_pgs(map: &ClusterMap, from: PgId) -> impl Iterator<Item = PgId> {
    map.pgs.range(from..).filter(|(_, pg)| map.is_closed(pg.profile)).map(|(id, _)| *id)
}

impl Restripe {
    /// `None`: there is no room for more old copies.
    async fn next_page(
        &mut self,
        context: &Context,
        nodes: usize,
    ) -> Result<Option<(Vec<Transfer>, Walk)>, JobError> {
        let (member, map) = (&context.member, context.member.map.borrow().clone());
        let (first, after) = match self.at {
            Walk::At { pg, after } => (pg, after),
            Walk::Begin | Walk::Ended => (PgId(0), None),
        };
        let mut pgs: Vec<PgId> = closed_pgs(&map, first).take(QUERY_PGS + 1).collect();
        let later = pgs.get(QUERY_PGS).map_or(Walk::Ended, |&pg| Walk::At { pg, after: None });
        pgs.truncate(QUERY_PGS);
        if pgs.is_empty() {
            return Ok(Some((Vec::new(), Walk::Ended)));
        }
        let Some(sizes) = context.sizes() else { return Ok(None) };
        let old = member.metadata.ask(self.group, ask::OldCopies, DEADLINE).await?;
        let bytes = SpaceEstimate::of(member, &map, &sizes).allowance(&map, &sizes, self.group, &old);
        if bytes == 0 {
            return Ok(None);
        }
        let limit = u32::try_from(nodes).map_or(PAGE_MAX, |nodes| PAGE_MAX.min(PAGE.saturating_mul(nodes)));
        let after = after.filter(|_| pgs.first() == Some(&first));
        let RestripePage { versions, temporary, next } =
            member.metadata.ask(self.group, ask::Restripes { pgs, after, limit, bytes }, DEADLINE).await?;
        if let Some(row) = temporary {
            let bucket = member.metadata.ask_local(ask::BucketById { bucket: row.bucket }, DEADLINE).await?;
            self.pass.obstacle.get_or_insert(format!(
                "unfinished uploads or restored copies still use the old profile, such as {}/{}; \
                 complete or abort the uploads, or wait until the copies expire",
                bucket.map_or_else(|| "a deleted bucket".to_owned(), |bucket| bucket.info.name.to_string()),
                row.key
            ));
        }
        Ok(Some((versions, if next == Walk::Ended { later } else { next })))
    }

    fn left(&self, context: &Context) -> u64 {
        let map = context.member.map.borrow().clone();
        context.sizes().and_then(|sizes| Some(room::left(&map, sizes.groups.get(&self.group)?))).unwrap_or(0)
    }
}

impl Job<Context> for Restripe {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let (began, nodes) = (context.now(), workers(&context.member));
        if let Some((_, obstacle)) =
            self.stalled.clone().filter(|(until, _)| began < *until && !batch.is_requested)
        {
            return obstacle.map_or(Ok(Step::Passed { again: INTERVAL }), |obstacle| Err(obstacle.into()));
        }
        let map = context.member.map.borrow().clone();
        if let Some(obstacle) = room::unsafe_place(&context.member, &map).filter(|_| self.left(context) > 0) {
            return Err(obstacle.into());
        }
        if self.page.is_none() {
            self.page = self.next_page(context, nodes.len()).await?;
        }
        let Some((mut versions, next)) = self.page.take() else { return Ok(Step::Idle { again: INTERVAL }) };
        let in_turn = nodes.into_iter().cycle().zip(versions.clone()).collect();
        let shared = share(context, self.group, in_turn, Rows::Transfers).await;
        batch.done = shared.written_bytes;
        self.pass.bytes += shared.written_bytes;
        self.pass.took += context.now().saturating_sub(began);
        let mut more = Ok(Step::More);
        if let Some(failure) = shared.failure {
            let obstacle = format!("some objects cannot be re-encoded: {failure}");
            // A pass takes weeks, so its first failure is reported at once. Reporting each would slow it down.
            if !self.pass.has_failed {
                more = Err(obstacle.clone().into());
            }
            (self.pass.obstacle, self.pass.has_failed) = (Some(obstacle), true);
        }
        if let Some(left) = shared.first_left {
            self.page = Some((versions.split_off(left), next));
            return more;
        }
        if next != Walk::Ended {
            self.at = next;
            return more;
        }
        self.at = Walk::Begin;
        let Pass { took, bytes, obstacle, has_failed } = std::mem::take(&mut self.pass);
        if bytes > 0 {
            tracing::info!(group = %self.group, bytes, "objects were re-striped");
            self.stalled = None;
        } else {
            // A single failed pass may have waited for a node that has just gone down.
            let pause =
                if has_failed && self.stalled.is_none() { Duration::ZERO } else { took * RESCAN_FACTOR };
            self.stalled = Some((context.now() + pause, obstacle.clone()));
        }
        let obstacle = obstacle.filter(|_| bytes == 0 || has_failed);
        obstacle.map_or(Ok(Step::Passed { again: INTERVAL }), |obstacle| Err(obstacle.into()))
    }

    fn backlog(&self, context: &Context) -> Backlog {
        Backlog::exactly(self.left(context))
    }

    fn is_triggered(&mut self, context: &Context) -> bool {
        self.left(context) > 0
    }

    fn position(&self) -> serde_json::Value {
        pack(&self.at)
    }
}
