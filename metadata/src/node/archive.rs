//! Reads bases and entries from this node's replicas for the metadata archive, repairs from them, and replays them in a restore.

use super::{
    MetadataConfig, MetadataNode,
    recover::{Pieces, RestoreError, Tables},
};
use crate::raft::{
    machine::read_position,
    recover,
    stored::{decode_entry, encode_entry},
    types::RaftEntry,
};
use ashlar_catalog::{
    archive::{
        Cut, Item, Name, Object, Sizes,
        secrets::{self, Replacement},
    },
    command::{Command, Entry, SystemCommand},
    history::{Deletion, DirectoryCommand},
    query::{Answer, BucketPhase, Query},
    state::{Salvage, StateError, StateMachine, StateSnapshot},
};
use ashlar_placement::ClusterMap;
use ashlar_runtime::Disk;
use ashlar_types::{BucketId, GroupId};
use bytes::Bytes;
use openraft::EntryPayload;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    sync::Arc,
};

/// A snapshot that is read a part at a time.
pub struct BaseReader {
    /// The last entry that it covers.
    pub index: u64,
    snapshot: StateSnapshot,
}

fn index_of(position: Option<&Bytes>) -> io::Result<u64> {
    Ok(read_position(position)?.last_log_id.map_or(0, |id| id.index))
}

fn no_replica() -> io::Error {
    io::Error::other("this node has no working replica of the group")
}

/// An encoded log entry of group 0, with other secrets.
pub fn rewrite_entry(entry: &[u8], by: Replacement<'_>) -> io::Result<Vec<u8>> {
    let mut entry = decode_entry(entry).map_err(io::Error::other)?;
    if let EntryPayload::Normal(payload) = &mut entry.payload {
        let mut read = payload.entry().map_err(io::Error::other)?;
        if let Command::System(command) = &mut read.command {
            secrets::in_command(command, by);
        }
        *payload = read.into();
    }
    Ok(encode_entry(&entry))
}

