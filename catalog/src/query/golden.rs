//! Bytes of one question of each kind, and of the answers that are new for each: nodes of different releases ask each other.

use super::*;
use crate::command::{Looked, Walk};
use crate::encoding::{DecodeError, FORMAT_VERSION, decode, encode};
use ashlar_types::{
    BlobId, Chunk, Feature, Interval, ProfileId, SlotIndex, StorageClass, VersionUid, WriteEpoch,
    service::Quota,
};
use std::collections::BTreeMap;

const BUCKET: BucketId = BucketId(300);
const UPLOAD: UploadId = UploadId { sequence: Sequence(5), salt: 6 };
const CHUNK: ChunkId = ChunkId { blob: BlobId(7), index: 3 };
const SHARD: ShardId = ShardId { chunk: CHUNK, slot: SlotIndex(2) };

fn key() -> ObjectKey {
    ObjectKey::parse("k").unwrap()
}

fn questions() -> Vec<(Query, &'static str)> {
    let list = ListQuery { prefix: "p".into(), delimiter: "/".into(), after: "a".into(), max_entries: 9 };
    let versions = VersionQuery {
        prefix: "p".into(),
        delimiter: "/".into(),
        key_after: "a".into(),
        version_after: Some(VersionId::Null),
        max_entries: 9,
    };
    let uploads = UploadQuery {
        prefix: "p".into(),
        delimiter: "/".into(),
        key_after: "a".into(),
        upload_after: Some(UPLOAD),
        max_entries: 9,
    };
    let owner = ShardOwner::Version(VersionUid(8));
    let slot = MissingSlot { chunk: CHUNK, slot: SlotIndex(2), pg: PgId(9), interval: Interval(4) };
    let after = Some(ReversePosition { owner, chunk: CHUNK });
    vec![
        (Query::Map, "0300"),
        (Query::Bucket { name: BucketName::parse("abc").unwrap() }, "030103616263"),
        (Query::Buckets { owner: "o".into() }, "0302016f"),
        (Query::BucketRows, "0303"),
        (Query::AccessKey { id: "i".into() }, "03040169"),
        (Query::Users, "0305"),
        (Query::BucketState { bucket: BUCKET }, "0306ac02"),
        (
            Query::Version { bucket: BUCKET, key: key(), version: None, content: ContentWanted::Yes },
            "0307ac02016b0001",
        ),
        (Query::List { bucket: BUCKET, query: list }, "0308ac020170012f016109"),
        (Query::Versions { bucket: BUCKET, query: versions }, "0309ac020170012f0161010009"),
        (Query::Uploads { bucket: BUCKET, query: uploads }, "030aac020170012f016101050609"),
        (Query::Upload { bucket: BUCKET, key: key(), upload: UPLOAD }, "030bac02016b0506"),
        (
            Query::Parts { bucket: BUCKET, key: key(), upload: UPLOAD, after: 7, limit: 9 },
            "030cac02016b05060709",
        ),
        (Query::Counters { bucket: BUCKET }, "030dac02"),
        (Query::Garbage { before: Timestamp(300), limit: 9 }, "030eac0209"),
        (Query::Repairs { after: Some(slot), limit: 9 }, "030f01070302090409"),
        (Query::GroupState, "0310"),
        (Query::BucketStats { bucket: BUCKET }, "0311ac02"),
        (Query::SealedBuckets, "0312"),
        (Query::Reverse { pg: PgId(9), after, limit: 9 }, "031309010008070309"),
        (Query::Chunk { bucket: BUCKET, key: key(), owner, chunk: CHUNK }, "0314ac02016b00080703"),
        (Query::Fence { pg: PgId(9) }, "031509"),
        (Query::Due { limit: 9 }, "031609"),
        (Query::User { id: "u".into() }, "03180175"),
        (Query::Policies, "0319"),
        (Query::BucketSettings { bucket: BUCKET }, "031aac02"),
        (Query::Work, "031b"),
        (
            Query::GarbageAfter {
                before: Timestamp(300),
                after: Some(GarbageId { since: Timestamp(299), number: 8 }),
                limit: 9,
            },
            "031cac0201ab020809",
        ),
        (Query::RepairsByReason { after: Some(slot), limit: 9 }, "031d01070302090409"),
        (Query::Walk, "031e"),
        (Query::Initiator { bucket: BUCKET, key: key(), upload: UPLOAD }, "031fac02016b0506"),
        (Query::Settings, "0320"),
        (Query::Ages { bucket: BUCKET }, "0321ac02"),
        (
            Query::Aged {
                bucket: BUCKET,
                aged: Aging {
                    awaited: false,
                    from: Timestamp(1),
                    until: Timestamp(300),
                    after: Some(vec![7]),
                },
                limit: 9,
            },
            "0322ac020001ac0201010709",
        ),
        (
            Query::KeyVersions { bucket: BUCKET, keys: vec![key()], before: Some(Sequence(5)) },
            "0323ac0201016b0105",
        ),
        (
            Query::Transfers { kind: TransferKind::Restore, until: Timestamp(300), after: None, limit: 2 },
            "032401ac020002",
        ),
        (Query::Transferred(transfer()), "0325 000507016b02"),
        (Query::GarbageSize, "0326"),
        (Query::Layouts, "0327"),
        (Query::LeftShards { shards: vec![(SHARD, DriveId(6))] }, "0328 01 070302 06"),
        (Query::BucketById { bucket: BUCKET }, "0329 ac02"),
        (
            Query::BucketPage { owner: "o".into(), prefix: "p".into(), after: "a".into(), limit: 9 },
            "032a 016f 0170 0161 09",
        ),
        (Query::Chunks { rows: vec![reverse_row()] }, "032b 01 0008 0703 ac02 016b"),
        (Query::PgChunks { pgs: vec![PgId(4), PgId(5)], after: None, limit: 9 }, "032c 020405 00 09"),
        (Query::DriveChunks { drive: DriveId(6), after: Some(SHARD), limit: 9 }, "032d 06 01070302 09"),
        (
            Query::Excerpt {
                bucket: BUCKET,
                key: key(),
                version: None,
                span: Span::Bytes { first: 1, last: 2 },
            },
            "032e ac02 016b 00 000102",
        ),
        (Query::Rights { query: crate::rights::RightsQuery::Key { id: "k".into() } }, "032f 00 016b"),
        (Query::AllBucketsPage { prefix: "p".into(), after: "a".into(), limit: 2 }, "0330 0170 0161 02"),
        (Query::Targets, "0331"),
        (Query::Queues, "0332"),
        (Query::Queued { queue: "t".into(), after: 300, limit: 2 }, "0333 0174 ac02 02"),
        (Query::NotificationDocument { bucket: BUCKET }, "0334 ac02"),
        (Query::Remotes, "0335"),
        (Query::Replication { query: ReplicationQuery::Rules(BUCKET) }, "0336 01 ac02"),
        (Query::PgSizes { from: PgId(9), limit: 2 }, "0337 09 02"),
        (Query::Restripes { pgs: vec![PgId(9)], after: None, limit: 2, bytes: 3 }, "0338 0109 00 02 03"),
        (Query::OldCopies, "0339"),
        (Query::Ranges { query: crate::ranges::RangeQuery::Writes(BUCKET) }, "033a 09 ac02"),
        (
            Query::OfShare { bucket: BUCKET, from: "k".into(), query: Box::new(Query::OldCopies) },
            "033b ac02 016b 39",
        ),
        (Query::AreOldCopies { rows: vec![] }, "033c 00"),
        (Query::Holders { rows: vec![] }, "033d 00"),
        (Query::Site { query: crate::site::SiteQuery::Changes { after: 5 } }, "033e 01 05"),
        (Query::Limits { user: "u".into() }, "033f 0175"),
        (
            Query::Usage {
                query: crate::tenants::UsageQuery {
                    period: crate::tenants::Period::Month,
                    name: "n".into(),
                    user: Some("u".into()),
                    after: None,
                },
            },
            "0340 01 016e 010175 00",
        ),
        (Query::Archive, "0341"),
        (Query::History { bucket: BUCKET, query: crate::history::HistoryQuery::GroupStatus }, "0342 ac02 01"),
        (
            Query::Past {
                at: ashlar_types::history::Past { time: Timestamp(5), snapshot: Some(6) },
                query: Box::new(Query::Map),
            },
            "0343 05 0106 00",
        ),
        (Query::Histories { from: BUCKET, limit: 9 }, "0344 ac02 09"),
        (
            Query::UsageOfAllBuckets {
                query: crate::tenants::UsageQuery {
                    period: crate::tenants::Period::Day,
                    name: "n".into(),
                    user: None,
                    after: None,
                },
            },
            "0345 00 016e 00 00",
        ),
    ]
}

