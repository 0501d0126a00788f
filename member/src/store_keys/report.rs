//! A node's report for key rotation: the keys that it runs with, and those that it would load after a
//! restart.

use super::{Fingerprints, digest, parse, sealed, text_of};
use crate::text::with_causes;
use ashlar_datapath::Keyring;
use ashlar_proto::node as wire;
use std::path::Path;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyReport {
    /// Drawn at random when the node read its keys, so it changes with every restart. 0: it has no keys.
    pub(crate) load_id: u64,
    pub running: Fingerprints,
    /// The keys that its file has now, or why they are not known.
    pub file: Result<Fingerprints, String>,
}

impl KeyReport {
    /// Reads the key file. `None`: the keys are locked.
    pub(crate) fn of(keyring: &Keyring) -> Option<Self> {
        if keyring.is_locked() {
            return None;
        }
        let running = Fingerprints::of(keyring);
        let Some(source) = keyring.source() else {
            return Some(Self { load_id: 0, file: Ok(running.clone()), running });
        };
        let file = changed_keys(&source.file, &source.digest);
        let file = file.map(|changed| changed.unwrap_or_else(|| running.clone()));
        Some(Self { load_id: source.load_id, running, file })
    }
}

/// `None`: the file still has the text with this digest.
fn changed_keys(path: &Path, loaded: &[u8; 32]) -> Result<Option<Fingerprints>, String> {
    let text = text_of(path).map_err(|error| with_causes(&error))?;
    if digest(&text) == *loaded {
        return Ok(None);
    }
    if sealed::is_sealed(&text) {
        let unknown = || format!("{} has changed, and is sealed without fingerprints", path.display());
        return Fingerprints::from_comment(&text).map(Some).ok_or_else(unknown);
    }
    let keys = parse(path, &text).map_err(|error| with_causes(&error))?;
    Ok(Some(Fingerprints::of(&Keyring::new(&keys))))
}

impl From<KeyReport> for wire::KeyReport {
    fn from(KeyReport { load_id, running, file }: KeyReport) -> Self {
        let file_problem = file.as_ref().err().cloned().unwrap_or_default();
        Self { load_id, running: Some(running.into()), file: file.ok().map(Into::into), file_problem }
    }
}

impl From<wire::KeyReport> for KeyReport {
    fn from(wire::KeyReport { load_id, running, file, file_problem }: wire::KeyReport) -> Self {
        let running = running.unwrap_or_default().into();
        Self { load_id, running, file: file.map(Into::into).ok_or(file_problem) }
    }
}
