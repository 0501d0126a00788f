//! Session tokens: what they say, and how they are sealed. The format is in `docs/formats/identities.md`.
//!
//! The cluster's secret and the session's access key give both the token's encryption key and the session's secret key.
//! So a token opens only for its own access key, and holds no secret itself.

use ashlar_catalog::rights::Secret;
use ashlar_runtime::Rng;
use ashlar_types::{
    Timestamp,
    identity::{CredentialKind, Login},
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};

const VERSION: u8 = 1;
const CONTEXT: &str = "ashlar session token 1";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Token {
    pub(super) kind: CredentialKind,
    pub(super) user: String,
    /// The user's `sessions_from` when it was issued.
    pub(super) generation: u64,
    pub(super) expires: Timestamp,
    pub(super) parent: Parent,
    /// The session policies of all sessions that led to it.
    pub(super) limits: Vec<String>,
}

/// Where a session's rights come from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Parent {
    /// The session ends when the key is deleted, disabled or given another secret.
    Key {
        id: String,
        fingerprint: [u8; 8],
    },
    Login(Login),
}

pub(super) fn fingerprint(secret: &Secret) -> [u8; 8] {
    *blake3::hash(secret.0.as_bytes()).as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// The token's encryption key, and the session's secret key.
fn keys(secret: &Secret, access_key: &str) -> (LessSafeKey, String) {
    let mut bytes = [0; 62];
    let mut hasher = blake3::Hasher::new_derive_key(CONTEXT);
    hasher
        .update(secret.0.as_bytes())
        .update(&[0])
        .update(access_key.as_bytes())
        .finalize_xof()
        .fill(&mut bytes);
    let key = UnboundKey::new(&AES_256_GCM, &bytes[..32]).expect("the key has 32 bytes");
    (LessSafeKey::new(key), URL_SAFE_NO_PAD.encode(&bytes[32..]))
}

impl Token {
    /// The token's text, and the session's secret key.
    pub(super) fn seal(&self, secret: &Secret, access_key: &str, rng: &dyn Rng) -> (String, String) {
        let (key, secret_key) = keys(secret, access_key);
        let mut nonce = [0; NONCE_LEN];
        rng.fill(&mut nonce);
        let mut sealed = postcard::to_vec(self).expect("a vector takes all bytes");
        key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from([VERSION]), &mut sealed)
            .expect("a token is short");
        (URL_SAFE_NO_PAD.encode([&[VERSION][..], &nonce, &sealed].concat()), secret_key)
    }

    /// With the session's secret key. `None`: it was not sealed with this secret for this access key.
    pub(super) fn open(text: &str, secret: &Secret, access_key: &str) -> Option<(Self, String)> {
        let mut bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let ([version], rest) = bytes.split_first_chunk_mut()?;
        let (nonce, sealed) = rest.split_first_chunk_mut()?;
        let (key, secret_key) = keys(secret, access_key);
        let plain =
            key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from([*version]), sealed).ok()?;
        Some((postcard::from_bytes(plain).ok().filter(|_| *version == VERSION)?, secret_key))
    }

    /// A session made from this one: it has the same parent and all of its limits, and ends no later.
    pub(super) fn narrowed(
        mut self,
        kind: CredentialKind,
        policy: Option<String>,
        expires: Timestamp,
    ) -> Self {
        self.limits.extend(policy);
        Self { kind, expires: expires.min(self.expires), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::RealRng;

    fn token() -> Token {
        Token {
            kind: CredentialKind::SessionToken,
            user: "canary".into(),
            generation: 3,
            expires: Timestamp(300),
            parent: Parent::Key { id: "K".into(), fingerprint: [7; 8] },
            limits: vec!["a".into()],
        }
    }

    #[test]
    fn a_token_opens_only_unchanged_for_its_key_and_cluster() {
        let secret = Secret("cluster".into());
        let (text, secret_key) = token().seal(&secret, "ASIA1", &RealRng);
        assert_eq!(Token::open(&text, &secret, "ASIA1"), Some((token(), secret_key.clone())));
        assert_eq!(Token::open(&text, &secret, "ASIA2"), None);
        assert_eq!(Token::open(&text, &Secret("another".into()), "ASIA1"), None);
        assert_ne!(token().seal(&secret, "ASIA2", &RealRng).1, secret_key);
        let bytes = URL_SAFE_NO_PAD.decode(&text).unwrap();
        assert!(!bytes.windows(6).any(|bytes| bytes == b"canary"));
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            for wrong in [&changed[..], &bytes[..at]] {
                assert_eq!(Token::open(&URL_SAFE_NO_PAD.encode(wrong), &secret, "ASIA1"), None, "{at}");
            }
        }
    }

    #[test]
    fn a_token_has_its_bytes() {
        let expected = b"\x03\x06canary\x03\xac\x02\x00\x01K\x07\x07\x07\x07\x07\x07\x07\x07\x01\x01a";
        assert_eq!(postcard::to_vec(&token()).unwrap(), expected);
    }

    #[test]
    fn a_session_of_a_session_keeps_every_limit_and_the_earlier_end() {
        let child = token().narrowed(CredentialKind::Express, Some("b".into()), Timestamp(900));
        assert_eq!(
            child,
            Token { kind: CredentialKind::Express, limits: vec!["a".into(), "b".into()], ..token() }
        );
        let child = token().narrowed(CredentialKind::SessionToken, None, Timestamp(100));
        assert_eq!(child, Token { expires: Timestamp(100), ..token() });
    }
}
