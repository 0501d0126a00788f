//! The stored form of Raft's values: log entries, and the position of the tables.
//!
//! Openraft is built without serde, so its types are never a format. These are, in postcard: the order of fields and
//! variants is fixed (`docs/formats/raft-log.md`). The messages in [`wire`](super::wire) are made of them too.

use super::{payload::Payload, types};
use ashlar_catalog::encoding::{DecodeError, decode, encode};
use openraft::{EmptyNode, EntryPayload};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogId {
    term: u64,
    /// The Raft id of the leader that made the entry.
    leader: u64,
    index: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    id: LogId,
    content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Content {
    /// The first entry of a leader.
    Blank,
    Command(Payload),
    Members(Members),
}

/// Raft ids.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Members {
    /// One set, or two while the voters change.
    voters: Vec<BTreeSet<u64>>,
    /// Voters and learners.
    all: BTreeSet<u64>,
}

/// The log position that the tables, or a snapshot of them, cover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    last_applied: Option<LogId>,
    /// The entry that set the members.
    members_since: Option<LogId>,
    members: Members,
}

/// The payload of an entry's record in the log.
pub fn encode_entry(entry: &types::RaftEntry) -> Vec<u8> {
    encode(&Entry::from(entry))
}

pub(crate) fn decode_entry(bytes: &[u8]) -> Result<types::RaftEntry, DecodeError> {
    decode::<Entry>(bytes).map(Into::into)
}

pub(crate) fn encode_position(position: &types::SnapshotMeta) -> Vec<u8> {
    encode(&Position::from(position))
}

pub(crate) fn decode_position(bytes: &[u8]) -> Result<types::SnapshotMeta, DecodeError> {
    decode::<Position>(bytes).map(Into::into)
}

impl From<types::LogId> for LogId {
    fn from(types::LogId { leader_id, index }: types::LogId) -> Self {
        Self { term: leader_id.term, leader: leader_id.node_id, index }
    }
}

impl From<LogId> for types::LogId {
    fn from(LogId { term, leader, index }: LogId) -> Self {
        Self::new(types::LeaderTerm { term, node_id: leader }, index)
    }
}

impl From<&types::RaftEntry> for Entry {
    fn from(types::RaftEntry { log_id, payload }: &types::RaftEntry) -> Self {
        let content = match payload {
            EntryPayload::Blank => Content::Blank,
            EntryPayload::Normal(command) => Content::Command(command.clone()),
            EntryPayload::Membership(members) => Content::Members(members.into()),
        };
        Self { id: (*log_id).into(), content }
    }
}

impl From<Entry> for types::RaftEntry {
    fn from(Entry { id, content }: Entry) -> Self {
        let payload = match content {
            Content::Blank => EntryPayload::Blank,
            Content::Command(command) => EntryPayload::Normal(command),
            Content::Members(members) => EntryPayload::Membership(members.into()),
        };
        Self { log_id: id.into(), payload }
    }
}

type Membership = openraft::Membership<u64, EmptyNode>;

impl From<&Membership> for Members {
    fn from(members: &Membership) -> Self {
        Self { voters: members.get_joint_config().clone(), all: members.nodes().map(|(id, _)| *id).collect() }
    }
}

impl From<Members> for Membership {
    fn from(Members { voters, all }: Members) -> Self {
        Self::new_with_defaults(voters, all)
    }
}

impl From<&types::SnapshotMeta> for Position {
    fn from(types::SnapshotMeta { last_log_id, last_membership }: &types::SnapshotMeta) -> Self {
        Self {
            last_applied: last_log_id.map(Into::into),
            members_since: last_membership.log_id().map(Into::into),
            members: last_membership.membership().into(),
        }
    }
}

impl From<Position> for types::SnapshotMeta {
    fn from(Position { last_applied, members_since, members }: Position) -> Self {
        Self {
            last_log_id: last_applied.map(Into::into),
            last_membership: types::StoredMembership::new(members_since.map(Into::into), members.into()),
        }
    }
}
