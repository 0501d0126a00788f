//! The digests of a body, computed while its rows are in cache.
//!
//! CRC-64/NVME costs nothing here: it follows from the checksums that the units have anyway. MD5 and SHA-256 are computed
//! beside those of other requests, other CRCs a row at a time, and what is slow and has no company on a coding thread. Does
//! not know what the digests should be (see `digests`).

use super::digests::Expected;
use crate::{
    coding::Coding,
    rows::{CodedRow, Row},
    settings::TagHashing,
    store::Core,
};
use ashlar_hashing::{
    ChecksumHasher, EtagHasher, Md5Stream, Sha256Stream, checksum, combine_crc64nvme, crc64_checksum,
    crc64nvme,
};
use ashlar_runtime::{Rng, RngExt};
use ashlar_types::{Checksum, ChecksumAlgorithm, ObjectError, PieceTag};
use bytes::Bytes;
use std::sync::Arc;

/// What the bytes of a body come to.
#[derive(Clone, Debug)]
pub(crate) struct Digests {
    /// `None` if nobody needs it.
    pub(crate) md5: Option<[u8; 16]>,
    /// Of the algorithm that the client declared, or that is kept otherwise.
    pub(crate) checksum: Checksum,
    pub(crate) crc64: u64,
    pub(crate) len: u64,
}

impl Digests {
    /// Of a small body that is in memory as a whole.
    pub(crate) fn of(bytes: &[u8], expected: &Expected) -> Self {
        let md5 = expected.wants_md5().then(|| {
            let mut hasher = EtagHasher::new();
            hasher.update(bytes);
            hasher.finish()
        });
        let checksum = checksum(expected.algorithm(), bytes);
        Self { md5, checksum, crc64: crc64nvme(bytes), len: bytes.len() as u64 }
    }

    pub(crate) fn tag(&self, rng: &dyn Rng) -> PieceTag {
        self.md5.map_or_else(|| PieceTag::Opaque(rng.u128().to_be_bytes()), PieceTag::Md5)
    }
}

/// Digests of the rows so far.
pub(crate) struct Digester {
    md5: Md5,
    declared: Declared,
    crc64: u64,
    len: u64,
}

enum Md5 {
    Spared,
    BesideOthers(Md5Stream),
    Alone(Box<EtagHasher>),
}

enum Declared {
    /// Follows from the units' own.
    Crc64,
    /// As fast as reading the row.
    Fast(Box<ChecksumHasher>),
    BesideOthers(Sha256Stream),
    /// SHA-1, SHA-512 and MD5.
    Alone(Box<ChecksumHasher>),
}

/// Hashers that keep a thread busy for up to a millisecond a row.
#[derive(Default)]
struct Slow {
    md5: Option<Box<EtagHasher>>,
    declared: Option<Box<ChecksumHasher>>,
}

impl Digester {
    pub(crate) fn new(core: &Core, expected: &Expected) -> Self {
        let md5 = match core.settings.tag_hashing {
            _ if !expected.wants_md5() => Md5::Spared,
            TagHashing::BesideOthers => Md5::BesideOthers(core.lanes.md5()),
            TagHashing::Alone => Md5::Alone(Box::default()),
        };
        let hasher = |algorithm| Box::new(ChecksumHasher::new(algorithm));
        let declared = match expected.algorithm() {
            ChecksumAlgorithm::Crc64Nvme => Declared::Crc64,
            algorithm @ (ChecksumAlgorithm::Crc32
            | ChecksumAlgorithm::Crc32c
            | ChecksumAlgorithm::Xxhash64
            | ChecksumAlgorithm::Xxhash3
            | ChecksumAlgorithm::Xxhash128) => Declared::Fast(hasher(algorithm)),
            ChecksumAlgorithm::Sha256 => Declared::BesideOthers(core.lanes.sha256_stream()),
            algorithm @ (ChecksumAlgorithm::Sha1 | ChecksumAlgorithm::Sha512 | ChecksumAlgorithm::Md5) => {
                Declared::Alone(hasher(algorithm))
            }
        };
        Self { md5, declared, crc64: 0, len: 0 }
    }

