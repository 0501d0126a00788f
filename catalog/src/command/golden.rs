//! Bytes of one command of each kind, as entries of the log and proposals carry them. A change here breaks logs that are
//! there: new commands go to the end of their enum, and changed ones are new ones.

mod outbox;
mod system;

use super::*;
use crate::history::{ChangeId, Edit, HistoryCommand, NewSnapshot, Undelete};
use crate::{
    encoding::{DecodeError, FORMAT_VERSION, decode, encode},
    query::ReversePosition,
    site::SiteCommand,
};
use ashlar_placement::{Node, NodeState};
use ashlar_types::{
    Blob, BlobId, Bypass, Chunk, ChunkId, ClusterId, DriveId, ETagPolicy, EtagCondition, ExtentSource,
    Interval, Lock, LockMode, Manifest, ManifestEntry, PgId, PieceTag, ProfileId, Retention, Revision, Seal,
    Sealer, Sequence, SlotIndex,
    event::{EventName, EventRule},
    service::User,
};

const BUCKET: BucketId = BucketId(300);
const UPLOAD: UploadId = UploadId { sequence: Sequence(5), salt: 6 };
const CHUNK: ChunkId = ChunkId { blob: BlobId(0xb10b), index: 3 };
const SLOT: MissingSlot =
    MissingSlot { chunk: CHUNK, slot: SlotIndex(2), pg: PgId(9), interval: Interval(4) };

fn key() -> ObjectKey {
    ObjectKey::parse("k").unwrap()
}

fn name() -> BucketName {
    BucketName::parse("abc").unwrap()
}

fn map() -> Box<ClusterMap> {
    let node = Node { rpc: "r".into(), s3: "s".into(), labels: Labels::default(), state: NodeState::Member };
    Box::new(ClusterMap::forming(ClusterId(1), node))
}

fn metadata() -> ObjectMetadata {
    ObjectMetadata { owner: "o".into(), ..ObjectMetadata::default() }
}

/// Without a lock nothing changed, and with one the first release reads an entry that no header can have.
#[test]
fn locks_are_an_entry_before_the_writer_s_own() {
    let retention = Some(Retention { mode: LockMode::Governance, until: Timestamp(300) });
    let lock = Lock { retention, legal_hold: Some(false), ..Lock::default() };
    let own = ("colour".to_owned(), "grey".to_owned());
    let entry = ("\0lock".to_owned(), "governance=300 no-hold".to_owned());
    let with = |user: Vec<(String, String)>, lock| ObjectMetadata { user, lock, ..metadata() };
    let bytes = encode(&with(vec![own.clone()], lock));
    assert_eq!(bytes, encode(&with(vec![entry.clone(), own.clone()], Lock::default())));
    assert_eq!(decode(&bytes), Ok(with(vec![own], lock)));
    for entry in [("\0seal".to_owned(), entry.1), (entry.0, "governance=300 for-ever".to_owned())] {
        let later = encode(&with(vec![entry], Lock::default()));
        assert!(
            matches!(decode::<ObjectMetadata>(&later), Err(DecodeError::Malformed(_))),
            "it is never passed over"
        );
    }
}

