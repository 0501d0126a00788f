//! Rows of the tables: how their keys are laid out and what their values hold. The byte tables are in
//! `docs/formats/metadata.md`; keys here, values in `record`.
//!
//! Numbers in keys are big-endian, so that rows sort by value. A bucket number leads every key of an object. Where
//! something follows an object key, the key is escaped (00 becomes 00 FF) and ended by 00 00: rows then sort by the
//! bytes of the key first, and no key's rows lie between another's.

pub mod history;
mod parse;
pub mod record;
pub mod replication;

#[cfg(test)]
mod golden;

pub use parse::*;

use ashlar_types::{
    BlobId, BucketId, BucketName, ChunkId, DriveId, ObjectKey, PgId, RequestId, Sequence, SessionId, ShardId,
    ShardOwner, SlotIndex, Timestamp, UploadId, VersionUid, WriteEpoch,
};

use crate::command::{GarbageId, Transfer, TransferKind};

/// Rows of [`Table::Meta`](ashlar_kv::Table::Meta).
pub const POSITION: &[u8] = b"position";
pub const GROUP: &[u8] = b"group";
/// Digests of all tables as they are.
pub const DIGESTS: &[u8] = b"digests";
/// Those of the last `DigestMark`.
pub const MARK: &[u8] = b"mark";
/// What waits to be done, counted; from feature level 2 on.
pub const WORK: &[u8] = b"work";
/// Followed by a chunk: its layout, while it has rows in `Repair`. From feature level 5 on.
pub const CHUNK_LAYOUTS: &[u8] = b"chunk/";
/// Followed by a layout: how many chunks have it.
pub const LAYOUT_COUNTS: &[u8] = b"layout/";
/// Followed by a drive and a shard: that slot has a row in `Repair` and references this drive. From feature level 5 on.
pub const QUEUED_ON: &[u8] = b"drive/";
/// Followed by a placement group: the size of its chunks. From feature level 5 on.
pub const PG_SIZES: &[u8] = b"size/";
/// The queues of event notifications, counted. From feature level 5 on.
pub const QUEUES: &[u8] = b"queues";
/// Followed by a bucket: the directory of a split bucket with this home. From feature level 5 on, like the next two.
pub const DIRECTORIES: &[u8] = b"ranges/";
/// Followed by a bucket: its record has a share.
pub const SHARES: &[u8] = b"share/";
/// The changes and pauses of all those directories.
pub const SLICES: &[u8] = b"slices";
/// The record of the group's archive, and its counts of changes. From feature level 6 on.
pub const ARCHIVE: &[u8] = b"archive";
pub const CHANGES: &[u8] = b"changes";
/// The only row of [`Table::Map`](ashlar_kv::Table::Map).
pub const MAP: &[u8] = b"map";

/// `Buckets`, `Counters`, `Purged`; before the keys of objects.
pub fn bucket(bucket: BucketId) -> Vec<u8> {
    bucket.0.to_be_bytes().to_vec()
}

/// `Meta`: a row of [`DIRECTORIES`] or [`SHARES`].
pub fn of_split(kind: &[u8], id: BucketId) -> Vec<u8> {
    [kind, &bucket(id)].concat()
}

/// `Repair`, `Left`: the prefix of the rows of a blob.
pub fn shards_of(blob: BlobId) -> Vec<u8> {
    repair(ChunkId { blob, index: 0 }, SlotIndex(0))[..size_of::<u128>()].to_vec()
}

/// `Fences`.
pub fn pg(pg: PgId) -> Vec<u8> {
    pg.0.to_be_bytes().to_vec()
}

/// `Outbox`: what the rows of a queue of event notifications begin with.
pub fn queue(name: &str) -> Vec<u8> {
    [&[NOTIFICATIONS, EVENT_QUEUE], name.as_bytes(), &[0]].concat()
}

pub fn queued(name: &str, number: u64) -> Vec<u8> {
    [queue(name).as_slice(), &number.to_be_bytes()].concat()
}

