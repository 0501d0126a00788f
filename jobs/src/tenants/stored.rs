//! Samples the sizes of all buckets, for the usage rows and the metrics. The leader of group 0 does it.

use crate::{
    context::Context,
    runner::JobError,
    tenant_state::{Gauge, Sampler},
};
use ashlar_catalog::{
    command::SystemCommand,
    ranges::Usage,
    tenants::{USAGE_PAGE, Used, UsedBy},
};
use ashlar_runtime::sync::lock;
use ashlar_s3api::tenants::activity::SERIES_MAX;
use ashlar_types::{
    Feature, GroupId,
    service::{BucketInfo, Quota},
};
use std::{collections::BTreeMap, time::Duration};

/// The pause after a pass, in multiples of its duration.
const PAUSE_FACTOR: u32 = 50;
const PAUSE_MAX: Duration = Duration::from_hours(1);

impl Gauge {
    fn new(name: String, used: Usage, quota: Quota) -> Self {
        let limits = [(used.bytes, quota.bytes), (used.objects, quota.objects)];
        let ratios = limits
            .into_iter()
            .filter_map(|(used, max)| Some(used as f64 / max.filter(|max| *max > 0)? as f64));
        Self { name, used, ratio: ratios.reduce(f64::max) }
    }
}

/// Keeps the fullest and the largest.
fn shorten(gauges: &mut Vec<Gauge>) {
    gauges.sort_by(|a, b| b.ratio.unwrap_or(-1.0).total_cmp(&a.ratio.unwrap_or(-1.0)));
    let fullest = gauges.iter().take(SERIES_MAX / 2).filter(|gauge| gauge.ratio.is_some()).count();
    gauges[fullest..].sort_by_key(|gauge| std::cmp::Reverse(gauge.used.bytes));
    gauges.truncate(SERIES_MAX);
}

impl Sampler {
    /// Stores the sizes that have changed, and returns all with their owners.
    async fn page(
        &mut self,
        context: &Context,
        buckets: Vec<BucketInfo>,
    ) -> Result<Vec<(String, Gauge)>, JobError> {
        let (mut rows, mut sampled) = (Vec::new(), Vec::new());
        for (stats, bucket) in context.member.store.bucket_stats(&buckets).await.into_iter().zip(buckets) {
            let Some(stats) = stats else {
                self.unanswered += 1;
                continue;
            };
            let (by, stored) =
                (UsedBy::new(&bucket.owner, bucket.name.as_str()), Usage::from(stats.counters));
            if stored.minus(self.stored.get(&by).copied().unwrap_or_default()) != Usage::default() {
                rows.push((by, Used { stored, ..Used::default() }));
            }
            sampled.push((bucket.owner, Gauge::new(bucket.name.to_string(), stored, stats.quota)));
        }
        if !rows.is_empty() {
            context
                .member
                .system(SystemCommand::AddUsage(context.member.env.clock.wall(), rows.clone()))
                .await?;
            self.stored.extend(rows.into_iter().map(|(by, used)| (by, used.stored)));
        }
        Ok(sampled)
    }
}

/// Samples at once, unless there are too many buckets for a caller who waits.
#[ashlar_runtime::boxed]
pub async fn sample_few(context: &Context) -> Result<(), JobError> {
    let buckets = context.gateway.buckets.list_all("", "", USAGE_PAGE).await?;
    if buckets.len() == USAGE_PAGE {
        return Err("there are too many buckets to sample them now".into());
    }
    let mut sampler = Sampler::default();
    sampler.page(context, buckets).await?;
    if sampler.unanswered == 0 {
        Ok(())
    } else {
        Err("the metadata groups of some buckets do not answer".into())
    }
}

pub(super) async fn sample_if_due(context: &Context, is_requested: bool) -> Result<(), JobError> {
    let (sampler, began) = (&mut *context.tenants.sampler.lock().await, context.now());
    if !context.has(Feature::Tenants) || !context.member.leads(GroupId::SYSTEM) {
        (*sampler, *lock(&context.tenants.gauges)) = Default::default();
        return Ok(());
    } else if began < sampler.next && !is_requested {
        return Ok(());
    }
    let day = context.member.env.clock.wall().day();
    if sampler.day != day {
        *sampler = Sampler { day, ..Sampler::default() };
    }
    let (mut after, mut owners, mut buckets, mut users) =
        (String::new(), BTreeMap::new(), Vec::new(), Vec::new());
    loop {
        let page = context.gateway.buckets.list_all("", &after, USAGE_PAGE).await?;
        let Some(last) = page.last() else { break };
        after = last.name.to_string();
        for (owner, gauge) in sampler.page(context, page).await? {
            let sum: &mut Usage = owners.entry(owner).or_default();
            *sum = sum.plus(gauge.used);
            buckets.push(gauge);
        }
        shorten(&mut buckets);
    }
    for (owner, used) in owners {
        let quota = Quota::of(&*context.member.store.user_limits(&owner).await);
        users.push(Gauge::new(owner, used, quota));
    }
    shorten(&mut users);
    users.shrink_to_fit();
    let (is_complete, gauges) =
        (std::mem::take(&mut sampler.unanswered) == 0, &mut *lock(&context.tenants.gauges));
    // An incomplete sum would clear the alert for a full quota.
    let is_kept = !is_complete
        && context
            .groups()
            .into_iter()
            .any(|group| !context.member.router.direct().has_answered_lately(group));
    if !is_kept {
        *gauges = [users, buckets];
    }
    sampler.next = began + PAUSE_MAX.min((context.now() - began) * PAUSE_FACTOR);
    Ok(())
}
