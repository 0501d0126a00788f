//! The intended recipient of a call.
//!
//! An address does not identify a node: another machine can take over the address of a dead one. So a call
//! names its node, and any other node refuses the call before doing anything.

use ashlar_types::NodeId;
use http::{HeaderMap, HeaderValue};
use std::sync::Arc;

pub(crate) const TARGET_HEADER: &str = "ashlar-target";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Target {
    pub(crate) address: Arc<str>,
    /// `None`: any node at that address, as for a joining node that knows no others yet.
    pub(crate) node: Option<NodeId>,
}

impl Target {
    /// `address`: `host:port`, by the map.
    pub fn node(node: NodeId, address: &str) -> Self {
        Self { address: address.into(), node: Some(node) }
    }

    pub(crate) fn stamp(&self, headers: &mut HeaderMap) {
        if let Some(node) = self.node {
            headers.insert(TARGET_HEADER, HeaderValue::from(node.0));
        }
    }
}

impl From<&str> for Target {
    fn from(address: &str) -> Self {
        Self { address: address.into(), node: None }
    }
}

impl From<&String> for Target {
    fn from(address: &String) -> Self {
        address.as_str().into()
    }
}

impl From<&Self> for Target {
    fn from(target: &Self) -> Self {
        target.clone()
    }
}
