//! Credential scopes and the signing keys derived for them.

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use std::{cell::RefCell, collections::BTreeMap, fmt, sync::Arc};
use subtle::ConstantTimeEq;

pub(super) const SERVICE: &str = "s3";
pub(super) const TERMINAL: &str = "aws4_request";
const CACHED_KEYS_MAX: usize = 256;
/// The client chooses the region.
const CACHED_SCOPE_LEN_MAX: usize = 128;

thread_local! {
    /// Recent signing keys with their secrets. Deriving one is more than half of the hashing of a small request.
    static CACHED_KEYS: RefCell<BTreeMap<Credential, (String, SigningKey)>> = RefCell::default();
}

/// `KEY-ID/YYYYMMDD/REGION/SERVICE/aws4_request`, taken apart but not checked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Credential {
    pub(super) access_key_id: String,
    pub(super) date: String,
    pub(super) region: String,
    pub(super) service: String,
    pub(super) terminal: String,
}

impl Credential {
    /// From the right, because a key id may contain slashes.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut fields = text.rsplitn(5, '/').map(str::to_owned);
        let (terminal, service, region, date) =
            (fields.next()?, fields.next()?, fields.next()?, fields.next()?);
        let access_key_id = fields.next().filter(|id| !id.is_empty())?;
        Some(Self { access_key_id, date, region, service, terminal })
    }

    /// All but the key id.
    pub(super) fn scope(&self) -> String {
        [&*self.date, &self.region, &self.service, &self.terminal].join("/")
    }

    pub(super) fn signing_key(&self, secret: &str) -> SigningKey {
        CACHED_KEYS.with_borrow_mut(|keys| {
            if let Some((known, key)) = keys.get(self)
                && known.as_bytes().ct_eq(secret.as_bytes()).into()
            {
                return key.clone();
            }
            let key = SigningKey::derive(secret, &self.date, &self.region, &self.service);
            if keys.len() >= CACHED_KEYS_MAX {
                keys.clear();
            }
            if self.scope().len() <= CACHED_SCOPE_LEN_MAX {
                keys.insert(self.clone(), (secret.to_owned(), key.clone()));
            }
            key
        })
    }
}

/// Signs for one secret, day, region and service. As good as the secret for that day.
/// It keeps the hashed key, which saves two of the six blocks of a signature.
#[derive(Clone)]
pub(super) struct SigningKey(Arc<Hmac<Sha256>>);

impl SigningKey {
    pub(super) fn derive(secret: &str, date: &str, region: &str, service: &str) -> Self {
        let day = hmac(format!("AWS4{secret}").as_bytes(), date.as_bytes());
        let region = hmac(&day, region.as_bytes());
        let service = hmac(&region, service.as_bytes());
        Self(Arc::new(keyed(&hmac(&service, TERMINAL.as_bytes()))))
    }

    pub(super) fn sign(&self, text: &[u8]) -> [u8; 32] {
        Hmac::clone(&self.0).chain_update(text).finalize().into_bytes().into()
    }
}

impl fmt::Debug for SigningKey {
    /// The key is never shown.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SigningKey(..)")
    }
}

fn hmac(key: &[u8], text: &[u8]) -> [u8; 32] {
    keyed(key).chain_update(text).finalize().into_bytes().into()
}

fn keyed(key: &[u8]) -> Hmac<Sha256> {
    Hmac::new_from_slice(key).expect("HMAC takes keys of any length")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_read_from_the_right() {
        let credential = Credential::parse("a/b/20130524//s3/aws4_request").unwrap();
        assert_eq!(credential.access_key_id, "a/b");
        assert_eq!(credential.scope(), "20130524//s3/aws4_request");
        for text in ["", "a", "20130524/r/s3/aws4_request", "/20130524/r/s3/aws4_request"] {
            assert_eq!(Credential::parse(text), None, "{text}");
        }
    }

    #[test]
    fn a_cached_key_follows_the_secret_and_the_scope() {
        for (secret, date) in
            [("old", "20130524"), ("old", "20130524"), ("new", "20130524"), ("new", "20130525")]
        {
            let credential = Credential::parse(&format!("a/{date}/r/s3/aws4_request")).unwrap();
            let derived = SigningKey::derive(secret, date, "r", "s3");
            assert_eq!(credential.signing_key(secret).sign(b"text"), derived.sign(b"text"));
        }
    }

    #[test]
    fn a_signing_key_is_not_shown() {
        let key = SigningKey::derive("secret", "20130524", "us-east-1", "s3");
        assert_eq!(format!("{key:?}"), "SigningKey(..)");
    }
}
