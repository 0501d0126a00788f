//! Retires a closed profile once it has no data. Runs on the leader of group 0.
//!
//! ```text
//! no data, and no gateway with an older map -> Sealed (map) -> RefuseProfile (all groups) -> no chunk (all groups) -> Retired (map)
//! ```
//! Only the look after the fence proves anything. The conditions before it spare running uploads a retry.

use super::{DEADLINE, INTERVAL, QUERY_PGS};
use crate::{
    context::Context,
    older_maps::OlderMaps,
    runner::{Backlog, Batch, Job, JobError, Scope, Spec, Step},
};
use ashlar_catalog::{
    Ask, ask,
    command::{Command, PartitionCommand, Walk},
};
use ashlar_member::{
    cluster::{classes::show_profile, error::ChangeError},
    member::Member,
};
use ashlar_placement::{
    ClusterMap, Stage,
    planted::{Plant, planted},
    retire_profile, seal_profile,
};
use ashlar_types::{GroupId, PgId, ProfileId};

pub(crate) fn spec() -> Spec<Context> {
    let purpose = "removes the placement groups of a profile whose data has been re-striped";
    Spec::new("profile-retirement", purpose, "profiles", Scope::SystemLeader, |_, _, _| Retire::default())
}

#[derive(Default)]
struct Retire {
    closed: Vec<ProfileId>,
    older_maps: OlderMaps,
}

impl Job<Context> for Retire {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let (member, map) = (&context.member, context.member.map.borrow().clone());
        let closed: Vec<ProfileId> = map.closed_profiles().collect();
        if closed != self.closed {
            self.older_maps.since(map.epoch, context.now());
            self.closed.clone_from(&closed);
        }
        let Some(sizes) = context.sizes().filter(|_| !closed.is_empty()) else {
            return Ok(Step::Passed { again: INTERVAL });
        };
        let is_unseen = planted(Plant::RetiredUnseen);
        if !is_unseen && !self.older_maps.are_gone(member).await {
            return Ok(Step::Idle { again: INTERVAL });
        }
        for profile in closed {
            if !is_unseen && sizes.groups.values().any(|group| group.bytes.contains_key(&profile)) {
                continue;
            }
            if map.stage(profile) == Some(Stage::Closed) {
                change(member, profile, seal_profile).await?;
            } else if is_unseen || is_unused(member, &map, profile).await? {
                member.wait_for_archive().await?;
                change(member, profile, retire_profile).await?;
                tracing::info!(
                    profile = show_profile(&map, profile),
                    "re-striping is complete; the old profile is retired"
                );
                batch.done += 1;
            }
        }
        Ok(Step::Passed { again: INTERVAL })
    }

    fn backlog(&self, context: &Context) -> Backlog {
        Backlog::exactly(context.member.map.borrow().closed_profiles().count() as u64)
    }
}

async fn change(
    member: &Member,
    profile: ProfileId,
    step: fn(&mut ClusterMap, ProfileId),
) -> Result<(), ChangeError> {
    let change = |map: &mut ClusterMap| {
        step(map, profile);
        Ok::<_, ChangeError>(())
    };
    member.change_map(change).await.map(drop)
}

/// Whether no group has a chunk in the sealed profile, or can get one.
async fn is_unused(member: &Member, map: &ClusterMap, profile: ProfileId) -> Result<bool, JobError> {
    let pgs: Vec<PgId> = map.pgs.iter().filter(|(_, pg)| pg.profile == profile).map(|(id, _)| *id).collect();
    let still = member.router.stand_still(map.groups.keys().copied().collect(), DEADLINE).await?;
    for group in map.groups.keys().copied().filter(|group| *group != GroupId::SYSTEM) {
        let fence = Command::Partition(PartitionCommand::RefuseProfile(profile));
        if let Err(refusal) = member.metadata.propose(group, None, fence, DEADLINE).await? {
            return Err(format!("group {group} refused the fence: {refusal:?}").into());
        }
        for pgs in pgs.chunks(QUERY_PGS) {
            let first = ask::PgChunks { pgs: pgs.to_vec(), after: None, limit: 1 };
            if member.metadata.ask(group, first, DEADLINE).await?.next != Walk::Ended {
                return Ok(false);
            }
        }
    }
    Ok(still.has_held(DEADLINE).await?)
}
