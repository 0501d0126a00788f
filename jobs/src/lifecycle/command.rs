//! Builds the command that expires or transitions a batch of versions.

use super::DueVersion;
use ashlar_catalog::command::{AgeStep, SeenKey, SeenVersion};
use ashlar_types::Feature;

/// The answer to the step has one result for each of `versions`, in their order.
///
/// Below feature level 5 the command names a version and nothing that the rules relied on, so a change between the
/// read and the apply goes unnoticed.
pub(super) fn step(versions: &[DueVersion], feature_level: u32, salt: u128) -> AgeStep {
    if !Feature::GuardedExpiry.is_enabled_at(feature_level) {
        let versions = versions.iter().map(|over| over.expiry.clone()).collect();
        return AgeStep::Expire { versions, looked: Vec::new(), salt };
    }
    let seen = |over: &DueVersion| SeenVersion {
        sequence: over.expiry.sequence,
        fingerprint: over.fingerprint,
        due: over.expiry.due,
        what: over.expiry.what.clone(),
    };
    let keys = versions.chunk_by(|a, b| a.expiry.key == b.expiry.key).filter_map(|of_key| {
        let first = of_key.first()?;
        let oldest = of_key.iter().map(|over| over.expiry.sequence).min()?;
        Some(SeenKey {
            key: first.expiry.key.clone(),
            kept: first.kept.iter().copied().filter(|kept| *kept > oldest).collect(),
            versions: of_key.iter().map(seen).collect(),
        })
    });
    AgeStep::ExpireSeen { keys: keys.collect(), salt }
}
