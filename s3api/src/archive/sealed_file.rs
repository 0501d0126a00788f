//! A temporary file that only this process can read.
//!
//! It loses its name before the first write, so a crash leaves none of it. It is always encrypted, with a random key that
//! exists only in memory: block `i` is sealed by AES-256-GCM with the nonce `i`, and is written once.

use super::invalid;
use crate::error::{ErrorCode, S3Error, S3Result};
use ashlar_runtime::{Deferred, DiskFile, Env, OpenMode, RngExt};
use bytes::{Buf, Bytes};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use std::{
    io::{self, BufRead, Read},
    path::Path,
    sync::Arc,
};

/// The plain text of every block but the last.
pub(super) const BLOCK_LEN: usize = 64 << 10;
const TAG_LEN: usize = 16;
const SEALED_LEN: u64 = (BLOCK_LEN + TAG_LEN) as u64;
/// Real archives need under half as many. Without a limit, input that expands to nothing would keep a worker.
const BLOCKS_PER_STEP_MAX: u32 = 128;

/// All methods block.
pub(super) struct SealedFile {
    file: Box<dyn DiskFile>,
    key: LessSafeKey,
}

/// Reads the plain text from its start. Its I/O errors carry an [`S3Error`].
#[derive(Clone)]
pub(super) struct Source {
    file: Arc<Deferred<SealedFile>>,
    len: u64,
    block_index: u64,
    /// The unread part of the last block.
    rest: Bytes,
    blocks_in_step: u32,
}

impl SealedFile {
    pub(super) fn create(env: &Env, dir: &Path) -> S3Result<Self> {
        let path = dir.join(format!("archive-{:032x}", env.rng.u128()));
        let file = env.disk.open(&path, OpenMode::CreateNew).map_err(disk_error)?;
        env.disk.unlink(&path).map_err(disk_error)?;
        let mut key = [0; 32];
        env.rng.fill(&mut key);
        let key = UnboundKey::new(&AES_256_GCM, &key).expect("the key has the length that AES-256 takes");
        Ok(Self { file, key: LessSafeKey::new(key) })
    }

    /// An empty block with room for its tag.
    pub(super) fn new_block() -> Vec<u8> {
        Vec::with_capacity(BLOCK_LEN + TAG_LEN)
    }

    /// Leaves the sealed bytes in `block`.
    pub(super) fn write(&self, index: u64, block: &mut Vec<u8>) -> S3Result<()> {
        let sealed = self.key.seal_in_place_append_tag(nonce(index), Aad::empty(), block);
        sealed.expect("a block is far below the length limit of AES-GCM");
        self.file.write_all_at(block, index * SEALED_LEN).map_err(disk_error)
    }

    fn read(&self, index: u64, len: usize) -> S3Result<Bytes> {
        let mut block = vec![0; len + TAG_LEN];
        self.file.read_exact_at(&mut block, index * SEALED_LEN).map_err(disk_error)?;
        let opened = self.key.open_in_place(nonce(index), Aad::empty(), &mut block);
        opened.map_err(|_| disk_error(io::ErrorKind::InvalidData.into()))?;
        block.truncate(len);
        Ok(block.into())
    }
}

impl Source {
    pub(super) fn new(file: Arc<Deferred<SealedFile>>, len: u64) -> Self {
        Self { file, len, block_index: 0, rest: Bytes::new(), blocks_in_step: 0 }
    }

    pub(super) fn begin_step(&mut self) {
        self.blocks_in_step = 0;
    }

    /// The next bytes, which stay unread. They are empty only at the end.
    pub(super) fn peek(&mut self) -> S3Result<&[u8]> {
        let left = self.len.saturating_sub(self.block_index * BLOCK_LEN as u64);
        if self.rest.is_empty() && left > 0 {
            if self.blocks_in_step == BLOCKS_PER_STEP_MAX {
                return Err(invalid("megabytes of it expand to nothing"));
            }
            let len = usize::try_from(left).unwrap_or(usize::MAX).min(BLOCK_LEN);
            self.rest = self.file.read(self.block_index, len)?;
            self.block_index += 1;
            self.blocks_in_step += 1;
        }
        Ok(&self.rest)
    }
}

impl BufRead for Source {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        self.peek().map_err(io::Error::other)
    }

    fn consume(&mut self, len: usize) {
        self.rest.advance(len);
    }
}

impl Read for Source {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let len = self.fill_buf()?.read(out)?;
        self.consume(len);
        Ok(len)
    }
}

fn nonce(index: u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[..8].copy_from_slice(&index.to_le_bytes());
    Nonce::assume_unique_for_key(nonce)
}

pub(super) fn disk_error(error: io::Error) -> S3Error {
    let is_full = error.kind() == io::ErrorKind::StorageFull;
    S3Error::new(if is_full { ErrorCode::StorageFull } else { ErrorCode::InternalError })
        .because(format!("the temporary file of an archive failed: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disk_has_neither_a_name_nor_plain_text() {
        let (dir, text) = (tempfile::tempdir().unwrap(), b"confidential");
        let sealed = SealedFile::create(&Env::real(), dir.path()).unwrap();
        sealed.write(0, &mut text.to_vec()).unwrap();
        assert_eq!(dir.path().read_dir().unwrap().count(), 0);
        let mut stored = *text;
        sealed.file.read_exact_at(&mut stored, 0).unwrap();
        assert_ne!(&stored, text);
        assert_eq!(sealed.read(0, text.len()).unwrap(), text[..]);
        sealed.file.write_all_at(&[!stored[0]], 0).unwrap();
        assert_eq!(sealed.read(0, text.len()).unwrap_err().code, ErrorCode::InternalError);
    }
}
