//! A snapshot in a file: on its way in until it is complete, so that an install that began is not broken off by the
//! network; on its way out so that the tables need not wait for it (see `sending`).

use ashlar_catalog::state::Spill;
use ashlar_runtime::{Deferred, Disk, DiskFile, Env, OpenMode, Pool, RngExt};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Memory of one outgoing snapshot or backup for the old values of rows that change while it is read.
const SPILL_BYTES: usize = 4 << 20;

/// Temporary files in the directory of a replica, which lose their names at once.
pub(crate) fn spill(env: &Env, dir: &Path) -> Spill {
    let free_bytes = {
        let (disk, dir) = (Arc::clone(&env.disk), dir.to_owned());
        move || Ok(disk.usage(&dir)?.available_bytes)
    };
    let (disk, rng, dir) = (Arc::clone(&env.disk), Arc::clone(&env.rng), dir.to_owned());
    let file = move || {
        let path = dir.join(format!("{}{:016x}", Way::Out.prefix(), rng.u64()));
        let file = disk.open(&path, OpenMode::CreateNew)?;
        disk.unlink(&path).map(|()| file)
    };
    Spill { after_bytes: SPILL_BYTES, file: Arc::new(file), free_bytes: Arc::new(free_bytes) }
}

/// Where a snapshot goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    In,
    Out,
}

impl Way {
    fn prefix(self) -> &'static str {
        match self {
            Self::In => "incoming-",
            Self::Out => "outgoing-",
        }
    }
}

/// Pieces of a snapshot in a file that goes when this is dropped.
#[derive(Debug)]
pub(crate) struct Spool {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// Closing it frees its space, which takes seconds for many gigabytes.
    file: Deferred<Box<dyn DiskFile>>,
    end: u64,
    pieces: Vec<(u64, usize)>,
}

impl Spool {
    /// `number` tells it from others in the same directory.
    pub(crate) fn create(
        disk: Arc<dyn Disk>,
        pool: Pool,
        dir: &Path,
        way: Way,
        number: u64,
    ) -> io::Result<Self> {
        let path = dir.join(format!("{}{number:016x}", way.prefix()));
        let file = disk.open(&path, OpenMode::CreateNew)?;
        Ok(Self { disk, path, file: Deferred::new(file, pool), end: 0, pieces: Vec::new() })
    }

    /// Removes what a crash left behind.
    pub(crate) fn remove_remains(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        for name in disk.list_dir(dir)? {
            if [Way::In, Way::Out].iter().any(|way| name.starts_with(way.prefix())) {
                disk.unlink(&dir.join(name))?;
            }
        }
        Ok(())
    }

    pub(crate) fn write(&self, piece: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(piece, offset)
    }

    pub(crate) fn read(&self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut piece = vec![0; len];
        self.file.read_exact_at(&mut piece, offset)?;
        Ok(piece)
    }

    pub(crate) fn push(&mut self, piece: &[u8]) -> io::Result<()> {
        self.write(piece, self.end)?;
        self.pieces.push((self.end, piece.len()));
        self.end += piece.len() as u64;
        Ok(())
    }

    /// The file goes with the iterator.
    pub(crate) fn into_pieces(mut self) -> impl Iterator<Item = io::Result<Vec<u8>>> {
        std::mem::take(&mut self.pieces).into_iter().map(move |(offset, len)| self.read(offset, len))
    }

    pub(crate) fn pieces(&self) -> impl Iterator<Item = io::Result<Vec<u8>>> {
        self.pieces.iter().map(|(offset, len)| self.read(*offset, *len))
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        if let Err(error) = self.disk.unlink(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "cannot remove a snapshot file");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::RealDisk;

    #[tokio::test]
    async fn pieces_come_back_in_order_and_the_file_goes() {
        let (dir, pool) = (tempfile::tempdir().unwrap(), Pool::new(&Env::real().tasks, "test", 1, 1));
        let mut spool = Spool::create(Arc::new(RealDisk), pool.clone(), dir.path(), Way::In, 1).unwrap();
        let pieces: Vec<Vec<u8>> = vec![vec![1; 1000], vec![], vec![2; 3]];
        pieces.iter().for_each(|piece| spool.push(piece).unwrap());
        assert_eq!(spool.pieces().collect::<io::Result<Vec<_>>>().unwrap(), pieces);
        drop(spool);
        assert!(RealDisk.list_dir(dir.path()).unwrap().is_empty());
        for way in [Way::In, Way::Out] {
            std::mem::forget(Spool::create(Arc::new(RealDisk), pool.clone(), dir.path(), way, 2).unwrap());
        }
        Spool::remove_remains(&RealDisk, dir.path()).unwrap();
        assert!(RealDisk.list_dir(dir.path()).unwrap().is_empty());
    }
}
