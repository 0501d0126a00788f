//! Generation of access keys and join tokens. They are never logged.

use crate::tls::Authority;
use ashlar_rpc::Fingerprint;
use ashlar_runtime::{Rng, RngExt};
use ashlar_types::service::{AccessKey, User};
use std::fmt;

const KEY_ALPHABET: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
const SECRET_ALPHABET: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
/// The length of AWS keys, so that every client accepts them.
const KEY_LEN: usize = 20;
/// 40 of 62 characters: 238 bits.
const SECRET_LEN: usize = 40;
/// 43 of 62 characters: 256 bits.
const TOKEN_LEN: usize = 43;
/// The random part of a secret that ends with a tag: 130 bits, which leaves 125 for the tag.
const NONCE_LEN: usize = 22;

/// The user that `cluster init` creates.
pub use ashlar_types::identity::ROOT_USER;

fn text(rng: &dyn Rng, alphabet: &[u8], len: usize) -> String {
    let bound = u64::try_from(alphabet.len()).expect("an alphabet is small");
    (0..len)
        .map(|_| {
            let index = usize::try_from(rng.below(bound)).expect("below the alphabet's length");
            char::from(alphabet[index])
        })
        .collect()
}

/// An access key for a user; `id` and `secret` are generated where empty.
pub fn access_key(rng: &dyn Rng, user: User, id: &str, secret: &str) -> AccessKey {
    let id =
        if id.is_empty() { format!("AK{}", text(rng, KEY_ALPHABET, KEY_LEN - 2)) } else { id.to_owned() };
    let secret = if secret.is_empty() { text(rng, SECRET_ALPHABET, SECRET_LEN) } else { secret.to_owned() };
    AccessKey { id, secret, user, policies: Vec::new() }
}

/// 256 random bits.
pub fn new_secret(rng: &dyn Rng) -> String {
    text(rng, SECRET_ALPHABET, TOKEN_LEN)
}

/// The access key of a session, with the prefix that tools know from AWS.
pub fn session_key_id(rng: &dyn Rng) -> String {
    format!("ASIA{}", text(rng, KEY_ALPHABET, KEY_LEN - 4))
}

/// 160 random bits in base32, as authenticator apps take them.
pub fn totp_seed(rng: &dyn Rng) -> String {
    text(rng, KEY_ALPHABET, 32)
}

pub fn root_user() -> User {
    User { id: ROOT_USER.into(), display_name: ROOT_USER.into(), email: String::new() }
}

/// `SECRET.FINGERPRINT`, which an operator copies from a member to a joining node. The secret admits the node
/// once. The fingerprint of the cluster's certificate authority lets the node authenticate the cluster.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    pub secret: String,
    pub authority: Fingerprint,
}

fn with_tag(nonce: &str, authority: &Authority) -> String {
    let tag =
        authority.token_hash(nonce).map(|byte| SECRET_ALPHABET[usize::from(byte) % SECRET_ALPHABET.len()]);
    nonce.chars().chain(tag.map(char::from)).take(TOKEN_LEN).collect()
}

/// Whether a holder of the CA's key can have made this secret. A join is proposed only then: otherwise a holder of a
/// replaced key could read the hash of a secret of its choice from the log, and store it as a token.
pub(crate) fn is_genuine(secret: &str, authority: &Authority) -> bool {
    // Keyed hashes are compared, so that the time reveals nothing.
    let matches = |nonce| authority.token_hash(&with_tag(nonce, authority)) == authority.token_hash(secret);
    !authority.is_replacement() || secret.get(..NONCE_LEN).is_some_and(matches)
}

impl JoinToken {
    /// A token for a new node.
    pub(crate) fn for_joining(rng: &dyn Rng, authority: &Authority) -> Self {
        let mut token = Self::make(rng, authority.fingerprint());
        if authority.is_replacement() {
            token.secret = with_tag(&token.secret[..NONCE_LEN], authority);
        }
        token
    }

    pub fn make(rng: &dyn Rng, authority: Fingerprint) -> Self {
        Self { secret: text(rng, SECRET_ALPHABET, TOKEN_LEN), authority }
    }

    /// `None` if the token is malformed or incomplete.
    pub fn parse(token: &str) -> Option<Self> {
        let (secret, authority) = token.trim().split_once('.')?;
        if secret.len() != TOKEN_LEN || !secret.bytes().all(|byte| SECRET_ALPHABET.contains(&byte)) {
            return None;
        }
        let digits = authority.as_bytes();
        if digits.len() != 64 || !digits.iter().all(u8::is_ascii_hexdigit) {
            return None;
        }
        let mut fingerprint = [0; 32];
        for (byte, pair) in fingerprint.iter_mut().zip(digits.as_chunks::<2>().0) {
            *byte = u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok()?;
        }
        Some(Self { secret: secret.to_owned(), authority: Fingerprint(fingerprint) })
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.secret, self.authority)
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinToken").field("authority", &self.authority).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::RealRng;

    #[test]
    fn after_a_replacement_only_its_key_makes_genuine_tokens() {
        use ashlar_types::{ClusterId, Timestamp};
        let [ours, other] = [(); 2].map(|()| {
            Authority::make_replacement(&RealRng, ClusterId(1), Timestamp(1_800_000_000_000)).unwrap()
        });
        let token = JoinToken::for_joining(&RealRng, &ours);
        assert!(is_genuine(&JoinToken::parse(&token.to_string()).unwrap().secret, &ours));
        let chosen = JoinToken::make(&RealRng, ours.fingerprint()).secret;
        let foreign = JoinToken::for_joining(&RealRng, &other).secret;
        for secret in [&chosen, &foreign, &token.secret[..NONCE_LEN], ""] {
            assert!(!is_genuine(secret, &ours), "{secret}");
        }
    }

    #[test]
    fn a_token_comes_back_and_half_of_one_is_refused() {
        let token = JoinToken::make(&RealRng, Fingerprint([0xa5; 32]));
        let text = token.to_string();
        assert_eq!(JoinToken::parse(&text), Some(token.clone()));
        assert_eq!(JoinToken::parse(&format!(" {text}\n")), Some(token.clone()));
        assert!(!format!("{token:?}").contains(&token.secret));
        let (secret, fingerprint) = text.split_once('.').unwrap();
        for bad in
            ["", ".", secret, fingerprint, &text[1..], &text[..text.len() - 1], &text.replace('.', "-")]
        {
            assert_eq!(JoinToken::parse(bad), None, "{bad}");
        }
    }
}
