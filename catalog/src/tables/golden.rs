//! Bytes of one row of each table. A change here is a new format version, and a page in `docs/formats/metadata.md`.

use super::record::{
    AccessKeyRecord, BucketRecord, CompletedRecord, CounterRecord, DeletedUserRecord, FenceRecord,
    GroupRecord, HoldRecord, ManifestRecord, ObjectRecord, PartRecord, PurgedRecord, RepairRecord,
    ReverseRecord, SettingRecord, SettingsRecord, Stored, Superseded, TokenRecord, TokenUse, UploadRecord,
    UserRecord, VersionBody, VersionRecord, WorkRecord,
};
use crate::{
    command::{Done, GarbageId, Outcome, Refusal, Walk, WrittenVersion},
    encoding::{Extensions, Row, decode_row, encode_row},
    query::{BucketPhase, BucketRow, Counters, RepairReason},
    retired::{EventRecording, OutboxLimits, OutboxState},
};
use ashlar_types::{
    Acl, Blob, BlobId, BucketId, BucketName, Checksum, ChecksumAlgorithm, ChecksumKind, Chunk, ChunkId,
    Content, DriveId, DriveUuid, ETag, ETagPolicy, EtagCondition, ExtentSource, GroupId, Interval, Manifest,
    ManifestEntry, NodeId, ObjectChecksum, ObjectHeaders, ObjectKey, ObjectMetadata, PartInfo, PgId,
    PieceTag, ProfileId, RequestId, Revision, Sequence, SessionId, ShardId, ShardOwner, SlotIndex, Timestamp,
    UploadId, VersionId, VersionUid, Versioning, WriteCondition, WriteEpoch,
    service::{BucketInfo, BucketSettings, PolicyDocument, Quota, User},
};
use std::{collections::BTreeMap, fmt::Debug};

const BUCKET: BucketId = BucketId(0x0102);
const UPLOAD: UploadId = UploadId { sequence: Sequence(5), salt: 6 };
const CHUNK: ChunkId = ChunkId { blob: BlobId(0xb10b), index: 3 };

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn key() -> ObjectKey {
    ObjectKey::parse("k\0y").unwrap()
}

#[track_caller]
fn key_is(row: &[u8], expected: &str) {
    assert_eq!(hex(row), expected.replace([' ', '\n'], ""));
}

#[track_caller]
fn value_is<T: Row + PartialEq + Debug>(value: &T, expected: &str) {
    let bytes = encode_row(value);
    assert_eq!(hex(&bytes), expected.replace([' ', '\n'], ""));
    assert_eq!(decode_row::<T>(&bytes).as_ref(), Ok(value));
}