/// `Outbox`: the notification rules of a bucket, or their document.
pub fn of_events(kind: u8, bucket: BucketId) -> Vec<u8> {
    [&[NOTIFICATIONS, kind][..], &bucket.0.to_be_bytes()].concat()
}

/// `Current`, `Null`: nothing follows the key.
pub fn object(bucket: BucketId, key: &ObjectKey) -> Vec<u8> {
    object_text(bucket, key.as_str())
}

/// Where keys that begin with `text`, or come after it, begin in `Current` and `Null`.
pub fn object_text(bucket: BucketId, text: &str) -> Vec<u8> {
    let mut row = self::bucket(bucket);
    row.extend_from_slice(text.as_bytes());
    row
}

/// Before all rows of a key in the tables where something follows it.
pub fn escaped(bucket: BucketId, key: &ObjectKey) -> Vec<u8> {
    escaped_end(bucket, key.as_str())
}

/// What the rows of a key that is `text` begin with.
pub fn escaped_end(bucket: BucketId, text: &str) -> Vec<u8> {
    let mut row = escaped_text(bucket, text);
    row.extend_from_slice(&[0, 0]);
    row
}

/// What the rows of keys that begin with `text` begin with.
pub fn escaped_text(bucket: BucketId, text: &str) -> Vec<u8> {
    let mut row = self::bucket(bucket);
    for byte in text.bytes() {
        row.push(byte);
        if byte == 0 {
            row.push(u8::MAX);
        }
    }
    row
}

/// `Versions`, `Inline`, `Manifest`: the newest version of a key first.
pub fn version(bucket: BucketId, key: &ObjectKey, sequence: Sequence) -> Vec<u8> {
    let mut row = escaped(bucket, key);
    row.extend_from_slice(&(!sequence.0).to_be_bytes());
    row
}

/// `Manifest`: a page of the manifest with this key.
pub fn manifest_page(version: &[u8], number: u32) -> Vec<u8> {
    [version, &[MANIFEST_PAGE], &number.to_be_bytes()].concat()
}

/// `Manifest`: the number of the page that has this blob.
pub fn manifest_blob(version: &[u8], blob: BlobId) -> Vec<u8> {
    [version, &[MANIFEST_BLOB], &blob.0.to_be_bytes()].concat()
}

/// `Uploads`, `Completed`; before the parts: the uploads of a key as they were begun.
pub fn upload(bucket: BucketId, key: &ObjectKey, upload: UploadId) -> Vec<u8> {
    let mut row = escaped(bucket, key);
    push_upload(&mut row, upload);
    row
}

/// `Parts`.
pub fn part(bucket: BucketId, key: &ObjectKey, upload: UploadId, part_number: u16) -> Vec<u8> {
    let mut row = self::upload(bucket, key, upload);
    row.extend_from_slice(&part_number.to_be_bytes());
    row
}

/// `Owners`: the parts of an upload have one row together.
pub fn owner(bucket: BucketId, key: &ObjectKey, owner: ShardOwner) -> Vec<u8> {
    let mut row = escaped(bucket, key);
    match owner {
        ShardOwner::Version(uid) => {
            row.push(OWNER_VERSION);
            row.extend_from_slice(&uid.0.to_be_bytes());
        }
        ShardOwner::Part { upload, part_number: _ } => {
            row.push(OWNER_UPLOAD);
            push_upload(&mut row, upload);
        }
    }
    row
}

/// `Reverse`.
pub fn reverse(pg: PgId, owner: ShardOwner, chunk: ChunkId) -> Vec<u8> {
    let mut row = pg.0.to_be_bytes().to_vec();
    match owner {
        ShardOwner::Version(uid) => {
            row.push(OWNER_VERSION);
            row.extend_from_slice(&uid.0.to_be_bytes());
        }
        ShardOwner::Part { upload, part_number } => {
            row.push(OWNER_UPLOAD);
            push_upload(&mut row, upload);
            row.extend_from_slice(&part_number.to_be_bytes());
        }
    }
    row.extend_from_slice(&chunk.blob.0.to_be_bytes());
    row.extend_from_slice(&chunk.index.to_be_bytes());
    row
}

