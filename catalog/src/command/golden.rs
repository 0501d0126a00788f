//! Bytes of one command of each kind, as entries of the log and proposals carry them. A change here breaks logs that are
//! there: new commands go to the end of their enum, and changed ones are new ones.

use super::*;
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

fn any_group() -> Vec<(Command, &'static str)> {
    vec![
        (Command::AdvanceWriteEpoch { from: WriteEpoch(300) }, "0302ac02"),
        (Command::Nothing, "0303"),
        (Command::DigestMark { mark: 300 }, "0304ac02"),
        (Command::SetFeatureLevel { level: 2 }, "030502"),
    ]
}

fn system() -> Vec<(SystemCommand, &'static str)> {
    let join = JoinNode {
        token_hash: [7; 32],
        rpc: "r".into(),
        s3: "s".into(),
        labels: Labels { rack: "k".into(), zone: "z".into() },
        drives: vec![JoinDrive { uuid: DriveUuid(8), capacity_bytes: 9 }],
    };
    let user = User { id: "u".into(), display_name: "d".into(), email: "e".into() };
    vec![
        (SystemCommand::Form { map: map() }, "03000001010001010172017300000000 0000000100010101000180dddb01"),
        (
            SystemCommand::UpdateMap { expected: MapEpoch(2), map: map() },
            "03000102010100010101720173000000 000000000100010101000180dddb01",
        ),
        (
            SystemCommand::JoinNode(join),
            "0300020707070707 0707070707070707 0707070707070707 0707070707070707 0707070172017301 \
             6b017a010809",
        ),
        (
            SystemCommand::PutJoinToken { token_hash: [7; 32], expires: Timestamp(300) },
            "03000307070707070707070707070707 07070707070707070707070707070707 070707ac02",
        ),
        (
            SystemCommand::ReserveBucket {
                name: name(),
                owner: "o".into(),
                location: "l".into(),
                group: GroupId(3),
                documents: BTreeMap::from([("n".into(), "d".into())]),
            },
            "0300040361626301 6f016c0301016e01 64",
        ),
        (SystemCommand::ActivateBucket { bucket: BUCKET }, "030005ac02"),
        (SystemCommand::RemoveBucket { bucket: BUCKET }, "030006ac02"),
        (
            SystemCommand::PutAccessKey { id: "i".into(), secret: "s".into(), user: "u".into() },
            "030007016901730175",
        ),
        (SystemCommand::DeleteAccessKey { id: "i".into() }, "0300080169"),
        (SystemCommand::AbandonBucket { bucket: BUCKET }, "030009ac02"),
        (SystemCommand::SetETagPolicy { bucket: BUCKET, etags: ETagPolicy::Opaque }, "03000aac0201"),
        (
            SystemCommand::SetBucketDocument { bucket: BUCKET, name: "n".into(), document: Some("d".into()) },
            "03000bac02016e010164",
        ),
        (SystemCommand::PutUser { user: user.clone() }, "03000c017501640165"),
        (SystemCommand::DeleteUser { id: "u".into() }, "03000d0175"),
        (SystemCommand::PutPolicy { name: "n".into(), text: "t".into() }, "03000e016e0174"),
        (SystemCommand::DeletePolicy { name: "n".into() }, "03000f016e"),
        (SystemCommand::SetUserPolicies { user: "u".into(), policies: vec!["n".into()] }, "030010017501016e"),
        (SystemCommand::RestoreUser { user: user.clone() }, "030011017501640165"),
        (SystemCommand::PutSetting { name: "n".into(), value: Some("v".into()) }, "030012016e010176"),
        (
            SystemCommand::CreateUser {
                user: user.clone(),
                access_key: "i".into(),
                secret: "s".into(),
                restore: true,
            },
            "030013 017501640165 0169 0173 01",
        ),
        (
            SystemCommand::AddAccessKey { user, access_key: "i".into(), secret: "s".into() },
            "030014 017501640165 0169 0173",
        ),
        (SystemCommand::RemoveAccessKey { id: "i".into() }, "030015 0169"),
        (SystemCommand::RemovePolicy { name: "n".into() }, "030016 016e"),
        (SystemCommand::AttachPolicy { user: "u".into(), policy: "n".into() }, "030017 0175 016e"),
        (SystemCommand::DetachPolicy { user: "u".into(), policy: "n".into() }, "030018 0175 016e"),
        (
            SystemCommand::ReplaceBucketDocument {
                bucket: BUCKET,
                name: "n".into(),
                expected: "d".into(),
                document: "e".into(),
            },
            "030019 ac02 016e 0164 0165",
        ),
        (
            SystemCommand::ListRecovered {
                group: GroupId(2),
                replica: ReplicaId {
                    node: ashlar_types::NodeId(3),
                    incarnation: ashlar_types::Incarnation(300),
                },
            },
            "03001a 02 03 ac02",
        ),
        (
            SystemCommand::Rights(crate::rights::RightsChange::RevokeSessions { user: "u".into() }),
            "03001b 02 0175",
        ),
        (
            SystemCommand::PutTarget {
                name: "t".into(),
                config: "c".into(),
                secret: Secret("s".into()),
                replace: true,
            },
            "03001c 0174 0163 0173 01",
        ),
        (SystemCommand::DeleteTarget { name: "t".into() }, "03001d 0174"),
        (
            SystemCommand::PutRemote {
                name: "r".into(),
                config: "c".into(),
                secret: Secret("s".into()),
                replace: true,
            },
            "03001e 0172 0163 0173 01",
        ),
        (SystemCommand::DeleteRemote { name: "r".into() }, "03001f 0172"),
        (
            SystemCommand::ChangeRemote { name: "r".into(), expected: "b".into(), config: "c".into() },
            "030020 0172 0162 0163",
        ),
        (
            SystemCommand::replace_map(
                &ClusterMap { feature_level: 5, nodes: [].into(), ..*map() },
                &ClusterMap { epoch: MapEpoch(2), groups: [].into(), ..*map() },
            ),
            "030021 0102 01 00 00 01 80dddb01 0000 0101 01720173000000 00 0000 0000 0000 000100 0000 0000 0000 0000 0000 0000",
        ),
        (
            SystemCommand::ReplaceRemote {
                name: "r".into(),
                expected: "b".into(),
                config: "c".into(),
                secret: Secret("s".into()),
            },
            "030022 0172 0162 0163 0173",
        ),
        (SystemCommand::Site(SiteCommand::Changed(BUCKET, "n".into())), "030023 01 ac02 016e"),
        (
            SystemCommand::Following {
                promotion: 2,
                command: Box::new(SystemCommand::Site(SiteCommand::Copy(vec![]))),
            },
            "030024 02 23 03 00",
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

fn notifications() -> Vec<(PartitionCommand, &'static str)> {
    let rule = EventRule {
        id: "i".into(),
        target: "t".into(),
        events: [EventName::Put, EventName::Delete].into_iter().collect(),
        prefix: "p".into(),
        suffix: "s".into(),
    };
    let cause = Cause {
        user: "u".into(),
        bucket_owner: "o".into(),
        client: "c".into(),
        user_agent: "a".into(),
        request_id: "r".into(),
        host_id: "h".into(),
        name: Some(EventName::Copy),
    };
    let notify = PartitionCommand::Notify;
    let command = Box::new(PartitionCommand::ChangeQuota { bucket: BUCKET, bytes: None, objects: None });
    vec![
        (
            notify(NotifyCommand::SetRules { bucket: BUCKET, rules: vec![rule], document: Some("d".into()) }),
            "030122 00 ac02 01 0169 0174 11 0170 0173 010164",
        ),
        (notify(NotifyCommand::Listen { bucket: Some(BUCKET), for_ms: 5 }), "030122 01 01ac02 05"),
        (
            notify(NotifyCommand::Remove { queue: "t".into(), through: 5, are_lost: true }),
            "030122 02 0174 05 01",
        ),
        (notify(NotifyCommand::SetLimit { bytes: 300 }), "030122 03 ac02"),
        (
            PartitionCommand::Caused { cause: Arc::new(cause), command },
            "030123 0175 016f 0163 0161 0172 0168 0102 1f ac02 00 00",
        ),
    ]
}

fn replication() -> Vec<(PartitionCommand, &'static str)> {
    use crate::{
        import::{ImportCommand, Options, Phase, Position},
        replication::{Offer, Report},
    };
    use ashlar_types::{lineage::*, replication::*};
    let rule = Rule {
        destination: Destination { remote: Some("r".into()), bucket: name() },
        prefix: "p".into(),
        tags: vec![],
        delete_markers: true,
        existing: false,
        replica_changes: true,
        storage_class: None,
        key_name: Some("k".into()),
        deletes: false,
        is_pair: false,
    };
    let rules = Rules {
        rules: vec![rule],
        author: Author { user: "u".into(), limits: vec![], buckets: vec![BUCKET] },
        routes: Vec::new(),
    };
    let origin = Origin {
        version_id: VersionId::Null,
        time: Timestamp(5),
        size: 6,
        etag: ETag::parse("e"),
        crc64: 7,
        checksum: None,
        is_resent: true,
    };
    let offer = Offer {
        key: key(),
        origin,
        marker_of: None,
        changeable: Changeable::default(),
        grants: Grants::default(),
    };
    let import = |command| ReplicationCommand::Import(Box::new(command));
    let report =
        Report { number: 1, version: (key(), VersionId::Null), revision: 2, result: Err("e".into()) };
    let commands = [
        (
            ReplicationCommand::Configure(Some((rules, "d".into()))),
            "030124ac02 00 01 01 010172 03616263 0170 00 010001 00 01016b 0175 00 01ac02 0164",
        ),
        (ReplicationCommand::Advance(LaneId(5)), "030124ac02 01 05"),
        (ReplicationCommand::Acknowledge(LaneId(5), vec![report]), "030124ac02 02 05 01 01 016b00 02 010165"),
        (
            ReplicationCommand::Resend(LaneId(5), vec![(key(), VersionId::Null)]),
            "030124ac02 03 05 01 016b 00",
        ),
        (ReplicationCommand::Receive, "030124ac02 04"),
        (
            import(ImportCommand::Start(Options {
                remote: "r".into(),
                bucket: "b".into(),
                reads: true,
                ..Options::default()
            })),
            "030124ac02 06 00 0172 00 0162 00010000",
        ),
        (
            import(ImportCommand::Advance {
                run: 5,
                from: Position { phase: Phase::Local, after: "k".into() },
                progress: Box::default(),
            }),
            "030124ac02 06 01 05 02016b 0000 00000000 00000000 00000000 00000000 000000 00 00",
        ),
        (
            import(ImportCommand::Fail { run: 5, error: "e".into(), stops: true }),
            "030124ac02 06 02 05 0165 01",
        ),
        (
            import(ImportCommand::PutMarker {
                key: key(),
                lineage: Box::new(Lineage {
                    source: Source::Import { run: 5, time: Timestamp(6) },
                    ..Lineage::default()
                }),
                owner: "u".into(),
            }),
            "030124ac02 06 03 016b 030506 00 000000 00 0175",
        ),
        (
            import(ImportCommand::Change {
                run: 5,
                key: key(),
                version: VersionId::Null,
                time: Timestamp(6),
                to: None,
            }),
            "030124ac02 06 04 05 016b 00 06 00",
        ),
        (import(ImportCommand::Finish), "030124ac02 06 05"),
        (import(ImportCommand::Purge), "030124ac02 06 06"),
        (
            ReplicationCommand::Offer(Box::new(offer)),
            "030124ac02 05 016b 00 05 06 0165 07 00 01 00 000000 000000 0000",
        ),
    ];
    commands.map(|(command, bytes)| (PartitionCommand::Replication { bucket: BUCKET, command }, bytes)).into()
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
        notifications(),
        replication(),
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
        .chain(system().into_iter().map(|(command, bytes)| (Command::System(command), bytes)))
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
    for (kind, last) in [(0, 36), (1, 43)] {
        let found: Vec<_> = tags.iter().filter(|(k, _)| *k == kind).filter_map(|(_, tag)| *tag).collect();
        assert_eq!(found, (0..=last).collect::<Vec<u8>>());
        let beyond = decode::<Command>(&[FORMAT_VERSION, kind, last + 1]);
        assert!(matches!(beyond, Err(DecodeError::Malformed(postcard::Error::SerdeDeCustom))), "{beyond:?}");
    }
    assert_eq!(tags.iter().filter(|(kind, _)| *kind >= 2).count(), 4);
}

#[test]
fn a_command_that_is_not_known_or_says_more_does_not_decode() {
    assert_eq!(decode(&[FORMAT_VERSION, 3]), Ok(Command::Nothing));
    assert!(decode::<Command>(&[FORMAT_VERSION, 6]).is_err());
    assert!(decode::<Command>(&[FORMAT_VERSION, 3, 1, 0]).is_err(), "nothing comes after a command");
}