#[test]
fn keys() {
    let part = ShardOwner::Part { upload: UPLOAD, part_number: 7 };
    let version = ShardOwner::Version(VersionUid(0xd1));
    let bucket = "0000000000000102";
    let escaped = "6b00ff790000";
    let upload = "0000000000000005 00000000000000000000000000000006";
    key_is(&super::object(BUCKET, &key()), &format!("{bucket} 6b0079"));
    key_is(&super::version(BUCKET, &key(), Sequence(1)), &format!("{bucket} {escaped} fffffffffffffffe"));
    key_is(&super::upload(BUCKET, &key(), UPLOAD), &format!("{bucket} {escaped} {upload}"));
    key_is(&super::part(BUCKET, &key(), UPLOAD, 7), &format!("{bucket} {escaped} {upload} 0007"));
    key_is(
        &super::owner(BUCKET, &key(), version),
        &format!("{bucket} {escaped} 00 000000000000000000000000000000d1"),
    );
    key_is(&super::owner(BUCKET, &key(), part), &format!("{bucket} {escaped} 01 {upload}"));
    let chunk = "0000000000000000000000000000b10b 00000003";
    key_is(
        &super::reverse(PgId(9), version, CHUNK),
        &format!("00000009 00 000000000000000000000000000000d1 {chunk}"),
    );
    key_is(&super::reverse(PgId(9), part, CHUNK), &format!("00000009 01 {upload} 0007 {chunk}"));
    key_is(&super::repair(CHUNK, SlotIndex(2)), &format!("{chunk} 02"));
    key_is(
        &super::garbage(GarbageId { since: Timestamp(8), number: 9 }),
        "0000000000000008 0000000000000009",
    );
    key_is(&super::pg(PgId(9)), "00000009");
    let shard = ShardId { chunk: CHUNK, slot: SlotIndex(2) };
    key_is(&super::left(shard, DriveId(6)), &format!("{chunk} 02 00000006"));
    let (reader, blob) = ("0000000000000000000000000000012c", "0000000000000000000000000000b10b");
    key_is(&super::hold(300), &format!("00 {reader}"));
    key_is(&super::held_blob(300, CHUNK.blob), &format!("01 {reader} {blob}"));
    key_is(&super::holder(CHUNK.blob, 300), &format!("02 {blob} {reader}"));
    key_is(&super::hold_end(Timestamp(8), 300), &format!("03 0000000000000008 {reader}"));
    let request = RequestId { write_epoch: WriteEpoch(1), session: SessionId(2), sequence: 3 };
    key_is(&super::request(request), "0000000000000001 00000000000000000000000000000002 0000000000000003");
    key_is(&super::due_completed(WriteEpoch(4), b"row"), "01 0000000000000004 726f77");
    key_is(&super::due_purged(Timestamp(4), BUCKET), &format!("02 0000000000000004 {bucket}"));
    key_is(&super::directory_name(&BucketName::parse("abc").unwrap()), "00 616263");
    key_is(&super::directory_id(BUCKET), &format!("01 {bucket}"));
    key_is(&super::directory_settings(BUCKET), &format!("02 {bucket}"));
    key_is(&super::identity(super::ACCESS_KEYS, "abc"), "00 616263");
    key_is(&super::identity(super::USERS, "abc"), "01 616263");
    key_is(&super::identity(super::DELETED_USERS, "abc"), "03 616263");
    key_is(&super::identity(super::POLICIES, "abc"), "02 616263");
    key_is(&super::identity(super::SETTINGS, "abc"), "04 616263");
}

fn metadata() -> ObjectMetadata {
    ObjectMetadata {
        headers: ObjectHeaders { content_type: Some("t".into()), ..ObjectHeaders::default() },
        user: vec![("n".into(), "v".into())],
        tags: vec![],
        storage_class: None,
        owner: "o".into(),
        acl: Acl::default(),
        lock: ashlar_types::Lock::default(),
        seal: None,
        archived: None,
        lineage: None,
    }
}

fn blob() -> Blob {
    Blob {
        id: CHUNK.blob,
        len: 200,
        crc64: 1,
        profile: ProfileId(2),
        group: GroupId(3),
        write_epoch: WriteEpoch(4),
        chunks: vec![Chunk { pg: PgId(9), interval: Interval(5), slots: vec![Some(DriveId(6)), None] }],
    }
}

fn manifest() -> Manifest {
    let entry = |len, source| ManifestEntry { part_number: 7, len, crc64: 1, source };
    Manifest {
        entries: vec![
            entry(200, ExtentSource::Blob { blob: blob(), offset: 0 }),
            entry(4, ExtentSource::Inline { offset: 0 }),
        ],
    }
}

fn checksum() -> Checksum {
    Checksum::new(ChecksumAlgorithm::Crc32, &[1, 2, 3, 4]).unwrap()
}

fn info() -> BucketInfo {
    BucketInfo {
        id: BUCKET,
        name: BucketName::parse("abc").unwrap(),
        owner: "o".into(),
        created: Timestamp(1),
        location: String::new(),
        group: GroupId(3),
        etags: ETagPolicy::default(),
        settings: Revision(0),
        past: None,
    }
}

#[test]
fn versions() {
    let record = |body| VersionRecord {
        sequence: Sequence(1),
        version_id: VersionId::Id { sequence: Sequence(1), salt: 2 },
        last_modified: Timestamp(300),
        noncurrent_since: Some(Timestamp(4)),
        body,
        kept: Extensions::default(),
    };
    let object = ObjectRecord {
        uid: VersionUid(0xd1),
        size: 204,
        etag: ETag::parse("e"),
        crc64: 5,
        metadata: metadata(),
        checksum: Some(ObjectChecksum {
            checksum: checksum(),
            kind: ChecksumKind::Composite,
            parts: Some(2),
        }),
        upload: Some((UPLOAD, 2)),
        stored: Stored::Manifest,
    };
    value_is(
        &record(VersionBody::Object(Box::new(object))),
        "0301010102ac0201 0400d101cc010165 0501017400000000 000001016e017600 00016f0001000401 0203040101020105 060202",
    );
    value_is(&record(VersionBody::DeleteMarker { owner: "o".into() }), "0301010102ac0201 0401016f");
    value_is(&Sequence(300), "03ac02");
    let part = PartInfo {
        part_number: 7,
        size: 204,
        etag: ETag::parse("e"),
        last_modified: Timestamp(300),
        checksum: Some(checksum()),
    };
    value_is(
        &ManifestRecord { manifest: manifest(), parts: vec![part], kept: Extensions::default() },
        "030207c80101018b e202c80101020304 0109050201060000 07040100000107cc 010165ac02010004 01020304",
    );
}

