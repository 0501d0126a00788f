//! Commands for what expires by its age.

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
