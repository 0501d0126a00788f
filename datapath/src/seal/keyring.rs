//! The keys of a store, with which nodes encrypt those of versions where no client brings one.

use ashlar_types::{NamedKey, ObjectError, SealWith, Sealer};
use ring::hmac;
use std::{
    borrow::Borrow,
    collections::BTreeSet,
    fmt,
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};
use zeroize::{Zeroize, Zeroizing};

/// Of those with the same name, or without one, the first encrypts, and all decrypt.
#[derive(Clone)]
pub struct Keyring {
    /// Empty while they are locked.
    keys: Arc<OnceLock<Unlocked>>,
    /// Whether any object was seen that needs one of them.
    is_needed: Arc<AtomicBool>,
    lacks_a_key: Arc<AtomicBool>,
}

pub struct StoreKey {
    /// By which clients choose it. `None`: for all that choose none.
    pub name: Option<String>,
    pub key: [u8; 32],
}

impl StoreKey {
    /// Identifies the key without revealing it.
    pub fn mark(&self) -> [u8; 8] {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.key), b"ashlar key name");
        *tag.as_ref().first_chunk().expect("SHA-256 has 32 bytes")
    }
}

impl Drop for StoreKey {
    fn drop(&mut self) {
        self.key.zeroize();
    }
}

/// Where keys were read from, so that a node can tell later whether the file has changed.
pub struct KeySource {
    pub file: PathBuf,
    /// Of the file's text.
    pub digest: [u8; 32],
    /// Different each time that the file is read.
    pub load_id: u64,
}

struct Unlocked {
    keys: Vec<Kept>,
    source: Option<KeySource>,
}

struct Kept {
    /// Made of the key, so that no two have the same.
    mark: [u8; 8],
    name: Option<String>,
    /// Boxed, so that moves leave no copies behind.
    key: Box<Zeroizing<[u8; 32]>>,
}

impl Default for Keyring {
    fn default() -> Self {
        Self::new(std::iter::empty::<StoreKey>())
    }
}

impl Keyring {
    pub fn new(keys: impl IntoIterator<Item: Borrow<StoreKey>>) -> Self {
        let keyring = Self::locked();
        keyring.unlock(keys);
        keyring
    }

    /// Of keys that come later, so that nothing is written meanwhile that they should have encrypted.
    pub fn locked() -> Self {
        Self { keys: Arc::default(), is_needed: Arc::default(), lacks_a_key: Arc::default() }
    }

    pub fn is_locked(&self) -> bool {
        self.keys.get().is_none()
    }

    /// Of keys that are there already nothing changes.
    pub fn unlock(&self, keys: impl IntoIterator<Item: Borrow<StoreKey>>) {
        let _known = self.keys.set(Unlocked { keys: kept(keys), source: None });
    }

    /// As [`Self::unlock`], with the fields of a [`KeySource`].
    pub fn unlock_from(&self, keys: &[StoreKey], file: PathBuf, digest: [u8; 32], load_id: u64) {
        let source = Some(KeySource { file, digest, load_id });
        let _known = self.keys.set(Unlocked { keys: kept(keys), source });
    }

    pub fn source(&self) -> Option<&KeySource> {
        self.keys.get()?.source.as_ref()
    }

    fn kept(&self) -> &[Kept] {
        self.keys.get().map_or(&[], |unlocked| &unlocked.keys)
    }

    /// [`StoreKey::mark`] of each key.
    pub fn marks(&self) -> impl Iterator<Item = [u8; 8]> {
        self.kept().iter().map(|known| known.mark)
    }

    /// The same of the first key of each name.
    pub fn encrypting_marks(&self) -> impl Iterator<Item = [u8; 8]> {
        let mut names = BTreeSet::new();
        self.kept().iter().filter(move |known| names.insert(known.name.clone())).map(|known| known.mark)
    }

    fn found(&self, missing: ObjectError, is_it: impl Fn(&Kept) -> bool) -> Result<&Kept, ObjectError> {
        let missing = if self.is_locked() { ObjectError::KeysLocked } else { missing };
        self.kept().iter().find(|known| is_it(known)).ok_or(missing)
    }

    /// Whether objects can be encrypted whose writers choose no key, if need be after the keys are unlocked.
    pub fn encrypts(&self) -> bool {
        self.is_locked() || self.kept().iter().any(|known| known.name.is_none())
    }

    /// Whether objects are lost without these keys, as far as this node has seen.
    pub fn is_needed(&self) -> bool {
        self.is_needed.load(Ordering::Relaxed)
    }

    /// Whether an object was seen whose key is not among these.
    pub fn lacks_a_key(&self) -> bool {
        self.lacks_a_key.load(Ordering::Relaxed)
    }

