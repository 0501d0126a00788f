//! Counts the policies that an older build stored, for the warning of `ashlar status`.

use crate::context::Context;
use ashlar_catalog::command::FEATURE_LEVEL_OWNERS;
use ashlar_gateway::policy_check;
use ashlar_member::cluster::earlier_policies::State;
use std::{
    sync::{Arc, Weak},
    time::Duration,
};

/// Between two looks at what is stored, and at what other nodes say.
const INTERVAL: Duration = Duration::from_secs(30);

/// Until there is nothing left to warn of.
pub(super) async fn watch(node: Weak<Context>) {
    while let Some(context) = node.upgrade() {
        let policies = &context.member.earlier_policies;
        if context.member.health.policies_are_checked() {
            policies.check();
        }
        match policies.state() {
            State::Checked | State::Counted(0) => return,
            State::Counted(_) => {}
            State::Counting(_) => {
                // Asked first: what an older node takes while this one counts may be missed otherwise.
                let level = context.member.understood(&context.member.map.borrow());
                let all_check = level.is_some_and(|level| level >= FEATURE_LEVEL_OWNERS);
                match policy_check::stored(&context.gateway).await {
                    // The operator may have been faster.
                    _ if policies.are_checked() => return,
                    Ok(count) if all_check => policies.set(State::Counted(count)),
                    Ok(count) => policies.set(State::Counting(count)),
                    Err(error) => tracing::debug!(%error, "policies are counted later"),
                }
            }
        }
        let clock = Arc::clone(&context.member.env.clock);
        drop(context);
        clock.sleep(INTERVAL).await;
    }
}
