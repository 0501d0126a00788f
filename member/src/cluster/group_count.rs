//! The setting `metadata-groups`: a number of groups, or `auto`. The job of the same name adds them.

use crate::{
    cluster::{
        error::ChangeError,
        hold::{Hold, UNTIL_CONFIRMED},
        settings::Caution,
    },
    member::Member,
    text::counted,
};
use ashlar_catalog::ask;
use ashlar_placement::{
    ClusterMap, Phase,
    more_groups::{
        GROUPS_DEFAULT, GROUPS_MAX, StartGroupsError, default_group_count, start_groups, wanted_group_count,
    },
    voters_of,
};
use ashlar_types::{Feature, GroupId};

pub const SETTING: &str = "metadata-groups";
pub(super) const AUTO: &str = "auto";
/// More than four times what `auto` gives a node. A number beyond it is probably a typing error.
const REPLICAS_PER_NODE_MAX: u64 = 64;

/// The value as it is stored, or why it is refused.
pub(super) fn parse(value: &str) -> Result<String, String> {
    let value = value.trim();
    match value.parse::<u32>() {
        // `+4` would mean four more to the operator, and four in all to the parser.
        Ok(count @ 1..=GROUPS_MAX) if !value.starts_with('+') => Ok(count.to_string()),
        _ if value.eq_ignore_ascii_case(AUTO) => Ok(AUTO.to_owned()),
        _ => Err(format!(
            "invalid value `{value}`: use auto, or the total number of groups, from 1 to {GROUPS_MAX}"
        )),
    }
}

/// Whether this cluster can have a value that [`parse`] returned.
pub(super) fn check(map: &ClusterMap, value: &str, caution: Caution) -> Result<(), String> {
    let (Ok(count), present) = (value.parse::<u32>(), map.group_count()) else { return Ok(()) };
    if map.phase != Phase::Ready {
        return Err("the cluster is not bootstrapped: use `ashlar cluster bootstrap --groups`".into());
    }
    if count < present {
        return Err(format!("the cluster has {present} metadata groups, and groups cannot be removed"));
    }
    if count > present {
        map.require(Feature::MoreGroups).map_err(|missing| missing.to_string())?;
    }
    let voters = voters_of(map, map.largest_parity().unwrap_or_default()) as u64;
    let replicas = (u64::from(count) * voters).div_ceil(map.member_count().max(1).into());
    if count > present && replicas > REPLICAS_PER_NODE_MAX && caution == Caution::Careful {
        return Err(format!(
            "each node would run {replicas} metadata replicas, and groups cannot be removed again; use --force to \
             set it anyway"
        ));
    }
    Ok(())
}

impl Member {
    /// The number in the setting; `None` for `auto`.
    pub fn fixed_group_count(&self) -> Option<u32> {
        self.upkeep.get(SETTING)?.parse().ok()
    }

    /// The number of metadata groups that are still to be opened.
    pub fn missing_groups(&self, map: &ClusterMap) -> u32 {
        if map.phase != Phase::Ready || !map.has(Feature::MoreGroups) {
            return 0;
        }
        if let Some(count) = self.fixed_group_count() {
            return count.saturating_sub(map.group_count());
        }
        let with_data = map.groups.keys().filter(|group| **group != GroupId::SYSTEM);
        let smallest = with_data.map(|group| self.health.table_bytes(*group)).min().flatten();
        let missing = wanted_group_count(map, smallest.unwrap_or(0)).saturating_sub(map.group_count());
        // A step of `auto` is completed once it has begun. What an earlier number asked for beyond it is cancelled.
        let nodes = map.member_count();
        let step = if nodes > GROUPS_DEFAULT {
            default_group_count(nodes).saturating_sub(map.group_count())
        } else {
            0
        };
        missing.max(step.min(u32::try_from(map.growth.new_groups.len()).unwrap_or(u32::MAX)))
    }

    /// The reason why a new group does not open, if one of its voters is down.
    pub fn stalled_group(&self, map: &ClusterMap) -> Option<String> {
        map.growth.new_groups.iter().find_map(|(id, group)| {
            let node = group.voters.iter().map(|voter| voter.node).find(|node| !self.health.is_up(*node))?;
            Some(format!("new metadata group {id} waits for node {node}, and is replaced if that stays down"))
        })
    }

    /// Lists the missing groups as new, unless some are starting already.
    pub fn start_missing_groups(&self, map: &mut ClusterMap) -> Result<(), StartGroupsError> {
        let (missing, short) = (self.missing_groups(map), self.health.short());
        if missing == 0 || !map.growth.new_groups.is_empty() {
            return Ok(());
        }
        start_groups(map, missing, |node| self.health.has_reported(node) && !short.contains(&node))
    }

    /// The warning after a change of the setting, if the missing groups cannot be added now.
    pub fn group_count_warning(&self) -> Option<String> {
        let mut map = ClusterMap::clone(&self.map.borrow());
        let missing = Some(self.missing_groups(&map)).filter(|missing| *missing > 0)?;
        let missing = format!("{missing} {}", counted(missing as usize, "group"));
        if self.restore_hold() != Hold::No {
            return Some(format!("{missing} cannot be added {UNTIL_CONFIRMED}"));
        }
        let Err(obstacle) = self.start_missing_groups(&mut map) else { return self.stalled_group(&map) };
        Some(format!("{missing} will be added when more nodes are usable: {obstacle}"))
    }

    /// Fixes the present number if `auto` would raise it, and returns whether it did.
    #[ashlar_runtime::boxed]
    pub async fn keep_group_count(&self) -> Result<bool, ChangeError> {
        let map = self.system_query(ask::Map).await?.ok_or(ChangeError::Unformed)?;
        let would_grow = wanted_group_count(&map, 0) > map.group_count();
        if would_grow {
            self.put_setting(SETTING.into(), Some(map.group_count().to_string())).await?;
        }
        Ok(would_grow)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_placement::{Group, Labels, Node, NodeState};
    use ashlar_types::ClusterId;

    #[test]
    fn the_value_is_auto_or_a_total() {
        assert_eq!([" Auto", "016\r\n", "1024"].map(|value| parse(value).unwrap()), ["auto", "16", "1024"]);
        for value in ["", "0", "+4", "1025", "1.5", "off"] {
            assert!(parse(value).unwrap_err().contains("total number"), "{value}");
        }
    }

    #[test]
    fn the_number_only_rises_and_can_be_fixed_before_finalize() {
        let node = Node {
            rpc: String::new(),
            s3: String::new(),
            labels: Labels::default(),
            state: NodeState::Member,
        };
        let mut map =
            ClusterMap { phase: Phase::Ready, feature_level: 4, ..ClusterMap::forming(ClusterId(1), node) };
        map.groups.extend([1, 2].map(|id| (GroupId(id), Group { voters: vec![], learners: vec![] })));
        assert_eq!(check(&map, "2", Caution::Careful), Ok(()));
        assert!(check(&map, "3", Caution::Forced).unwrap_err().contains("finalize"));
        map.feature_level = Feature::MoreGroups.level();
        assert!(check(&map, "1", Caution::Forced).unwrap_err().contains("cannot be removed"));
        assert!(check(&map, "65", Caution::Careful).unwrap_err().contains("--force"));
        assert_eq!(check(&map, "64", Caution::Careful).and(check(&map, "65", Caution::Forced)), Ok(()));
    }
}
