//! Reasons why a node that runs would refuse clients that another node could serve.

use crate::{
    cluster::settings::duration::show_duration, member::Member, store_keys::NodeKeys, warning::Warning,
};
use ashlar_types::NodeId;
use std::{collections::BTreeMap, time::Duration};

/// Signatures are refused beyond 15 minutes, and the clocks of clients are not exact either.
const CLOCK_OFFSET_MAX: Duration = Duration::from_secs(600);

impl Member {
    /// Nodes whose clock is far from that of the majority, with a description.
    fn wrong_clocks(&self) -> BTreeMap<NodeId, String> {
        let wrong = |(node, offset): (NodeId, i64)| {
            let by = Duration::from_secs((offset.unsigned_abs() + 30_000) / 60_000 * 60);
            let side = if offset > 0 { "ahead of" } else { "behind" };
            (by > CLOCK_OFFSET_MAX).then(|| {
                (node, format!("the clock of node {node} is {} {side} the other nodes", show_duration(by)))
            })
        };
        self.health.clock_offsets().into_iter().filter_map(wrong).collect()
    }

    pub fn clock_warnings(&self) -> impl Iterator<Item = Warning> + use<> {
        let to_do = "it refuses signed requests; set its clock, and run a time daemon such as chrony";
        self.wrong_clocks()
            .into_iter()
            .map(move |(node, what)| Warning::new("clock-wrong", what, to_do).with("node", node))
    }

    /// Missing keys count only while another node has them: otherwise no node would be ready, although all can serve
    /// unencrypted objects.
    pub fn unfit_for_clients(&self) -> Option<String> {
        let (mut clocks, own) = (self.wrong_clocks(), NodeKeys::of(self.store.keyring()));
        if let Some(problem) = clocks.remove(&self.identity.node) {
            return Some(problem);
        }
        if !own.mark.is_empty() && !own.lack_one {
            return None;
        }
        let has_them = |keys: &NodeKeys| !keys.mark.is_empty() && !keys.lack_one && keys.mark != own.mark;
        let (other, _) = self
            .health
            .keys()
            .into_iter()
            .find(|(node, keys)| has_them(keys) && !clocks.contains_key(node))?;
        let problem = if own.are_locked { "are locked" } else { "are missing" };
        Some(format!("the store's keys {problem} on this node, and node {other} has them"))
    }
}