/// `Repair`.
pub fn repair(chunk: ChunkId, slot: SlotIndex) -> Vec<u8> {
    ShardId { chunk, slot }.encode().to_vec()
}

/// What the rows of `Repair` of a chunk begin with.
pub fn repairs(row: &[u8]) -> &[u8] {
    row.get(..REPAIR_CHUNK_LEN).unwrap_or(row)
}

/// `Meta`: the layout of a chunk.
pub fn chunk_layout(chunk: ChunkId) -> Vec<u8> {
    [CHUNK_LAYOUTS, repairs(&repair(chunk, SlotIndex(0)))].concat()
}

/// `Meta`: the count of a layout. Drive 0 stands for a missing shard.
pub fn layout_count(layout: &ashlar_placement::ChunkLayout) -> Vec<u8> {
    let mut row = [LAYOUT_COUNTS, &pg(layout.pg)].concat();
    row.extend(layout.drives.iter().flat_map(|drive| drive.map_or(0, |drive| drive.0).to_be_bytes()));
    row
}

/// `Meta`: what the rows of a drive in the index by drive begin with.
pub fn queued_on(drive: DriveId) -> Vec<u8> {
    [QUEUED_ON, &drive.0.to_be_bytes()].concat()
}

/// `Meta`: the size of a placement group.
pub fn pg_size(id: PgId) -> Vec<u8> {
    [PG_SIZES, &pg(id)].concat()
}

/// `Left`.
pub fn left(shard: ShardId, drive: DriveId) -> Vec<u8> {
    let mut row = shard.encode().to_vec();
    row.extend_from_slice(&drive.0.to_be_bytes());
    row
}

/// `Holds`: a reader.
pub fn hold(reader: u128) -> Vec<u8> {
    hold_row(HOLD_READERS, &[&reader.to_be_bytes()])
}

/// What the rows of the blobs that a reader holds begin with.
pub fn held_by(reader: u128) -> Vec<u8> {
    hold_row(HOLD_BLOBS, &[&reader.to_be_bytes()])
}

pub fn held_blob(reader: u128, blob: BlobId) -> Vec<u8> {
    hold_row(HOLD_BLOBS, &[&reader.to_be_bytes(), &blob.0.to_be_bytes()])
}

/// What the rows of the readers that hold a blob begin with.
pub fn holders(blob: BlobId) -> Vec<u8> {
    hold_row(HOLD_HOLDERS, &[&blob.0.to_be_bytes()])
}

pub fn holder(blob: BlobId, reader: u128) -> Vec<u8> {
    hold_row(HOLD_HOLDERS, &[&blob.0.to_be_bytes(), &reader.to_be_bytes()])
}

/// When a hold runs out, and whose.
pub fn hold_end(until: Timestamp, reader: u128) -> Vec<u8> {
    hold_row(HOLD_ENDS, &[&until.0.to_be_bytes(), &reader.to_be_bytes()])
}

fn hold_row(kind: u8, numbers: &[&[u8]]) -> Vec<u8> {
    let mut row = vec![kind];
    numbers.iter().for_each(|number| row.extend_from_slice(number));
    row
}

/// `Gc`: the oldest first.
pub fn garbage(id: GarbageId) -> Vec<u8> {
    let mut row = id.since.0.to_be_bytes().to_vec();
    row.extend_from_slice(&id.number.to_be_bytes());
    row
}

/// What the rows of `Requests` of a session's epoch begin with.
pub fn requests(write_epoch: WriteEpoch, session: SessionId) -> Vec<u8> {
    let mut row = write_epoch.0.to_be_bytes().to_vec();
    row.extend_from_slice(&session.0.to_be_bytes());
    row
}

