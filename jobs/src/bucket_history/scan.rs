//! Finds the buckets with history in a group, and spaces the attempts for a bucket whose work fails.

use crate::{
    context::Context,
    runner::{JobError, Step},
};
use ashlar_catalog::{
    Ask, MetadataError,
    ask::{self, Question},
    history::Summary,
};
use ashlar_types::{BucketId, Feature, GroupId, ObjectError, service::BucketInfo};
use std::time::Duration;

pub(super) const INTERVAL: Duration = Duration::from_secs(1);
pub(super) const DEADLINE: Duration = Duration::from_secs(5);
const PAGE: u32 = 1000;
const RETRY_MAX: Duration = Duration::from_secs(30);

pub(super) async fn summaries(context: &Context, group: GroupId) -> Result<Vec<Summary>, MetadataError> {
    let mut all: Vec<Summary> = Vec::new();
    if !context.has(Feature::History) {
        return Ok(all);
    }
    loop {
        let from = BucketId(all.last().map_or(0, |last| last.info.id.0 + 1));
        let page = context.member.metadata.ask(group, ask::Histories { from, limit: PAGE }, DEADLINE).await?;
        let is_last = page.len() < PAGE as usize;
        all.extend(page);
        if is_last {
            return Ok(all);
        }
    }
}

/// The same for a group that this node leads. One without history costs no message.
pub(super) async fn led_summaries(context: &Context, group: GroupId) -> Result<Vec<Summary>, MetadataError> {
    let first = ask::Histories { from: BucketId(0), limit: 1 }.into();
    let local = context.member.metadata_node.tables(group).and_then(|tables| tables.query(&first).ok());
    if local.is_some_and(|answer| ask::Histories::unpack(answer).is_ok_and(|page| page.is_empty())) {
        return Ok(Vec::new());
    }
    summaries(context, group).await
}

/// The pause after a scan of so many buckets.
pub(super) fn pause(buckets: usize) -> Duration {
    INTERVAL.max(Duration::from_micros(250 * buckets as u64))
}

/// The back-off of one bucket. That of the runner would delay the group's other buckets too.
#[derive(Default)]
pub(super) struct Retry {
    pub(super) failures: u32,
    /// By the monotonic clock.
    pub(super) not_before: Duration,
    problem: Option<String>,
}

impl Retry {
    pub(super) fn failed(&mut self, bucket: &BucketInfo, error: &ObjectError, now: Duration) {
        self.not_before = now + INTERVAL.saturating_mul(2_u32.saturating_pow(self.failures)).min(RETRY_MAX);
        self.failures = self.failures.saturating_add(1);
        self.problem = Some(format!("bucket {}: {error}", bucket.name));
    }
}

/// A pass fails as long as any bucket does.
pub(super) fn end_pass<'a>(mut retries: impl Iterator<Item = &'a Retry>) -> Result<Step, JobError> {
    let problem = retries.find_map(|retry| retry.problem.clone());
    problem.map_or(Ok(Step::Passed { again: INTERVAL }), |problem| Err(problem.into()))
}
