//! Forming a cluster once its first node runs: join tokens, and `bootstrap` when all nodes have joined.

use crate::{
    cluster::{credentials::JoinToken, domains, error::ChangeError},
    member::Member,
    tls::Stage,
};
use ashlar_catalog::{Ask, ask, command::SystemCommand};
use ashlar_datapath::query_error;
use ashlar_placement::{
    ClusterMap, Group, Phase,
    more_groups::{GROUPS_MAX, default_group_count},
};
use ashlar_types::{FailureDomain, GroupId, Incarnation, MapEpoch, NodeId, Profile, ProfileId, ReplicaId};
use std::{collections::BTreeMap, time::Duration};

/// Long enough for an operator to walk to the next machine.
const TOKEN_LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// Time for a group to elect a leader and commit.
const STEP_DEADLINE: Duration = Duration::from_secs(20);

/// The layout that `bootstrap` chose.
#[derive(Debug)]
pub struct Settled {
    pub profile: Profile,
    pub groups: u32,
    pub voters: usize,
    pub placement_groups: usize,
    pub warnings: Vec<String>,
}

/// What an operator may choose at bootstrap.
#[derive(Clone, Debug, Default)]
pub struct Choices {
    pub profile: Option<String>,
    pub groups: Option<u32>,
    pub read_grace: Option<Duration>,
    /// `None`: the widest that the labels allow.
    pub domain: Option<FailureDomain>,
    /// The feature level that all nodes support, if the cluster is to be finalized. Racks and zones need it at once.
    pub finalized_level: Option<u32>,
}

impl Member {
    /// A one-time token for the next node.
    pub async fn new_token(&self) -> Result<String, ChangeError> {
        let certificates = self.renewal.current();
        if certificates.stage() == Some(Stage::Joined) {
            return Err(ChangeError::ReplacingCa);
        }
        let token = JoinToken::for_joining(&*self.env.rng, &certificates.authority);
        let token_hash = certificates.authority.token_hash(&token.secret);
        let expires = self.env.clock.wall().plus(TOKEN_LIFETIME);
        self.system(SystemCommand::PutJoinToken { token_hash, expires }).await?;
        Ok(token.to_string())
    }

    /// Sets profile, placement groups, metadata groups and voters in one map change.
    #[ashlar_runtime::boxed]
    pub async fn bootstrap(&self, choices: &Choices) -> Result<Settled, ChangeError> {
        let map = self.metadata.ask(GroupId::SYSTEM, ask::Map, STEP_DEADLINE).await.map_err(query_error)?;
        let mut map = *map.ok_or(ChangeError::Unformed)?;
        if map.phase == Phase::Ready {
            let profile = map.default_profile.and_then(|id| map.profiles.get(&id));
            return Err(ChangeError::AlreadyBootstrapped(
                profile.map(ToString::to_string).unwrap_or_default(),
            ));
        }
        let settled = settle(&mut map, choices)?;
        let expected = map.epoch;
        map.epoch = MapEpoch(expected.0 + 1);
        self.system(SystemCommand::UpdateMap { expected, map: Box::new(map) }).await?;
        tracing::info!(profile = %settled.profile, groups = settled.groups, "cluster bootstrapped");
        Ok(settled)
    }
}

/// Turns the map of a forming cluster into that of a ready one. Pure.
pub fn settle(map: &mut ClusterMap, choices: &Choices) -> Result<Settled, ChangeError> {
    let drives = map.placeable().count();
    let by_rule = ashlar_placement::default_profile(map).ok_or(ChangeError::NoDrives)?;
    let profile = match &choices.profile {
        None => by_rule,
        Some(name) => {
            let chosen: Profile = name.parse().map_err(|_| ChangeError::BadProfile(name.clone()))?;
            Profile::new(chosen.k(), chosen.m(), by_rule.domain)
                .map_err(|_| ChangeError::BadProfile(name.clone()))?
        }
    };
    let needed = usize::from(profile.slots());
    if drives < needed {
        return Err(ChangeError::TooFewDrives { profile: profile.to_string(), needed, found: drives });
    }
    let mut warnings = Vec::new();
    if profile.m() == 0 {
        warnings.push(format!("profile {profile} has no redundancy: losing a drive loses data"));
    }
    let id = ProfileId(1);
    map.profiles.insert(id, profile);
    map.default_profile = Some(id);
    map.phase = Phase::Ready;
    if let Some(grace) = choices.read_grace {
        map.read_grace_ms = u64::try_from(grace.as_millis()).unwrap_or(u64::MAX);
    }
    warnings.extend(settle_domain(map, choices)?);
    let profile = map.profiles[&id];
    let count = ashlar_placement::default_pg_count(map, &profile);
    let pgs = ashlar_placement::plan_initial(map, id, count);
    let crowded = pgs.iter().filter(|pg| crowded(map, pg, profile)).count();
    if crowded > 0 {
        warnings.push(format!(
            "{crowded} placement groups have more than {} slots in one {}: losing it makes their data \
             unreadable",
            profile.m(),
            profile.domain
        ));
    }
    map.pgs = (1..).map(ashlar_types::PgId).zip(pgs).collect();

    let groups = choices.groups.unwrap_or_else(|| default_group_count(map.member_count())).max(1);
    if groups > GROUPS_MAX {
        return Err(ChangeError::Invalid(format!(
            "{groups} metadata groups are too many; the limit is {GROUPS_MAX}"
        )));
    }
    let ids: Vec<_> = (0..=groups).map(GroupId).collect();
    let voters = ashlar_placement::voters_of(map, profile.m());
    let planned = ashlar_placement::plan_voters(map, &ids, voters);
    let first = |node: NodeId| ReplicaId { node, incarnation: Incarnation(1) };
    for (group, mut nodes) in planned {
        // The first voter starts as leader, so each group gets a different one.
        if let Some(shift) = usize::try_from(group.0).ok().and_then(|group| group.checked_rem(nodes.len())) {
            nodes.rotate_left(shift);
        }
        let learners = if group == GroupId::SYSTEM {
            map.nodes.keys().filter(|node| !nodes.contains(node)).map(|node| first(*node)).collect()
        } else {
            Vec::new()
        };
        map.groups.insert(group, Group { voters: nodes.into_iter().map(first).collect(), learners });
    }
    let placement_groups = map.pgs.len();
    Ok(Settled { profile, groups, voters, placement_groups, warnings })
}

/// Returns warnings. The feature level is raised in the same change only if the domain needs it.
fn settle_domain(map: &mut ClusterMap, choices: &Choices) -> Result<Vec<String>, ChangeError> {
    let level = map.feature_level;
    map.feature_level = level.max(choices.finalized_level.unwrap_or(level));
    let advice = match choices.domain {
        Some(domain) => domains::set(map, domain).map(|()| None)?,
        None => domains::choose(map),
    };
    if !map.failure_domain().is_labelled() {
        map.feature_level = level;
    }
    Ok(advice.into_iter().chain(domains::warnings(map)).collect())
}

/// More than m slots in one domain.
fn crowded(map: &ClusterMap, pg: &ashlar_placement::PlacementGroup, profile: Profile) -> bool {
    let mut counts = BTreeMap::new();
    for drive in pg.slots.iter().filter_map(|slot| slot.current) {
        if let Some(domain) = map.domain_of(drive, profile.domain) {
            *counts.entry(domain).or_insert(0u8) += 1;
        }
    }
    profile.domain != FailureDomain::Drive && counts.values().any(|count| *count > profile.m())
}
