//! The rules of replication, and the messages from a source to a destination that is Ashlar.

mod route;

pub use route::{Peer, Route};

use crate::{
    Acl, BucketName, Checksum, Lock, ObjectHeaders, PieceTag, Retention, Seal, Timestamp, UploadId,
    VersionId, VersionInfo,
    lineage::{Changed, Details, Fingerprint, Origin},
};
use serde::{Deserialize, Serialize};
use std::fmt;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Destination {
    /// `None`: a bucket of this cluster.
    pub remote: Option<String>,
    pub bucket: BucketName,
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.remote {
            Some(remote) => write!(f, "{remote}/{}", self.bucket),
            None => self.bucket.fmt(f),
        }
    }
}

/// An enabled rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    pub destination: Destination,
    pub prefix: String,
    pub tags: Vec<(String, String)>,
    pub delete_markers: bool,
    pub existing: bool,
    pub replica_changes: bool,
    pub storage_class: Option<String>,
    /// The destination's named key, for objects that have a named key here.
    pub key_name: Option<String>,
    /// Deletes by version id cross.
    #[serde(skip)]
    pub deletes: bool,
    /// The rule leads to the paired site. It is in no document, and does not depend on the author.
    #[serde(skip)]
    pub is_pair: bool,
}

impl Rule {
    /// The rule that selects all old and new versions.
    pub fn everything(destination: Destination) -> Self {
        Self {
            destination,
            prefix: String::new(),
            tags: Vec::new(),
            delete_markers: true,
            existing: true,
            replica_changes: true,
            storage_class: None,
            key_name: None,
            deletes: false,
            is_pair: false,
        }
    }
}

/// The user whose rights the replication has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Author {
    /// Empty: an operator, who needs no rights.
    pub user: String,
    /// The policies that limited the user's session or service account.
    pub limits: Vec<String>,
    /// The local destinations that the author chose. Another bucket that takes such a name gets nothing.
    pub buckets: Vec<crate::BucketId>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "route::Stored", into = "route::Stored")]
pub struct Rules {
    /// By descending priority.
    pub rules: Vec<Rule>,
    pub author: Author,
    /// One for each destination at most, from feature level 6 on.
    pub routes: Vec<Route>,
}

impl Rules {
    /// The rule that decides about a version for this destination.
    pub fn deciding(&self, destination: &Destination, key: &str, tags: &[(String, String)]) -> Option<&Rule> {
        self.rules.iter().find(|rule| {
            rule.destination == *destination
                && key.starts_with(&rule.prefix)
                && rule.tags.iter().all(|tag| tags.contains(tag))
        })
    }

    /// Sorted, each once.
    pub fn destinations(&self) -> Vec<&Destination> {
        let all: std::collections::BTreeSet<_> = self.rules.iter().map(|rule| &rule.destination).collect();
        all.into_iter().collect()
    }
}

/// The parts of a version that can change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changeable {
    pub tags: Vec<(String, String)>,
    pub retention: Option<Retention>,
    pub legal_hold: Option<bool>,
    pub changed: Changed,
}

impl Changeable {
    pub fn of(info: &VersionInfo) -> Self {
        let Lock { retention, legal_hold, .. } = info.metadata.lock;
        let changed = info.metadata.lineage.as_ref().map(|lineage| lineage.changed).unwrap_or_default();
        Self { tags: info.metadata.tags.clone(), retention, legal_hold, changed }
    }
}

/// The ways in which the destination lets a source weaken a lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grants {
    pub shorten_governance: bool,
    pub lift_hold: bool,
}

/// Whether a destination has a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Presence {
    Present,
    Absent,
    /// It was deleted there recently.
    Deleted,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Encryption {
    None,
    Store,
    Named {
        id: String,
        context: Option<String>,
    },
    /// The bytes travel as they are stored.
    Customer(Seal),
}

/// A version without its bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    pub origin: Origin,
    pub is_delete_marker: bool,
    pub changeable: Changeable,
    pub headers: ObjectHeaders,
    pub user: Vec<(String, String)>,
    pub storage_class: Option<String>,
    pub encryption: Encryption,
}

/// The bytes of a whole version, or of one of its parts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    /// 0 for a whole version.
    pub number: u16,
    pub size: u64,
    pub tag: PieceTag,
    pub checksum: Option<Checksum>,
    /// With a customer's key: the salt, and the CRC-64/NVME of the encrypted bytes.
    pub sealed: Option<([u8; 32], u64)>,
}

/// Sent in postcard's encoding. New kinds go to the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Checks that the bucket can take replicas, and locked ones if `has_locks`.
    Probe {
        has_locks: bool,
    },
    /// Stores a delete marker, or merges the changes of a version that is there.
    Offer(Box<Replica>),
    /// Followed by the bytes. For a version that is there, it is an `Offer`.
    Put(Box<Replica>, Piece),
    Begin(Box<Replica>),
    /// Followed by the bytes.
    Part(UploadId, Piece),
    Complete(UploadId, Vec<(u16, PieceTag)>),
    Abort(UploadId),
    /// Merges the lock of a version, and deletes it. This and the following go only to a verified destination.
    Delete(Box<Replica>, crate::Bypass),
    /// Asks where a version came from, and whether the bucket has something pending for the sender.
    Describe(VersionId),
}

/// The part of a request that follows its message from feature level 6 on. Older releases ignore it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// Any other bucket refuses the message.
    pub to: Option<Fingerprint>,
    pub details: Details,
    /// See [`Lock::then`].
    pub then: Option<Timestamp>,
    /// The owner and the ACL, between paired sites.
    pub access: Option<(String, Acl)>,
}

/// The answer to a probe with an envelope.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handshake {
    pub peer: Peer,
    /// A restore waits for its confirmation.
    pub is_held: bool,
    pub bucket_age_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Receipt {
    Done,
    Version(Presence),
    Upload(UploadId),
    Handshake(Handshake),
    /// The bucket is not the one that the envelope names, or is being restored. Nothing was stored.
    OtherPeer,
    /// A lock or MFA delete keeps the version.
    Protected,
    Described {
        /// A lifecycle rule wrote the version.
        is_expiry: bool,
        /// The version came from the sender, or was sent to it. `None`: its sender is unknown.
        is_shared: Option<bool>,
        has_pending: bool,
    },
}
