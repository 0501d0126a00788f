//! What a client promised about the bytes of a body, and whether it is true.

use super::digester::Digests;
use crate::store::Core;
use ashlar_types::{
    Checksum, ChecksumAlgorithm, ChecksumKind, ETagPolicy, Feature, ObjectChecksum, ObjectError,
    service::{DeclaredChecksum, ExpectedChecksum},
};

/// What is promised about the bytes of a body, and how they are to be tagged.
#[derive(Clone, Debug)]
pub(crate) struct Expected {
    content_md5: Option<[u8; 16]>,
    algorithm: ChecksumAlgorithm,
    value: ExpectedChecksum,
    etags: ETagPolicy,
    /// The bytes as the client sent them are digested elsewhere.
    is_kept: bool,
}

impl Expected {
    /// For bytes in the form that drives keep: encrypted, or moved from other drives. They need their CRC alone.
    pub(crate) fn of_kept() -> Self {
        let none = Self::new(None, None, ChecksumAlgorithm::Crc64Nvme, ETagPolicy::Opaque);
        Self { is_kept: true, ..none }
    }

    /// `otherwise` is computed and kept if the client declares no checksum.
    pub(crate) fn new(
        content_md5: Option<[u8; 16]>,
        declared: Option<DeclaredChecksum>,
        otherwise: ChecksumAlgorithm,
        etags: ETagPolicy,
    ) -> Self {
        let (algorithm, value) = match declared {
            Some(declared) => (declared.algorithm, declared.expected),
            None => (otherwise, ExpectedChecksum::Compute),
        };
        Self { content_md5, algorithm, value, etags, is_kept: false }
    }

    /// Of the checksum that is computed and kept.
    pub(crate) fn algorithm(&self) -> ChecksumAlgorithm {
        self.algorithm
    }

    /// Whether anybody needs the MD5: the client who sent one, or clients who expect it as the tag.
    pub(crate) fn wants_md5(&self) -> bool {
        if self.is_kept {
            return false;
        }
        let strong = matches!(self.algorithm, ChecksumAlgorithm::Crc64Nvme | ChecksumAlgorithm::Sha256);
        let checked = strong && self.value != ExpectedChecksum::Compute;
        self.content_md5.is_some() || self.etags == ETagPolicy::Md5 || !checked
    }

    /// Fails if anything declared is not true.
    pub(crate) fn verify(&self, digests: &Digests, trailers: &[(String, String)]) -> Result<(), ObjectError> {
        if let Some(expected) = self.content_md5.filter(|md5| Some(*md5) != digests.md5) {
            return Err(ObjectError::BadContentMd5 { expected, calculated: digests.md5.unwrap_or_default() });
        }
        let declared = match &self.value {
            ExpectedChecksum::Compute => return Ok(()),
            ExpectedChecksum::Value(value) => value.clone(),
            ExpectedChecksum::Trailer => self.trailer_value(trailers)?,
        };
        if declared == digests.checksum { Ok(()) } else { Err(ObjectError::BadChecksum(self.algorithm)) }
    }

    fn trailer_value(&self, trailers: &[(String, String)]) -> Result<Checksum, ObjectError> {
        let (_, value) = trailers
            .iter()
            .find(|(name, _)| name.eq_ignore_ascii_case(self.algorithm.header()))
            .ok_or(ObjectError::InvalidChecksum("The trailer promised by x-amz-trailer is missing."))?;
        Checksum::from_base64(self.algorithm, value)
            .ok_or(ObjectError::InvalidChecksum("The value of the checksum trailer is malformed."))
    }
}

/// Nodes of earlier releases cannot read records with the algorithms that came later.
pub(crate) fn check_kept(core: &Core, algorithm: ChecksumAlgorithm) -> Result<(), ObjectError> {
    if algorithm > ChecksumAlgorithm::Sha256 {
        core.map().require(Feature::MoreChecksums)?;
    }
    Ok(())
}

