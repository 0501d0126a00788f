//! The bytes of an object of the archive: the encoded [`Object`], and its BLAKE3.

use crate::encoding::{decode, encode};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Object {
    /// Pieces of a snapshot, log entries, or a head.
    pub public: Vec<Bytes>,
    /// Group 0: a sealed box with the same list including its secrets, or with the CA for a head.
    pub sealed: Option<Bytes>,
}

impl Object {
    pub fn to_bytes(&self) -> Bytes {
        let mut bytes = encode(self);
        let digest = blake3::hash(&bytes);
        bytes.extend_from_slice(digest.as_bytes());
        bytes.into()
    }

    /// `None`: the bytes are incomplete or damaged, or a newer release wrote them.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (body, digest) = bytes.split_last_chunk::<32>()?;
        (blake3::hash(body) == *digest).then(|| decode(body).ok())?
    }
}