/// `Requests`: the oldest epoch first.
pub fn request(request: RequestId) -> Vec<u8> {
    let mut row = requests(request.write_epoch, request.session);
    row.extend_from_slice(&request.sequence.to_be_bytes());
    row
}

/// `Due`: when a row of `Completed` may go.
pub fn due_completed(epoch: WriteEpoch, completed: &[u8]) -> Vec<u8> {
    let mut row = vec![DUE_COMPLETED];
    row.extend_from_slice(&epoch.0.to_be_bytes());
    row.extend_from_slice(completed);
    row
}

/// `Due`: when a row of `Purged` may go, and which.
pub fn due_purged(purged: Timestamp, bucket: BucketId) -> Vec<u8> {
    let mut row = vec![DUE_PURGED];
    row.extend_from_slice(&purged.0.to_be_bytes());
    row.extend_from_slice(&bucket.0.to_be_bytes());
    row
}

/// `Due`: versions of a bucket, from when they are as they are.
pub fn aged(bucket: BucketId, since: Timestamp, key: &ObjectKey, sequence: Sequence) -> Vec<u8> {
    let mut row = timed_of(DUE_AGED, bucket);
    // As in other tables, with the time in the place of the bucket.
    row.extend_from_slice(&version(BucketId(since.0), key, sequence));
    row
}

/// `Due`: keys that are to be looked at from a time on, however old their versions are.
pub fn awaited(bucket: BucketId, from: Timestamp, key: &ObjectKey) -> Vec<u8> {
    let mut row = timed_of(DUE_AWAITED, bucket);
    row.extend_from_slice(&escaped(BucketId(from.0), key));
    row
}

/// `Due`: versions whose bytes are to be moved or copied, by time.
pub fn transfer(transfer: &Transfer) -> Vec<u8> {
    let mut row = transfers_from(transfer.kind, transfer.due);
    row.extend_from_slice(&version(transfer.bucket, &transfer.key, transfer.sequence));
    row
}

/// The first possible row of a queue of transfers at this time.
pub fn transfers_from(kind: TransferKind, due: Timestamp) -> Vec<u8> {
    let kind = match kind {
        TransferKind::Transition => DUE_TRANSITION,
        TransferKind::Restore => DUE_RESTORE,
        TransferKind::Release => DUE_RELEASE,
        TransferKind::Restripe => DUE_RESTRIPE,
    };
    [&[kind][..], &due.0.to_be_bytes()].concat()
}

/// Where the rows of a bucket begin that are of this time.
pub fn timed(kind: u8, bucket: BucketId, time: Timestamp) -> Vec<u8> {
    let mut row = timed_of(kind, bucket);
    row.extend_from_slice(&time.0.to_be_bytes());
    row
}

/// What all rows of a bucket of the kind begin with.
pub fn timed_of(kind: u8, bucket: BucketId) -> Vec<u8> {
    let mut row = vec![kind];
    row.extend_from_slice(&bucket.0.to_be_bytes());
    row
}

/// `Directory`: rows by name, and names by number.
pub fn directory_name(name: &BucketName) -> Vec<u8> {
    let mut row = DIRECTORY_NAMES.to_vec();
    row.extend_from_slice(name.as_str().as_bytes());
    row
}

pub fn directory_id(bucket: BucketId) -> Vec<u8> {
    let mut row = DIRECTORY_IDS.to_vec();
    row.extend_from_slice(&bucket.0.to_be_bytes());
    row
}

/// And what was set for them.
pub fn directory_settings(bucket: BucketId) -> Vec<u8> {
    let mut row = DIRECTORY_SETTINGS.to_vec();
    row.extend_from_slice(&bucket.0.to_be_bytes());
    row
}

/// `Identities`: access keys, users and policies, each by its name.
pub fn identity(kind: &[u8], name: &str) -> Vec<u8> {
    let mut row = kind.to_vec();
    row.extend_from_slice(name.as_bytes());
    row
}

