//! The keys of encrypted versions, and their segments. `write::sealing` encrypts and `read::opening` decrypts, between clients and
//! everything else here: drives, rows and metadata see encrypted bytes alone.
//!
//! A version has a key of its own, which its metadata keep, encrypted with somebody else's. A piece of it (all that one request
//! wrote) is encrypted by AES-256-GCM in segments, with a key derived from the version's and from a random salt. The salt stands in the
//! metadata before the piece, so that a range can be read without the piece's beginning. The nonce of a segment is its number and
//! whether it is the last: segments can be neither moved, nor repeated, nor cut off. That is the STREAM construction
//! (<https://eprint.iacr.org/2015/189>, definition 6).
//!
//! Invariant: no byte goes to a client before the tag of its segment was found right.

mod keyring;

pub use keyring::{Keyring, StoreKey};

use ashlar_runtime::Rng;
use ashlar_types::{
    CustomerKey, ObjectError, Seal, SealWith, Sealer,
    seal::{SALT_LEN, SEGMENT_LEN, TAG_LEN},
};
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hkdf::{HKDF_SHA256, Salt},
    hmac,
};
use zeroize::{Zeroize, Zeroizing};

pub(crate) const SALT: usize = 32;
pub(crate) const SEGMENT: usize = (64 << 10) - TAG;
pub(crate) const TAG: usize = 16;
const KEY_LEN: usize = 32;

const _: () = assert!(SALT_LEN == SALT as u64 && SEGMENT_LEN == SEGMENT as u64 && TAG_LEN == TAG as u64);

/// The key of a version's bytes.
pub(crate) struct DataKey {
    key: [u8; KEY_LEN],
    /// Whether those who see the entity tag may not learn the MD5 from it.
    hides_md5: bool,
}

impl Drop for DataKey {
    fn drop(&mut self) {
        self.key.zeroize();
    }
}

impl DataKey {
    /// For a new version, with what is kept of it.
    pub(crate) fn new(
        rng: &dyn Rng,
        keyring: &Keyring,
        with: &SealWith,
    ) -> Result<Option<(Self, Seal)>, ObjectError> {
        let (key, by) = match with {
            SealWith::Nothing => return Ok(None),
            SealWith::Customer(CustomerKey { key, md5 }) => (key, Sealer::Customer { md5: *md5 }),
            SealWith::Store => keyring.current()?,
            SealWith::Named(chosen) => keyring.chosen(chosen)?,
        };
        let mut data = Self::by(&by, [0; KEY_LEN]);
        rng.fill(&mut data.key);
        let seal = wrapped(rng, key, by, &data.key);
        Ok(Some((data, seal)))
    }

    /// The same key of a version, encrypted with the store's newest one. `None`: it is so already, or a client's.
    pub(crate) fn rewrapped(
        rng: &dyn Rng,
        keyring: &Keyring,
        seal: &Seal,
    ) -> Result<Option<Seal>, ObjectError> {
        let (key, by) = match &seal.by {
            Sealer::Customer { .. } => return Ok(None),
            Sealer::Store { .. } => keyring.current()?,
            Sealer::Named { chosen, .. } => keyring.chosen(chosen)?,
        };
        if by == seal.by {
            return Ok(None);
        }
        Ok(Some(wrapped(rng, key, by, &Self::of(keyring, seal, None)?.key)))
    }

    /// Of a version that is there.
    pub(crate) fn of(
        keyring: &Keyring,
        seal: &Seal,
        given: Option<&CustomerKey>,
    ) -> Result<Self, ObjectError> {
        let (key, refusal) = match (&seal.by, given) {
            (Sealer::Customer { .. }, Some(given)) => (&given.key, ObjectError::OtherKey),
            (Sealer::Customer { .. }, None) => return Err(ObjectError::KeyMissing),
            (Sealer::Store { .. } | Sealer::Named { .. }, Some(_)) => return Err(ObjectError::KeyOfNothing),
            (Sealer::Store { key } | Sealer::Named { key, .. }, None) => (
                keyring.marked(*key)?,
                ObjectError::Internal("the store key cannot decrypt the object's data key"),
            ),
        };
        let at = seal.wrapped_key.len().saturating_sub(SALT);
        let (wrapped, salt) = seal.wrapped_key.split_at(at);
        let mut data = Zeroizing::new(wrapped.to_vec());
        let opened = derived(key, salt, b"ashlar data key")
            .open_in_place(nonce(0, true), context(&seal.by), &mut data)
            .map_err(|_| refusal)?;
        let data = opened.try_into().map_err(|_| ObjectError::Internal("a data key has the wrong length"))?;
        Ok(Self::by(&seal.by, data))
    }

    /// S3 shows the MD5 of objects that it encrypts with keys of its own alone.
    fn by(sealer: &Sealer, key: [u8; KEY_LEN]) -> Self {
        Self { key, hides_md5: !matches!(sealer, Sealer::Store { .. }) }
    }

