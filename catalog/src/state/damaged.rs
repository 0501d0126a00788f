//! The versions whose inline bytes this replica cannot read.

use super::{StateError, StateMachine, query::Reader, transfers::Located};
use crate::tables;
use ashlar_kv::DAMAGED_VALUES_MAX;
use ashlar_types::{BucketId, ObjectKey, VersionId};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamagedVersion {
    pub bucket: BucketId,
    pub key: ObjectKey,
    pub id: VersionId,
    /// Only the bucket's history has it.
    pub is_hidden: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamagedVersions {
    /// Keyed by their row of `Inline`.
    pub versions: BTreeMap<Bytes, DamagedVersion>,
    /// The store has reached its limit of recorded damage, so there can be more.
    pub is_truncated: bool,
}

impl StateMachine {
    /// The damaged versions that a read or a scrub has found.
    pub fn damaged_versions(&self) -> Result<DamagedVersions, StateError> {
        let (rows, snapshot) = (self.damaged_values(usize::MAX), self.kv.snapshot()?);
        let reader = Reader::new(self.group, &*snapshot);
        let (mut versions, is_truncated) = (BTreeMap::new(), rows.len() >= DAMAGED_VALUES_MAX);
        for row in rows {
            versions.extend(reader.version_of_inline(&row)?.map(|version| (row, version)));
        }
        Ok(DamagedVersions { versions, is_truncated })
    }
}

impl Reader<'_> {
    fn version_of_inline(&self, row: &[u8]) -> Result<Option<DamagedVersion>, StateError> {
        let (Some(bucket), Some((key, _)), Some(sequence)) =
            (tables::parse_bucket(row), tables::parse_escaped(row), tables::parse_sequence(row))
        else {
            return Ok(None);
        };
        // Another group serves a key that has moved, from its own copy.
        if !self.owns(bucket, &key)? {
            return Ok(None);
        }
        let found = Located::find(self.kv, bucket, &key, sequence)?;
        Ok(found.map(|found| DamagedVersion {
            bucket,
            key,
            id: found.record.version_id,
            is_hidden: found.is_hidden(),
        }))
    }
}
