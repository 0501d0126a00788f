//! The Raft log of a node: one write-ahead log shared by all its replicas.
//!
//! Owns the `log` directory of a node's metadata and the thread that writes it. Entries are opaque here. The
//! on-disk format is in `docs/formats/raft-log.md` and `format`.
//!
//! ```text
//! append, vote, ..  ->  queue (`state`)  ->  batch (`batch`)  ->  one write, one flush (`commit`)  ->  answers in order
//!                                              segments are used one after the other, and again (`space`, `maker`)
//! ```
//!
//! The commit thread always takes the whole queue, for all replicas: the flush in progress is the batching
//! window, and there is no timer. Every write of a replica, votes included, goes through that queue, so the
//! disk always holds the state of the log at one point in time.
//! Invariants:
//!  - an acknowledged write is durable; acknowledgements are in call order;
//!  - entries are readable as soon as `append` returns, from memory until they are flushed;
//!  - a replica's indexes are consecutive from its first retained entry;
//!  - nothing is purged before the state machine has made it durable (`BeforePurge`), and no segment is
//!    reused before a flushed batch records that it is not needed;
//!  - an unreadable flushed record permanently marks its replica as damaged; an unacknowledged batch may be
//!    lost;
//!  - after a failed write or flush every call fails, because the file contents are unknown.

mod batch;
mod commit;
mod format;
mod maker;
mod node_log;
mod overflow;
mod recovery;
mod replica;
mod segment;
mod slots;
mod space;
mod state;
mod stats;
mod store;
mod window;

#[cfg(test)]
mod tests;

pub(crate) use node_log::CurrentLog;
pub use node_log::{LogAge, LogCondition, LogOptions, LoggedReplica, NodeLog};
pub use stats::{LogStats, ReplicaLogStats};
pub use store::{BeforePurge, LogStore};

/// What records are made of, for those who test and measure the log.
pub mod raft {
    pub use crate::raft::{
        stored::encode_entry,
        types::{LeaderTerm, LogId, RaftEntry, RaftTypes, Vote},
    };
}

use ashlar_types::GroupId;
use std::{io, path::PathBuf};

/// The log, or a replica's part of it, cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// Records of this replica that had been flushed are unreadable. It must not vote or answer again: it is removed and
    /// comes back under a new incarnation.
    #[error("log damaged: records of group {group}, replica {raft_id:x}, are unreadable")]
    Damaged { group: GroupId, raft_id: u64 },
    #[error("the log of group {group}, replica {raft_id:x}, is already open")]
    InUse { group: GroupId, raft_id: u64 },
    /// Written by a release that has other records, a newer one or one that came before the first format that stays.
    #[error("{path} has format version {found}, which this release does not support")]
    Version { path: PathBuf, found: u32 },
    /// The log failed before, or is closed.
    #[error("{0}")]
    Stopped(&'static str),
    #[error("cannot access the log file {path}")]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}