    /// A fingerprint that identifies these keys without revealing them. `None`: there are no keys.
    pub fn mark(&self) -> Option<String> {
        let marks: Vec<u8> = self.marks().flatten().collect();
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"ashlar keys"), &marks);
        let shown = tag.as_ref().iter().take(8).map(|byte| format!("{byte:02x}")).collect();
        (!marks.is_empty()).then_some(shown)
    }

    /// Whether it is a key of the store that encrypts no new objects any more.
    pub fn is_old(&self, sealer: &Sealer) -> bool {
        let (key, first) = match sealer {
            Sealer::Customer { .. } => return false,
            Sealer::Store { key } => (key, self.unnamed()),
            Sealer::Named { key, chosen } => (key, self.named(chosen)),
        };
        first.ok().is_none_or(|first| first.mark != *key)
    }

    /// Whether it is a key of the store that is not among these, or whose name is not. What it has encrypted cannot be
    /// rewrapped. Locked keys are not erased.
    pub fn is_erased(&self, sealer: &Sealer) -> bool {
        let (key, first) = match sealer {
            Sealer::Customer { .. } => return false,
            Sealer::Store { key } => (key, self.unnamed()),
            Sealer::Named { key, chosen } => (key, self.named(chosen)),
        };
        !self.is_locked() && (first.is_err() || self.marks().all(|mark| mark != *key))
    }

    fn unnamed(&self) -> Result<&Kept, ObjectError> {
        self.found(ObjectError::NoStoreKey, |known| known.name.is_none())
    }

    fn named(&self, chosen: &NamedKey) -> Result<&Kept, ObjectError> {
        let named =
            |name: &str| self.found(ObjectError::NoNamedKey, |known| known.name.as_deref() == Some(name));
        let bare = NamedKey::bare(&chosen.id);
        let found = named(&chosen.id).or_else(|_| named(bare));
        if found.is_ok() || !NamedKey::is_default(bare) {
            return found;
        }
        // S3 always has a default key. Without one of that name, the key of SSE-S3 serves.
        named(NamedKey::DEFAULT).or_else(|_| self.unnamed()).or(found)
    }

    /// Whether a bucket could encrypt like this by default. As in S3, the name of a key is not checked. Locked keys may
    /// have all that is needed.
    pub fn check(&self, with: &SealWith) -> Result<(), ObjectError> {
        match with {
            _ if self.is_locked() => Ok(()),
            SealWith::Nothing | SealWith::Customer(_) => Ok(()),
            SealWith::Store => self.unnamed().map(drop),
            SealWith::Named(key)
                if self.kept().is_empty() || NamedKey::is_default(NamedKey::bare(&key.id)) =>
            {
                self.named(key).map(drop)
            }
            SealWith::Named(_) => Ok(()),
        }
    }

    /// Whether an object could be encrypted like this now. Unlike `check`, it looks for a named key.
    pub fn check_present(&self, with: &SealWith) -> Result<(), ObjectError> {
        if let SealWith::Named(key) = with { self.named(key).map(drop) } else { self.check(with) }
    }

    fn used(&self, key: &Kept) -> Sealer {
        self.is_needed.store(true, Ordering::Relaxed);
        Sealer::Store { key: key.mark }
    }

    /// That for new versions.
    pub(super) fn current(&self) -> Result<(&[u8; 32], Sealer), ObjectError> {
        let found = self.unnamed()?;
        Ok((&**found.key, self.used(found)))
    }

    /// That for new versions of clients who chose it.
    pub(super) fn chosen(&self, chosen: &NamedKey) -> Result<(&[u8; 32], Sealer), ObjectError> {
        let found = self.named(chosen)?;
        self.used(found);
        Ok((&**found.key, Sealer::Named { key: found.mark, chosen: chosen.clone() }))
    }

    pub(super) fn marked(&self, mark: [u8; 8]) -> Result<&[u8; 32], ObjectError> {
        let found = self.found(ObjectError::StoreKeyAway, |known| known.mark == mark);
        self.is_needed.store(true, Ordering::Relaxed);
        if matches!(found, Err(ObjectError::StoreKeyAway)) {
            self.lacks_a_key.store(true, Ordering::Relaxed);
            tracing::error!("an object is encrypted with a key that this node does not have: see `key_file`");
        }
        found.map(|found| &**found.key)
    }
}

fn kept(keys: impl IntoIterator<Item: Borrow<StoreKey>>) -> Vec<Kept> {
    let copy = |from: &StoreKey| {
        let mut key = Box::new(Zeroizing::new([0; 32]));
        key.copy_from_slice(&from.key);
        Kept { mark: from.mark(), name: from.name.clone(), key }
    };
    keys.into_iter().map(|key| copy(key.borrow())).collect()
}

impl fmt::Debug for Keyring {
    /// Keys are never shown.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring").field("keys", &self.kept().len()).finish_non_exhaustive()
    }
}
