//! Uploaded tar archives: kept on the node's disk until they are verified, then read file by file.
//!
//! Owns the temporary file, decompression and the tar format. Knows nothing of keys, rights or objects: see
//! `operation::extract`.
//! Invariants:
//!  - an [`Archive`] exists only if its body matched its signature and its checksums, so no unverified byte is parsed;
//!  - memory does not grow with the archive;
//!  - disk access and decompression run on the spool's workers, in short steps, so that archives take turns.

mod compression;
mod s2;
mod sealed_file;
mod spool;
mod tar;

pub use spool::Spool;

pub(crate) use self::tar::{File, Item, Modified};

use self::tar::Tar;
use crate::error::{ErrorCode, S3Error, S3Result};
use ashlar_runtime::Pool;
use ashlar_types::{ETag, limits::MIB};
use compression::{Compression, Expanded};
use sealed_file::Source;
use std::fmt::Display;

/// An archive may expand to this multiple of its length. Text and logs stay well below it.
const EXPANSION_MAX: u64 = 100;
/// Any archive may expand to this length, because the headers of small files compress very well.
const EXPANDED_LEN_FREE: u64 = 256 * MIB;
/// One step's items, and a piece for each file that is being written.
const MEMORY_BYTES: u64 = 2 * MIB;

/// A verified archive. Its file is gone when it and its readers are dropped.
pub(crate) struct Archive {
    /// The length as uploaded.
    pub(crate) len: u64,
    pub(crate) etag: ETag,
    compression: Compression,
    start: Source,
    workers: Pool,
    _claim: spool::Claim,
}

/// One pass over an archive.
pub(crate) struct Reader {
    workers: Pool,
    /// `None` while a step runs, and at the end.
    tar: Option<Box<Tar>>,
    ready: std::vec::IntoIter<Item>,
}

impl Archive {
    /// The memory that extracting it takes.
    pub(crate) fn memory_bytes(&self) -> u64 {
        match self.compression {
            Compression::None => MEMORY_BYTES.min(self.len),
            Compression::Gzip => MEMORY_BYTES,
            Compression::S2 => MEMORY_BYTES + 2 * s2::BLOCK_LEN_MAX as u64,
        }
    }

    pub(crate) async fn read(&self) -> S3Result<Reader> {
        let (compression, start) = (self.compression, self.start.clone());
        let len_max = EXPANDED_LEN_FREE.max(EXPANSION_MAX * self.len);
        let open = move || Ok(Box::new(Tar::new(Expanded::new(compression, start), len_max)));
        let tar = Some(run(&self.workers, open).await?);
        Ok(Reader { workers: self.workers.clone(), tar, ready: Vec::new().into_iter() })
    }
}

impl Reader {
    /// Not cancel-safe: after a cancellation or an error, the reader must be dropped.
    pub(crate) async fn next(&mut self) -> S3Result<Option<Item>> {
        loop {
            if let Some(item) = self.ready.next() {
                return Ok(Some(item));
            }
            let Some(mut tar) = self.tar.take().filter(|tar| !tar.is_done()) else { return Ok(None) };
            let (items, tar) = run(&self.workers, move || Ok((tar.step()?, tar))).await?;
            (self.ready, self.tar) = (items.into_iter(), Some(tar));
        }
    }
}

pub(crate) fn invalid(why: impl Display) -> S3Error {
    S3Error::new(ErrorCode::InvalidRequest).message(format!("The archive cannot be extracted: {why}."))
}

async fn run<T: Send + 'static>(
    workers: &Pool,
    work: impl FnOnce() -> S3Result<T> + Send + 'static,
) -> S3Result<T> {
    let outcome = workers.run(work).await;
    outcome.map_err(|closed| S3Error::new(ErrorCode::InternalError).because(closed.to_string()))?
}
