//! Parses the keys of rows. Each function returns `None` for a malformed key.

use super::*;

/// The object key of a row of `Current` or `Null`; `None` if the row is malformed.
pub fn parse_object(row: &[u8]) -> Option<ObjectKey> {
    ObjectKey::parse(std::str::from_utf8(row.get(BUCKET_LEN..)?).ok()?).ok()
}

/// The object key of a row where something follows it, and what follows.
pub fn parse_escaped(row: &[u8]) -> Option<(ObjectKey, &[u8])> {
    let mut rest = row.get(BUCKET_LEN..)?;
    let mut key = Vec::with_capacity(rest.len());
    loop {
        match rest {
            [0, 0, after @ ..] => {
                let key = ObjectKey::parse(std::str::from_utf8(&key).ok()?).ok()?;
                return Some((key, after));
            }
            [0, u8::MAX, after @ ..] => {
                key.push(0);
                rest = after;
            }
            [0, ..] | [] => return None,
            [byte, after @ ..] => {
                key.push(*byte);
                rest = after;
            }
        }
    }
}

/// The sequence that ends a row of `Versions`.
pub fn parse_sequence(row: &[u8]) -> Option<Sequence> {
    row.last_chunk::<8>().map(|inverted| Sequence(!u64::from_be_bytes(*inverted)))
}

/// The upload id that follows the object key in a row of `Uploads` or `Completed`.
pub fn parse_upload(after: &[u8]) -> Option<UploadId> {
    let (sequence, salt) = after.split_first_chunk::<8>()?;
    Some(UploadId {
        sequence: Sequence(u64::from_be_bytes(*sequence)),
        salt: u128::from_be_bytes(salt.try_into().ok()?),
    })
}

/// The part number that ends a row of `Parts`.
pub fn parse_part_number(row: &[u8]) -> Option<u16> {
    row.last_chunk::<2>().map(|number| u16::from_be_bytes(*number))
}

pub fn parse_repair(row: &[u8]) -> Option<(ChunkId, SlotIndex)> {
    ShardId::decode(row).map(|shard| (shard.chunk, shard.slot))
}

pub fn parse_garbage(row: &[u8]) -> Option<GarbageId> {
    let (since, number) = row.split_first_chunk::<8>()?;
    Some(GarbageId {
        since: Timestamp(u64::from_be_bytes(*since)),
        number: u64::from_be_bytes(number.try_into().ok()?),
    })
}

/// The write epoch that a row of `Requests` begins with.
pub fn parse_request_epoch(row: &[u8]) -> Option<WriteEpoch> {
    row.first_chunk::<8>().map(|epoch| WriteEpoch(u64::from_be_bytes(*epoch)))
}

/// Epoch and key of the `Completed` row of a row of `Due`.
pub fn parse_due_completed(row: &[u8]) -> Option<(WriteEpoch, &[u8])> {
    let (kind, rest) = row.split_first()?;
    let (epoch, completed) = rest.split_first_chunk::<8>()?;
    (*kind == DUE_COMPLETED).then_some((WriteEpoch(u64::from_be_bytes(*epoch)), completed))
}

pub fn parse_due_purged(row: &[u8]) -> Option<(Timestamp, BucketId)> {
    let (kind, rest) = row.split_first()?;
    let (purged, bucket) = rest.split_first_chunk::<8>()?;
    let bucket = BucketId(u64::from_be_bytes(bucket.try_into().ok()?));
    (*kind == DUE_PURGED).then_some((Timestamp(u64::from_be_bytes(*purged)), bucket))
}

/// Time and key of a row of either kind.
pub fn parse_timed(row: &[u8]) -> Option<(Timestamp, ObjectKey)> {
    let (kind, rest) = row.split_first()?;
    let rest = rest.get(BUCKET_LEN..)?;
    let (key, _) = parse_escaped(rest)?;
    let time = u64::from_be_bytes(*rest.first_chunk()?);
    matches!(*kind, DUE_AGED | DUE_AWAITED).then_some((Timestamp(time), key))
}

pub fn parse_transfer(kind: TransferKind, row: &[u8]) -> Option<Transfer> {
    let (due, version) = row.get(1..)?.split_first_chunk()?;
    let (key, sequence) = parse_escaped(version)?;
    let sequence = Sequence(!u64::from_be_bytes(sequence.try_into().ok()?));
    Some(Transfer {
        kind,
        due: Timestamp(u64::from_be_bytes(*due)),
        bucket: parse_bucket(version)?,
        key,
        sequence,
    })
}

pub fn parse_hold_end(row: &[u8]) -> Option<(Timestamp, u128)> {
    let (kind, rest) = row.split_first()?;
    let (until, reader) = rest.split_first_chunk::<8>()?;
    let reader = u128::from_be_bytes(reader.try_into().ok()?);
    (*kind == HOLD_ENDS).then_some((Timestamp(u64::from_be_bytes(*until)), reader))
}

/// The number of 16 bytes that ends a row of `Holds`: a blob or a reader.
pub fn parse_held(row: &[u8]) -> Option<u128> {
    row.last_chunk::<16>().map(|number| u128::from_be_bytes(*number))
}

/// The name that ends a row of `Identities`.
pub fn parse_identity(row: &[u8]) -> Option<&str> {
    std::str::from_utf8(row.get(1..)?).ok()
}

/// The bucket that a row of an object begins with.
pub fn parse_bucket(row: &[u8]) -> Option<BucketId> {
    row.first_chunk::<BUCKET_LEN>().map(|bucket| BucketId(u64::from_be_bytes(*bucket)))
}

pub fn parse_reverse(row: &[u8]) -> Option<(PgId, ShardOwner, ChunkId)> {
    let (pg, rest) = row.split_first_chunk::<4>()?;
    let (kind, rest) = rest.split_first()?;
    let (owner, rest) = match *kind {
        OWNER_VERSION => {
            let (uid, rest) = rest.split_first_chunk::<16>()?;
            (ShardOwner::Version(VersionUid(u128::from_be_bytes(*uid))), rest)
        }
        OWNER_UPLOAD => {
            let (upload, rest) = rest.split_first_chunk::<24>()?;
            let (number, rest) = rest.split_first_chunk::<2>()?;
            let part_number = u16::from_be_bytes(*number);
            (ShardOwner::Part { upload: parse_upload(upload)?, part_number }, rest)
        }
        _ => return None,
    };
    let (blob, index) = rest.split_first_chunk::<16>()?;
    let index = u32::from_be_bytes(index.try_into().ok()?);
    let chunk = ChunkId { blob: BlobId(u128::from_be_bytes(*blob)), index };
    Some((PgId(u32::from_be_bytes(*pg)), owner, chunk))
}
