//! Divides rate limits among the nodes. A node reports to the others only while limited clients use it.

use super::{Message, broadcast};
use crate::{
    context::Context,
    runner::{Batch, Job, JobError, Pausing, Scope, Spec, Step, Urgency},
};
use ashlar_placement::NodeState;
use ashlar_runtime::{ClockExt, sync::lock};
use ashlar_s3api::tenants::{Kind, Tenants};
use ashlar_types::{BucketName, Feature};
use std::{sync::Arc, time::Duration};

const INTERVAL: Duration = Duration::from_millis(500);
/// The others take over the part of a node that has been silent for this long.
const REPORT_AGE_MAX: Duration = Duration::from_secs(5);
/// Keeps a report within one message. The limits beyond it apply to each node separately.
const REPORTED_MAX: usize = 10_000;

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "divides the rate limits of users and buckets among the nodes";
    let make = |context: &Context, _, _: &_| Rates { last: context.now(), has_reported: false };
    Spec { pausing: Pausing::Never, ..Spec::new("rate-limits", purpose, "limits", Scope::Node, make) }
}

struct Rates {
    last: Duration,
    has_reported: bool,
}

impl Job<Context> for Rates {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let (member, now) = (&context.member, context.now());
        let elapsed = now - std::mem::replace(&mut self.last, now);
        let Some(tenants) = context.gateway.tenants.get().filter(|_| context.has(Feature::Tenants)) else {
            return Ok(Step::Passed { again: 4 * INTERVAL });
        };
        let map = member.map.borrow().clone();
        let nodes = Vec::from_iter(map.nodes.iter().filter(|(_, node)| node.state != NodeState::Out));
        let is_cut_off = 2 * nodes.iter().filter(|(id, _)| member.health.is_up(**id)).count() <= nodes.len();
        let others = {
            let mut reports = lock(&context.tenants.demands);
            reports.retain(|node, (_, at)| {
                now < *at + REPORT_AGE_MAX || is_cut_off && !member.health.is_up(*node)
            });
            Vec::from_iter(reports.values().map(|(demands, _)| Arc::clone(demands)))
        };
        let mut own = Vec::from_iter(tenants.divide_rates(&others, nodes.len(), elapsed));
        own.sort_by_key(|(_, demand)| !demand.wants_more);
        own.truncate(REPORTED_MAX);
        batch.done = own.len() as u64;
        // Whatever does not finish in time is repeated in the next round.
        if std::mem::replace(&mut self.has_reported, !own.is_empty()) || !own.is_empty() {
            let report = Message::Demands(member.identity.node, own.into_iter().collect());
            let _ = member.env.clock.timeout(INTERVAL, broadcast::<()>(context, &report)).await;
        }
        let _ = member.env.clock.timeout(INTERVAL, refresh_limits(context, tenants)).await;
        Ok(Step::Passed { again: INTERVAL.saturating_sub(context.now() - now) })
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Prompt
    }
}

/// Applies changed limits to transfers in flight.
async fn refresh_limits(context: &Context, tenants: &Tenants) {
    for account in tenants.with_long_requests() {
        if account.kind == Kind::User {
            account.set_limits(&*context.member.store.user_limits(&account.name).await);
        } else if account.kind == Kind::Bucket
            && let Ok(name) = BucketName::parse(&account.name)
            && let Ok(limits) = context.gateway.bucket_limits(&name).await
        {
            account.set_limits(&limits);
        }
    }
}
