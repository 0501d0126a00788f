//! The archive's shards for a restore: read from this node's drives, and from the files in which other nodes collected theirs.
//!
//! ```text
//! drive-<uuid>.archive   frame(header in JSON) { frame(the shard's description) frame(its payload) }*
//! frame                  length u32 | CRC-64/NVME u64 | bytes        little-endian
//! ```

use super::Home;
use anyhow::{Context, bail, ensure};
use ashlar_catalog::{
    archive::{Name, Object},
    encoding::{decode, encode},
};
use ashlar_datapath::archive::decode_chunk;
use ashlar_hashing::crc64nvme;
use ashlar_member::{archive::freed, cluster::roster::Roster, text::with_causes};
use ashlar_runtime::{Disk, DiskFile, Env, OpenMode};
use ashlar_storage::OfflineDrive;
use ashlar_types::{
    BlobId, BucketId, ChunkId, ClusterId, DriveUuid, Profile, ShardId, ShardMeta, ShardStat, SlotIndex,
    Timestamp,
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
};

const EXTENSION: &str = ".archive";
const FORMAT_VERSION: u32 = 1;
const FRAME_HEAD: u64 = 12;
const PAGE: usize = 256;

/// The facts about a drive and its node that a restore needs besides the shards.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Header {
    format_version: u32,
    pub(super) cluster: ClusterId,
    pub(super) drive: DriveUuid,
    pub(super) roster: Option<Roster>,
    /// The node's data directory still has metadata.
    pub(super) has_metadata: bool,
    /// When the node last freed garbage although the archive was behind.
    pub(super) freed: Option<Timestamp>,
}

/// The result of `ashlar restore collect`.
#[derive(Debug, Default, Serialize)]
pub struct Collected {
    pub drives: usize,
    pub shards: u64,
    pub bytes: u64,
    /// Drives and shards that could not be read.
    pub problems: Vec<String>,
}

/// The configured drives that can be opened, and those that were added to the running node.
fn open_drives(
    env: &Env,
    home: Home<'_>,
    problems: &mut Vec<String>,
) -> anyhow::Result<Vec<(Header, OfflineDrive)>> {
    let (disk, mut paths, mut opened) = (&*env.disk, home.drives.to_vec(), Vec::new());
    let has_metadata = super::has_metadata(disk, home.data_dir);
    let mut at = 0;
    while let Some(path) = paths.get(at).cloned() {
        at += 1;
        let drive = match OfflineDrive::open(&env.disk, &path) {
            Ok(drive) => drive,
            Err(error) => {
                problems.push(with_causes(&error));
                continue;
            }
        };
        let (own, roster, freed) = (drive.identity(), Roster::load(disk, &path), freed::read(disk, &path));
        let added: Vec<PathBuf> = roster.iter().flat_map(|roster| roster.paths_beside(own.drive)).collect();
        paths.extend(added.into_iter().filter(|path| !paths.contains(path)).collect::<Vec<_>>());
        let (format_version, cluster) = (FORMAT_VERSION, own.cluster);
        opened
            .push((Header { format_version, cluster, drive: own.drive, roster, has_metadata, freed }, drive));
    }
    ensure!(!opened.is_empty(), "none of the configured drives can be read: {}", problems.join("; "));
    Ok(opened)
}

fn for_each_shard(
    drive: &OfflineDrive,
    mut visit: impl FnMut(ShardStat) -> io::Result<()>,
) -> anyhow::Result<()> {
    let mut after = ShardId { chunk: ChunkId { blob: BlobId::BEFORE_ARCHIVE, index: 0 }, slot: SlotIndex(0) };
    loop {
        let page = drive.list(Some(after), PAGE)?;
        let Some(last) = page.last() else { return Ok(()) };
        after = last.meta.id;
        page.into_iter().filter(|shard| shard.meta.bucket == BucketId::ARCHIVE).try_for_each(&mut visit)?;
    }
}

fn payload(drive: &OfflineDrive, shard: ShardId, units: u32) -> Option<Vec<u8>> {
    Some(Vec::from_iter(drive.read(shard, 0..units).ok()?.into_iter().map(|unit| unit.bytes)).concat())
}

fn write_frame(file: &dyn DiskFile, at: &mut u64, bytes: &[u8]) -> io::Result<()> {
    let len = u32::try_from(bytes.len()).map_err(io::Error::other)?;
    file.write_parts_at(&[&len.to_le_bytes(), &crc64nvme(bytes).to_le_bytes(), bytes], *at)?;
    *at += FRAME_HEAD + u64::from(len);
    Ok(())
}

