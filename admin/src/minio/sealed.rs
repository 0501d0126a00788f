//! Bodies that are encrypted with the signer's secret key.
//!
//! ```text
//! salt (32) | id (1) | nonce (8) | fragments of up to 16 KiB, each with its tag (16)
//! ```
//! The id names the derivation of the key and the cipher. A fragment's nonce is the 8 bytes and its number from 1, in 32
//! little-endian bits. Its associated data is one byte, 0x80 for the last fragment, and the tag of nothing under number 0.

use super::calls::Failure;
use argon2::{Algorithm, Argon2, Params, Version};
use ashlar_runtime::{Env, Pool, Rng};
use ashlar_s3api::{administration::Refusal, document_memory::Charge};
use http::StatusCode;
use ring::{
    aead::{AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey},
    pbkdf2,
};
use std::{
    num::NonZeroU32,
    sync::{Arc, OnceLock},
};
use zeroize::Zeroizing;

const SALT_LEN: usize = 32;
const NONCE_LEN: usize = 8;
const TAG_LEN: usize = 16;
const FRAGMENT_LEN: usize = 16 << 10;

/// Python's client opens only the two with Argon2id.
const ARGON2_AES: u8 = 0;
const ARGON2_CHACHA: u8 = 1;
pub(super) const PBKDF2_AES: u8 = 2;
const ARGON2_KIB: u32 = 64 << 10;
const ARGON2_LANES: u32 = 4;
const PBKDF2_ROUNDS: NonZeroU32 = NonZeroU32::new(8192).expect("it is not zero");

/// The one thread of a node that derives keys and translates policies, so that Argon2id has its 64 MiB only once. It
/// starts with its first work.
#[derive(Clone, Default)]
pub(crate) struct KeyThread(Arc<OnceLock<Pool>>);

impl KeyThread {
    /// The signer's share of `memory` decides the turns among users.
    pub(super) async fn derive(
        &self,
        env: &Env,
        header: [u8; Key::HEADER_LEN],
        secret: Zeroizing<String>,
        mut memory: Charge,
    ) -> Result<Key, Failure> {
        memory.hold(u64::from(ARGON2_KIB) << 10).await.map_err(Refusal::from)?;
        // The charge lasts as long as the work, even if the client disconnects.
        let deriving = self.run(env, move || {
            let _memory = memory;
            Key::derive(header, &secret)
        });
        deriving.await?.ok_or_else(|| internal("Cannot derive the key."))
    }

    pub(super) async fn run<T: Send + 'static>(
        &self,
        env: &Env,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let pool = self.0.get_or_init(|| Pool::new(&env.tasks, "minio-admin", 1, 1));
        pool.run(work).await.map_err(|_| internal("The node is stopping."))
    }
}

fn internal(why: &str) -> Failure {
    Failure::new(StatusCode::INTERNAL_SERVER_ERROR, "InternalError", why)
}

pub(super) struct Key {
    /// The salt and the id.
    header: [u8; Self::HEADER_LEN],
    cipher: Box<LessSafeKey>,
}

impl Key {
    pub(super) const HEADER_LEN: usize = SALT_LEN + 1;

    /// `None`: the body is too short, or its id is unknown.
    pub(super) fn header_of(body: &[u8]) -> Option<[u8; Self::HEADER_LEN]> {
        let header: [u8; Self::HEADER_LEN] = *body.first_chunk()?;
        (header[SALT_LEN] <= PBKDF2_AES && body.len() >= Self::HEADER_LEN + NONCE_LEN + TAG_LEN)
            .then_some(header)
    }

    pub(super) fn new_header(rng: &dyn Rng) -> [u8; Self::HEADER_LEN] {
        let mut header = [ARGON2_AES; Self::HEADER_LEN];
        rng.fill(&mut header[..SALT_LEN]);
        header
    }

