//! Commands of transfers: the bytes of a version go to the profile of its storage class, or are copied out of an archive.

use ashlar_types::{BlobId, BucketId, Content, ObjectKey, Sequence, ShardOwner, Timestamp};
use serde::{Deserialize, Serialize};

/// Each kind has a queue of its own, so that a restore waits for no transition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransferKind {
    Transition,
    /// The making of a restored copy, and its end.
    Restore,
    /// The end of the blobs that a transition has replaced. The row has the time of the transition, and waits for backups.
    Release,
    /// The re-encoding of blobs in a closed profile. It has no queue: their rows in `Reverse` are the work that is left.
    /// This kind exists from feature level 5 on.
    Restripe,
}

/// A row of a queue: a version that is to be looked at from a time on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    pub kind: TransferKind,
    pub due: Timestamp,
    pub bucket: BucketId,
    pub key: ObjectKey,
    pub sequence: Sequence,
}

/// The bytes of one manifest entry, written again: they take its place in a transition, and stand beside it in a restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferBlob {
    pub transfer: Transfer,
    /// Index of the entry in the manifest.
    pub entry: u32,
    /// The blob that the bytes were read from.
    pub from: BlobId,
    pub owner: ShardOwner,
    /// One entry with the same length and checksum.
    pub content: Content,
}