#[test]
fn uploads() {
    let condition = WriteCondition {
        if_match: Some(EtagCondition::OneOf(vec![ETag::parse("e")])),
        if_none_match: Some(EtagCondition::Any),
        ..WriteCondition::default()
    };
    let upload = UploadRecord {
        uid: VersionUid(0xd1),
        initiated: Timestamp(300),
        metadata: metadata(),
        checksum: Some((ChecksumAlgorithm::Sha256, ChecksumKind::Composite)),
        condition,
        kept: Extensions::default(),
    };
    value_is(&upload, "03d101ac02010174 0000000000000101 6e01760000016f00 0104010101010165 01000000");
    value_is(
        &upload.begun_by("me"),
        "03d101ac02010174 0000000000000101 6e01760000016f00 0104010101010165 0100000001026d65",
    );
    let part = PartRecord {
        size: 204,
        tag: PieceTag::Md5([0xab; 16]),
        crc64: 5,
        checksum: Some(checksum()),
        last_modified: Timestamp(300),
        content: Content { manifest: manifest(), inline: bytes::Bytes::from_static(b"tail") },
        kept: Extensions::default(),
    };
    value_is(
        &part,
        "03cc0100abababab abababababababab abababab0501000401 020304ac020207c8 0101018be202c801 0102030401090502 0106000007040100 00047461696c",
    );
    let written = WrittenVersion {
        etag: ETag::parse("e"),
        version_id: Some(VersionId::Null),
        last_modified: Timestamp(300),
        size: 204,
        checksum: None,
    };
    value_is(
        &CompletedRecord { parts_digest: [0xcd; 32], written },
        "03cdcdcdcdcdcdcd cdcdcdcdcdcdcdcd cdcdcdcdcdcdcdcd cdcdcdcdcdcdcdcd cd01650100ac02cc 0100",
    );
}

#[test]
fn shards() {
    value_is(&ReverseRecord { bucket: BUCKET, key: key() }, "038202036b0079");
    let owner = ShardOwner::Part { upload: UPLOAD, part_number: 7 };
    let repair = RepairRecord {
        pg: PgId(9),
        interval: Interval(5),
        bucket: BUCKET,
        key: key(),
        owner,
        bad_drive: Some(DriveId(6)),
        kept: Extensions::default(),
    };
    value_is(&repair, "0309058202036b00 79010506070106");
    let mut crowded = repair;
    crowded.set_reason(RepairReason::Crowded);
    value_is(&crowded, "0309058202036b00 79010506070106 0100");
    crowded.set_reason(RepairReason::Missing);
    value_is(&crowded, "0309058202036b00 79010506070106");
    value_is(&HoldRecord { since: Timestamp(300), until: Timestamp(301) }, "03ac02ad02");
    let superseded = vec![Superseded { slot: SlotIndex(2), drive: DriveId(6), since: Interval(300) }];
    value_is(
        &FenceRecord { interval: Interval(300), quorum: 5, superseded, kept: Extensions::default() },
        "03ac02050102 06ac02",
    );
    value_is(&vec![blob()], "03018be202c80101 0203040109050201 0600");
}

