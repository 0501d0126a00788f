//! Connects the console's sign-in to the gateway, once the node runs.

use anyhow::Context;
use ashlar_admin::running::Running;
use ashlar_console::{Attempt, Logins};
use ashlar_gateway::identities::{Identities, provider};
use ashlar_proto::admin as wire;
use ashlar_types::GroupId;
use async_trait::async_trait;
use std::{
    net::IpAddr,
    sync::{Arc, OnceLock},
};

pub(super) struct NodeLogins(pub(super) Arc<OnceLock<Arc<Running>>>);

impl NodeLogins {
    fn identities(&self) -> anyhow::Result<&Identities> {
        self.0
            .get()
            .map(|running| &running.gateway.identities)
            .context("this node is not a cluster member yet")
    }
}

#[async_trait]
impl Logins for NodeLogins {
    async fn providers(&self) -> Vec<wire::Provider> {
        let Ok(identities) = self.identities() else { return Vec::new() };
        identities
            .providers()
            .await
            .unwrap_or_default()
            .iter()
            .filter_map(|stored| provider::parse(&stored.config))
            .collect()
    }

    async fn authorization_url(&self, provider: &str) -> anyhow::Result<String> {
        self.identities()?.authorization_url(provider).await
    }

    async fn redeem(&self, provider: &str, form: String) -> anyhow::Result<String> {
        self.identities()?.redeem(provider, form).await
    }

    /// A node that does not run yet accepts no key, and says why.
    fn begin(&self, key: &str, client: Option<IpAddr>) -> bool {
        self.identities().map_or(true, |identities| identities.begin_sign_in(key, client))
    }

    async fn admit(&self, key: &str, user: &str) -> anyhow::Result<String> {
        self.identities()?.admit_sign_in(key, user).await
    }

    async fn generation(&self, key: &str) -> anyhow::Result<String> {
        self.identities()?.generation(key).await
    }

    async fn end(&self, key: &str, client: Option<IpAddr>, attempt: Attempt<'_>) {
        let Ok(identities) = self.identities() else { return };
        match attempt {
            Attempt::Accepted { user } => identities.end_sign_in(key, client, Ok(user)).await,
            Attempt::Wrong { code } => identities.end_sign_in(key, client, Err(code)).await,
            Attempt::Unchecked => identities.refund_sign_in(key, client),
        }
    }

    fn outage(&self) -> Option<wire::StatusReply> {
        let running = self.0.get()?;
        let is_leaderless = || running.health.group(GroupId::SYSTEM).is_none_or(|view| view.leader.is_none());
        // The status renews this node's own report, which may be a second old.
        is_leaderless().then(|| ashlar_admin::status::of(running)).filter(|_| is_leaderless())
    }
}
