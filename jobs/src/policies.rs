//! Counts the policies that an older build stored, for the warning of `ashlar status`.

use crate::{
    context::Context,
    runner::{Batch, Job, JobError, Pausing, Scope, Spec, Step},
};
use ashlar_gateway::policy_check;
use ashlar_member::cluster::earlier_policies::State;
use ashlar_types::Feature;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(30);

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "counts the policies that an older build stored, until `ashlar policy check` has run";
    Spec {
        pausing: Pausing::Never,
        ..Spec::new("policy-count", purpose, "policies", Scope::Node, |_, _, _| Policies)
    }
}

struct Policies;

impl Job<Context> for Policies {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let (member, policies) = (&context.member, &context.member.earlier_policies);
        if member.health.policies_are_checked() {
            policies.check();
        }
        if matches!(policies.state(), State::Counting(_)) {
            // Read first: otherwise a policy that an older node accepts during the count may be missed.
            let level = member.understood(&member.map.borrow());
            let is_final = level.is_some_and(|level| Feature::AdminPolicies.is_enabled_at(level));
            let count = policy_check::stored(&context.gateway).await?;
            batch.done = count as u64;
            // The operator may have been faster.
            if !policies.are_checked() {
                policies.set(if is_final { State::Counted(count) } else { State::Counting(count) });
            }
        }
        Ok(Step::Passed { again: INTERVAL })
    }
}
