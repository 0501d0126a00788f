//! The keys of the rows of replication and import. All are in `Outbox`.

use ashlar_types::{BucketId, ObjectKey, Timestamp, VersionId, lineage::LaneId};

pub const REPLICATION: u8 = 0xfe;
pub const RULES: u8 = 0;
pub const DOCUMENT: u8 = 1;
pub const LANES: u8 = 2;
pub const PENDING: u8 = 3;
pub const PLACED: u8 = 4;
const DELETED: u8 = 5;
/// The lanes of a bucket that are not removed, so that a write finds them without a scan.
pub const LIVE: u8 = 6;
pub const IMPORTS: u8 = 7;
pub const EXCEPTIONS: u8 = 8;
pub const CHANGED: u8 = 9;

pub fn of_bucket(kind: u8, bucket: BucketId) -> Vec<u8> {
    [&[REPLICATION, kind][..], &bucket.0.to_be_bytes()].concat()
}

pub fn lane(bucket: BucketId, lane: LaneId) -> Vec<u8> {
    [&of_bucket(LANES, bucket)[..], &lane.0.to_be_bytes()].concat()
}

pub fn parse_lane(row: &[u8]) -> Option<(BucketId, LaneId)> {
    Some((super::parse_bucket(row.get(2..)?)?, LaneId(u64::from_be_bytes(*row.last_chunk()?))))
}

/// Lanes are numbered by the home of their bucket, so two buckets in one group can have the same lane id.
pub fn pending(bucket: BucketId, lane: LaneId, number: u64) -> Vec<u8> {
    [&of_bucket(PENDING, bucket)[..], &lane.0.to_be_bytes(), &number.to_be_bytes()].concat()
}

pub fn placed(bucket: BucketId, key: &ObjectKey, version: VersionId) -> Vec<u8> {
    [&[REPLICATION, PLACED][..], &super::escaped(bucket, key), version.to_string().as_bytes()].concat()
}

/// When the version of a row of [`placed`] was deleted.
pub fn deleted(time: Timestamp, placed: &[u8]) -> Vec<u8> {
    [&[REPLICATION, DELETED][..], &time.0.to_be_bytes(), placed].concat()
}

pub fn parse_deleted(row: &[u8]) -> Option<(Timestamp, &[u8])> {
    let (time, placed) = row.get(2..)?.split_first_chunk()?;
    Some((Timestamp(u64::from_be_bytes(*time)), placed))
}

pub fn exception(bucket: BucketId, number: u64) -> Vec<u8> {
    [&of_bucket(EXCEPTIONS, bucket)[..], &number.to_be_bytes()].concat()
}

/// Marks a key that an import must leave alone.
pub fn changed(bucket: BucketId, key: &ObjectKey) -> Vec<u8> {
    [&of_bucket(CHANGED, bucket)[..], key.as_str().as_bytes()].concat()
}