impl MetadataNode {
    /// Runs work that reads the disk or takes long, on a thread for scans.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        self.shared.query_pool.run(work).await.map_err(io::Error::other)?
    }

    /// The state that the replica here has applied.
    #[ashlar_runtime::boxed]
    pub async fn cut(&self, group: GroupId) -> io::Result<Cut> {
        let tables = self.tables(group).ok_or_else(no_replica)?;
        let (position, cut) = self.blocking(move || tables.cut().map_err(io::Error::other)).await?;
        Ok(Cut { index: index_of(position.as_ref())?, ..cut })
    }

    #[ashlar_runtime::boxed]
    pub async fn archive_sizes(&self, group: GroupId) -> io::Result<Sizes> {
        let tables = self.tables(group).ok_or_else(no_replica)?;
        self.blocking(move || tables.archive_sizes().map_err(io::Error::other)).await
    }

    /// Whether the applied entries from this index on take so many bytes in the log.
    pub fn has_log_bytes(&self, group: GroupId, from: u64, bytes: u64) -> bool {
        self.replica(group).is_some_and(|replica| replica.has_log_bytes(from..self.applied(group) + 1, bytes))
    }

    /// The first of these applied entries, encoded: about `bytes` of them. `None`: the first one was purged.
    #[ashlar_runtime::boxed]
    pub async fn entries(
        &self,
        group: GroupId,
        indexes: RangeInclusive<u64>,
        bytes: usize,
    ) -> io::Result<Option<Vec<Bytes>>> {
        let replica = self.replica(group).ok_or_else(no_replica)?;
        let entries = replica.entries(*indexes.start()..indexes.end() + 1, bytes).await?;
        let is_next = entries.first().is_some_and(|first| first.log_id.index == *indexes.start());
        Ok(is_next.then(|| entries.iter().map(|entry| encode_entry(entry).into()).collect()))
    }

    #[ashlar_runtime::boxed]
    pub async fn begin_base(&self, group: GroupId) -> io::Result<BaseReader> {
        let tables = self.tables(group).ok_or_else(no_replica)?;
        let snapshot = self.blocking(move || tables.snapshot().map_err(io::Error::other)).await?;
        Ok(BaseReader { index: index_of(snapshot.position())?, snapshot })
    }

    /// The next pieces, about `bytes` of them, and the reader unless they are the last.
    #[ashlar_runtime::boxed]
    pub async fn read_base(
        &self,
        mut reader: BaseReader,
        bytes: usize,
    ) -> io::Result<(Vec<Bytes>, Option<BaseReader>)> {
        self.blocking(move || {
            let mut pieces: Vec<Bytes> = Vec::new();
            while pieces.iter().map(Bytes::len).sum::<usize>() < bytes {
                match reader.snapshot.next_piece().map_err(io::Error::other)? {
                    Some(piece) => pieces.push(piece.into()),
                    None => return Ok((pieces, None)),
                }
            }
            Ok((pieces, Some(reader)))
        })
        .await
    }

    #[ashlar_runtime::boxed]
    pub async fn begin_salvage(&self, group: GroupId) -> io::Result<Salvage> {
        let tables = self.tables(group).ok_or_else(no_replica)?;
        self.blocking(move || tables.begin_salvage().map_err(io::Error::other)).await
    }

    /// Repairs the wanted small objects that an object of the archive has.
    #[ashlar_runtime::boxed]
    pub async fn salvage(&self, mut salvage: Salvage, name: Name, object: Object) -> io::Result<Salvage> {
        let (group, replica) = (name.group, self.replica(name.group).ok_or_else(no_replica)?);
        let tables = replica.state_shared();
        let mut salvage = self
            .blocking(move || {
                for part in object.public {
                    if matches!(name.item, Item::Base { .. }) {
                        salvage.piece(&tables, &part).map_err(io::Error::other)?;
                    } else if let Ok(RaftEntry { payload: EntryPayload::Normal(payload), .. }) =
                        decode_entry(&part)
                        && let Ok(entry) = payload.entry()
                    {
                        salvage.command(&tables, &entry.command).map_err(io::Error::other)?;
                    }
                }
                Ok(salvage)
            })
            .await?;
        if let objects @ 1.. = std::mem::take(&mut salvage.repaired) {
            replica.metrics().digest_mismatches.increment(1);
            tracing::warn!(%group, from = "the archive", objects, "repaired damaged small objects; check the metadata disk");
        }
        Ok(salvage)
    }
}

/// Builds the tables of all groups from an archive, and settles the buckets on which the groups disagree. It blocks.
pub struct Replay<'a> {
    config: &'a MetadataConfig,
    dir: PathBuf,
    /// The buckets that group 0 lists and no group has shown yet, each with its home and whether its creation was complete.
    unseen: BTreeMap<BucketId, (GroupId, bool)>,
    /// With the deletion of those that are kept for their history.
    listed: BTreeMap<BucketId, Option<Deletion>>,
    split: BTreeSet<BucketId>,
    groups: Vec<GroupId>,
}

/// The input of [`restore`](super::anew::restore).
pub struct Replayed {
    pub tables: Vec<(GroupId, Tables)>,
    pub split: Vec<BucketId>,
    /// Group 0 has refused none of the last commands.
    pub is_accepted: bool,
}

impl<'a> Replay<'a> {
    /// `dir` is emptied, and must be on the device of the metadata.
    pub fn new(config: &'a MetadataConfig, disk: &dyn Disk, dir: &Path) -> io::Result<Self> {
        if disk.list_dir(dir).is_ok() {
            disk.remove_tree(dir)?;
        }
        disk.create_dir_all(dir)?;
        let (unseen, listed, split, groups) = Default::default();
        Ok(Self { config, dir: dir.to_owned(), unseen, listed, split, groups })
    }

