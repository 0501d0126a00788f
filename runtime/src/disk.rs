//! Files as the drive store and the log store see them: synchronous, positioned, explicit about durability.
//!
//! A write is durable after `sync_data` of its file returned; a created, renamed or removed name after `sync_dir`
//! of its directory returned. A failed sync is final: the pages may be lost and marked clean, so the caller must
//! stop trusting the file and never retry.

use crate::buf::ALIGN;
use std::{error::Error, fmt::Debug, io, path::Path};

mod real;
pub mod sim;

pub use real::RealDisk;
pub use sim::SimDisk;

/// The I/O errors among an error and its causes.
pub fn io_causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a io::Error> {
    let causes = std::iter::successors(Some(error), |error| match error.downcast_ref::<io::Error>() {
        // `source` would pass over the error that it carries.
        Some(io) => io.get_ref().map(|carried| carried as &(dyn Error + 'static)),
        None => (*error).source(),
    });
    causes.filter_map(|cause| cause.downcast_ref())
}

/// Whether a call failed at the open file limit of the process or of the system.
pub fn is_out_of_files(error: &(dyn Error + 'static)) -> bool {
    io_causes(error).any(|cause| matches!(cause.raw_os_error(), Some(libc::EMFILE | libc::ENFILE)))
}

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Must exist.
    Read,
    /// Must exist.
    ReadWrite,
    /// Made if absent, kept if present.
    Create,
    /// Must not exist.
    CreateNew,
}

/// Space of the device that holds a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskUsage {
    /// Identity of the device, to tell directories that share one.
    pub device: u64,
    pub total_bytes: u64,
    pub available_bytes: u64,
}

/// Directories and names. All calls may block; async code makes them from workers of `task`.
pub trait Disk: Debug + Send + Sync {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>>;
    /// Opens past the page cache: offsets, lengths and addresses of reads and writes must be multiples of
    /// [`crate::ALIGN`], else they fail with `InvalidInput`. Fails with `InvalidInput` or `Unsupported` where the
    /// file system has no direct I/O.
    fn open_direct(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn DiskFile>>;
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Names in a directory, sorted.
    fn list_dir(&self, path: &Path) -> io::Result<Vec<String>>;
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn unlink(&self, path: &Path) -> io::Result<()>;
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Removes what is below a path and, where directories can be removed, the path. Not atomic, not durable.
    fn remove_tree(&self, path: &Path) -> io::Result<()> {
        match self.list_dir(path) {
            Ok(names) => names.iter().try_for_each(|name| self.remove_tree(&path.join(name))),
            Err(_) => self.unlink(path),
        }
    }
    fn usage(&self, path: &Path) -> io::Result<DiskUsage>;
    /// Takes an exclusive lock held until the value is dropped; `WouldBlock` if another process has it. The file
    /// is made if absent.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Debug + Send + Sync>>;
}

/// One open file.
pub trait DiskFile: Debug + Send + Sync {
    /// Reads until `out` is full; `UnexpectedEof` if the file ends before.
    fn read_exact_at(&self, out: &mut [u8], offset: u64) -> io::Result<()>;
    /// Reads only what is in memory already: `false` if the device would have to be asked, and `out` holds nothing
    /// of value then. Does not block.
    fn read_cached_at(&self, out: &mut [u8], offset: u64) -> io::Result<bool>;
    /// Fills the parts one after another from `offset` on.
    fn read_parts_at(&self, parts: &mut [&mut [u8]], offset: u64) -> io::Result<()> {
        read_each(self, parts, offset, 0)
    }
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Writes the parts one after another from `offset` on.
    fn write_parts_at(&self, parts: &[&[u8]], offset: u64) -> io::Result<()>;
    /// Makes data and length durable.
    fn sync_data(&self) -> io::Result<()>;
    fn truncate(&self, len: u64) -> io::Result<()>;
    /// Gives the file at least this length and, where the file system can, all the space that it takes,
    /// without writing it: what was not written reads as zeros, and later writes there do not fail for want
    /// of space. This fallback for file systems that cannot, and for disks that do not count space, gives the
    /// length alone.
    fn allocate(&self, len: u64) -> io::Result<()> {
        lengthen(self, len)
    }
    /// Gives the space of a range back to the file system; it reads as zeros from now on. The length stays.
    fn punch(&self, offset: u64, len: u64) -> io::Result<()>;
    fn len(&self) -> io::Result<u64>;
    /// Bytes of the device that the file occupies.
    fn allocated_bytes(&self) -> io::Result<u64>;
    fn is_empty(&self) -> io::Result<bool> {
        self.len().map(|len| len == 0)
    }
}

/// Fills each part by a call of its own, except for the first `done` bytes of all.
fn read_each(
    file: &(impl DiskFile + ?Sized),
    parts: &mut [&mut [u8]],
    mut offset: u64,
    mut done: usize,
) -> io::Result<()> {
    for part in parts {
        let skip = done.min(part.len());
        if skip < part.len() {
            file.read_exact_at(&mut part[skip..], offset + skip as u64)?;
        }
        (offset, done) = (offset + part.len() as u64, done - skip);
    }
    Ok(())
}

/// Gives a file at least this length, without space.
fn lengthen(file: &(impl DiskFile + ?Sized), len: u64) -> io::Result<()> {
    if file.len()? < len { file.truncate(len) } else { Ok(()) }
}

/// What a direct file demands of the memory and the offset of a transfer.
fn aligned(bytes: &[u8], offset: u64) -> io::Result<()> {
    let fits = offset.is_multiple_of(ALIGN as u64)
        && bytes.len().is_multiple_of(ALIGN)
        && (bytes.is_empty() || bytes.as_ptr().addr().is_multiple_of(ALIGN));
    if fits { Ok(()) } else { Err(io::ErrorKind::InvalidInput.into()) }
}
