//! Commands for what expires by its age.

use crate::{encoding::encode, values::AgingVersion};
use ashlar_types::{ObjectKey, Sequence, Timestamp};
use serde::{Deserialize, Serialize};

/// A step that the leader of a bucket's group takes, so that versions expire by their age.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AgeStep {
    /// Versions get rows by age: new ones from here on, and so many of those that are there. Answers `Purged`: whether more are left.
    Keep { limit: u32 },
    /// New versions get none from here on, and so many rows go. Answers the same.
    Drop { limit: u32 },
    /// The bucket's rules were applied to all that was due.
    Looked(Looked),
    /// Answers `Deleted`; `NoSuchVersion` where the version is not as it was seen.
    Expire {
        versions: Vec<Expiry>,
        /// Awaited keys that were looked at.
        looked: Vec<(Timestamp, ObjectKey)>,
        /// For delete markers.
        salt: u128,
    },
    /// `Expire` that carries what the rules relied on. Answers `Deleted`, one result for each version in order;
    /// `Conflict` where that has changed, and the key is then queued to be checked again. From feature level 5 on.
    ExpireSeen { keys: Vec<SeenKey>, salt: u128 },
}

/// Versions of one key that are due.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenKey {
    pub key: ObjectKey,
    /// Noncurrent versions that `NewerNoncurrentVersions` counted as kept. If one of them is not noncurrent any more,
    /// nothing older than it is changed.
    pub kept: Vec<Sequence>,
    pub versions: Vec<SeenVersion>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenVersion {
    pub sequence: Sequence,
    /// Digest of the version as the rules saw it: see [`fingerprint`].
    pub fingerprint: [u8; 16],
    pub due: Timestamp,
    pub what: Expired,
}

/// Digest of everything that a rule can ask about one version: times, size, tags and storage class.
pub fn fingerprint(version: &AgingVersion) -> [u8; 16] {
    *blake3::hash(&encode(version)).as_bytes().first_chunk().expect("a digest has 32 bytes")
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Looked {
    /// Digest of the rules.
    pub rules: u64,
    /// The moment up to which all was dealt with that was due.
    pub at: Timestamp,
}

/// A version whose time is over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expiry {
    pub key: ObjectKey,
    pub sequence: Sequence,
    /// By the group's clock: a leader that errs is too early.
    pub due: Timestamp,
    pub what: Expired,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expired {
    /// The latest version is deleted as by a client that names none.
    Latest,
    /// A version that is not the latest goes, or a delete marker that is the only one.
    Version,
    /// It stays, and has another storage class.
    Class(String),
    /// The same for a class with a profile, to which its bytes are then moved. A class that can be an archive is one.
    Transition(String),
}
