//! Refusal of callers that were removed from the cluster. Their certificates are still valid.

use crate::{Caller, Method};
use ashlar_types::{MapEpoch, NodeId};
use std::{fmt, sync::Arc};

/// Which callers were removed, and what they may still call.
#[derive(Clone)]
pub struct Removed {
    /// Whether to refuse a node whose call states this map epoch.
    pub is_refused: Arc<dyn Fn(NodeId, MapEpoch) -> bool + Send + Sync>,
    /// The small calls that stay open, such as the one by which a node learns of its removal.
    pub is_exempt: fn(Method) -> bool,
}

impl Removed {
    /// `method` is `None` for a call of a service.
    pub(crate) fn check(
        &self,
        caller: Option<Caller>,
        epoch: MapEpoch,
        method: Option<Method>,
    ) -> Result<(), String> {
        match caller {
            Some(Caller(node)) if !method.is_some_and(self.is_exempt) && (self.is_refused)(node, epoch) => {
                Err(format!("node {node} was removed from the cluster"))
            }
            Some(_) | None => Ok(()),
        }
    }
}

impl fmt::Debug for Removed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Removed").finish_non_exhaustive()
    }
}
