//! Replacement of the CA in a running cluster: the operator's steps, and following the other nodes.
//!
//! Nothing here is stored in Raft, because a holder of the old key can write to it. The map only says whom to wait for.
//! `tls::replacement` has the stages of one node.

mod handover;

pub(crate) use handover::service;

use crate::{
    cluster::removed::is_removed,
    member::Member,
    text::{listed, with_causes},
    tls::{Authority, Certificates, Stage, StepError},
    warning::Warning,
};
use ashlar_placement::ClusterMap;
use ashlar_types::{Feature, GroupId, MissingFeature, NodeId};
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::sync::watch;

const POLL: Duration = Duration::from_millis(250);
/// Time for all nodes to notice the last one that joined, and to move their calls to new connections.
const RECONNECT: Duration = Duration::from_secs(3);
const FOLLOW_LIMIT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub enum CaError {
    #[error(transparent)]
    Step(#[from] StepError),
    #[error(transparent)]
    OldLevel(#[from] MissingFeature),
    #[error(
        "the token is malformed or incomplete: copy it again, or create a new one with `ashlar cluster replace-ca token`"
    )]
    BadToken,
    #[error("cannot get the new CA from the node at {peer}: {reason}")]
    Refused { peer: String, reason: String },
    #[error("--without {0} does not name another node of the cluster")]
    NoSuchNode(NodeId),
    #[error(
        "nothing was changed, because these nodes are down or have not joined the new CA: {}. Join those that \
         you know and trust with a token from `ashlar cluster replace-ca token`, and lock the others out with --without",
        listed(.0)
    )]
    NotJoined(Vec<NodeId>),
    #[error(
        "nothing was changed, because these metadata groups would lose their majority: {}. Join more nodes, or pass \
         --force to accept the outage. The other nodes then keep their majority and still accept the old CA",
        listed(.0)
    )]
    NoMajority(Vec<GroupId>),
    #[error("nothing was changed: {0}. Join more nodes, or pass --force to accept the outage")]
    Outage(String),
    #[error(
        "this node refuses the old CA, but these nodes have not proven that they do: {}. Run \
         `ashlar cluster replace-ca finish` on them, or `join` if they lack the new CA",
        listed(.0)
    )]
    NotFollowed(Vec<NodeId>),
}

impl Member {
    /// Creates the new CA on this node.
    pub fn start_ca(&self) -> Result<(), CaError> {
        self.require(Feature::CaReplacement)?;
        let (env, node) = (&self.env, self.identity.node);
        self.change_ca(|current| {
            let authority = Authority::make_replacement(&*env.rng, self.identity.cluster, env.clock.wall())?;
            current.started(env, node, authority).map(Some)
        })?;
        Ok(())
    }

    /// Locks the old CA out, and waits until all nodes except `without` have followed. `outage` says what fails
    /// without these nodes.
    #[ashlar_runtime::boxed]
    pub async fn finish_ca(
        &self,
        without: &[NodeId],
        force: bool,
        outage: Option<String>,
    ) -> Result<(), CaError> {
        let (before, clock) = (self.renewal.current(), &self.env.clock);
        if !before.guards_key() {
            return Err(StepError::NotUnderWay.into());
        }
        let map = Arc::clone(&self.map.borrow());
        let is_other = |node: &NodeId| *node != self.identity.node && map.nodes.contains_key(node);
        if let Some(unknown) = without.iter().find(|node| !is_other(node)) {
            return Err(CaError::NoSuchNode(*unknown));
        }
        let mut awaited = ca_members(&map);
        awaited.retain(|node| is_other(node) && !without.contains(node));
        self.health.refresh(&self.env, &self.peers, &map).await;
        if before.stage() == Some(Stage::Joined) {
            let is_ready = |node: &NodeId| self.health.is_up(*node) && self.ca_stage(*node).is_some();
            let missing = Vec::from_iter(awaited.iter().copied().filter(|node| !is_ready(node)));
            if !missing.is_empty() {
                return Err(CaError::NotJoined(missing));
            }
            let stopped = groups_without_majority(&map, without);
            if !force && !stopped.is_empty() {
                return Err(CaError::NoMajority(stopped));
            }
            if let Some(outage) = outage.filter(|_| !force) {
                return Err(CaError::Outage(outage));
            }
            if !awaited.is_empty() {
                clock.sleep(RECONNECT).await;
            }
        }
        self.change_ca(|current| {
            // The replacement may have been cancelled meanwhile.
            let is_same = current.authority == before.authority;
            is_same.then(|| current.advanced(Stage::Finished)).ok_or(StepError::NotUnderWay)
        })?;
        let end = clock.monotonic() + FOLLOW_LIMIT;
        loop {
            // The last proof of a node that is down may be from before a restore.
            awaited.retain(|node| !self.health.is_up(*node) || self.ca_stage(*node) < Some(Stage::Finished));
            if awaited.is_empty() {
                return Ok(());
            }
            if clock.monotonic() >= end {
                return Err(CaError::NotFollowed(awaited));
            }
            clock.sleep(POLL).await;
        }
    }

    /// Records that the other secrets were changed. The other nodes follow.
    pub fn confirm_ca(&self) -> Result<(), CaError> {
        self.change_ca(|current| match current.stage() {
            Some(Stage::Finished) => Ok(current.advanced(Stage::Confirmed)),
            Some(Stage::Joined) => Err(StepError::Unfinished),
            Some(Stage::Confirmed) | None => Err(StepError::NotUnderWay),
        })?;
        Ok(())
    }

    /// Discards the new CA on this node only.
    pub fn cancel_ca(&self) -> Result<(), CaError> {
        self.change_ca(|current| current.cancelled(&self.env, self.identity.node).map(Some))?;
        Ok(())
    }