/// The checksum of the frame at this offset, and its end. `None`: the file ends before that.
fn frame_head(file: &dyn DiskFile, at: u64) -> Option<(u64, u64)> {
    let (mut len, mut crc) = ([0; 4], [0; 8]);
    file.read_exact_at(&mut len, at).and_then(|()| file.read_exact_at(&mut crc, at + 4)).ok()?;
    let end = at + FRAME_HEAD + u64::from(u32::from_le_bytes(len));
    (end <= file.len().ok()?).then_some((u64::from_le_bytes(crc), end))
}

/// With the offset of the next frame. `None`: it is cut off or damaged.
fn read_frame(file: &dyn DiskFile, at: u64) -> Option<(Vec<u8>, u64)> {
    let (crc, end) = frame_head(file, at)?;
    let mut bytes = vec![0; usize::try_from(end - at - FRAME_HEAD).ok()?];
    file.read_exact_at(&mut bytes, at + FRAME_HEAD).ok()?;
    (crc64nvme(&bytes) == crc).then_some((bytes, end))
}

/// Copies the archive's shards from the drives of a stopped node into `dir`, a file for each drive.
pub fn collect(
    env: &Env,
    home: Home<'_>,
    dir: &Path,
    progress: &dyn Fn(String),
) -> anyhow::Result<Collected> {
    let (disk, mut collected) = (&*env.disk, Collected::default());
    let _lock = super::lock(disk, home.data_dir)?;
    for (header, drive) in open_drives(env, home, &mut collected.problems)? {
        let path = dir.join(format!("drive-{}{EXTENSION}", header.drive));
        let (new, mut at, mut unreadable) = (path.with_extension("new"), 0, 0);
        progress(format!("writing {}", path.display()));
        let mut write = || {
            disk.create_dir_all(dir)?;
            let file = disk.open(&new, OpenMode::Create)?;
            file.truncate(0)?;
            write_frame(&*file, &mut at, &serde_json::to_vec(&header)?)?;
            for_each_shard(&drive, |shard| {
                let Some(bytes) = payload(&drive, shard.meta.id, shard.units) else {
                    unreadable += 1;
                    return Ok(());
                };
                collected.shards += 1;
                write_frame(&*file, &mut at, &encode(&shard.meta))?;
                write_frame(&*file, &mut at, &bytes)
            })?;
            file.sync_data()?;
            anyhow::Ok(disk.rename(&new, &path).and_then(|()| disk.sync_dir(dir))?)
        };
        write().with_context(|| format!("cannot write {}", path.display()))?;
        collected.problems.extend(
            (unreadable > 0).then(|| format!("{unreadable} shards of drive {} are damaged", header.drive)),
        );
        (collected.drives, collected.bytes) = (collected.drives + 1, collected.bytes + at);
    }
    Ok(collected)
}

enum Source {
    Drive(Box<OfflineDrive>),
    File(PathBuf),
}

struct Chunk {
    id: ChunkId,
    profile: Profile,
    len: u64,
    /// The slot, the index of the source, and the shard's units on a drive or its offset in a file.
    shards: Vec<(SlotIndex, u32, u64)>,
}

/// All shards of the archive that a restore has, by object. Re-striping leaves two blobs of one object.
pub(super) struct Shards {
    disk: std::sync::Arc<dyn Disk>,
    sources: Vec<Source>,
    pub(super) headers: Vec<Header>,
    pub(super) problems: Vec<String>,
    /// The chunks are in the order of their ids. There may be millions of objects, most with one chunk.
    objects: BTreeMap<Name, Vec<Chunk>>,
}

impl Shards {
    pub(super) fn gather(env: &Env, home: Home<'_>, collected: Option<&Path>) -> anyhow::Result<Self> {
        let (sources, headers, problems, objects) = Default::default();
        let mut all = Self { disk: env.disk.clone(), sources, headers, problems, objects };
        for (header, drive) in open_drives(env, home, &mut all.problems)? {
            for_each_shard(&drive, |shard| {
                all.add(&shard.meta, shard.units.into());
                Ok(())
            })?;
            all.add_source(header, Source::Drive(Box::new(drive)))?;
        }
        let Some(dir) = collected else { return Ok(all) };
        let files = files_below(&*env.disk, dir).with_context(|| format!("cannot read {}", dir.display()))?;
        ensure!(!files.is_empty(), "{} has no files of `ashlar restore collect`", dir.display());
        for path in files {
            all.add_file(&path).with_context(|| format!("cannot use {}", path.display()))?;
        }
        Ok(all)
    }

