//! The job `history-limits`: adds up the history in all groups, tells each bucket whether it is full, and all nodes the totals.

use super::{
    budgets::{Counted, decide},
    scan::{DEADLINE, INTERVAL, pause, summaries},
    upkeep,
};
use crate::{
    context::Context,
    pauses,
    runner::{Batch, Job, JobError, Pause, Pausing, Scope, Spec, Step, Urgency},
    tenants::{Message, broadcast},
};
use ashlar_catalog::{
    Ask, ask,
    history::{Budget, HistoryCommand, NewSnapshot, Summary},
    query::BucketRow,
};
use ashlar_member::cluster::hold::Hold;
use ashlar_types::{
    BucketId, Feature,
    history::BucketRef,
    service::{BucketInfo, Quota},
};
use futures_util::{StreamExt, stream};
use std::{collections::BTreeMap, time::Duration};

const AT_ONCE: usize = 32;
/// Between two counts while no bucket has history.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "adds up the history of buckets over all metadata groups, and enforces its limits";
    Spec {
        pausing: Pausing::Never,
        retry_max: IDLE_INTERVAL,
        ..Spec::new("history-limits", purpose, "buckets", Scope::SystemLeader, |_, _, _| Limits::default())
    }
}

#[derive(Default)]
struct Limits {
    /// The last count found no history, and all nodes know that.
    is_idle: bool,
}

/// The answers of all groups.
#[derive(Default)]
struct Survey {
    bytes: BTreeMap<BucketId, u64>,
    homes: BTreeMap<BucketId, Summary>,
    failure: Option<String>,
}

impl Job<Context> for Limits {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        if !context.has(Feature::History) {
            return Ok(Step::Idle { again: INTERVAL });
        }
        let survey = Survey::take(context).await;
        if survey.bytes.is_empty() && self.is_idle {
            return Ok(Step::Passed { again: IDLE_INTERVAL });
        }
        let mut rows = context.member.system_query(ask::BucketRows).await?;
        let again = INTERVAL + pause(rows.len());
        let unsettled = Vec::from_iter(
            rows.iter()
                .filter(|row| survey.homes.get(&row.info.id).is_none_or(|home| home.deleted.is_none()))
                .filter_map(|row| row.deletion().map(|deletion| (deletion, row.info.clone()))),
        );
        rows.retain(|row| survey.homes.contains_key(&row.info.id));
        let mut buckets = survey.count(context, &rows).await?;
        let earlier = survey.failure.as_ref().map(|_| context.bucket_history().unwrap_or_default());
        let totals = decide(&mut buckets, earlier.as_deref());
        let (_, missing) = broadcast::<()>(context, &Message::History(totals)).await;
        let budgets = rows.into_iter().zip(buckets).map(|(row, bucket)| (row.info, bucket.budget));
        let changed =
            Vec::from_iter(budgets.filter(|(info, budget)| survey.homes[&info.id].budget != *budget));
        self.is_idle = false;
        if let Some(failure) = set_budgets(context, changed, batch).await.or(survey.failure.clone()) {
            return Err(failure.into());
        }
        self.is_idle = survey.bytes.is_empty() && unsettled.is_empty() && missing.is_empty();
        survey.keep_locked_schedules(context).await?;
        for (deletion, info) in unsettled {
            if context.member.restore_hold() == Hold::No && !context.member.is_held().await {
                context.gateway.buckets.reconcile_deleted(&info, deletion).await?;
            }
        }
        Ok(Step::Passed { again })
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Prompt
    }
}

impl Survey {
    async fn take(context: &Context) -> Self {
        let asking = stream::iter(context.gateway.bucket_groups())
            .map(|group| async move { (group, summaries(context, group).await) });
        let (mut answers, mut survey) = (asking.buffer_unordered(AT_ONCE).boxed(), Self::default());
        while let Some((group, answer)) = answers.next().await {
            if let Err(error) = &answer {
                survey.failure = Some(format!("cannot count the history in group {group}: {error}"));
            }
            for summary in answer.unwrap_or_default() {
                *survey.bytes.entry(summary.info.id).or_default() += summary.usage.bytes();
                survey.homes.extend((summary.info.group == group).then_some((summary.info.id, summary)));
            }
        }
        survey
    }

    /// While an operator has paused the job `history`, because that must not end a schedule sooner than the lock allows.
    async fn keep_locked_schedules(&self, context: &Context) -> Result<(), JobError> {
        if !matches!(pauses::of(context, &upkeep::spec()), Pause::Until(_)) {
            return Ok(());
        }
        let now = context.member.env.clock.wall();
        let due = self
            .homes
            .values()
            .filter(|home| home.is_locked && home.next_snapshot.is_some_and(|due| due <= now));
        for home in Vec::from_iter(due) {
            context
                .gateway
                .buckets
                .tell_home(&home.info, HistoryCommand::Snapshot(NewSnapshot::Scheduled))
                .await?;
        }
        Ok(())
    }

    /// One for each row, whose home must have answered.
    async fn count(&self, context: &Context, rows: &[BucketRow]) -> Result<Vec<Counted>, JobError> {
        let (mut quotas, mut buckets) = (BTreeMap::new(), Vec::new());
        for row in rows {
            let BucketInfo { id, name, owner, .. } = &row.info;
            if !quotas.contains_key(owner) {
                let limits =
                    context.member.metadata.ask_local(ask::Limits { user: owner.clone() }, DEADLINE).await?;
                quotas.insert(owner, Quota::of(&limits).bytes);
            }
            let Summary { limit, bucket_quota, budget, next_request, .. } = self.homes[id];
            buckets.push(Counted {
                bucket: if row.deletion().is_some() {
                    BucketRef::Id(*id)
                } else {
                    BucketRef::Name(name.clone())
                },
                owner: owner.clone(),
                bytes: self.bytes[id],
                limit,
                bucket_quota,
                next_request,
                budget: Budget { owner_quota: quotas[owner], ..budget },
            });
        }
        Ok(buckets)
    }
}

/// Leaves to the next pass what it has not begun in some seconds. Returns the last failure.
async fn set_budgets(
    context: &Context,
    changed: Vec<(BucketInfo, Budget)>,
    batch: &mut Batch,
) -> Option<String> {
    let (end, mut failure) = (context.now() + DEADLINE, None);
    let setting = stream::iter(changed.into_iter().take_while(|_| context.now() < end)).map(
        |(info, budget)| async move {
            (context.gateway.buckets.tell_home(&info, HistoryCommand::SetBudget(budget)).await, info.name)
        },
    );
    let mut results = setting.buffer_unordered(AT_ONCE).boxed();
    while let Some((result, name)) = results.next().await {
        match result {
            Ok(_) => batch.done += 1,
            Err(error) => failure = Some(format!("bucket {name}: {error}")),
        }
    }
    failure
}