fn answers() -> Vec<(Answer, &'static str)> {
    let quota = Quota { bytes: Some(300), objects: None };
    let counters =
        Counters { objects: 1, noncurrent: 2, delete_markers: 3, bytes: 4, uploads: 5, upload_bytes: 6 };
    let chunk = ChunkAnswer {
        profile: ProfileId(2),
        blob_len: 300,
        chunk: Chunk { pg: PgId(9), interval: Interval(4), slots: vec![Some(DriveId(6)), None] },
        repairs: vec![(SlotIndex(1), Interval(4))],
    };
    let state = GroupState {
        write_epoch: WriteEpoch(1),
        floor: WriteEpoch(2),
        clock: Timestamp(300),
        feature_level: 4,
    };
    let due = vec![
        DueRow::CompletedUpload { epoch: WriteEpoch(1), bucket: BUCKET, key: key(), upload: UPLOAD },
        DueRow::PurgedBucket { purged: Timestamp(300), bucket: BUCKET },
    ];
    let work = Work {
        missing_slots: 300,
        crowded_slots: 2,
        worst_missing: 3,
        repair_chunks: 4,
        garbage_rows: 5,
        garbage_bytes: None,
        oldest_garbage: Some(Timestamp(300)),
        walked: true,
        exact: false,
    };
    let next = Some(GarbageId { since: Timestamp(300), number: 8 });
    let row = RepairRow {
        slot: MissingSlot { chunk: CHUNK, slot: SlotIndex(2), pg: PgId(9), interval: Interval(4) },
        bucket: BUCKET,
        key: key(),
        owner: ShardOwner::Version(VersionUid(8)),
    };
    let aging = AgingVersion {
        sequence: Sequence(5),
        version_id: VersionId::Null,
        last_modified: Timestamp(9),
        noncurrent_since: Some(Timestamp(300)),
        is_delete_marker: false,
        size: 8,
        tags: vec![("a".into(), "b".into())],
        storage_class: None,
    };
    vec![
        (Answer::Work(work), "031bac02020304050 1ac020100"),
        (Answer::GarbagePage(GarbagePage { rows: vec![], next }), "031c0001ac0208"),
        (Answer::RepairsByReason(vec![(RepairReason::Crowded, row)]), "031d0101070302 0904ac02016b0008"),
        (Answer::Initiator(Some("u".into())), "031f010175"),
        (Answer::Settings(BTreeMap::from([("n".into(), "v".into())])), "032001016e0176"),
        (
            Answer::Ages(Some(AgesState {
                rows: Ages::Growing { versions: 300 },
                looked: Some(Looked { rules: 1, at: Timestamp(300) }),
            })),
            "03210101ac020101ac02",
        ),
        (
            Answer::Aged(AgedKeys { keys: vec![(Timestamp(300), key())], next: Some(vec![7]) }),
            "032201ac02016b010107",
        ),
        (
            Answer::KeyVersions(vec![KeyVersions { versions: vec![aging], more: true }]),
            "0323010105000901ac02000801016101620001",
        ),
        (Answer::Walk(WalkState { walk: Walk::Ended, counted: true }), "031e0201"),
        (Answer::Counters(counters), "030c010203040506"),
        (Answer::GroupState(state), "030f0102ac0204"),
        (Answer::Transfers(vec![transfer()]), "032401 000507016b02"),
        (Answer::Transferred(Transferred { class: StorageClass::Glacier, entries: vec![] }), "03250600"),
        (Answer::GarbageSize(Some(BTreeMap::from([(ProfileId(2), 300)]))), "0326 01 01 02ac02"),
        (
            Answer::Layouts(Some(vec![(
                ashlar_placement::ChunkLayout { pg: PgId(9), drives: vec![Some(DriveId(6)), None] },
                300,
            )])),
            "0327 01 01 09 02 0106 00 ac02",
        ),
        (Answer::LeftShards(vec![(SHARD, DriveId(6))]), "0328 01 070302 06"),
        (Answer::Chunks(vec![None]), "0329 01 00"),
        (
            Answer::PgChunks(PgPage {
                chunks: vec![FoundChunk { row: reverse_row(), found: chunk.clone(), is_unpaged: true }],
                next: Walk::Begin,
            }),
            "032a 01 00080703ac02016b 02ac02090402010600010104 01 00",
        ),
        (Answer::DriveChunks(DrivePage { chunks: vec![], next: Some(SHARD) }), "032b 00 01070302"),
        (
            Answer::Excerpt(Box::new(Excerpt { version: VersionAnswer::NoSuchVersion, origin: Some(5) })),
            "032c 02 0105",
        ),
        (
            Answer::PgSizes(Some(PgSizePage {
                sizes: vec![(PgId(9), PgSize { bytes: 3, squares: 5 })],
                next: None,
            })),
            "0333 01 01 09 0305 00",
        ),
        (
            Answer::Restripes(RestripePage {
                versions: vec![Transfer { kind: TransferKind::Restripe, ..transfer() }],
                ..RestripePage::default()
            }),
            "0334 01 030507016b02 00 00",
        ),
        (
            Answer::OldCopies(OldCopies { former: [(ProfileId(1), 2)].into(), ..OldCopies::default() }),
            "0335 010102 00 00",
        ),
        (Answer::AreOldCopies(vec![true]), "0339 0101"),
        (Answer::Holders(vec![None, Some(super::Holder::OldCopy)]), "033a 02 00 0103"),
        (Answer::NoSuchBucket, "0310"),
        (Answer::BucketStats(BucketStats { counters, quota }), "031101020304050601ac0200"),
        (Answer::Chunk(Some(Box::new(chunk))), "03140102ac02090402010600010104"),
        (Answer::Due(due), "0316020001ac02016b050601ac02ac02"),
    ]
}

