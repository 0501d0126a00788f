//! The cluster's feature level: the features that all nodes support. An operator raises it once no node will
//! be downgraded.

use crate::{cluster::error::ChangeError, member::Member};
use ashlar_placement::NodeState;
use ashlar_types::NodeId;
use std::collections::BTreeMap;

#[derive(Debug, thiserror::Error)]
pub enum UpgradeError {
    #[error(
        "{}, then run the command again",
        nodes(silent, "does not answer: start or remove it", "do not answer: start or remove them")
    )]
    Silent { silent: Vec<NodeId> },
    #[error(
        "{}, then run the command again",
        nodes(older, "runs an older build: upgrade it", "run an older build: upgrade them")
    )]
    Older { older: Vec<NodeId> },
    #[error(transparent)]
    Map(#[from] ChangeError),
}

fn nodes(ids: &[NodeId], one: &str, many: &str) -> String {
    let names: Vec<String> = ids.iter().map(ToString::to_string).collect();
    if names.len() == 1 {
        format!("node {} {one}", names[0])
    } else {
        format!("nodes {} {many}", names.join(", "))
    }
}

/// The level that each member supports; `None` if it does not answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Levels {
    pub current: u32,
    pub nodes: BTreeMap<NodeId, Option<u32>>,
}

impl Levels {
    /// The level to which the cluster can be raised; the current one if there is nothing to raise.
    pub fn target(&self) -> Result<u32, UpgradeError> {
        let silent: Vec<NodeId> =
            self.nodes.iter().filter(|(_, level)| level.is_none()).map(|(id, _)| *id).collect();
        if !silent.is_empty() {
            return Err(UpgradeError::Silent { silent });
        }
        let levels = || self.nodes.values().flatten().copied();
        let (lowest, highest) =
            (levels().min().unwrap_or(self.current), levels().max().unwrap_or(self.current));
        if lowest > self.current || lowest == highest {
            return Ok(lowest.max(self.current));
        }
        let older = self.nodes.iter().filter(|(_, level)| level.is_some_and(|level| level < highest));
        Err(UpgradeError::Older { older: older.map(|(id, _)| *id).collect() })
    }
}

impl Member {
    /// Asks every member now.
    pub async fn feature_levels(&self) -> Levels {
        let reports = self.metadata_node.survey().await;
        let map = self.map.borrow();
        let members = map.nodes.iter().filter(|(_, node)| node.state != NodeState::Out);
        let level = |id: &NodeId| reports.get(id)?.as_ref().map(|report| report.feature_level);
        Levels { current: map.feature_level, nodes: members.map(|(id, _)| (*id, level(id))).collect() }
    }

    /// Raises the cluster to the highest level that all members support, and returns it. Afterwards no node
    /// can be downgraded to a build without that level.
    #[ashlar_runtime::boxed]
    pub async fn raise_feature_level(&self) -> Result<u32, UpgradeError> {
        let target = self.feature_levels().await.target()?;
        let map = self
            .change_map(|map| {
                map.feature_level = map.feature_level.max(target);
                Ok::<(), UpgradeError>(())
            })
            .await?;
        tracing::info!(level = map.feature_level, "finalized the cluster's feature level");
        Ok(map.feature_level)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn levels(current: u32, nodes: &[Option<u32>]) -> Levels {
        Levels { current, nodes: (1..).map(NodeId).zip(nodes.iter().copied()).collect() }
    }

    #[test]
    fn the_level_is_raised_to_what_all_members_understand() {
        assert_eq!(levels(1, &[Some(2), Some(2)]).target().unwrap(), 2);
        assert_eq!(levels(2, &[Some(2), Some(2)]).target().unwrap(), 2);
        assert_eq!(levels(1, &[Some(2), Some(3)]).target().unwrap(), 2);
        let message = |levels: Levels| levels.target().unwrap_err().to_string();
        assert!(
            message(levels(1, &[Some(2), Some(1), Some(1)])).starts_with("nodes 2, 3 run an older build")
        );
        assert!(message(levels(1, &[None, Some(1)])).starts_with("node 1 does not answer"));
    }
}
