//! Wire messages between nodes and their conversions.
//!
//! Generated code lives in one module a package; conversions to the words of `types` beside it.

#[macro_use]
mod admin_call;
pub mod admin_server;
pub mod encoded;
mod json;

#[allow(
    clippy::all,
    clippy::unwrap_used,
    clippy::allow_attributes_without_reason,
    clippy::wildcard_enum_match_arm,
    unreachable_pub,
    reason = "generated"
)]
pub mod call {
    tonic::include_proto!("ashlar.call.v1");
}

#[allow(
    clippy::all,
    clippy::unwrap_used,
    clippy::allow_attributes_without_reason,
    clippy::wildcard_enum_match_arm,
    unreachable_pub,
    reason = "generated"
)]
pub mod shard {
    tonic::include_proto!("ashlar.shard.v1");
}

#[allow(
    clippy::all,
    clippy::unwrap_used,
    clippy::allow_attributes_without_reason,
    clippy::wildcard_enum_match_arm,
    unreachable_pub,
    reason = "generated"
)]
pub mod metadata {
    tonic::include_proto!("ashlar.metadata.v1");
}

#[allow(
    clippy::all,
    clippy::unwrap_used,
    clippy::allow_attributes_without_reason,
    clippy::wildcard_enum_match_arm,
    unreachable_pub,
    reason = "generated"
)]
pub mod node {
    tonic::include_proto!("ashlar.node.v1");
}

#[allow(
    clippy::all,
    clippy::unwrap_used,
    clippy::allow_attributes_without_reason,
    clippy::wildcard_enum_match_arm,
    unreachable_pub,
    reason = "generated"
)]
pub mod admin {
    tonic::include_proto!("ashlar.admin.v1");
    include!(concat!(env!("OUT_DIR"), "/admin_calls.rs"));

    pub use crate::admin_call::{Call, Encoding, Method, Right};

    impl RetireReply {
        /// Whether the node refuses this removal without `accept_loss`.
        pub fn risks_loss(&self) -> bool {
            self.objects_at_risk + self.old_copies_at_risk > 0 || !self.risk_unknown.is_empty()
        }
    }
}
