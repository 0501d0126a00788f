//! The contract of `ShardIo`: what each call answers in each condition of a drive. The drives in memory, on which the data
//! path is tested, and the client of real drives pass the same suite, so that no test relies on a drive that there is not.

use ashlar_datapath::{ShardError, ShardIo, Unit};
use ashlar_hashing::crc64nvme;
use ashlar_types::{
    BlobId, BucketId, ChunkId, DriveId, FailureDomain, GroupId, Interval, ObjectKey, PgId, Profile, ShardId,
    ShardMeta, ShardOwner, SlotIndex, UnitSum, VersionUid, WriteEpoch,
};
use bytes::Bytes;
use futures_util::poll;
use std::{any::Any, pin::pin, sync::Arc};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Sound,
    /// No room for a moment.
    Busy,
    Full,
    /// A write failed: the drive accepts no more writes. Reads may still work.
    Failed,
    /// Pulled, or not mounted.
    Absent,
    NodeDown,
    /// The drive is sound; the shard that was written is not there any more.
    ShardGone,
}

impl Condition {
    pub const ALL: [Self; 7] =
        [Self::Sound, Self::Busy, Self::Full, Self::Failed, Self::Absent, Self::NodeDown, Self::ShardGone];
}

/// A drive in a condition. [`written`] was stored on it before the condition began, if that was possible.
pub struct Subject {
    pub io: Arc<dyn ShardIo>,
    pub drive: DriveId,
    /// Ends `Busy`.
    pub relieve: Box<dyn FnOnce()>,
    /// What has to live as long as the drive.
    pub alive: Box<dyn Any>,
}

/// The shard that the drive holds.
pub fn written() -> ShardMeta {
    meta(1)
}

fn meta(slot: u8) -> ShardMeta {
    ShardMeta {
        id: ShardId { chunk: ChunkId { blob: BlobId(9), index: 0 }, slot: SlotIndex(slot) },
        pg: PgId(1),
        interval: Interval(1),
        profile: Profile::new(4, 2, FailureDomain::Node).expect("a profile of the list"),
        chunk_len: 2000,
        group: GroupId(1),
        write_epoch: WriteEpoch(0),
        owner: ShardOwner::Version(VersionUid(5)),
        bucket: BucketId(1),
        key: ObjectKey::parse("k").expect("a key"),
    }
}

fn unit() -> Unit {
    let bytes = Bytes::from(vec![7; 1000]);
    Unit { sum: UnitSum { len: 1000, crc64: crc64nvme(&bytes), data: Vec::new() }, bytes }
}

/// Stores a shard of two units.
pub async fn write(io: &dyn ShardIo, drive: DriveId, meta: ShardMeta) -> Result<(), ShardError> {
    let mut sink = io.put(drive, meta).await?;
    sink.append(unit()).await?;
    sink.rest().await?;
    sink.append(unit()).await?;
    sink.commit().await
}

/// Both units together. The second alone, which may travel in another way, must have the same outcome.
async fn read(io: &dyn ShardIo, drive: DriveId) -> Result<usize, ShardError> {
    let both = read_units(io, drive, 0..2).await;
    assert_eq!(read_units(io, drive, 1..2).await, both.clone().map(|_| 1));
    both
}

async fn read_units(
    io: &dyn ShardIo,
    drive: DriveId,
    wanted: std::ops::Range<u32>,
) -> Result<usize, ShardError> {
    let mut source = io.get(drive, written().id, wanted).await?;
    let mut units = 0;
    while let Some(read) = source.next().await? {
        assert_eq!(read, unit());
        units += 1;
    }
    Ok(units)
}

/// What the calls that change nothing answer: get, list and stat.
async fn looks(io: &dyn ShardIo, drive: DriveId) -> [Result<bool, ShardError>; 3] {
    let listed = io.list(drive, None, 10).await;
    let stat = io.stat(drive, written().id).await;
    [
        read(io, drive).await.map(|units| units == 2),
        listed.map(|shards| shards.iter().any(|shard| shard.meta.id == written().id)),
        stat.map(|stat| stat.is_some_and(|stat| stat.units == 2)),
    ]
}

/// Panics where the drive does not keep the contract.
pub async fn check(condition: Condition, subject: Subject) {
    let Subject { io, drive, relieve, alive } = subject;
    let io = &*io;
    let (new, there) = (meta(2), vec![written().id]);
    let is_there = [Ok(true), Ok(true), Ok(true)];
    match condition {
        Condition::Sound => {
            assert_eq!(looks(io, drive).await, is_there);
            assert_eq!(write(io, drive, new).await, Ok(()));
            assert_eq!(io.delete(drive, there).await, Ok(()));
            assert_eq!(looks(io, drive).await, [Err(ShardError::NotFound), Ok(false), Ok(false)]);
        }
        Condition::Busy => {
            // Waits, or says that it is worth asking again; never that another drive should have the shard.
            let mut writing = pin!(async {
                loop {
                    match write(io, drive, new.clone()).await {
                        Err(ShardError::Busy) => tokio::task::yield_now().await,
                        ended => return ended,
                    }
                }
            });
            assert!(poll!(writing.as_mut()).is_pending());
            assert_eq!(looks(io, drive).await, is_there);
            assert_eq!(io.delete(drive, there).await, Ok(()));
            assert!(io.takes_shards(drive));
            assert!(poll!(writing.as_mut()).is_pending());
            relieve();
            assert_eq!(writing.await, Ok(()));
        }
        Condition::Full => {
            assert_eq!(write(io, drive, new).await, Err(ShardError::Full));
            assert_eq!(looks(io, drive).await, is_there);
            assert_eq!(io.delete(drive, there).await, Ok(()));
        }
        Condition::Failed => {
            assert_eq!(write(io, drive, new).await, Err(ShardError::Failed));
            assert_eq!(looks(io, drive).await, is_there);
            assert_eq!(io.delete(drive, there).await, Err(ShardError::Failed));
        }
        Condition::Absent | Condition::NodeDown => {
            let error =
                if condition == Condition::Absent { ShardError::Failed } else { ShardError::Unreachable };
            assert_eq!(write(io, drive, new).await, Err(error.clone()));
            assert_eq!(looks(io, drive).await, [(); 3].map(|()| Err(error.clone())));
            assert_eq!(io.delete(drive, there).await, Err(error));
        }
        Condition::ShardGone => {
            assert_eq!(looks(io, drive).await, [Err(ShardError::NotFound), Ok(false), Ok(false)]);
            assert_eq!(io.delete(drive, there).await, Ok(()));
            assert_eq!(write(io, drive, written()).await, Ok(()));
            assert_eq!(looks(io, drive).await, is_there);
        }
    }
    let (answers, takes_shards) = match condition {
        Condition::Sound | Condition::Busy | Condition::ShardGone => (true, true),
        Condition::Full => (true, false),
        Condition::Failed | Condition::Absent | Condition::NodeDown => (false, false),
    };
    assert_eq!((io.answers(drive), io.takes_shards(drive)), (answers, takes_shards), "{condition:?}");
    drop(alive);
}