const MANIFEST_PAGE: u8 = 0;
const MANIFEST_BLOB: u8 = 1;
pub const OWNER_VERSION: u8 = 0;
pub const OWNER_UPLOAD: u8 = 1;
pub const DUE_COMPLETED: u8 = 1;
pub const DUE_PURGED: u8 = 2;
pub const DUE_AGED: u8 = 3;
pub const DUE_AWAITED: u8 = 4;
pub const DUE_TRANSITION: u8 = 5;
pub const DUE_RESTORE: u8 = 6;
pub const DUE_RELEASE: u8 = 7;
/// Reserved: such transfers have no rows.
const DUE_RESTRIPE: u8 = 8;
pub const HOLD_READERS: u8 = 0;
pub const HOLD_BLOBS: u8 = 1;
pub const HOLD_HOLDERS: u8 = 2;
pub const HOLD_ENDS: u8 = 3;
pub const DIRECTORY_NAMES: &[u8] = &[0];
pub const DIRECTORY_IDS: &[u8] = &[1];
pub const DIRECTORY_SETTINGS: &[u8] = &[2];
pub const ACCESS_KEYS: &[u8] = &[0];
pub const USERS: &[u8] = &[1];
pub const POLICIES: &[u8] = &[2];
pub const DELETED_USERS: &[u8] = &[3];
pub const SETTINGS: &[u8] = &[4];
pub const USER_GROUPS: &[u8] = &[5];
pub const PROVIDERS: &[u8] = &[6];
/// Followed by a provider, a zero byte and one of its groups.
pub const PROVIDER_GROUPS: &[u8] = &[7];
/// Followed by a user, a zero byte and the id of a service account.
pub const SERVICE_ACCOUNTS: &[u8] = &[8];
pub const SESSION_SECRET: &[u8] = &[9];
pub const TARGETS: &[u8] = &[10];
pub const REMOTES: &[u8] = &[11];
pub const EXTERNAL_USERS: &[u8] = &[12];
/// Provider, a zero byte, and the id of a directory entry.
pub const BOUND_ENTRIES: &[u8] = &[13];
/// The beginning of the next six kinds of rows, which exist while the site is paired.
pub const OF_SITE: &[u8] = &[14];
pub const SITE: &[u8] = &[14, 0];
pub const SITE_LAST_CHANGE: &[u8] = &[14, 1];
pub const SITE_CHANGES: &[u8] = &[14, 2];
pub const REVOKED_USERS: &[u8] = &[14, 3];
pub const REVOKED_KEYS: &[u8] = &[14, 4];
pub const REVOKED_SESSIONS: &[u8] = &[14, 5];
pub const REVOCATIONS: &[u8] = &[14, 6];
pub const LIMITS: &[u8] = &[15];
/// This and the next are followed by the name of a period, a user, a zero byte and a bucket.
pub const DAILY_USAGE: &[u8] = &[16];
pub const MONTHLY_USAGE: &[u8] = &[17];
pub const DISABLED_GROUPS: &[u8] = &[18];
/// Begins the rows of `Outbox` that belong to event notifications.
pub const NOTIFICATIONS: u8 = u8::MAX;
const EVENT_QUEUE: u8 = 0;
pub const EVENT_RULES: u8 = 1;
pub const EVENT_DOCUMENT: u8 = 2;

pub fn push_upload(row: &mut Vec<u8>, upload: UploadId) {
    row.extend_from_slice(&upload.sequence.0.to_be_bytes());
    row.extend_from_slice(&upload.salt.to_be_bytes());
}