fn condition() -> WriteCondition {
    WriteCondition { if_none_match: Some(EtagCondition::Any), ..WriteCondition::default() }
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

fn content() -> Content {
    let source = ExtentSource::Blob { blob: blob(), offset: 0 };
    let entry = ManifestEntry { part_number: 0, len: 200, crc64: 1, source };
    Content { manifest: Manifest { entries: vec![entry] }, inline: bytes::Bytes::new() }
}

fn checksum() -> Checksum {
    Checksum::new(ChecksumAlgorithm::Crc32, &[1, 2, 3, 4]).unwrap()
}

fn archive() -> crate::archive::Archive {
    use crate::archive::{Archive, Base, Cut, Head, Listed, Position};
    let tip = Cut { index: 4, changes: 5, drops: 6, garbage: 7, clock: Timestamp(8) };
    let position =
        Some(Position { lineage: 2, base: Base { index: 11, parts: 12, bytes: 13, key: None }, cut: tip });
    let groups = [(GroupId(1), Listed { position: None, complete_until: Timestamp(17) })].into();
    let (bases, head) = (vec![(11, Timestamp(14))], Some(Head { number: 15, time: Timestamp(16), groups }));
    Archive {
        revision: 1,
        lineage: 2,
        start: 3,
        tip,
        key: None,
        weight: 9,
        objects: 18,
        attempt: 10,
        position,
        bases,
        head,
    }
}

fn any_group() -> Vec<(Command, &'static str)> {
    vec![
        (Command::AdvanceWriteEpoch { from: WriteEpoch(300) }, "0302ac02"),
        (Command::Nothing, "0303"),
        (Command::DigestMark { mark: 300 }, "0304ac02"),
        (Command::SetFeatureLevel { level: 2 }, "030502"),
        (
            Command::SetArchive(Box::new(archive())),
            "0306 01 02 03 0405060708 00 09 12 0a 01 020b0c0d00 0405060708 01 0b0e 01 0f10 01 01 00 11",
        ),
    ]
}

fn buckets() -> Vec<(PartitionCommand, &'static str)> {
    let info = BucketInfo {
        id: BUCKET,
        name: name(),
        owner: "o".into(),
        created: Timestamp(1),
        location: String::new(),
        group: GroupId(3),
        etags: ETagPolicy::default(),
        settings: Revision(0),
        past: None,
    };
    vec![
        (PartitionCommand::CreateBucket { bucket: info }, "030100ac02036162 63016f0100030000"),
        (PartitionCommand::SealBucket { bucket: BUCKET }, "030101ac02"),
        (PartitionCommand::UnsealBucket { bucket: BUCKET }, "030102ac02"),
        (PartitionCommand::PurgeBucket { bucket: BUCKET, limit: 10 }, "030103ac020a"),
        (PartitionCommand::SetVersioning { bucket: BUCKET, versioning: Versioning::Enabled }, "030104ac0201"),
    ]
}

fn objects() -> Vec<(PartitionCommand, &'static str)> {
    let put = PutVersion {
        bucket: BUCKET,
        key: key(),
        uid: VersionUid(1),
        salt: 2,
        condition: condition(),
        metadata: metadata(),
        size: 200,
        etag: ETag::parse("e"),
        crc64: 1,
        checksum: Some(ObjectChecksum { checksum: checksum(), kind: ChecksumKind::FullObject, parts: None }),
        content: content(),
    };
    let delete = DeleteKey { key: key(), version: Some(VersionId::Null), condition: condition() };
    let create = CreateUpload {
        bucket: BUCKET,
        key: key(),
        uid: VersionUid(1),
        salt: 2,
        metadata: metadata(),
        checksum: Some((ChecksumAlgorithm::Sha256, ChecksumKind::Composite)),
        condition: condition(),
    };
    let part = PutPart {
        bucket: BUCKET,
        key: key(),
        upload: UPLOAD,
        part_number: 7,
        size: 200,
        tag: PieceTag::Opaque([9; 16]),
        crc64: 1,
        checksum: Some(checksum()),
        content: content(),
    };
    let listed = CompletedPart { part_number: 7, etag: ETag::parse("e"), checksum: None };
    let complete = CompleteUpload {
        bucket: BUCKET,
        key: key(),
        upload: UPLOAD,
        salt: 2,
        parts: vec![listed],
        condition: condition(),
        checksum: Some(checksum()),
        checksum_kind: Some(ChecksumKind::Composite),
        size: Some(200),
    };
    let append = AppendVersion {
        bucket: BUCKET,
        key: key(),
        seen: VersionUid(1),
        offset: 300,
        condition: condition(),
        size: 200,
        etag: ETag::parse("e"),
        crc64: 1,
        checksum: checksum(),
        content: content(),
    };
    vec![
        (
            PartitionCommand::PutVersion(Box::new(put)),
            "030105ac02016b01 0200010000000000 0000000000000000 016f00c801016501 0100040102030400 000100c80101018b e202c80101020304 0109050201060000 00",
        ),
        (
            PartitionCommand::DeleteVersions {
                bucket: BUCKET,
                keys: vec![delete],
                owner: "o".into(),
                salt: 2,
            },
            "030106ac0201016b 0100000100000001 6f02",
        ),
        (
            PartitionCommand::CreateUpload(Box::new(create)),
            "030107ac02016b01 0200000000000000 000000016f000104 010001000000",
        ),
        (
            PartitionCommand::PutPart(Box::new(part)),
            "030108ac02016b05 0607c80101090909 0909090909090909 0909090909010100 04010203040100c8 0101018be202c801 \
             0102030401090502 0106000000",
        ),
        (
            PartitionCommand::CompleteUpload(Box::new(complete)),
            "030109ac02016b05 0602010701650000 0100000001000401 020304010101c801",
        ),
        (PartitionCommand::AbortUpload { bucket: BUCKET, key: key(), upload: UPLOAD }, "03010aac02016b0506"),
        (
            PartitionCommand::AppendVersion(Box::new(append)),
            "030115ac02016b01 ac020001000000c8 0101650100040102 03040100c8010101 8be202c801010203 0401090502010600 0000",
        ),
    ]
}

fn shards_and_settings() -> Vec<(PartitionCommand, &'static str)> {
    let owner = ShardOwner::Part { upload: UPLOAD, part_number: 7 };
    let fill = FillSlot {
        bucket: BUCKET,
        key: key(),
        owner,
        chunk: CHUNK,
        slot: SlotIndex(2),
        interval: Interval(4),
        drive: DriveId(6),
    };
    let superseded = vec![SupersededSlot { slot: SlotIndex(2), drive: DriveId(6) }];
    let change = ChangeVersion {
        bucket: BUCKET,
        key: key(),
        version: Some(VersionId::Null),
        seen: Some(VersionUid(1)),
        change: ObjectChange::Tags(vec![("a".into(), "b".into())]),
    };
    let fence = FencePg { pg: PgId(9), interval: Interval(4), quorum: 5, superseded };
    vec![
        (PartitionCommand::FillSlot(fill), "03010bac02016b010506078be2020302 0406"),
        (
            PartitionCommand::ReportSlots { bucket: BUCKET, key: key(), owner, slots: vec![SLOT] },
            "03010cac02016b01050607018be20203 020904",
        ),
        (PartitionCommand::QueueGarbage { blobs: vec![blob()] }, "03010d018be202c80101020304010905 02010600"),
        (
            PartitionCommand::GarbageDone { rows: vec![GarbageId { since: Timestamp(300), number: 2 }] },
            "03010e01ac0202",
        ),
        (
            PartitionCommand::SetQuota { bucket: BUCKET, quota: Quota { bytes: Some(300), objects: None } },
            "03010fac0201ac0200",
        ),
        (PartitionCommand::FencePg(fence.clone()), "030110090405010206"),
        (PartitionCommand::FencePgs(vec![fence]), "03012b 01 090405010206"),
        (PartitionCommand::ChangeVersion(Box::new(change)), "030114ac02016b01 0001010101016101 62"),
    ]
}

/// Commands that replicas understand from feature level 4 on.
fn settings() -> Vec<(PartitionCommand, &'static str)> {
    let fill = FillSlot {
        bucket: BUCKET,
        key: key(),
        owner: ShardOwner::Version(VersionUid(1)),
        chunk: CHUNK,
        slot: SlotIndex(2),
        interval: Interval(4),
        drive: DriveId(6),
    };
    let change = |change| {
        let change = ChangeVersion { bucket: BUCKET, key: key(), version: None, seen: None, change };
        PartitionCommand::ChangeVersion(Box::new(change))
    };
    let retention = Some(Retention { mode: LockMode::Compliance, until: Timestamp(300) });
    let age = |step| PartitionCommand::Age { bucket: BUCKET, step };
    let expiry = Expiry { key: key(), sequence: Sequence(2), due: Timestamp(300), what: Expired::Version };
    let looked = vec![(Timestamp(300), key())];
    let transfer = Transfer {
        kind: TransferKind::Restore,
        due: Timestamp(5),
        bucket: BUCKET,
        key: key(),
        sequence: Sequence(2),
    };
    let blob = TransferBlob {
        transfer: transfer.clone(),
        entry: 3,
        from: BlobId(4),
        owner: fill.owner,
        content: Content::default(),
    };
    let cold = Expiry { what: Expired::Transition("C".into()), ..expiry.clone() };
    vec![
        (PartitionCommand::TransferBlob(Box::new(blob)), "03011d 0105ac02016b02 0304 0001 0000"),
        (
            PartitionCommand::EndTransfer { transfer, class: StorageClass::Glacier },
            "03011e 0105ac02016b02 06",
        ),
        (
            change(ObjectChange::Restore(ashlar_types::RestoreTime { lasts_ms: 300, step_ms: 2 })),
            "030114ac02016b0000 05ac0202",
        ),
        (
            age(AgeStep::Expire { versions: vec![cold], looked: vec![], salt: 4 }),
            "03011cac020301016b02ac02 030143 0004",
        ),
        (
            PartitionCommand::FillMisplaced(vec![WrittenSlot {
                fill: fill.clone(),
                written: WriteEpoch(300),
                stays: false,
            }]),
            "03012001ac02016b00018be20203020406ac0200",
        ),
        (
            PartitionCommand::KeepShards(vec![(ShardId { chunk: fill.chunk, slot: fill.slot }, DriveId(6))]),
            "030121 01 8be202 03 02 06",
        ),
        (
            PartitionCommand::FillSlots(vec![WrittenSlot { fill, written: WriteEpoch(300), stays: true }]),
            "03011a01ac02016b00018be20203020406ac0201",
        ),
        (
            PartitionCommand::DeleteBypassing { bucket: BUCKET, keys: vec![], owner: "o".into(), salt: 2 },
            "03011bac0200016f02",
        ),
        (
            change(ObjectChange::Retention { retention, bypass: Bypass::Governance }),
            "030114ac02016b0000020101ac0201",
        ),
        (change(ObjectChange::LegalHold(true)), "030114ac02016b00000301"),
        (
            change(ObjectChange::Seal(Seal {
                by: Sealer::Store { key: [7; 8] },
                wrapped_key: vec![1, 2, 3],
            })),
            "030114ac02016b000004 1673746f726520 427763484277634842776320 41514944",
        ),
        (age(AgeStep::Keep { limit: 300 }), "03011cac0200ac02"),
        (age(AgeStep::Drop { limit: 300 }), "03011cac0201ac02"),
        (age(AgeStep::Looked(Looked { rules: 1, at: Timestamp(300) })), "03011cac020201ac02"),
        (
            age(AgeStep::Expire {
                versions: vec![Expiry { what: Expired::Class("C".into()), ..expiry.clone() }],
                looked: vec![],
                salt: 4,
            }),
            "03011cac020301016b02ac0202014300 04",
        ),
        (
            age(AgeStep::Expire { versions: vec![expiry], looked, salt: 4 }),
            "03011cac020301016b02ac020101ac02016b04",
        ),
    ]
}

/// Commands that replicas understand from feature level 3 on.
fn owners() -> Vec<(PartitionCommand, &'static str)> {
    let create = CreateUpload {
        bucket: BUCKET,
        key: key(),
        uid: VersionUid(1),
        salt: 2,
        metadata: metadata(),
        checksum: None,
        condition: WriteCondition::default(),
    };
    let begin = BeginUpload { create, initiator: "u".into() };
    vec![(
        PartitionCommand::BeginUpload(Box::new(begin)),
        "030119ac02016b01 0200000000000000 000000016f000000 0000000175",
    )]
}

/// Commands that replicas understand from feature level 2 on.
fn upkeep() -> Vec<(PartitionCommand, &'static str)> {
    let part = PutPart {
        bucket: BUCKET,
        key: key(),
        upload: UPLOAD,
        part_number: 7,
        size: 200,
        tag: PieceTag::Opaque([9; 16]),
        crc64: 1,
        checksum: None,
        content: content(),
    };
    let shard = ShardId { chunk: CHUNK, slot: SlotIndex(2) };
    let crowded = CrowdedChunk {
        bucket: BUCKET,
        key: key(),
        owner: ShardOwner::Version(VersionUid(1)),
        chunk: CHUNK,
        slots: vec![(SlotIndex(2), DriveId(6))],
    };
    let after = Some(ReversePosition { owner: crowded.owner, chunk: CHUNK });
    let step = WalkReverse { crowded: vec![crowded], from: Walk::Begin, to: Walk::At { pg: PgId(9), after } };
    let ended = WalkReverse { crowded: vec![], from: Walk::At { pg: PgId(9), after: None }, to: Walk::Ended };
    vec![
        (
            PartitionCommand::PutPart(Box::new(part)).with_crowded(vec![shard]),
            "03011601ac02016b 050607c801010909 0909090909090909 0909090909090100 0100c80101018be2 02c8010102030401 0905020106000000 018be2020302",
        ),
        (
            PartitionCommand::WalkReverse(Box::new(step)),
            "03011701ac02016b 00018be202030102 060001090100018b e20203",
        ),
        (PartitionCommand::WalkReverse(Box::new(ended)), "0301170001090002"),
        (
            PartitionCommand::HoldBlobs { reader: 300, blobs: vec![CHUNK.blob], for_ms: 400 },
            "030118ac02018be2 029003",
        ),
    ]
}

/// Commands that replicas understand from feature level 5 on.
fn guards() -> Vec<(PartitionCommand, &'static str)> {
    let seen = SeenVersion {
        sequence: Sequence(2),
        fingerprint: [9; 16],
        due: Timestamp(300),
        what: Expired::Version,
    };
    let keys = vec![SeenKey { key: key(), kept: vec![Sequence(3)], versions: vec![seen] }];
    vec![
        (
            PartitionCommand::Age { bucket: BUCKET, step: AgeStep::ExpireSeen { keys, salt: 4 } },
            "03011cac0204 01016b 0103 0102 09090909090909090909090909090909 ac02 01 04",
        ),
        (
            PartitionCommand::ChangeQuota { bucket: BUCKET, bytes: Some(Some(7)), objects: None },
            "03011f ac02 010107 00",
        ),
    ]
}

fn history() -> Vec<(PartitionCommand, &'static str)> {
    let of = |command| PartitionCommand::History { bucket: BUCKET, command: Box::new(command) };
    let (key, change) = (ObjectKey::parse("k").unwrap(), ChangeId { time: Timestamp(2), number: 3 });
    let (lock, seal, archived, content) = Default::default();
    let undelete = Undelete {
        bucket: BUCKET,
        job: 1,
        key,
        change,
        uid: VersionUid(4),
        salt: 5,
        lock,
        seal,
        archived,
        content,
    };
    vec![
        (of(HistoryCommand::Edit { edit: Edit::Keep(5), user: "u".into() }), "03012c ac02 00 0005 0175"),
        (of(HistoryCommand::Snapshot(NewSnapshot::Named("s".into()))), "03012c ac02 05 00 0173"),
        (of(HistoryCommand::Expire), "03012c ac02 0e"),
        (of(HistoryCommand::Abandon { deletion: 7 }), "03012c ac02 11 07"),
        (
            PartitionCommand::Undelete(Box::new(undelete)),
            "03012d ac02 01 016b 0203 04 05 00000000 00 00 0000",
        ),
    ]
}

/// At least one command of each kind, with its bytes.
pub(crate) fn all() -> impl Iterator<Item = (Command, &'static str)> {
    let partition = [
        buckets(),
        objects(),
        shards_and_settings(),
        upkeep(),
        owners(),
        settings(),
        guards(),
        outbox::notifications(),
        outbox::replication(),
        history(),
        vec![
            (PartitionCommand::CountSizes, "030125"),
            (PartitionCommand::RefuseProfile(ProfileId(2)), "030126 02"),
            (
                PartitionCommand::Home { bucket: BUCKET, command: HomeCommand::EndRound(5) },
                "030127 ac02 06 05",
            ),
            (
                PartitionCommand::Share { bucket: BUCKET, command: ShareCommand::Purge { limit: 5 } },
                "030128 ac02 09 05",
            ),
            (PartitionCommand::ForAllRanges(Box::new(PartitionCommand::CountSizes)), "030129 25"),
            (PartitionCommand::PauseSlices { holder: 1, for_ms: 2 }, "03012a 01 02"),
        ],
    ]
    .concat();
    any_group()
        .into_iter()
        .chain(system::commands().into_iter().map(|(command, bytes)| (Command::System(command), bytes)))
        .chain(partition.into_iter().map(|(command, bytes)| (Command::Partition(command), bytes)))
}

#[test]
fn every_command_has_its_bytes() {
    let (mut differing, mut tags) = (vec![], std::collections::BTreeSet::new());
    for (command, expected) in all() {
        let bytes = encode(&command);
        assert_eq!(decode::<Command>(&bytes).as_ref(), Ok(&command));
        // Format version, kind of group, command.
        let is_nested = bytes[1] < 2;
        tags.insert((bytes[1], is_nested.then(|| bytes[2])));
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        if hex != expected.replace([' ', '\n'], "") {
            differing.push((format!("{command:?}"), hex));
        }
    }
    assert!(differing.is_empty(), "{differing:#?}");
    for retired in 17..=19 {
        assert!(decode::<Command>(&[FORMAT_VERSION, 1, retired, 0]).is_err());
        assert!(tags.insert((1, Some(retired))), "the number {retired} is reserved");
    }
    // One of each: the tags have no gaps, and nothing comes after the last.
    for (kind, last) in [(0, 38), (1, 45)] {
        let found: Vec<_> = tags.iter().filter(|(k, _)| *k == kind).filter_map(|(_, tag)| *tag).collect();
        assert_eq!(found, (0..=last).collect::<Vec<u8>>());
        let beyond = decode::<Command>(&[FORMAT_VERSION, kind, last + 1]);
        assert!(
            matches!(beyond, Err(DecodeError::Malformed(postcard::DeserializerError::Custom(_)))),
            "{beyond:?}"
        );
    }
    assert_eq!(tags.iter().filter(|(kind, _)| *kind >= 2).count(), 5);
}

#[test]
fn a_command_that_is_not_known_or_says_more_does_not_decode() {
    assert_eq!(decode(&[FORMAT_VERSION, 3]), Ok(Command::Nothing));
    assert!(decode::<Command>(&[FORMAT_VERSION, 7]).is_err());
    assert!(decode::<Command>(&[FORMAT_VERSION, 3, 1, 0]).is_err(), "nothing comes after a command");
}
