//! The keys of a store, with which nodes encrypt those of versions where no client brings one.

use ashlar_types::{NamedKey, ObjectError, Sealer};
use ring::hmac;
use std::{
    fmt,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

/// Of those with the same name, or without one, the first encrypts, and all decrypt.
#[derive(Clone)]
pub struct Keyring {
    /// Empty while they are locked.
    keys: Arc<OnceLock<Box<[Kept]>>>,
    /// Whether any object was seen that needs one of them.
    is_needed: Arc<AtomicBool>,
    lacks_a_key: Arc<AtomicBool>,
}

pub struct StoreKey {
    /// By which clients choose it. `None`: for all that choose none.
    pub name: Option<String>,
    pub key: [u8; 32],
}

struct Kept {
    /// Made of the key, so that no two have the same.
    mark: [u8; 8],
    name: Option<String>,
    key: [u8; 32],
}

impl Default for Keyring {
    fn default() -> Self {
        Self::new([])
    }
}

impl Keyring {
    pub fn new(keys: impl IntoIterator<Item = StoreKey>) -> Self {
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
    pub fn unlock(&self, keys: impl IntoIterator<Item = StoreKey>) {
        let marked = keys.into_iter().map(|StoreKey { name, key }| {
            let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), b"ashlar key name");
            Kept { mark: *tag.as_ref().first_chunk().expect("SHA-256 has 32 bytes"), name, key }
        });
        let _known = self.keys.set(marked.collect());
    }

    fn kept(&self) -> &[Kept] {
        self.keys.get().map_or(&[], |keys| keys)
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

    /// By which these keys are known without being told. `None`: there are none.
    pub fn mark(&self) -> Option<String> {
        let marks: Vec<u8> = self.kept().iter().flat_map(|known| known.mark).collect();
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"ashlar keys"), &marks);
        let shown = tag.as_ref().iter().take(8).map(|byte| format!("{byte:02x}")).collect();
        (!marks.is_empty()).then_some(shown)
    }

    /// Whether it is a key of the store that encrypts no new objects any more.
    pub fn is_old(&self, sealer: &Sealer) -> bool {
        let (key, name) = match sealer {
            Sealer::Customer { .. } => return false,
            Sealer::Store { key } => (key, None),
            Sealer::Named { key, chosen } => (key, Some(bare(&chosen.id))),
        };
        let first = self.kept().iter().find(|known| known.name.as_deref() == name);
        first.is_none_or(|first| first.mark != *key)
    }

    fn used(&self, key: &Kept) -> Sealer {
        self.is_needed.store(true, Ordering::Relaxed);
        Sealer::Store { key: key.mark }
    }

    /// That for new versions.
    pub(super) fn current(&self) -> Result<(&[u8; 32], Sealer), ObjectError> {
        let found = self.found(ObjectError::NoStoreKey, |known| known.name.is_none())?;
        Ok((&found.key, self.used(found)))
    }

    /// That for new versions of clients who chose it.
    pub(super) fn chosen(&self, chosen: &NamedKey) -> Result<(&[u8; 32], Sealer), ObjectError> {
        let named =
            |name: &str| self.found(ObjectError::NoNamedKey, |known| known.name.as_deref() == Some(name));
        let found = named(&chosen.id).or_else(|_| named(bare(&chosen.id)))?;
        self.used(found);
        Ok((&found.key, Sealer::Named { key: found.mark, chosen: chosen.clone() }))
    }

    pub(super) fn marked(&self, mark: [u8; 8]) -> Result<&[u8; 32], ObjectError> {
        let found = self.found(ObjectError::StoreKeyAway, |known| known.mark == mark);
        self.is_needed.store(true, Ordering::Relaxed);
        if matches!(found, Err(ObjectError::StoreKeyAway)) {
            self.lacks_a_key.store(true, Ordering::Relaxed);
            tracing::error!("an object is encrypted with a key that this node does not have: see `key_file`");
        }
        found.map(|found| &found.key)
    }
}

/// The name in an ARN or an alias, as tools write them: `arn:aws:kms:us-east-1:111122223333:key/NAME`.
fn bare(id: &str) -> &str {
    let resource = if id.starts_with("arn:") { id.rsplit(':').next().unwrap_or(id) } else { id };
    resource.strip_prefix("key/").or_else(|| resource.strip_prefix("alias/")).unwrap_or(resource)
}

impl fmt::Debug for Keyring {
    /// Keys are never shown.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring").field("keys", &self.kept().len()).finish_non_exhaustive()
    }
}