#[test]
fn groups_and_buckets() {
    let group = GroupRecord {
        clock: Timestamp(300),
        write_epoch: WriteEpoch(1),
        next_garbage: 2,
        next_bucket: 3,
        requests_pruned: WriteEpoch(4),
        completed_pruned: WriteEpoch(5),
        feature_level: 6,
        outbox: OutboxState {
            last: 7,
            trimmed: 8,
            bytes: 9,
            lost: 10,
            limits: OutboxLimits { bytes: 300, age_ms: 11 },
        },
        revision: Revision(12),
        // Fields of a newer release stay behind the others.
        kept: Extensions::of(&[(1, b"x")]),
    };
    value_is(&group, "03ac020102030405 060708090aac020b 0c010178");
    let work = WorkRecord {
        chunks: BTreeMap::from([(0, 7), (2, 300)]),
        crowded_slots: 1,
        garbage_rows: 2,
        repairs_uncounted: Some(vec![0xab]),
        garbage_uncounted: None,
        walk: Walk::At { pg: PgId(9), after: None },
        holds_end: Some(Timestamp(300)),
        kept: Extensions::default(),
    };
    value_is(&work, "0302000702ac02 0102 0101ab00 010900 01ac02");
    let counters =
        Counters { objects: 1, noncurrent: 2, delete_markers: 3, bytes: 4, uploads: 5, upload_bytes: 6 };
    value_is(
        &CounterRecord { next_sequence: Sequence(300), counters, kept: Extensions::default() },
        "03ac020102030405 06",
    );
    value_is(
        &BucketRecord {
            info: info(),
            versioning: Versioning::Enabled,
            sealed: true,
            quota: Quota { bytes: Some(300), objects: None },
            events: EventRecording::On,
            kept: Extensions::default(),
        },
        "0382020361626301 6f010003000001 0101ac02 00 01",
    );
    value_is(&PurgedRecord { purged: Timestamp(300) }, "03ac02");
    value_is(&Outcome::Ok(Done::WriteEpoch(WriteEpoch(2))), "03000902");
    value_is(&Outcome::Err(Refusal::NoSuchKey { delete_marker: None }), "03010800");
    value_is(
        &Outcome::Err(Refusal::OwnsBucket { bucket: BucketName::parse("abc").unwrap() }),
        "03011e03616263",
    );
    value_is(&Outcome::Err(Refusal::UserWasDeleted), "03011f");
}

#[test]
fn system() {
    value_is(
        &BucketRow { info: info(), phase: BucketPhase::Active, kept: Extensions::default() },
        "0382020361626301 6f010003000001",
    );
    value_is(&info().name, "0303616263");
    let user = User { id: "u".into(), display_name: "d".into(), email: "m".into() };
    value_is(
        &UserRecord { user, policies: vec!["p".into()], kept: Extensions::default() },
        "03017501 64016d010170",
    );
    value_is(&DeletedUserRecord { deleted: Timestamp(300) }, "03ac02");
    value_is(&SettingRecord { value: "v".into() }, "030176");
    value_is(
        &AccessKeyRecord { secret: "s".into(), user: "u".into(), kept: Default::default() },
        "0301730175",
    );
    value_is(
        &PolicyDocument { name: "p".into(), revision: Revision(300), text: "t".into() },
        "030170ac020174",
    );
    let documents = BTreeMap::from([("n".into(), "d".into())]);
    value_is(
        &SettingsRecord {
            settings: BucketSettings { revision: Revision(300), documents },
            kept: Extensions::default(),
        },
        "03ac0201016e0164",
    );
    let used = Some(TokenUse { node: NodeId(2), drives: vec![DriveUuid(0xd1)] });
    value_is(&TokenRecord { expires: Timestamp(300), used, kept: Extensions::default() }, "03ac02010201d101");
}

#[test]
fn history() {
    use super::history::{ChangeRecord, HistoryRecord, Was, change, due};
    use crate::history::{Actor, ChangeId, ChangeKind};
    let id = ChangeId { time: Timestamp(3), number: 4 };
    key_is(
        &change(BucketId(1), &ObjectKey::parse("k").unwrap(), Was::Noncurrent, id),
        "0000000000000001 6b0000 01 0000000000000003 0000000000000004",
    );
    key_is(&due(BucketId(1), 2, id.time, b"k"), "09 0000000000000001 0000000000000002 0000000000000003 6b");
    let record = ChangeRecord {
        from: Timestamp(1),
        uid: VersionUid(2),
        sequence: Sequence(3),
        kind: ChangeKind::Overwritten,
        by: Actor::User("u".into()),
        is_hiding: true,
        before_append: None,
        holder: 4,
        kept: Default::default(),
    };
    value_is(&record, "03 01 02 03 01 000175 01 00 04");
    let history = HistoryRecord { floor: Timestamp(7), expired_to: Timestamp(8), ..Default::default() };
    value_is(&history, "03 00000000000000000000 00000000 07 00 08 00 000000000000000000000000 00");
}
