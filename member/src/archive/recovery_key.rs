//! The recovery key: an X25519 key pair. Nodes seal secrets for its public half, and only a restore has the private one.
//!
//! A sealed box is a new public key, then the ChaCha20-Poly1305 of the content under a key that both pairs agree on.

use ashlar_catalog::archive::PublicKey;
use ashlar_runtime::Rng;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use ring::{
    aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey},
    hkdf,
};
use x25519_dalek::{X25519_BASEPOINT_BYTES, x25519};
use zeroize::Zeroizing;

const PREFIX: &str = "ashlar-recovery-key-1:";
const PURPOSE: &[u8] = b"ashlar metadata archive 1";

pub struct RecoveryKey(Zeroizing<[u8; 32]>);

impl RecoveryKey {
    pub fn generate(rng: &dyn Rng) -> Self {
        let mut key = Self(Zeroizing::new([0; 32]));
        rng.fill(&mut *key.0);
        key
    }

    pub fn public(&self) -> PublicKey {
        x25519(*self.0, X25519_BASEPOINT_BYTES)
    }

    /// The line of its file.
    pub fn to_text(&self) -> Zeroizing<String> {
        Zeroizing::new(format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(*self.0)))
    }

    /// Finds the keys in a text, whatever stands around them.
    pub fn find_all(text: &str) -> impl Iterator<Item = Self> {
        text.split(PREFIX).skip(1).filter_map(|rest| {
            let digits = rest.split(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c)).next()?;
            parse_public(digits).map(|bytes| Self(Zeroizing::new(bytes)))
        })
    }

    /// `None`: the box is damaged, or was sealed for another key.
    pub fn open(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let (sender, content) = sealed.split_first_chunk::<32>()?;
        let mut content = content.to_vec();
        let cipher = self.cipher(sender, [sender, &self.public()])?;
        let len = cipher.open_in_place(nonce(), Aad::empty(), &mut content).ok()?.len();
        content.truncate(len);
        Some(content)
    }

    /// `None` if `other` is one of the few points that make the result public.
    fn cipher(&self, other: &PublicKey, both: [&PublicKey; 2]) -> Option<LessSafeKey> {
        let agreed = Some(Zeroizing::new(x25519(*self.0, *other))).filter(|agreed| **agreed != [0; 32])?;
        let (key, info) =
            (hkdf::Salt::new(hkdf::HKDF_SHA256, PURPOSE).extract(&*agreed), both.map(|key| &key[..]));
        Some(LessSafeKey::new(UnboundKey::from(key.expand(&info, &CHACHA20_POLY1305).ok()?)))
    }
}

/// Each box has a key of its own.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

/// `None`: `key` is not a usable public key.
pub fn seal(rng: &dyn Rng, key: &PublicKey, mut content: Vec<u8>) -> Option<Vec<u8>> {
    let sender = RecoveryKey::generate(rng);
    let public = sender.public();
    sender.cipher(key, [&public, key])?.seal_in_place_append_tag(nonce(), Aad::empty(), &mut content).ok()?;
    Some([&public[..], &content].concat())
}

pub fn show_public(key: &PublicKey) -> String {
    URL_SAFE_NO_PAD.encode(key)
}

pub fn parse_public(text: &str) -> Option<PublicKey> {
    URL_SAFE_NO_PAD.decode(text).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::RealRng;

    #[test]
    fn only_its_key_opens_a_box_and_only_if_it_is_unchanged() {
        let [key, other] = [(); 2].map(|()| RecoveryKey::generate(&RealRng));
        let mut sealed = seal(&RealRng, &key.public(), b"secret".to_vec()).unwrap();
        assert_eq!((key.open(&sealed), other.open(&sealed)), (Some(b"secret".to_vec()), None));
        sealed[33] ^= 1;
        assert_eq!(key.open(&sealed), None);
        assert_eq!(seal(&RealRng, &[0; 32], Vec::new()), None);
    }

    #[test]
    fn a_key_is_found_in_a_file_as_people_save_it() {
        let key = RecoveryKey::generate(&RealRng);
        let line = key.to_text();
        let found = |text: &str| Vec::from_iter(RecoveryKey::find_all(text).map(|key| key.public()));
        for text in [line.to_string(), format!("\u{feff}# mine\r\n  \"{}\" \r\n", *line)] {
            assert_eq!(found(&text), [key.public()]);
        }
        assert_eq!(found(&format!("{0}\n{0}", *line)).len(), 2);
        assert!(found(&line[..line.len() - 1]).is_empty());
    }
}