    pub(super) fn derive(header: [u8; Self::HEADER_LEN], secret: &str) -> Option<Self> {
        let (salt, id, mut key) = (&header[..SALT_LEN], header[SALT_LEN], Zeroizing::new([0; 32]));
        if id == PBKDF2_AES {
            pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, PBKDF2_ROUNDS, salt, secret.as_bytes(), &mut *key);
        } else {
            let params = Params::new(ARGON2_KIB, 1, ARGON2_LANES, Some(key.len())).ok()?;
            let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
            argon2.hash_password_into(secret.as_bytes(), salt, &mut *key).ok()?;
        }
        let algorithm = if id == ARGON2_CHACHA { &CHACHA20_POLY1305 } else { &AES_256_GCM };
        Some(Self { header, cipher: Box::new(LessSafeKey::new(UnboundKey::new(algorithm, &*key).ok()?)) })
    }

    /// The nonce and the associated data of a fragment, by its number and whether it is the last.
    fn fragments(&self, start: [u8; NONCE_LEN]) -> impl Fn(u32, bool) -> (Nonce, Aad<Vec<u8>>) {
        let nonce = move |number: u32| {
            let whole = [&start[..], &number.to_le_bytes()].concat();
            Nonce::try_assume_unique_for_key(&whole).expect("it has 12 bytes")
        };
        let tag = self.cipher.seal_in_place_separate_tag(nonce(0), Aad::empty(), &mut []);
        let tag = tag.expect("nothing is not too long");
        move |number, is_last| (nonce(number), Aad::from([&[u8::from(is_last) << 7], tag.as_ref()].concat()))
    }

    pub(super) fn open(&self, body: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        let (nonce, sealed) = body.get(Self::HEADER_LEN..)?.split_first_chunk()?;
        let (fragment, pieces) = (self.fragments(*nonce), sealed.chunks(FRAGMENT_LEN + TAG_LEN));
        let (count, mut plain) = (pieces.len(), Zeroizing::new(Vec::with_capacity(sealed.len())));
        for (number, piece) in (1..).zip(pieces) {
            let ((nonce, data), start) = (fragment(number, number as usize == count), plain.len());
            plain.extend_from_slice(piece);
            let len = self.cipher.open_in_place(nonce, data, &mut plain[start..]).ok()?.len();
            plain.truncate(start + len);
        }
        (count > 0).then_some(plain)
    }

    /// `plain` is not empty.
    pub(super) fn seal(&self, rng: &dyn Rng, plain: &[u8]) -> Vec<u8> {
        let mut nonce = [0; NONCE_LEN];
        rng.fill(&mut nonce);
        let (fragment, pieces) = (self.fragments(nonce), plain.chunks(FRAGMENT_LEN));
        let (count, mut body) = (pieces.len(), [&self.header[..], &nonce].concat());
        for (number, piece) in (1..).zip(pieces) {
            let ((nonce, data), start) = (fragment(number, number as usize == count), body.len());
            body.extend_from_slice(piece);
            let tag = self.cipher.seal_in_place_separate_tag(nonce, data, &mut body[start..]);
            body.extend_from_slice(tag.expect("a fragment is not too long").as_ref());
        }
        body
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_opens_only_whole_and_with_its_secret() {
        let (env, header) = (Env::real(), [PBKDF2_AES; Key::HEADER_LEN]);
        let [key, other] = ["secret", "other"].map(|secret| Key::derive(header, secret).unwrap());
        for len in [1, FRAGMENT_LEN, FRAGMENT_LEN + 1, 2 * FRAGMENT_LEN] {
            let body = key.seal(&*env.rng, &vec![7; len]);
            assert_eq!(Key::header_of(&body), Some(header));
            assert!(key.open(&body).is_some_and(|plain| *plain == vec![7; len]), "{len}");
            assert!(other.open(&body).is_none());
            let start = Key::HEADER_LEN + NONCE_LEN;
            for end in [start, start + FRAGMENT_LEN + TAG_LEN, body.len() - 1] {
                assert!(end >= body.len() || key.open(&body[..end]).is_none(), "{end} of {len}");
            }
        }
    }
}