const BUCKET_LEN: usize = 8;
const REPAIR_CHUNK_LEN: usize = ShardId::ENCODED_LEN - 1;

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*};

    fn text() -> impl Strategy<Value = String> {
        let piece = prop::sample::select(vec!["a", "b", "\0", "\u{1}", "/", "\u{e9}", "\u{10ffff}"]);
        vec(piece, 0..6).prop_map(|pieces| pieces.concat())
    }

    fn key() -> impl Strategy<Value = ObjectKey> {
        text().prop_filter_map("a key is not empty", |text| ObjectKey::parse(&text).ok())
    }

    proptest! {
        #[test]
        fn rows_sort_by_bucket_then_key_then_newest_first(
            a in (0u64..3, key(), any::<u64>()),
            b in (0u64..3, key(), any::<u64>()),
        ) {
            let row = |(bucket, key, sequence): &(u64, ObjectKey, u64)| {
                version(BucketId(*bucket), key, Sequence(*sequence))
            };
            let rank = |(bucket, key, sequence): &(u64, ObjectKey, u64)| (*bucket, key.clone(), !*sequence);
            prop_assert_eq!(row(&a).cmp(&row(&b)), rank(&a).cmp(&rank(&b)));
        }

        #[test]
        fn keys_come_back_from_their_rows(bucket: u64, key in key(), sequence: u64, salt: u128, number: u16) {
            let bucket = BucketId(bucket);
            let id = UploadId { sequence: Sequence(sequence), salt };
            prop_assert_eq!(parse_object(&object(bucket, &key)), Some(key.clone()));
            let row = upload(bucket, &key, id);
            let (parsed, after) = parse_escaped(&row).unwrap();
            prop_assert_eq!((parsed, parse_upload(after)), (key.clone(), Some(id)));
            prop_assert_eq!(parse_part_number(&part(bucket, &key, id, number)), Some(number));
            prop_assert_eq!(parse_bucket(&row), Some(bucket));
            let chunk = ChunkId { blob: BlobId(salt), index: 9 };
            for owner in [ShardOwner::Version(VersionUid(salt)), ShardOwner::Part { upload: id, part_number: number }] {
                prop_assert_eq!(parse_reverse(&reverse(PgId(7), owner, chunk)), Some((PgId(7), owner, chunk)));
            }
            let at = Timestamp(sequence);
            prop_assert_eq!(parse_due_purged(&due_purged(at, bucket)), Some((at, bucket)));
            let (aged, awaited) = (aged(bucket, at, &key, Sequence(number.into())), awaited(bucket, at, &key));
            prop_assert_eq!(parse_timed(&aged), Some((at, key.clone())));
            prop_assert_eq!(parse_timed(&awaited), Some((at, key.clone())));
            prop_assert!(aged.starts_with(&timed(DUE_AGED, bucket, at)));
        }

        #[test]
        fn a_row_is_under_a_prefix_exactly_if_its_key_is(prefix in text(), key in key()) {
            let row = version(BucketId(1), &key, Sequence(7));
            let under = key.as_str().starts_with(&prefix);
            prop_assert_eq!(row.starts_with(&escaped_text(BucketId(1), &prefix)), under);
            let exactly = key.as_str() == prefix;
            prop_assert_eq!(row.starts_with(&escaped_end(BucketId(1), &prefix)), exactly);
        }

        #[test]
        fn malformed_rows_are_refused_and_never_panic(row in vec(any::<u8>(), 0..40)) {
            let _ = (parse_object(&row), parse_upload(&row), parse_part_number(&row), parse_repair(&row));
            let _ = (parse_garbage(&row), parse_request_epoch(&row), parse_due_completed(&row));
            let _ = (parse_due_purged(&row), parse_bucket(&row), parse_timed(&row));
            if let Some((pg, owner, chunk)) = parse_reverse(&row) {
                prop_assert_eq!(&reverse(pg, owner, chunk), &row);
            }
            if let Some((key, after)) = parse_escaped(&row) {
                let bucket = BucketId(u64::from_be_bytes(*row.first_chunk().unwrap()));
                let mut again = escaped(bucket, &key);
                again.extend_from_slice(after);
                prop_assert_eq!(again, row);
            }
        }
    }
}
