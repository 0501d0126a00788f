//! What can be asked about the health of a node, and the answer.

use http::StatusCode;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// Does the process serve?
    Live,
    /// Can this node answer requests of S3 now?
    Ready,
    /// Does the store read and write?
    Cluster,
    /// Does it read?
    ClusterRead,
    /// Would it read and write, if this node were stopped?
    ClusterWithoutThisNode,
}

/// An answer, with its reason in words for an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    pub is_well: bool,
    pub reason: String,
}

impl Check {
    pub fn well(reason: impl Into<String>) -> Self {
        Self { is_well: true, reason: reason.into() }
    }

    pub fn failing(reason: impl Into<String>) -> Self {
        Self { is_well: false, reason: reason.into() }
    }

    pub fn status(&self) -> StatusCode {
        if self.is_well { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
    }

    /// A short document of JSON.
    pub fn to_json(&self) -> String {
        let status = if self.is_well { "ok" } else { "unavailable" };
        format!("{}\n", serde_json::json!({ "status": status, "reason": self.reason }))
    }
}

impl Question {
    /// `name` is what follows `/health/` in the path.
    pub fn parse(name: &str, query: Option<&str>) -> Option<Self> {
        let is_maintenance = query.unwrap_or_default().split('&').any(|pair| pair == "maintenance=true");
        match name {
            "live" => Some(Self::Live),
            "ready" => Some(Self::Ready),
            "cluster" | "cluster/read" if is_maintenance => Some(Self::ClusterWithoutThisNode),
            "cluster" => Some(Self::Cluster),
            "cluster/read" => Some(Self::ClusterRead),
            _ => None,
        }
    }

    /// As metrics call it.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Ready => "ready",
            Self::Cluster => "cluster",
            Self::ClusterRead => "read",
            Self::ClusterWithoutThisNode => "maintenance",
        }
    }
}
