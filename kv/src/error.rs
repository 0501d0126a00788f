//! Errors of the key-value engine.

use crate::{KEY_LEN_MAX, Table};
use ashlar_runtime::disk::is_out_of_files;

/// An error is final for the store that returned it: restart from what is durable. The exceptions are `NotCached`, and
/// a read that met a damaged value or could not open a file because of the open file limit.
#[derive(Debug, thiserror::Error)]
pub enum KvError {
    #[error("the key-value engine failed")]
    Engine(#[from] ::fjall::Error),
    #[error("the key-value engine cannot {step}")]
    Io {
        step: &'static str,
        #[source]
        source: std::io::Error,
    },
    /// Flushed data is corrupt, so the rest of the journal cannot be used.
    #[error("the journal {journal} of the key-value engine is damaged")]
    Damaged { journal: std::path::PathBuf },
    #[error("the small objects in {path} are damaged or missing")]
    DamagedValues { path: std::path::PathBuf },
    #[error("the rows that describe {path} are invalid")]
    Malformed { path: std::path::PathBuf },
    /// A bug of the caller. Nothing of the batch was written.
    #[error("a key in table {table:?} has {len} bytes; the limit is {KEY_LEN_MAX}")]
    KeyTooLong { table: Table, len: usize },
    #[error("the key-value store failed earlier and accepts no more requests")]
    Failed,
    /// Only from [`Kv::cached`](crate::Kv::cached).
    #[error("a row is not in the cache")]
    NotCached,
}

/// The cause of a store's failure, if it has a remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Space or file handles ran out: open the store again when they are back.
    Starved,
    /// Stored data failed its checksum or is missing: replace the content.
    Damaged,
    /// A value of `Inline` cannot be read. Everything else works. Removing that row ends it, as does
    /// [`Kv::repair_value`](crate::Kv::repair_value).
    DamagedValue,
}

impl KvError {
    /// The disk returned an I/O error, so the stored data may be intact. For other errors it cannot be used.
    pub fn is_of_the_disk(&self) -> bool {
        if is_out_of_files(self) {
            return true;
        }
        match self {
            Self::Engine(::fjall::Error::Io(_)) | Self::Failed => true,
            Self::Engine(_)
            | Self::Damaged { .. }
            | Self::DamagedValues { .. }
            | Self::Malformed { .. }
            | Self::KeyTooLong { .. }
            | Self::NotCached => false,
            Self::Io { source, .. } => source.kind() != std::io::ErrorKind::NotFound,
        }
    }
}
