//! The disk space in which archives wait until they are verified and extracted.
//!
//! The device also holds the node's metadata, so archives get a quarter of its free space. A user holds no more than
//! remains free for others, which is an eighth for a user who is alone. A declared length is claimed before the body is
//! read, so nobody waits for space while holding some.

use super::{
    Archive,
    compression::Compression,
    run,
    sealed_file::{BLOCK_LEN, SealedFile, Source, disk_error},
};
use crate::{
    digests::Digests,
    error::{ErrorCode, S3Error, S3Result},
};
use ashlar_runtime::{Deferred, Env, Pool, sync::lock};
use ashlar_types::{BodyFrame, ETag, limits::PUT_MAX_LEN, service::Payload};
use futures_util::StreamExt;
use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex, OnceLock},
};

/// Archives get one part in so many of the free space.
const PARTS_OF_FREE: u64 = 4;
/// Each archive has an open file, so even the shortest claims one part in so many of the room.
const ARCHIVES_MAX: u64 = 256;
const THREADS: usize = 2;

#[derive(Debug)]
pub struct Spool {
    dir: PathBuf,
    /// Started for the first archive.
    workers: OnceLock<Pool>,
    /// The bytes of each user who holds any.
    held: Mutex<BTreeMap<String, u64>>,
}

/// One archive's space, which is released when this is dropped.
pub(super) struct Claim {
    spool: Arc<Spool>,
    user: String,
    bytes: u64,
    /// The space for all archives when this one began.
    room: u64,
}

struct Writer {
    file: Arc<Deferred<SealedFile>>,
    digests: Digests,
    block: Vec<u8>,
    block_index: u64,
}

impl Spool {
    /// `dir` must exist. The files in it have no names.
    pub fn new(dir: impl Into<PathBuf>) -> Arc<Self> {
        Arc::new(Self { dir: dir.into(), workers: OnceLock::new(), held: Mutex::default() })
    }

    /// Reads a body to its end and verifies it. `user` is empty for an unsigned request. Cancel-safe.
    pub(crate) async fn receive(
        self: &Arc<Self>,
        env: &Env,
        user: &str,
        payload: Payload,
    ) -> S3Result<Archive> {
        let Payload { mut body, len: declared_len, content_md5, checksum } = payload;
        let workers = self.workers.get_or_init(|| Pool::new(&env.tasks, "archives", THREADS, THREADS));
        let (spool, env, user) = (Arc::clone(self), env.clone(), user.to_owned());
        let (mut claim, file) = run(workers, move || {
            let room = env.disk.usage(&spool.dir).map_err(disk_error)?.available_bytes / PARTS_OF_FREE;
            let mut claim = Claim { spool, user, bytes: 0, room };
            claim.grow_to(declared_len.unwrap_or(0))?;
            let file = SealedFile::create(&env, &claim.spool.dir)?;
            Ok((claim, file))
        })
        .await?;
        // Closing a long file without a name frees its blocks, which takes time.
        let file = Arc::new(Deferred::new(file, workers.clone()));
        let digests = Digests::new(content_md5, checksum);
        let mut writer = Box::new(Writer { file, digests, block: SealedFile::new_block(), block_index: 0 });
        let (mut len, mut trailers) = (0, Vec::new());
        while let Some(frame) = body.next().await {
            let mut data = match frame? {
                BodyFrame::Data(data) => data,
                BodyFrame::Trailers(fields) => {
                    trailers = fields;
                    continue;
                }
            };
            len += data.len() as u64;
            claim.grow_to(len)?;
            while !data.is_empty() {
                let piece = data.split_to(data.len().min(BLOCK_LEN - writer.block.len()));
                writer.block.extend_from_slice(&piece);
                if writer.block.len() == BLOCK_LEN {
                    writer = run(workers, move || writer.flush().map(|()| writer)).await?;
                }
            }
        }
        let (etag, compression, start) = run(workers, move || {
            writer.flush()?;
            let Writer { file, digests, .. } = *writer;
            let etag = ETag::from_md5(digests.verify(&trailers)?);
            let start = Source::new(file, len);
            Ok((etag, Compression::of(start.clone().peek()?)?, start))
        })
        .await?;
        Ok(Archive { len, etag, compression, start, workers: workers.clone(), _claim: claim })
    }
}

impl Writer {
    fn flush(&mut self) -> S3Result<()> {
        self.digests.update(&self.block);
        self.file.write(self.block_index, &mut self.block)?;
        self.block.clear();
        self.block_index += 1;
        Ok(())
    }
}

impl Claim {
    fn grow_to(&mut self, len: u64) -> S3Result<()> {
        let len_max = PUT_MAX_LEN.min(self.room / 2);
        if len > len_max {
            let message = format!(
                "This node extracts archives of at most {len_max} bytes: 5 GiB, or an eighth of the free space of its \
                 data directory. Send smaller ones."
            );
            return Err(S3Error::new(ErrorCode::EntityTooLarge)
                .message(message)
                .element("MaxSizeAllowed", len_max.to_string()));
        }
        let more = len.max(self.room / ARCHIVES_MAX).saturating_sub(self.bytes);
        if more == 0 {
            return Ok(());
        }
        let mut held = lock(&self.spool.held);
        let own = held.get(&self.user).copied().unwrap_or(0) + more;
        let all = held.values().sum::<u64>() + more;
        if own + all > self.room {
            return Err(S3Error::new(ErrorCode::SlowDown)
                .because("the user's archives use their whole share of this node's data directory"));
        }
        held.insert(self.user.clone(), own);
        self.bytes += more;
        Ok(())
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut held = lock(&self.spool.held);
        let rest = held.remove(&self.user).unwrap_or(0) - self.bytes;
        if rest > 0 {
            held.insert(self.user.clone(), rest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOM: u64 = 1 << 20;

    fn claim(spool: &Arc<Spool>, user: &str, len: u64) -> Result<Claim, ErrorCode> {
        let mut claim = Claim { spool: Arc::clone(spool), user: user.to_owned(), bytes: 0, room: ROOM };
        claim.grow_to(len).map_err(|error| error.code)?;
        Ok(claim)
    }

    #[test]
    fn each_user_leaves_room_for_the_next() {
        let spool = Spool::new("unused");
        assert_eq!(claim(&spool, "ann", ROOM / 2 + 1).err(), Some(ErrorCode::EntityTooLarge));
        let of_ann = claim(&spool, "ann", ROOM / 2).unwrap();
        assert_eq!(claim(&spool, "ann", 1).err(), Some(ErrorCode::SlowDown));
        let mut of_ben = claim(&spool, "ben", ROOM / 4).unwrap();
        assert_eq!(of_ben.grow_to(ROOM / 4 + 1).unwrap_err().code, ErrorCode::SlowDown);
        drop(of_ann);
        of_ben.grow_to(ROOM / 2).unwrap();
        drop(of_ben);
        assert!(lock(&spool.held).is_empty());
    }

    #[test]
    fn empty_archives_cannot_use_up_the_open_files() {
        let spool = Spool::new("unused");
        let claims: Vec<Claim> = (0..1000).map_while(|_| claim(&spool, "ann", 0).ok()).collect();
        assert_eq!(claims.len() as u64, ARCHIVES_MAX / 2);
        assert!(claim(&spool, "ben", 0).is_ok());
    }
}