    /// The entity tag of bytes with this MD5: another one where a client has or chose the key, since listings would tell others
    /// whether the bytes are known ones. A part that is sent again has the same.
    pub(crate) fn tag(&self, md5: [u8; 16]) -> [u8; 16] {
        if !self.hides_md5 {
            return md5;
        }
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.key), &md5);
        *tag.as_ref().first_chunk().expect("SHA-256 has 32 bytes")
    }

    /// The key of a piece that begins at this plain byte of its version. A part is bound to its number alone, since its offset is not
    /// known when it is written.
    pub(crate) fn of_piece(&self, salt: &[u8], part_number: u16, offset: u64) -> PieceKey {
        let mut place = part_number.to_be_bytes().to_vec();
        if part_number == 0 && offset > 0 {
            place.extend(offset.to_be_bytes());
        }
        PieceKey(derived(&self.key, salt, &place))
    }
}

/// The key of bytes that one request wrote.
pub(crate) struct PieceKey(LessSafeKey);

impl PieceKey {
    /// Encrypts a segment in place. Its last bytes are room for the tag.
    pub(crate) fn seal(&self, number: u64, is_last: bool, segment: &mut [u8]) {
        let (segment, room) = segment.split_at_mut(segment.len() - TAG);
        let tag = self
            .0
            .seal_in_place_separate_tag(nonce(number, is_last), Aad::empty(), segment)
            .expect("a segment is short");
        room.copy_from_slice(tag.as_ref());
    }

    /// Leaves the plain bytes at the front and answers how many they are.
    pub(crate) fn open(&self, number: u64, is_last: bool, segment: &mut [u8]) -> Result<usize, ObjectError> {
        match self.0.open_in_place(nonce(number, is_last), Aad::empty(), segment) {
            Ok(plain) => Ok(plain.len()),
            Err(_) => {
                tracing::error!(number, "encrypted data failed authentication");
                Err(ObjectError::Unreadable)
            }
        }
    }
}

/// The key of a version as it is kept.
fn wrapped(rng: &dyn Rng, key: &[u8; KEY_LEN], by: Sealer, data: &[u8; KEY_LEN]) -> Seal {
    let mut salt = [0; SALT];
    rng.fill(&mut salt);
    let mut wrapped_key = data.to_vec();
    let tag = derived(key, &salt, b"ashlar data key")
        .seal_in_place_separate_tag(nonce(0, true), context(&by), &mut wrapped_key)
        .expect("a key is short");
    wrapped_key.extend_from_slice(tag.as_ref());
    wrapped_key.extend_from_slice(&salt);
    Seal { by, wrapped_key }
}

fn derived(secret: &[u8], salt: &[u8], purpose: &[u8]) -> LessSafeKey {
    let extracted = Salt::new(HKDF_SHA256, salt).extract(secret);
    let purpose = [purpose];
    let key = extracted.expand(&purpose, &AES_256_GCM).expect("HKDF gives keys of this length");
    LessSafeKey::new(UnboundKey::from(key))
}

/// What a client says with its key is kept in the open and cannot be changed.
fn context(sealer: &Sealer) -> Aad<&[u8]> {
    match sealer {
        Sealer::Named { chosen, .. } => Aad::from(chosen.context.as_deref().unwrap_or_default().as_bytes()),
        Sealer::Customer { .. } | Sealer::Store { .. } => Aad::from(&[]),
    }
}

