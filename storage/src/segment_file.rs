//! The file of one segment.
//!
//! Its handles are opened on demand and kept in the drive's [`Handles`]. Writes bypass the page cache where
//! the file system allows it; reads use it unless they are long. Does not know what the bytes mean.

use crate::{
    error::FileOperation,
    format::{SegmentId, SegmentKind},
    handles::{Handle, Handles, Io, OpenFile, Slot},
    sync::atomic::{AtomicBool, Ordering},
    width,
};
use ashlar_runtime::{AlignedBuf, Disk, OpenMode, buf::ALIGN};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Opens files of one drive, directly as long as that works.
#[derive(Debug)]
pub(crate) struct Opener {
    disk: Arc<dyn Disk>,
    /// False from the first refusal on.
    direct: AtomicBool,
    handles: Handles,
}

impl Opener {
    pub(crate) fn new(disk: Arc<dyn Disk>, open_files: usize) -> Self {
        Self { disk, direct: AtomicBool::new(true), handles: Handles::new(open_files) }
    }

    pub(crate) fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// A handle for reads through the page cache.
    pub(crate) fn cached(&self, slot: &Arc<Slot>, path: &Path) -> io::Result<Handle> {
        let open = || Ok(OpenFile { file: self.disk.open(path, OpenMode::Read)?, io: Io::Cached });
        self.handles.get_or_open(slot, open)
    }

    /// A handle past the page cache, or through it where the file system has no direct I/O. That is said once.
    fn open(&self, path: &Path) -> io::Result<OpenFile> {
        if self.direct.load(Ordering::Relaxed) {
            match self.disk.open_direct(path, OpenMode::ReadWrite) {
                Ok(file) => return Ok(OpenFile { file, io: Io::Direct }),
                Err(error)
                    if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported) =>
                {
                    if self.direct.swap(false, Ordering::Relaxed) {
                        tracing::warn!(
                            path = %path.display(), %error,
                            "this file system has no direct I/O; writes use the page cache and are slower"
                        );
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Ok(OpenFile { file: self.disk.open(path, OpenMode::ReadWrite)?, io: Io::Cached })
    }
}

/// Where a read may take its bytes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// From memory, without waiting for the device.
    Warm,
    /// From memory or the device; long reads past the page cache.
    Any,
    /// The same, but all bytes of extents are read past the page cache.
    Uncached,
    /// From the device.
    Device,
}

/// Reads of at least this length do not go through the page cache.
const DIRECT_READ_LEN: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct SegmentFile {
    pub(crate) id: SegmentId,
    pub(crate) kind: SegmentKind,
    pub(crate) path: PathBuf,
    opener: Arc<Opener>,
    cached: Arc<Slot>,
    direct: Arc<Slot>,
}

impl SegmentFile {
    pub(crate) fn new(opener: &Arc<Opener>, id: SegmentId, kind: SegmentKind, path: PathBuf) -> Self {
        Self { id, kind, path, opener: Arc::clone(opener), cached: Arc::default(), direct: Arc::default() }
    }

    fn cached(&self) -> io::Result<Handle> {
        self.opener.cached(&self.cached, &self.path)
    }

    /// The handle for writing, flushing and long reads; offsets, lengths and addresses must be aligned. A writer keeps
    /// it until the flush has returned.
    pub(crate) fn direct(&self) -> io::Result<Handle> {
        self.opener.handles.get_or_open(&self.direct, || self.opener.open(&self.path))
    }

    pub(crate) fn sync(&self) -> Result<(), (FileOperation, io::Error)> {
        let handle = self.direct().map_err(|error| (FileOperation::Open, error))?;
        handle.file.sync_data().map_err(|error| (FileOperation::Flush, error))
    }

    /// Fills `out`. `Ok(false)` if the access is warm, and the file is closed or the bytes are not in memory.
    pub(crate) fn read(&self, out: &mut [u8], offset: u64, access: Access) -> io::Result<bool> {
        match access {
            Access::Warm => self.cached.get().map_or(Ok(false), |open| open.file.read_cached_at(out, offset)),
            Access::Any | Access::Uncached if out.len() < DIRECT_READ_LEN => {
                self.cached()?.file.read_exact_at(out, offset).map(|()| true)
            }
            Access::Any | Access::Uncached | Access::Device => self.read_direct(out, offset).map(|()| true),
        }
    }

    /// Reads consecutive blocks into the parts, which are aligned as `offset` is, without a copy.
    pub(crate) fn read_blocks(&self, parts: &mut [&mut [u8]], offset: u64) -> io::Result<()> {
        self.direct()?.file.read_parts_at(parts, offset)
    }

    fn read_direct(&self, out: &mut [u8], offset: u64) -> io::Result<()> {
        let OpenFile { file, io } = &*self.direct()?;
        if *io == Io::Cached {
            return file.read_exact_at(out, offset);
        }
        let align = width::file(ALIGN);
        let start = offset / align * align;
        let skip = width::memory(offset - start);
        let mut blocks = AlignedBuf::zeroed((skip + out.len()).next_multiple_of(ALIGN));
        file.read_exact_at(&mut blocks, start)?;
        let wanted = blocks.get(skip..skip + out.len()).ok_or(io::ErrorKind::UnexpectedEof)?;
        out.copy_from_slice(wanted);
        Ok(())
    }
}