/// The checksum of an object that was written in one piece covers all its bytes, whatever the algorithm.
pub(crate) fn of_whole(checksum: Checksum) -> ObjectChecksum {
    ObjectChecksum { checksum, kind: ChecksumKind::FullObject, parts: None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_hashing::checksum;

    fn verify(
        bytes: &[u8],
        content_md5: Option<[u8; 16]>,
        declared: Option<(ChecksumAlgorithm, ExpectedChecksum)>,
        trailers: &[(&str, String)],
    ) -> Result<Checksum, ObjectError> {
        let declared = declared.map(|(algorithm, expected)| DeclaredChecksum { algorithm, expected });
        let expected = Expected::new(content_md5, declared, ChecksumAlgorithm::Crc64Nvme, ETagPolicy::Opaque);
        let digests = Digests::of(bytes, &expected);
        let trailers: Vec<_> =
            trailers.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
        expected.verify(&digests, &trailers).map(|()| digests.checksum)
    }

    #[test]
    fn without_a_declaration_crc64nvme_is_kept() {
        let kept = verify(b"abc", None, None, &[]).unwrap();
        assert_eq!(kept, checksum(ChecksumAlgorithm::Crc64Nvme, b"abc"));
    }

    #[test]
    fn a_wrong_md5_is_distinguished_from_a_wrong_checksum() {
        let md5 = |bytes: &[u8]| {
            let mut hasher = ashlar_hashing::EtagHasher::new();
            hasher.update(bytes);
            hasher.finish()
        };
        assert!(verify(b"abc", Some(md5(b"abc")), None, &[]).is_ok());
        assert_eq!(
            verify(b"abc", Some(md5(b"abd")), None, &[]),
            Err(ObjectError::BadContentMd5 { expected: md5(b"abd"), calculated: md5(b"abc") })
        );
    }

    #[test]
    fn md5_is_spared_only_where_the_bucket_allows_it_and_a_strong_checksum_came_along() {
        for etags in [ETagPolicy::Md5, ETagPolicy::Opaque] {
            for algorithm in ChecksumAlgorithm::ALL {
                let value = ExpectedChecksum::Value(checksum(algorithm, b"abc"));
                for expected in [value, ExpectedChecksum::Trailer, ExpectedChecksum::Compute] {
                    let checked = expected != ExpectedChecksum::Compute;
                    let declared = Some(DeclaredChecksum { algorithm, expected });
                    let strong =
                        matches!(algorithm, ChecksumAlgorithm::Crc64Nvme | ChecksumAlgorithm::Sha256);
                    let spared = etags == ETagPolicy::Opaque && strong && checked;
                    let wants = |content_md5| {
                        Expected::new(content_md5, declared.clone(), ChecksumAlgorithm::Crc32, etags)
                            .wants_md5()
                    };
                    assert_eq!(
                        (wants(None), wants(Some([0; 16]))),
                        (!spared, true),
                        "{etags:?} {declared:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn every_algorithm_is_held_against_header_and_trailer() {
        for algorithm in ChecksumAlgorithm::ALL {
            let (good, bad) = (checksum(algorithm, b"abc"), checksum(algorithm, b"abd"));
            let by_header = |value: &Checksum| {
                verify(b"abc", None, Some((algorithm, ExpectedChecksum::Value(value.clone()))), &[])
            };
            let by_trailer = |trailers: &[(&str, String)]| {
                verify(b"abc", None, Some((algorithm, ExpectedChecksum::Trailer)), trailers)
            };
            assert_eq!(by_header(&good), Ok(good.clone()));
            assert_eq!(by_header(&bad), Err(ObjectError::BadChecksum(algorithm)));
            assert_eq!(by_trailer(&[(algorithm.header(), good.to_base64())]), Ok(good.clone()));
            assert_eq!(
                by_trailer(&[(algorithm.header(), bad.to_base64())]),
                Err(ObjectError::BadChecksum(algorithm))
            );
            for broken in
                [vec![], vec![(algorithm.header(), "!".to_owned())], vec![("x-other", good.to_base64())]]
            {
                assert!(matches!(by_trailer(&broken), Err(ObjectError::InvalidChecksum(_))), "{broken:?}");
            }
        }
    }
}
