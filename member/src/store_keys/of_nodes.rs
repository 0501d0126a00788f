//! Key state of each node, and the resulting warnings. Operators copy key files by hand, so they can differ.

use crate::warning::Warning;
use ashlar_datapath::Keyring;
use ashlar_proto::node::PingReply;
use ashlar_types::NodeId;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub struct NodeKeys {
    pub(crate) are_locked: bool,
    /// The same on nodes with the same keys in the same order. Empty: there are none, or they are locked.
    pub mark: String,
    /// The node has met an object whose key it does not have.
    pub(crate) lack_one: bool,
}

impl NodeKeys {
    pub fn of(keyring: &Keyring) -> Self {
        // Read the lock first: keys unlocked between the two reads must not appear as no keys.
        let are_locked = keyring.is_locked();
        Self { are_locked, mark: keyring.mark().unwrap_or_default(), lack_one: keyring.lacks_a_key() }
    }
}

impl From<&PingReply> for NodeKeys {
    fn from(reply: &PingReply) -> Self {
        Self { are_locked: reply.keys_are_locked, mark: reply.keys_mark.clone(), lack_one: reply.lacks_a_key }
    }
}

pub(crate) struct KeysOfNodes(pub(crate) BTreeMap<NodeId, NodeKeys>);

impl KeysOfNodes {
    /// Lists the matching nodes; `None` if there are none.
    fn named(&self, is_meant: impl Fn(&NodeKeys) -> bool) -> Option<String> {
        let meant = self.0.iter().filter(|(_, keys)| is_meant(keys));
        let nodes: Vec<String> = meant.map(|(node, _)| node.to_string()).collect();
        (!nodes.is_empty()).then(|| format!("node {}", nodes.join(", ")))
    }

    pub(crate) fn locked(&self) -> Option<String> {
        let nodes = self.named(|keys| keys.are_locked)?;
        Some(format!("the store's keys are locked on {nodes}, which cannot serve encrypted objects"))
    }

    pub(crate) fn lacking(&self) -> Option<Warning> {
        Some(Warning {
            code: "key-missing",
            fields: [].into(),
            what: format!(
                "objects are encrypted with a key that is missing on {}",
                self.named(|keys| keys.lack_one)?
            ),
            to_do: "copy the key's line from a backup into `key_file` and restart; if the key was erased \
                on purpose, delete its objects and restart"
                .into(),
        })
    }

    pub(crate) fn different(&self) -> Option<Warning> {
        let mut marks: Vec<&str> = Vec::new();
        for keys in self.0.values().filter(|keys| !keys.are_locked) {
            if !marks.contains(&keys.mark.as_str()) {
                marks.push(&keys.mark);
            }
        }
        let alike = marks.iter().filter_map(|mark| {
            let nodes = self.named(|keys| !keys.are_locked && keys.mark == *mark)?;
            Some(if mark.is_empty() { format!("none on {nodes}") } else { nodes })
        });
        (marks.len() > 1).then(|| Warning {
            code: "keys-differ",
            fields: [].into(),
            what: format!("nodes run with different keys ({})", alike.collect::<Vec<_>>().join(" / ")),
            to_do: "give all nodes the same `key_file`, containing every key that any of them has used, \
                and restart them"
                .into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_with_the_same_keys_are_named_together_and_locked_ones_not_at_all() {
        let different = |marks: &[Option<&str>]| {
            let keys = marks.iter().map(|mark| NodeKeys {
                are_locked: mark.is_none(),
                mark: mark.unwrap_or_default().into(),
                ..NodeKeys::default()
            });
            KeysOfNodes((1..).map(NodeId).zip(keys).collect()).different().map(|warning| warning.what)
        };
        assert_eq!(different(&[Some(""), Some("")]), None);
        assert_eq!(different(&[Some("a"), None, Some("a")]), None);
        assert_eq!(
            different(&[Some("b"), Some("a"), Some("b"), None, Some("")]).unwrap(),
            "nodes run with different keys (node 1, 3 / node 2 / none on node 5)"
        );
    }
}
