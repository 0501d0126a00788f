//! Verifies `Content-MD5` and `x-amz-checksum-*` for a body that does not go to the data path.

use crate::{error::S3Result, headers::checksum};
use ashlar_hashing::{ChecksumHasher, EtagHasher};
use ashlar_types::{
    ObjectError,
    service::{DeclaredChecksum, ExpectedChecksum},
};

pub(crate) struct Digests {
    md5: EtagHasher,
    content_md5: Option<[u8; 16]>,
    checksum: Option<(ChecksumHasher, DeclaredChecksum)>,
}

impl Digests {
    pub(crate) fn new(content_md5: Option<[u8; 16]>, checksum: Option<DeclaredChecksum>) -> Self {
        let checksum = checksum.map(|declared| (ChecksumHasher::new(declared.algorithm), declared));
        Self { md5: EtagHasher::new(), content_md5, checksum }
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.md5.update(bytes);
        if let Some((hasher, _)) = &mut self.checksum {
            hasher.update(bytes);
        }
    }

    /// Returns the body's MD5.
    pub(crate) fn verify(self, trailers: &[(String, String)]) -> S3Result<[u8; 16]> {
        let calculated = self.md5.finish();
        if let Some(expected) = self.content_md5.filter(|expected| *expected != calculated) {
            return Err(ObjectError::BadContentMd5 { expected, calculated }.into());
        }
        let Some((hasher, declared)) = self.checksum else { return Ok(calculated) };
        let actual = hasher.finish();
        let matches = match declared.expected {
            ExpectedChecksum::Compute => true,
            ExpectedChecksum::Value(value) => value == actual,
            ExpectedChecksum::Trailer => {
                let name = declared.algorithm.header();
                let value = trailers.iter().find(|(known, _)| known == name);
                let (_, value) =
                    value.ok_or_else(|| checksum::invalid(format!("The trailer {name} is missing.")))?;
                *value.trim_ascii() == *actual.to_base64()
            }
        };
        if matches { Ok(calculated) } else { Err(ObjectError::BadChecksum(declared.algorithm).into()) }
    }
}
