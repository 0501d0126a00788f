//! Copies of groups in files, for backups.
//!
//! ```text
//! group-<id>-<number>.tables   { length u32 | piece }*   pieces as `StateMachine::snapshot` gives them; little-endian
//! ```
//! A file has its name once it is whole and durable. The number is the index of the last entry that it covers, so that a group
//! that has not changed is not copied again; of one that was fetched from another node, the time.

use super::{MetadataNode, files, recover::Pieces, reinstall};
use ashlar_catalog::{
    query::Query,
    state::{StateError, StateSnapshot},
};
use ashlar_kv::KvError;
use ashlar_runtime::{ClockExt, Disk, DiskFile, OpenMode};
use ashlar_types::{GroupId, NodeId, ReplicaId};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// For the question whether the tables here hold all that was acknowledged.
const RECENT_WITHIN: Duration = Duration::from_secs(10);
const RECENT_PAUSE: Duration = Duration::from_millis(100);
/// The wait for the repair of damaged small objects, in steps of `RECENT_PAUSE`.
const REPAIR_PAUSES_MAX: u32 = 100;
/// The node that a backup names as the asker. It gets only tables with all acknowledged changes.
pub(super) const BACKUP: NodeId = NodeId(0);
/// Only a restore or a recovery raises the write epoch beyond these bits.
const LINEAGE_SHIFT: u32 = 20;
/// The length of a file without rows: the copy of a replica that had received nothing.
pub const EMPTY_BYTES: u64 = 46;
/// No piece is longer; a file that says so is damaged.
const PIECE_MAX: u32 = 512 << 20;

/// A group in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Copy {
    pub group: GroupId,
    /// File name.
    pub name: String,
    pub bytes: u64,
    /// It was there already.
    pub kept: bool,
}

/// What a copy does with an existing file of a group that has not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kept {
    /// Reads it, and replaces it if it is damaged or unreadable.
    Verified,
    /// Keeps it unread: for copies that are renewed every few seconds.
    Trusted,
}

/// A group as it is now, to be read piece by piece. Keeps a snapshot of its tables once the first piece was read.
pub struct Export {
    /// Of its file in a backup.
    pub name: String,
    pieces: Pieces,
}

impl MetadataNode {
    /// Copies a group as it is now, with everything acknowledged before. Long calls of the disk go to a thread of their own.
    /// An existing file is only ever replaced by a rename, so a copy that fails leaves an earlier backup as it was.
    pub async fn copy(self: &Arc<Self>, group: GroupId, dir: PathBuf, kept: Kept) -> io::Result<Copy> {
        let export = self.export_through(group, &dir).await?;
        let disk = Arc::clone(&self.shared.env.disk);
        let copying = Copying { disk, dir, group, kept, export, written: None };
        Ok(self.with_repairs(copying, Copying::resume).await?.0)
    }

    /// Like `copy`, for a caller that writes the file elsewhere.
    pub async fn export(self: &Arc<Self>, group: GroupId) -> io::Result<Export> {
        // Every node has group 0, and removes spool files from its directory at the start.
        self.export_through(group, &files::dir(&self.config.dir, GroupId::SYSTEM)).await
    }

    /// The next bytes of the export's file; `None` at its end.
    #[ashlar_runtime::boxed]
    pub async fn read_export(&self, export: Export) -> io::Result<Option<(Vec<u8>, Export)>> {
        let read = |export: &mut Export| {
            let Some(piece) = export.pieces.next().transpose()? else { return Ok(None) };
            let len = u32::try_from(piece.len()).map_err(io::Error::other)?;
            Ok(Some([&len.to_le_bytes(), piece.as_slice()].concat()))
        };
        let (bytes, export) = self.with_repairs(export, read).await?;
        Ok(bytes.map(|bytes| (bytes, export)))
    }

    /// Runs a step on a thread. If it finds a damaged small object, it runs again until the replica has repaired that.
    async fn with_repairs<S: Send + 'static, T: Send + 'static>(
        &self,
        mut state: S,
        step: fn(&mut S) -> io::Result<T>,
    ) -> io::Result<(T, S)> {
        let mut pauses = 0;
        loop {
            let running = self.shared.query_pool.run(move || (step(&mut state), state));
            let result;
            (result, state) = running.await.map_err(io::Error::other)?;
            match result {
                Err(error) if is_damaged_value(&error) && pauses < REPAIR_PAUSES_MAX => pauses += 1,
                result => return Ok((result?, state)),
            }
            self.shared.env.clock.sleep(RECENT_PAUSE).await;
        }
    }

    /// Waits for an election, such as the one after a start.
    async fn export_through(self: &Arc<Self>, group: GroupId, spool: &Path) -> io::Result<Export> {
        let clock = &self.shared.env.clock;
        let end = clock.monotonic() + RECENT_WITHIN;
        loop {
            match self.try_export(group, spool).await {
                Err(error) if error.kind() == io::ErrorKind::Other && clock.monotonic() < end => {
                    clock.sleep(RECENT_PAUSE).await
                }
                result => return result,
            }
        }
    }