    /// Reads the next row while it is in cache, and codes it.
    pub(crate) async fn code(
        &mut self,
        core: &Core,
        coding: &Coding,
        row: Row,
    ) -> Result<CodedRow, ObjectError> {
        if let Declared::Fast(hasher) = &mut self.declared {
            hasher.update(row.bytes());
        }
        let coded = match self.take_slow() {
            None => row.code(&coding.codec, &coding.geometry),
            Some(mut slow) => {
                let (codec, geometry) = (Arc::clone(&coding.codec), coding.geometry);
                let work = move || {
                    slow.update(row.bytes());
                    (slow, row.code(&codec, &geometry))
                };
                let (slow, coded) = core.coding.run(work).await.map_err(|_| STOPPED)?;
                self.put_back(slow);
                coded
            }
        };
        coded.map_err(|_| ObjectError::Internal("a stripe row cannot be erasure coded"))
    }

    /// Takes bytes that are coded in another form.
    pub(crate) async fn take(&mut self, bytes: Bytes) -> Result<(), ObjectError> {
        if let Declared::Fast(hasher) | Declared::Alone(hasher) = &mut self.declared {
            hasher.update(&bytes);
        }
        if let Md5::Alone(hasher) = &mut self.md5 {
            hasher.update(&bytes);
        }
        let crc64 = crc64nvme(&bytes);
        self.add(bytes, crc64).await
    }

    /// Takes the coded row. Waits while the hashing workers are behind.
    pub(crate) async fn add(&mut self, bytes: Bytes, crc64: u64) -> Result<(), ObjectError> {
        let len = bytes.len() as u64;
        self.crc64 = combine_crc64nvme(self.crc64, crc64, len);
        self.len += len;
        if let Declared::BesideOthers(stream) = &mut self.declared {
            stream.update(bytes.clone()).await.map_err(|_| STOPPED)?;
        }
        if let Md5::BesideOthers(stream) = &mut self.md5 {
            stream.update(bytes).await.map_err(|_| STOPPED)?;
        }
        Ok(())
    }

    pub(crate) async fn finish(self) -> Result<Digests, ObjectError> {
        let checksum = match self.declared {
            Declared::Crc64 => crc64_checksum(self.crc64),
            Declared::Fast(hasher) | Declared::Alone(hasher) => hasher.finish(),
            Declared::BesideOthers(stream) => {
                let digest = stream.finish().await.map_err(|_| STOPPED)?;
                Checksum::new(ChecksumAlgorithm::Sha256, &digest).expect("a SHA-256 has its length")
            }
        };
        let md5 = match self.md5 {
            Md5::Spared => None,
            Md5::BesideOthers(stream) => Some(stream.finish().await.map_err(|_| STOPPED)?),
            Md5::Alone(hasher) => Some(hasher.finish()),
        };
        Ok(Digests { md5, checksum, crc64: self.crc64, len: self.len })
    }

    /// Leaves fresh ones in their place: a failed job fails the write.
    fn take_slow(&mut self) -> Option<Slow> {
        let mut slow = Slow::default();
        if let Md5::Alone(hasher) = &mut self.md5 {
            slow.md5 = Some(std::mem::take(hasher));
        }
        if let Declared::Alone(hasher) = &mut self.declared {
            let fresh = Box::new(ChecksumHasher::new(ChecksumAlgorithm::Sha1));
            slow.declared = Some(std::mem::replace(hasher, fresh));
        }
        (slow.md5.is_some() || slow.declared.is_some()).then_some(slow)
    }

    fn put_back(&mut self, slow: Slow) {
        if let Some(hasher) = slow.md5 {
            self.md5 = Md5::Alone(hasher);
        }
        if let Some(hasher) = slow.declared {
            self.declared = Declared::Alone(hasher);
        }
    }
}

impl Slow {
    fn update(&mut self, row: &[u8]) {
        if let Some(hasher) = &mut self.md5 {
            hasher.update(row);
        }
        if let Some(hasher) = &mut self.declared {
            hasher.update(row);
        }
    }
}

const STOPPED: ObjectError = ObjectError::Internal("the hashing workers have stopped");