    fn add_file(&mut self, path: &Path) -> anyhow::Result<()> {
        const DAMAGED: &str = "it is damaged or cut off; copy it again, or remove it";
        let file = self.disk.open(path, OpenMode::Read)?;
        let (header, mut at) = read_frame(&*file, 0).context(DAMAGED)?;
        let header: Header = serde_json::from_slice(&header)?;
        ensure!(header.format_version <= FORMAT_VERSION, "a newer version wrote it; use that version");
        while at < file.len()? {
            let (meta, payload) = read_frame(&*file, at).context(DAMAGED)?;
            (_, at) = frame_head(&*file, payload).context(DAMAGED)?;
            self.add(&decode(&meta)?, payload);
        }
        self.add_source(header, Source::File(path.to_owned()))
    }

    fn add_source(&mut self, header: Header, source: Source) -> anyhow::Result<()> {
        if let Some(first) = self.headers.first().filter(|first| first.cluster != header.cluster) {
            bail!(
                "drive {} belongs to cluster {}, the others to {}",
                header.drive,
                header.cluster,
                first.cluster
            );
        }
        self.headers.push(header);
        self.sources.push(source);
        Ok(())
    }

    /// A shard of the source that is added next.
    fn add(&mut self, meta: &ShardMeta, place: u64) {
        let (Some(name), ShardId { chunk: id, slot }) = (Name::parse(&meta.key), meta.id) else { return };
        let chunks = self.objects.entry(name).or_insert_with(|| Vec::with_capacity(1));
        let at = chunks.binary_search_by_key(&id, |chunk| chunk.id).unwrap_or_else(|at| {
            chunks.insert(at, Chunk { id, profile: meta.profile, len: meta.chunk_len, shards: Vec::new() });
            at
        });
        chunks[at].shards.extend(u32::try_from(self.sources.len()).map(|source| (slot, source, place)));
    }

    /// The objects of which any shard was found, each with whether there are enough.
    pub(super) fn names(&self) -> impl Iterator<Item = (Name, bool)> {
        let has_enough = |chunk: &Chunk| {
            BTreeSet::from_iter(chunk.shards.iter().map(|(slot, ..)| slot)).len()
                >= usize::from(chunk.profile.k())
        };
        self.objects
            .iter()
            .map(move |(name, chunks)| (*name, blobs(chunks).any(|blob| blob.iter().all(has_enough))))
    }

    pub(super) fn read(&self, name: &Name) -> io::Result<Object> {
        let read = |blob: &[Chunk]| {
            let chunks = blob.iter().map(|chunk| self.read_chunk(chunk));
            Object::from_bytes(&chunks.collect::<Option<Vec<_>>>()?.concat())
        };
        let object = self.objects.get(name).and_then(|chunks| blobs(chunks).find_map(read));
        object.ok_or_else(|| io::Error::other(format!("too many shards of {} are damaged", name.key())))
    }

    fn read_chunk(&self, chunk: &Chunk) -> Option<Vec<u8>> {
        let mut shards = BTreeMap::new();
        for (slot, source, place) in chunk.shards.iter().copied() {
            let bytes = match &self.sources[source as usize] {
                _ if shards.len() == usize::from(chunk.profile.k()) => break,
                Source::Drive(drive) => {
                    payload(drive, ShardId { chunk: chunk.id, slot }, place.try_into().ok()?)
                }
                Source::File(path) => self
                    .disk
                    .open(path, OpenMode::Read)
                    .ok()
                    .and_then(|file| Some(read_frame(&*file, place)?.0)),
            };
            shards.extend(bytes.map(|bytes| (slot.0, Bytes::from(bytes))));
        }
        decode_chunk(chunk.profile, chunk.len, &shards)
    }
}

fn blobs(chunks: &[Chunk]) -> impl Iterator<Item = &[Chunk]> {
    chunks.chunk_by(|one, next| one.id.blob == next.id.blob)
}

/// `scp -r` and Ansible put each node's files into a directory of their own.
fn files_below(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for name in disk.list_dir(dir)? {
        let path = dir.join(&name);
        if name.starts_with("drive-") && name.ends_with(EXTENSION) {
            files.push(path);
        } else {
            files.extend(files_below(disk, &path).unwrap_or_default());
        }
    }
    Ok(files)
}