    /// A group that has no replica on this node is fetched into a file in `spool` first.
    async fn try_export(self: &Arc<Self>, group: GroupId, spool: &Path) -> io::Result<Export> {
        let mut problem = io::Error::other(format!("metadata group {group} has no leader"));
        if let Some(replica) = self.replica(group) {
            let read = self.shared.env.clock.timeout(RECENT_WITHIN, replica.query(Query::GroupState));
            if !matches!(read.await, Ok(Ok(_))) {
                return Err(problem);
            }
            let state = replica.state_shared();
            let lineage = state.group_state().write_epoch.0 >> LINEAGE_SHIFT;
            let pieces = std::iter::once_with(move || state.snapshot()).flat_map(|snapshot| -> Pieces {
                match snapshot {
                    Ok(snapshot) => Box::new(pieces_of(snapshot)),
                    Err(error) => Box::new(std::iter::once(Err(io::Error::other(error)))),
                }
            });
            let name = name(group, replica.applied().unwrap_or(0), lineage);
            return Ok(Export { name, pieces: Box::new(pieces) });
        }
        let voters =
            self.map.borrow().groups.get(&group).map(|group| group.voters.clone()).unwrap_or_default();
        for voter in voters {
            let nobody = ReplicaId { node: BACKUP, ..voter };
            match reinstall::fetch(self, group, nobody, voter.node, spool).await {
                Ok(spool) => {
                    let name = name(group, self.shared.env.clock.wall().0, 0);
                    return Ok(Export { name, pieces: Box::new(spool.into_pieces()) });
                }
                Err(reinstall::ReinstallError::Io(error)) => return Err(error),
                Err(error) => problem = io::Error::other(error),
            }
        }
        Err(problem)
    }
}

/// Log indexes repeat after a restore or a recovery, so a file of another lineage must not be taken as current.
fn name(group: GroupId, number: u64, lineage: u64) -> String {
    let lineage = if lineage > 0 { format!("-{lineage}") } else { String::new() };
    format!("group-{group}-{number}{lineage}.tables")
}

fn pieces_of(mut snapshot: StateSnapshot) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    std::iter::from_fn(move || snapshot.next_piece().map_err(io::Error::other).transpose())
}

fn is_damaged_value(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    matches!(cause, Some(StateError::Kv(KvError::DamagedValues { .. })))
}

struct Copying {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    group: GroupId,
    kept: Kept,
    export: Export,
    /// The new file and its length.
    written: Option<(Box<dyn DiskFile>, u64)>,
}

impl Copying {
    /// After a piece that could not be read, the next call continues with that piece.
    fn resume(&mut self) -> io::Result<Copy> {
        let (disk, group, name) = (&*self.disk, self.group, self.export.name.clone());
        let (path, new) = (self.dir.join(&name), self.dir.join(format!("{name}.new")));
        let (file, bytes) = match &mut self.written {
            Some(written) => written,
            None => {
                if let Ok(file) = disk.open(&path, OpenMode::Read)
                    && (self.kept == Kept::Trusted || is_sound(disk, &path))
                {
                    return Ok(Copy { group, name, bytes: file.len()?, kept: true });
                }
                let file = disk.open(&new, OpenMode::Create)?;
                file.truncate(0)?;
                self.written.insert((file, 0))
            }
        };
        for piece in &mut self.export.pieces {
            let piece = piece?;
            let len = u32::try_from(piece.len()).map_err(io::Error::other)?;
            file.write_parts_at(&[&len.to_le_bytes(), &piece], *bytes)?;
            *bytes += 4 + u64::from(len);
        }
        file.sync_data()?;
        disk.rename(&new, &path)?;
        disk.sync_dir(&self.dir)?;
        Ok(Copy { group, name, bytes: *bytes, kept: false })
    }
}

/// Reads the file of a copy, and checks it against its digest.
pub fn is_sound(disk: &dyn Disk, path: &Path) -> bool {
    pieces(disk, path).is_ok_and(ashlar_catalog::state::is_whole)
}

/// Pieces of a snapshot, as a file of a copy holds them.
pub fn pieces(disk: &dyn Disk, path: &Path) -> io::Result<Pieces> {
    let mut file = Reader { file: disk.open(path, OpenMode::Read)?, at: 0 };
    Ok(Box::new(std::iter::from_fn(move || file.next_piece().transpose())))
}

struct Reader {
    file: Box<dyn DiskFile>,
    at: u64,
}

impl Reader {
    fn next_piece(&mut self) -> io::Result<Option<Vec<u8>>> {
        if self.at == self.file.len()? {
            return Ok(None);
        }
        let mut len = [0; 4];
        self.file.read_exact_at(&mut len, self.at)?;
        let len = u32::from_le_bytes(len);
        if len > PIECE_MAX {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "a snapshot piece exceeds the maximum length",
            ));
        }
        let mut piece = vec![0; usize::try_from(len).map_err(io::Error::other)?];
        self.file.read_exact_at(&mut piece, self.at + 4)?;
        self.at += 4 + u64::from(len);
        Ok(Some(piece))
    }
}
