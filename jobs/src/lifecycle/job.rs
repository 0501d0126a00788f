//! The lifecycle job: reads the rules of all buckets, and gives those whose groups this node leads a step each in turn.

use super::{
    DEADLINE, DOCUMENT,
    bucket::{BucketPass, OUTDATED, Settled},
    plan,
};
use crate::{
    context::Context,
    runner::{Backlog, Batch, Job, JobError, Pacing, Scope, Spec, Step},
    waiting_rules::{NAMED_MAX, Waiting},
};
use ashlar_catalog::{Ask, ask, query::BucketPhase};
use ashlar_datapath::{NOT_OWNER, query_error};
use ashlar_member::config::Times;
use ashlar_s3api::expiry::ExpiryRules;
use ashlar_types::{BucketId, Feature, GroupId, ObjectError, Revision, Timestamp, service::BucketInfo};
use metrics::histogram;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

/// Between two passes, if days are real.
const INTERVAL_MAX: Duration = Duration::from_secs(60);

fn interval(times: &Times) -> Duration {
    times.calendar().step().min(INTERVAL_MAX)
}

pub(crate) fn spec(times: &Times) -> Spec<Context> {
    let purpose = "expires objects, aborts old uploads and starts transitions, as the rules of buckets say";
    Spec {
        pacing: Pacing::Share,
        retry_max: interval(times),
        ..Spec::new("lifecycle", purpose, "objects", Scope::Node, |_, _, _| Lifecycle::default())
    }
}

#[derive(Default)]
struct Lifecycle {
    rules: BTreeMap<BucketId, (Revision, Option<Arc<ExpiryRules>>)>,
    /// What was done for buckets since this node leads their groups.
    settled: BTreeMap<BucketId, BTreeMap<GroupId, Settled>>,
    /// Counts of what waiting rules would delete, with the day on which each was begun.
    counts: BTreeMap<BucketId, (Timestamp, Waiting)>,
    pass: Option<Pass>,
}

struct Pass {
    /// By the monotonic clock.
    began: Duration,
    buckets: VecDeque<BucketPass>,
    failure: Option<String>,
}

impl Job<Context> for Lifecycle {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let again = interval(&context.member.times);
        if !context.has(Feature::Lifecycle) {
            return Ok(Step::Idle { again });
        }
        let mut pass = match self.pass.take() {
            Some(pass) => pass,
            None => self.begin(context).await?,
        };
        if let Some(mut bucket) = pass.buckets.pop_front() {
            let settled =
                self.settled.entry(bucket.info.id).or_default().entry(bucket.info.group).or_default();
            match bucket.step(context, settled, batch).await {
                Ok(true) => pass.buckets.push_back(bucket),
                Ok(false) => bucket.log(),
                // The next pass follows the new rules, or the new leader does.
                Err(OUTDATED | NOT_OWNER | ObjectError::NoSuchBucket) => bucket.log(),
                Err(error) => pass.failure = Some(format!("bucket {}: {error}", bucket.info.name)),
            }
        }
        if !pass.buckets.is_empty() {
            self.pass = Some(pass);
            return Ok(Step::More);
        }
        histogram!("lifecycle_pass_seconds", "node" => context.member.identity.node.to_string())
            .record(context.now().saturating_sub(pass.began).as_secs_f64());
        pass.failure.map_or(Ok(Step::Passed { again }), |failure| Err(failure.into()))
    }

    /// What is due is found page by page, so only its beginning is known.
    fn backlog(&self, _: &Context) -> Backlog {
        let buckets = || self.pass.iter().flat_map(|pass| &pass.buckets);
        let oldest = buckets().filter_map(|bucket| bucket.due_since).min();
        Backlog {
            oldest,
            ..Backlog::at_least(buckets().filter(|bucket| bucket.due_since.is_some()).count() as u64)
        }
    }
}

impl Lifecycle {
    async fn begin(&mut self, context: &Context) -> Result<Pass, ObjectError> {
        let mut pass = Pass { began: context.now(), buckets: VecDeque::new(), failure: None };
        let rows = context.member.metadata.ask_local(ask::BucketRows, DEADLINE).await.map_err(query_error)?;
        let buckets: Vec<BucketInfo> =
            rows.into_iter().filter(|row| row.phase == BucketPhase::Active).map(|row| row.info).collect();
        let ids: BTreeSet<BucketId> = buckets.iter().map(|info| info.id).collect();
        self.rules.retain(|bucket, _| ids.contains(bucket));
        self.counts.retain(|bucket, _| ids.contains(bucket));
        self.settled.retain(|bucket, _| ids.contains(bucket));
        let (mut waiting, mut shares) = (Vec::new(), BTreeMap::<BucketId, BTreeSet<GroupId>>::new());
        for group in context.led_groups() {
            for bucket in context.split_buckets(group)? {
                shares.entry(bucket.id).or_default().insert(group);
            }
        }
        for info in buckets {
            let rules = self.rules(context, &info).await?;
            if rules.as_ref().is_some_and(|rules| !rules.are_in_force()) {
                let is_named = waiting.len() < NAMED_MAX;
                waiting.push(if is_named { self.count(context, &info).await } else { Waiting::default() });
            }
            let mut led = shares.remove(&info.id).unwrap_or_default();
            led.extend(context.member.leads(info.group).then_some(info.group));
            if led.is_empty() {
                self.settled.remove(&info.id);
                continue;
            }
            let settled = self.settled.entry(info.id).or_default();
            settled.retain(|group, _| led.contains(group));
            let rules = rules.filter(|rules| rules.are_in_force());
            for group in led {
                pass.buckets.extend(BucketPass::new(
                    &info,
                    group,
                    rules.clone(),
                    settled.entry(group).or_default(),
                ));
            }
        }
        context.waiting_rules.set(waiting);
        Ok(pass)
    }

    /// Continues counting for a second at most. A complete count holds until more can be due.
    async fn count(&mut self, context: &Context, info: &BucketInfo) -> Waiting {
        let today = context.member.times.calendar().latest(context.member.env.clock.wall());
        let known = self.counts.remove(&info.id).filter(|(day, count)| *day == today || count.next.is_some());
        let begun =
            || Waiting { bucket: info.name.to_string(), next: Some(String::new()), ..Waiting::default() };
        let (day, mut count) = known.unwrap_or_else(|| (today, begun()));
        if let Some(after) = count.next.clone()
            && let Ok(page) = plan(context, &info.name, after, "").await
        {
            count.versions += page.versions;
            count.bytes += page.bytes;
            count.next = Some(page.next).filter(|next| !next.is_empty());
        }
        self.counts.insert(info.id, (day, count.clone()));
        count
    }

    async fn rules(
        &mut self,
        context: &Context,
        info: &BucketInfo,
    ) -> Result<Option<Arc<ExpiryRules>>, ObjectError> {
        if info.settings == Revision(0) {
            return Ok(None);
        }
        if let Some((revision, rules)) = self.rules.get(&info.id)
            && *revision == info.settings
        {
            return Ok(rules.clone());
        }
        let settings = context.gateway.buckets.settings(info.id).await?;
        let document = settings.documents.get(DOCUMENT);
        let rules = document.and_then(|text| {
            let rules = ExpiryRules::of(text);
            if rules.is_none() {
                tracing::error!(bucket = %info.name, "cannot read the lifecycle rules of a bucket, so they are not applied; set them again");
            }
            rules.map(Arc::new)
        });
        self.settled.remove(&info.id);
        self.rules.insert(info.id, (settings.revision, rules.clone()));
        Ok(rules)
    }
}