    /// Asks the other nodes for their stages, and follows them.
    #[ashlar_runtime::boxed]
    pub async fn refresh_ca(&self) -> Result<(), CaError> {
        let map = Arc::clone(&self.map.borrow());
        self.health.refresh(&self.env, &self.peers, &map).await;
        self.follow_ca(&map).map_err(CaError::Step)
    }

    /// Advances to the furthest stage that another node has proven.
    fn follow_ca(&self, map: &ClusterMap) -> Result<(), StepError> {
        // Durable, because a stolen node can withdraw its proof or be down after a restart of this one.
        self.renewal.change(|current| {
            let others = map.nodes.keys().copied().filter(|node| *node != self.identity.node);
            Ok::<_, StepError>(
                current.with_holders(others.filter(|node| self.proven(current, *node).is_some())),
            )
        })?;
        self.change_ca(|current| {
            let furthest = map.nodes.keys().filter_map(|node| self.proven(current, *node)).max();
            Ok(furthest.and_then(|stage| current.advanced(stage)))
        })
    }

    fn change_ca(
        &self,
        step: impl FnOnce(&Certificates) -> Result<Option<Certificates>, StepError>,
    ) -> Result<(), StepError> {
        let was_joined = self.renewal.current().stage() == Some(Stage::Joined);
        if self.renewal.change(step)? {
            let current = self.renewal.current();
            // `start` has also made tokens for the nodes that are now locked out.
            if was_joined && current.stage() != Some(Stage::Joined) {
                self.ca_tokens.clear();
            }
            let (fingerprint, stage) = (current.authority.fingerprint(), current.stage().map(Stage::name));
            tracing::info!(%fingerprint, stage, "the replacement of the CA changed its stage");
        }
        Ok(())
    }

    /// The stage that a node has last proven with the key of this node's newest CA.
    pub fn ca_stage(&self, node: NodeId) -> Option<Stage> {
        let current = self.renewal.current();
        if node == self.identity.node { current.stage() } else { self.proven(&current, node) }
    }

    /// Whether a node is known to have had the key of this node's newest CA.
    pub fn holds_ca(&self, node: NodeId) -> bool {
        self.ca_stage(node).is_some() || self.renewal.current().replacement.holders.contains(&node)
    }

    fn proven(&self, by: &Certificates, node: NodeId) -> Option<Stage> {
        by.proven(node, &self.health.ca_claim(node)?)
    }

    pub fn ca_warnings(&self) -> Vec<Warning> {
        let (own, members) = (self.renewal.current().stage(), ca_members(&self.map.borrow()));
        // This node cannot verify a claim for a CA that it has not joined. That counts only while its node answers.
        let claimed =
            |node| self.health.ca_claim(node).filter(|_| self.health.is_up(node)).map(|claim| claim.stage);
        let stage =
            |node| self.ca_stage(node).or_else(|| claimed(node).filter(|_| node != self.identity.node));
        let has_both = |node: &&NodeId| stage(**node) == Some(Stage::Joined);
        let joined = Vec::from_iter(members.iter().filter(has_both));
        let unfinished = (!joined.is_empty()).then(|| {
            Warning::new(
                "ca-replacement-unfinished",
                format!(
                    "the replacement of the CA is unfinished; these nodes have the new CA and still trust the old one: {}",
                    listed(&joined)
                ),
                "run `ashlar cluster replace-ca status` on one of them, then `finish` or `cancel`",
            )
        });
        let unconfirmed = (own == Some(Stage::Finished)).then(|| {
            Warning::new(
                "ca-replacement-unconfirmed",
                "the CA was replaced, but a stolen node or backup has other secrets too",
                "change those that `ashlar cluster replace-ca status` lists, then run `ashlar cluster replace-ca confirm`",
            )
        });
        unfinished.into_iter().chain(unconfirmed).collect()
    }
}

/// The nodes that were not removed.
pub fn ca_members(map: &ClusterMap) -> Vec<NodeId> {
    map.nodes.keys().copied().filter(|node| !is_removed(map, *node)).collect()
}

fn groups_without_majority(map: &ClusterMap, without: &[NodeId]) -> Vec<GroupId> {
    let stopped = map.groups.iter().filter(|(_, group)| {
        group.voters.iter().filter(|voter| !without.contains(&voter.node)).count() <= group.voters.len() / 2
    });
    stopped.map(|(id, _)| *id).collect()
}

/// Follows the other nodes' stages until the node stops.
#[ashlar_runtime::boxed]
pub(crate) async fn follow(member: Weak<Member>, mut certificates: watch::Receiver<Arc<Certificates>>) {
    let (mut reconnected, mut has_failed) = (Vec::new(), false);
    while certificates.wait_for(|current| current.guards_key()).await.is_ok() {
        let Some(member) = member.upgrade() else { return };
        let (current, map) = (member.renewal.current(), Arc::clone(&member.map.borrow()));
        // Calls move to connections under the new CA now, so that none is broken when the old ones are closed.
        let mut joined = Vec::new();
        for (id, node) in map.nodes.iter().filter(|(id, _)| member.proven(&current, **id).is_some()) {
            let pair = (*id, current.authority.fingerprint());
            if current.stage() == Some(Stage::Joined) && !reconnected.contains(&pair) {
                member.peers.forget(&node.rpc);
            }
            joined.push(pair);
        }
        reconnected = joined;
        let followed = member.follow_ca(&map);
        if let (Err(error), false) = (&followed, has_failed) {
            tracing::error!(error = with_causes(error), "cannot follow the replacement of the CA; retrying");
        }
        has_failed = followed.is_err();
        let clock = Arc::clone(&member.env.clock);
        drop(member);
        clock.sleep(POLL).await;
    }
}