fn nonce(number: u64, is_last: bool) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[3..11].copy_from_slice(&number.to_be_bytes());
    nonce[11] = u8::from(is_last);
    Nonce::assume_unique_for_key(nonce)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::rng::RealRng;
    use ashlar_types::NamedKey;

    #[test]
    fn only_the_right_key_opens_a_version() {
        let key = |byte| CustomerKey { key: [byte; 32], md5: [byte; 16] };
        let none = Keyring::default();
        let (data, mut seal) =
            DataKey::new(&RealRng, &none, &SealWith::Customer(key(1))).unwrap().expect("it was asked for");
        let of = |seal: &Seal, key: Option<&CustomerKey>| DataKey::of(&none, seal, key).map(|data| data.key);
        assert_eq!(of(&seal, Some(&key(1))).unwrap(), data.key);
        assert!(!seal.wrapped_key.windows(4).any(|bytes| bytes == &data.key[..4]));
        assert_eq!(of(&seal, Some(&key(2))), Err(ObjectError::OtherKey));
        assert_eq!(of(&seal, None), Err(ObjectError::KeyMissing));
        seal.wrapped_key[0] ^= 1;
        assert_eq!(of(&seal, Some(&key(1))), Err(ObjectError::OtherKey));
    }

    #[test]
    fn the_first_key_of_a_store_encrypts_and_all_decrypt() {
        let new = |keyring: &Keyring| DataKey::new(&RealRng, keyring, &SealWith::Store);
        assert_eq!(new(&Keyring::default()).err(), Some(ObjectError::NoStoreKey));
        let unnamed = |byte| StoreKey { name: None, key: [byte; 32] };
        let (old, both) = (Keyring::new([unnamed(1)]), Keyring::new([unnamed(2), unnamed(1)]));
        let (data, seal) = new(&old).unwrap().expect("it was asked for");
        assert_eq!(DataKey::of(&both, &seal, None).unwrap().key, data.key);
        let (_, seal) = new(&both).unwrap().expect("it was asked for");
        assert_eq!(DataKey::of(&old, &seal, None).err(), Some(ObjectError::StoreKeyAway));
        let (data, old_seal) = new(&old).unwrap().expect("it was asked for");
        let rewrapped = DataKey::rewrapped(&RealRng, &both, &old_seal).unwrap().expect("it has the old key");
        assert_eq!(DataKey::of(&Keyring::new([unnamed(2)]), &rewrapped, None).unwrap().key, data.key);
        assert_eq!(DataKey::rewrapped(&RealRng, &both, &rewrapped), Ok(None));
        let given = CustomerKey { key: [2; 32], md5: [2; 16] };
        assert_eq!(DataKey::of(&both, &seal, Some(&given)).err(), Some(ObjectError::KeyOfNothing));
    }

    #[test]
    fn keys_may_come_later() {
        let key = |byte| [StoreKey { name: None, key: [byte; 32] }];
        let keyring = Keyring::locked();
        let new = || DataKey::new(&RealRng, &keyring, &SealWith::Store);
        assert!(keyring.encrypts(), "else new objects would not be encrypted meanwhile");
        assert_eq!(new().err(), Some(ObjectError::KeysLocked));
        let (_, seal) = DataKey::new(&RealRng, &Keyring::new(key(1)), &SealWith::Store).unwrap().unwrap();
        assert_eq!(DataKey::of(&keyring, &seal, None).err(), Some(ObjectError::KeysLocked));
        keyring.clone().unlock(key(1));
        keyring.unlock(key(2));
        assert!(DataKey::of(&keyring, &seal, None).is_ok() && new().is_ok());
    }

    #[test]
    fn clients_choose_keys_by_name() {
        let named = |name: &str, byte| StoreKey { name: Some(name.into()), key: [byte; 32] };
        let keyring = Keyring::new([named("a", 1), named("b", 2), named("a", 3)]);
        assert!(!keyring.encrypts(), "a key with a name is for those alone who choose it");
        let chosen = |id: &str| NamedKey { id: id.into(), context: Some("{}".into()), bucket_key: false };
        let new = |id| DataKey::new(&RealRng, &keyring, &SealWith::Named(chosen(id)));
        assert_eq!(new("c").err(), Some(ObjectError::NoNamedKey));
        for id in ["a", "alias/a", "arn:aws:kms:us-east-1:111122223333:key/a"] {
            let (data, mut seal) = new(id).unwrap().expect("it was asked for");
            assert_eq!(DataKey::of(&Keyring::new([named("other", 1)]), &seal, None).unwrap().key, data.key);
            let Sealer::Named { chosen, .. } = &mut seal.by else { panic!("{seal:?}") };
            assert_eq!(chosen.id, id);
            chosen.context = Some("{\"a\":\"b\"}".into());
            assert!(DataKey::of(&keyring, &seal, None).is_err(), "the context was changed");
        }
    }

    /// By another implementation of HKDF and AES-GCM: Python's `cryptography`.
    #[test]
    fn a_segment_is_what_others_make_of_it() {
        let key = DataKey { key: [7; 32], hides_md5: false }.of_piece(&[9; 32], 3, 0);
        let mut segment = [&b"hello"[..], &[0; TAG]].concat();
        key.seal(1, true, &mut segment);
        let hex: String = segment.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, "6820ca7f5804da4d45a9be75c47c2a2f041556a8c7");
    }

    #[test]
    fn a_segment_opens_in_its_place_alone() {
        let data = DataKey { key: [7; 32], hides_md5: false };
        let key = data.of_piece(&[9; 32], 3, 0);
        let mut sealed = [&b"hello"[..], &[0; TAG]].concat();
        key.seal(1, true, &mut sealed);
        let opened =
            |key: &PieceKey, number, is_last, bytes: &[u8]| key.open(number, is_last, &mut bytes.to_vec());
        assert_eq!(opened(&key, 1, true, &sealed), Ok(5));
        assert!(opened(&key, 0, true, &sealed).is_err(), "moved");
        assert!(opened(&key, 1, false, &sealed).is_err(), "cut off");
        assert!(opened(&data.of_piece(&[9; 32], 4, 0), 1, true, &sealed).is_err(), "of another part");
        assert!(opened(&data.of_piece(&[8; 32], 3, 0), 1, true, &sealed).is_err(), "of another write");
        let mut appended = [&b"hello"[..], &[0; TAG]].concat();
        data.of_piece(&[9; 32], 0, 7).seal(0, true, &mut appended);
        assert!(opened(&data.of_piece(&[9; 32], 0, 8), 0, true, &appended).is_err(), "appended elsewhere");
        sealed[2] ^= 1;
        assert!(opened(&key, 1, true, &sealed).is_err(), "changed");
    }
}
