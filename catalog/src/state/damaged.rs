//! The versions whose inline bytes this replica cannot read, and the entries that would need those bytes.

use super::{
    Cached, StateError, StateMachine, apply::Apply, arrival::origin, overlay::Overlay, query::Reader,
    recent::Recent, transfers::Located,
};
use crate::{
    command::{Command, ContentWrite, Entry, PartitionCommand},
    replication::ReplicationCommand,
    tables,
};
use ashlar_kv::KvError;
use ashlar_runtime::sync::Mutex;
use ashlar_types::{BucketId, ObjectKey, VersionId};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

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
    /// The search of damaged files has not ended, so there can be more.
    pub is_truncated: bool,
    /// The rows that a search of the archive did not find. Only a leader searches.
    pub not_in_archive: BTreeSet<Bytes>,
}

impl StateMachine {
    /// The damaged versions that a read or a scrub has found.
    pub fn damaged_versions(&self) -> Result<DamagedVersions, StateError> {
        let is_truncated = self.kv.is_searching_damage();
        let (rows, snapshot) = (self.damaged_values(usize::MAX), self.kv.snapshot()?);
        let reader = Reader::new(self.group, &*snapshot);
        let mut versions = BTreeMap::new();
        for row in rows {
            // A read error can be temporary, and the operator deletes what is listed.
            if let Some(value) = self.value_for_repair(&row)
                && self.repair_value(&row, &value)?
            {
                continue;
            }
            versions.extend(reader.version_of_inline(&row)?.map(|version| (row, version)));
        }
        Ok(DamagedVersions { versions, is_truncated, not_in_archive: self.not_in_archive() })
    }

    /// Whether the command should pass [`Self::would_read_damage`] before it is proposed.
    pub fn may_read_damage(&self, command: &Command) -> bool {
        let Command::Partition(command) = command else { return false };
        self.kv.separates_values() && (may_move_versions(command) || self.failure().is_some())
    }

    /// Whether applying the entry now would read a damaged value, which stops the replica. Writes nothing.
    pub fn would_read_damage(&self, entry: &Entry) -> bool {
        let applied = self.kv.snapshot().map_err(StateError::from).and_then(|tables| {
            let (mut cached, gaps) = (Cached::read(self.group, &*tables)?, Mutex::default());
            // Pruning needs no values, and would read many expired outcomes ahead.
            let floor = cached.group.floor();
            (cached.group.requests_pruned, cached.group.completed_pruned) = (floor, floor);
            Apply::new(self.group, Overlay::new(&*tables, &gaps), &cached, &mut Recent::default())
                .entry(entry)
        });
        matches!(applied, Err(StateError::Kv(KvError::DamagedValues { .. })))
    }
}

/// A replica or an imported version that arrives late moves newer versions to other rows, and reads their values for that.
fn may_move_versions(command: &PartitionCommand) -> bool {
    let command = command.without_cause();
    if let PartitionCommand::PutVersion(put) = command {
        return origin(&put.metadata).is_some();
    }
    if let PartitionCommand::CrowdedWrite(crowded) = command {
        return matches!(&crowded.write, ContentWrite::PutVersion(put) if origin(&put.metadata).is_some());
    }
    // Only the upload's record says whether it is a replica.
    matches!(
        command,
        PartitionCommand::CompleteUpload(_)
            | PartitionCommand::Replication {
                command: ReplicationCommand::Offer(_)
                    | ReplicationCommand::Arrive(..)
                    | ReplicationCommand::Import(_),
                ..
            }
    )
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
