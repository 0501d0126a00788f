//! Placeholders that keep the layout of stored and wire formats: variants and fields that nothing uses.

use serde::{Deserialize, Serialize};

/// The payload of a variant whose number is reserved. It has no values, so the variant can be neither built nor
/// decoded. No release sends or stores such a variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Retired {}

/// An unused field of a bucket's row and settings. Every release writes `Off`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventRecording {
    #[default]
    Off,
    On,
}

/// Unused fields of a group's row. Every release writes the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutboxState {
    pub last: u64,
    pub trimmed: u64,
    pub bytes: u64,
    pub lost: u64,
    pub limits: OutboxLimits,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutboxLimits {
    pub bytes: u64,
    pub age_ms: u64,
}

impl Default for OutboxLimits {
    /// These values must not change, because replicas of different releases compare digests of their rows.
    fn default() -> Self {
        Self { bytes: 16 << 20, age_ms: 24 * 3_600_000 }
    }
}