    fn path(&self, group: GroupId) -> PathBuf {
        self.dir.join(format!("group-{group}"))
    }

    fn open(&self, group: GroupId) -> Result<StateMachine, StateError> {
        StateMachine::open(group, (self.config.open_kv)(&self.path(group))?)
    }

    /// Replays one group, group 0 first. Without a base the group is empty. Returns group 0's map.
    pub fn group(
        &mut self,
        group: GroupId,
        base: Option<Pieces>,
        entries: &mut dyn Iterator<Item = io::Result<Vec<Vec<u8>>>>,
    ) -> Result<Option<Arc<ClusterMap>>, RestoreError> {
        let failed = |source| RestoreError::State { group, source };
        let state = self.open(group).map_err(failed)?;
        if let Some(mut pieces) = base {
            state.install(&mut pieces).map_err(|source| RestoreError::Copy { group, source })?;
        }
        for entries in entries {
            let entries: Result<Vec<RaftEntry>, _> =
                entries?.iter().map(|entry| decode_entry(entry)).collect();
            recover::apply(&state, &entries.map_err(io::Error::other)?)?;
        }
        self.compare_buckets(&state).and_then(|()| state.persist()).map_err(failed)?;
        self.groups.push(group);
        Ok(state.map())
    }

    fn compare_buckets(&mut self, state: &StateMachine) -> Result<(), StateError> {
        if let Answer::Buckets(rows) = state.query(&Query::BucketRows)? {
            for row in rows {
                self.listed.insert(row.info.id, row.deletion());
                self.unseen.insert(row.info.id, (row.info.group, row.phase != BucketPhase::Reserved));
            }
        }
        for (bucket, is_split) in state.buckets()? {
            if bucket.group == state.group() {
                self.unseen.remove(&bucket.id);
            }
            let Some(deletion) = self.listed.get(&bucket.id) else {
                state.empty_bucket(bucket.id)?;
                continue;
            };
            if let Some(deletion) = deletion {
                state.retain_bucket(bucket.id, *deletion)?;
            }
            if is_split {
                self.split.insert(bucket.id);
            }
        }
        Ok(())
    }

    /// Removes the names of the buckets that their homes lack, and applies `last` to group 0.
    pub fn finish(self, last: Vec<SystemCommand>) -> Result<Replayed, RestoreError> {
        let lacking = self.unseen.iter().filter(|(_, (_, was_created))| *was_created);
        let lacking = Vec::from_iter(lacking.map(|(bucket, _)| *bucket));
        for bucket in lacking.iter().filter(|bucket| self.split.contains(bucket)) {
            for group in self.groups.iter().copied() {
                let emptied =
                    self.open(group).and_then(|state| state.empty_bucket(*bucket).and(state.persist()));
                emptied.map_err(|source| RestoreError::State { group, source })?;
            }
        }
        let remove = |bucket| match self.listed[&bucket] {
            Some(Deletion { number, .. }) => {
                SystemCommand::History { bucket, command: DirectoryCommand::Forget { deletion: number } }
            }
            None => SystemCommand::RemoveBucket { bucket },
        };
        let commands = lacking.into_iter().map(remove).chain(last);
        let finish = || {
            let state = self.open(GroupId::SYSTEM)?;
            let stamp = state.group_state().clock;
            let entries =
                commands.map(|command| Entry { request: None, stamp, command: Command::System(command) });
            let outcomes = state.apply(&Vec::from_iter(entries), &state.position()?.unwrap_or_default())?;
            state.persist().map(|()| outcomes.iter().all(Result::is_ok))
        };
        let is_accepted =
            finish().map_err(|source| RestoreError::State { group: GroupId::SYSTEM, source })?;
        let tables = self.groups.iter().map(|group| (*group, Tables::Installed(self.path(*group)))).collect();
        Ok(Replayed { tables, split: self.split.into_iter().collect(), is_accepted })
    }
}
