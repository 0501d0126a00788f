//! The queries about split buckets, and their answers.

use super::{
    directory::Directory,
    map::KeySpan,
    share::{Share, Update, Usage},
    slice::{Cursor, Page},
};
use crate::values::Counters;
use ashlar_types::{
    BlobId, BucketId, GroupId, ObjectKey, PgId, ProfileId, Timestamp,
    service::{BucketInfo, Quota},
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Each is answered by the [`RangeAnswer`] of the same name, or by `Absent`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RangeQuery {
    Directory(BucketId),
    Update(BucketId),
    /// Also for a bucket that is not split.
    Share(BucketId),
    /// All split buckets that have a share in the group.
    Shares,
    /// The first keys of the span, with about so many rows and bytes at most. With a limit of bytes, the keys are about
    /// to move, so the query fails if a small object among them is damaged.
    Cut {
        bucket: BucketId,
        span: KeySpan,
        limit: u32,
        bytes_max: u64,
    },
    /// Rows of the sealed slice of this generation.
    Page {
        bucket: BucketId,
        generation: u64,
        from: Cursor,
        limit: u32,
    },
    Fences(PgId),
    Activity,
    /// Those of the blobs that a reader holds.
    Held(Vec<BlobId>),
    Writes(BucketId),
    /// The buckets with at least this much metadata in the group, or this many writes a second.
    Heavy {
        bytes: u64,
        rate: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RangeAnswer {
    Absent,
    Directory(Box<Directory>),
    /// With the members at that moment.
    Update(Box<Update>, Vec<GroupId>),
    Share(Box<ShareState>),
    Shares(Vec<BucketInfo>),
    /// With its number of versions.
    Cut(KeySpan, u64),
    Page(Box<Page>),
    /// With the beginning of the next page.
    Fences(Fences, Option<PgId>),
    Activity(Activity),
    Held(BTreeSet<BlobId>),
    Writes(WriteSamples),
    Heavy(Vec<BucketInfo>),
    /// In place of `Update` for a bucket that has or had history.
    UpdateWithHistory(Box<Update>, Box<crate::history::Settings>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareState {
    pub home: GroupId,
    /// `None`: the bucket is not split.
    pub share: Option<Share>,
    pub counters: Counters,
    pub quota: Quota,
}

impl ShareState {
    /// Whether the group's allowance admits this growth.
    pub fn has_room(&self, needed: Usage) -> bool {
        let limit = self.share.as_ref().map_or(self.quota, |share| share.allowance.limit(self.quota));
        Usage::from(self.counters).may_grow(needed, limit)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fences {
    /// Rows of `Fences`.
    pub rows: Vec<(PgId, Bytes)>,
    pub refused_profiles: BTreeSet<ProfileId>,
}

/// The moves of all buckets whose home is one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Activity {
    /// Changes with every slice, check, new member and deleted bucket.
    pub changes: u64,
    pub has_split_buckets: bool,
    pub is_moving: bool,
}

/// Some of the latest writes of a bucket, as one replica has applied them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteSamples {
    /// The oldest first.
    pub keys: Vec<ObjectKey>,
    /// Writes a second, up to `until`.
    pub rate: u64,
    pub until: Timestamp,
}