fn reverse_row() -> ReverseRow {
    let position = ReversePosition { owner: ShardOwner::Version(VersionUid(8)), chunk: CHUNK };
    ReverseRow { position, bucket: BUCKET, key: key() }
}

fn transfer() -> Transfer {
    Transfer {
        kind: TransferKind::Transition,
        due: Timestamp(5),
        bucket: BucketId(7),
        key: key(),
        sequence: Sequence(2),
    }
}

fn compare<T: Serialize + serde::de::DeserializeOwned + PartialEq + std::fmt::Debug>(rows: Vec<(T, &str)>) {
    let mut differing = vec![];
    for (value, expected) in rows {
        let bytes = encode(&value);
        assert_eq!(decode::<T>(&bytes).as_ref(), Ok(&value));
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        if hex != expected.replace([' ', '\n'], "") {
            differing.push((value, hex));
        }
    }
    assert!(differing.is_empty(), "{differing:?}");
}

#[test]
fn every_question_has_its_bytes() {
    let tags: Vec<u8> = questions().iter().map(|(query, _)| encode(query)[1]).collect();
    let retired = 23;
    assert_eq!(tags, (0..=69).filter(|tag| *tag != retired).collect::<Vec<u8>>(), "one of each, in order");
    let beyond = decode::<Query>(&[FORMAT_VERSION, 70]);
    assert!(
        matches!(beyond, Err(DecodeError::Malformed(postcard::DeserializerError::Custom(_)))),
        "{beyond:?}"
    );
    compare(questions());
}

/// Queries are only appended, so each level has a fixed range of numbers.
#[test]
fn every_query_has_the_level_of_the_release_that_added_it() {
    for (query, _) in questions() {
        let added = match encode(&query)[1] {
            0..=26 => None,
            27..=30 => Some(2),
            31 => Some(3),
            32..=37 => Some(4),
            38..=60 => Some(5),
            _ => Some(6),
        };
        assert_eq!(query.feature().map(Feature::level), added, "{query:?}");
    }
}

#[test]
fn answers_have_their_bytes() {
    compare(answers());
}
