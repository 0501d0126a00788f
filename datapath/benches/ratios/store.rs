//! The object store of one gateway, with many requests at the same time.

use crate::{FRAME_LEN, OBJECT_LEN, STREAMS, drives::Drives, metadata::Metadata};
use anyhow::{Context, Result};
use ashlar_catalog::{
    MetadataApi,
    command::{Command, PartitionCommand},
};
use ashlar_datapath::{Memory, ObjectStore, Settings};
use ashlar_placement::{ClusterMap, Drive, DriveState, Labels, Node, NodeState, plan_initial};
use ashlar_runtime::{ByteBudget, Env};
use ashlar_types::{
    BodyFrame, BucketId, BucketName, ChecksumAlgorithm, ClusterId, DriveId, DriveUuid, ETagPolicy,
    FailureDomain, GroupId, NodeId, ObjectKey, ObjectMetadata, PgId, Profile, ProfileId, ReadCondition,
    Timestamp, WriteCondition,
    service::{BucketInfo, DeclaredChecksum, ExpectedChecksum, GetObject, Payload, PutObject, Selection},
};
use bytes::Bytes;
use futures_util::{StreamExt, future::try_join_all, stream};
use std::{sync::Arc, time::Duration};

const GROUP: GroupId = GroupId(1);

/// What comes with the bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Checksum {
    /// The tag is the MD5.
    None,
    /// In a trailer; the bucket has opaque tags.
    Crc64Nvme,
}

pub(crate) struct Bench {
    store: ObjectStore,
    bucket: Arc<BucketInfo>,
    frame: Bytes,
    crc64: String,
}

impl Bench {
    pub(crate) async fn new() -> Result<Self> {
        let map = map()?;
        let metadata = Arc::new(Metadata::new(GROUP, map)?);
        let bucket = BucketInfo {
            id: BucketId(1),
            name: BucketName::parse("bench").expect("a valid name"),
            owner: String::new(),
            created: Timestamp(0),
            location: String::new(),
            group: GROUP,
            etags: ETagPolicy::Md5,
            settings: ashlar_types::Revision(0),
            past: None,
        };
        let create = Command::Partition(PartitionCommand::CreateBucket { bucket: bucket.clone() });
        let made = metadata.propose(GROUP, None, create, Duration::MAX).await?;
        made.map_err(|refusal| anyhow::anyhow!("{refusal:?}"))?;
        let settings = Settings::new(Memory {
            writes: ByteBudget::new(1 << 30),
            gathering: ByteBudget::new(1 << 30),
            reads: ByteBudget::new(1 << 30),
            slow_reads: ByteBudget::new(1 << 30),
            slow_fetches: ByteBudget::new(1 << 30),
        });
        let drives = Drives::default();
        let store = ObjectStore::new(Env::real(), metadata, Arc::new(drives.clone()), settings);
        let crc64 = ashlar_hashing::checksum(ChecksumAlgorithm::Crc64Nvme, &[7; OBJECT_LEN]).to_base64();
        let bench = Self { store, bucket: Arc::new(bucket), frame: Bytes::from(vec![7; FRAME_LEN]), crc64 };
        for number in 0..STREAMS {
            let put = put(&bench.bucket, key("read", number)?, &bench.frame, Checksum::None, "");
            bench.store.put_object(put).await?;
        }
        drives.drop_units();
        Ok(bench)
    }

    /// Each stream writes so many objects, over the one before.
    pub(crate) async fn write(&self, checksum: Checksum, objects: usize) -> Result<()> {
        let etags = if checksum == Checksum::None { ETagPolicy::Md5 } else { ETagPolicy::Opaque };
        let bucket = &Arc::new(BucketInfo { etags, ..(*self.bucket).clone() });
        let write = |stream| async move {
            for _ in 0..objects {
                let put = put(bucket, key("written", stream)?, &self.frame, checksum, &self.crc64);
                self.store.put_object(put).await?;
            }
            Ok(())
        };
        try_join_all((0..STREAMS).map(write)).await.map(|_| ())
    }

    /// Each stream reads its object so many times.
    pub(crate) async fn read(&self, objects: usize) -> Result<()> {
        let read = |stream| async move {
            for _ in 0..objects {
                let body = self.store.get_object(get(&self.bucket, key("read", stream)?)).await?.body;
                let mut body = body.context("a body")?;
                while let Some(bytes) = body.next().await {
                    std::hint::black_box(bytes?);
                }
            }
            Ok(())
        };
        try_join_all((0..STREAMS).map(read)).await.map(|_| ())
    }
}

fn key(name: &str, number: usize) -> Result<ObjectKey> {
    Ok(ObjectKey::parse(&format!("{name}-{number}"))?)
}

fn put(
    bucket: &Arc<BucketInfo>,
    key: ObjectKey,
    frame: &Bytes,
    checksum: Checksum,
    crc64: &str,
) -> PutObject {
    let algorithm = ChecksumAlgorithm::Crc64Nvme;
    let frames = (0..OBJECT_LEN / FRAME_LEN).map(|_| Ok(BodyFrame::Data(frame.clone())));
    let mut frames: Vec<_> = frames.collect();
    let declared = (checksum == Checksum::Crc64Nvme).then(|| {
        frames.push(Ok(BodyFrame::Trailers(vec![(algorithm.header().to_owned(), crc64.to_owned())])));
        DeclaredChecksum { algorithm, expected: ExpectedChecksum::Trailer }
    });
    PutObject {
        bucket: Arc::clone(bucket),
        key,
        metadata: ObjectMetadata::default(),
        condition: WriteCondition::default(),
        append_at: None,
        payload: Payload {
            body: Box::pin(stream::iter(frames)),
            len: Some(OBJECT_LEN as u64),
            content_md5: None,
            checksum: declared,
        },
        seal: Default::default(),
    }
}

fn get(bucket: &Arc<BucketInfo>, key: ObjectKey) -> GetObject {
    GetObject {
        bucket: Arc::clone(bucket),
        key,
        version: None,
        selection: Selection::Whole,
        condition: ReadCondition::default(),
        head: false,
        key_of_bytes: Default::default(),
    }
}

/// One node with six drives, coded 4+2.
fn map() -> Result<ClusterMap> {
    let node =
        Node { rpc: String::new(), s3: String::new(), labels: Labels::default(), state: NodeState::Member };
    let mut map = ClusterMap::forming(ClusterId(1), node.clone());
    map.nodes.insert(NodeId(1), node);
    for id in 1..=6 {
        let uuid = DriveUuid(u128::from(id));
        let drive = Drive { uuid, node: NodeId(1), capacity_bytes: 1 << 40, state: DriveState::In };
        map.drives.insert(DriveId(id), drive);
    }
    map.profiles.insert(ProfileId(1), Profile::new(4, 2, FailureDomain::Drive)?);
    map.default_profile = Some(ProfileId(1));
    map.pgs = (1..).map(PgId).zip(plan_initial(&map, ProfileId(1), 16)).collect();
    Ok(map)
}
