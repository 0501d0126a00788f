//! Keeps this site in step with the paired one, and publishes what its loss would cost.

use crate::{
    context::Context,
    runner::{Batch, Job, JobError, Pausing, Scope, Spec, Step, Urgency},
};
use ashlar_gateway::site::Follower;
use ashlar_types::Feature;
use metrics::{Gauge, gauge};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "keeps the users, buckets and settings of a standby site equal to those of its primary";
    Spec {
        // Revocations wait meanwhile.
        pausing: Pausing::Limited,
        retry_max: 2 * INTERVAL,
        ..Spec::new("site", purpose, "rounds", Scope::SystemLeader, |_, _, _| Site::default())
    }
}

#[derive(Default)]
struct Site {
    follower: Follower,
    /// With the time of their next update, by the monotonic clock.
    gauges: Option<(Gauges, Duration)>,
}

/// The recovery point, the number of items that are not covered, and the role. They are NaN on all other nodes.
struct Gauges([Gauge; 3]);

impl Drop for Gauges {
    fn drop(&mut self) {
        self.0.iter().for_each(|gauge| gauge.set(f64::NAN));
    }
}

impl Site {
    async fn report(&mut self, context: &Context) -> Result<(), JobError> {
        let (Gauges([point, not_covered, is_primary]), due) = self.gauges.get_or_insert_with(|| {
            let labels = [("node", context.member.identity.node.to_string())];
            let all = [
                gauge!("site_recovery_point_timestamp_seconds", &labels),
                gauge!("site_not_covered", &labels),
                gauge!("site_is_primary", &labels),
            ];
            all[0].set(0);
            (Gauges(all), Duration::ZERO)
        });
        if context.now() >= *due {
            let status = context.gateway.site_status().await?;
            // Without an answer of the other site, it stays where the last one left it.
            if status.error.is_empty() || status.recovery_point_ms.is_none() {
                point.set((status.recovery_point_ms.unwrap_or(0) / 1000) as f64);
            }
            not_covered.set(status.not_covered.len() as f64);
            is_primary.set(u8::from(status.is_primary));
            *due = context.now() + REPORT_INTERVAL;
        }
        Ok(())
    }
}

impl Job<Context> for Site {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let began = context.now();
        let round =
            if context.has(Feature::Sites) { self.follower.round(&context.gateway).await } else { Ok(false) };
        if round == Ok(false) || round.is_err() && context.gateway.site().await?.0.is_none() {
            *self = Self::default();
            return Ok(Step::Passed { again: INTERVAL });
        }
        // A site with many identities and constant changes spends at most half its time here.
        let again = (context.now() - began).clamp(INTERVAL, 10 * INTERVAL);
        let reported = self.report(context).await;
        batch.done += u64::from(round?);
        reported.map(|()| Step::Passed { again })
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Prompt
    }
}
