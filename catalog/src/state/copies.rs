//! Blobs that a version has beside those of its manifest, with the same bytes. `transfers` makes and ends them.

use super::StateError;
use crate::{
    encoding::{decode, encode},
    tables::record::ManifestRecord,
};
use ashlar_kv::Table;
use ashlar_types::ManifestEntry;
use std::collections::BTreeMap;

/// Tag of the field of a [`ManifestRecord`] with its [`Copies`].
const COPIES: u32 = 1;

/// Restored copies of entries, by the index of the entry.
pub(super) type Copies = BTreeMap<u32, ManifestEntry>;

impl ManifestRecord {
    pub(super) fn copies(&self) -> Result<Copies, StateError> {
        let field = self.kept.get(COPIES).map(decode).transpose();
        Ok(field.map_err(|source| StateError::Row { table: Table::Manifest, source })?.unwrap_or_default())
    }

    pub(super) fn set_copies(&mut self, copies: &Copies) {
        if copies.is_empty() { self.kept.remove(COPIES) } else { self.kept.put(COPIES, encode(copies)) }
    }

    /// Puts the copies in the place of their entries, for a reader.
    pub(super) fn use_copies(&mut self) -> Result<(), StateError> {
        let mut copies = self.copies()?;
        for (index, entry) in (0..).zip(&mut self.manifest.entries) {
            if let Some(copy) = copies.remove(&index) {
                *entry = copy;
            }
        }
        Ok(())
    }

    /// The entries in blobs that have no copy among these.
    pub(super) fn blobs_without(&self, copies: &Copies) -> impl Iterator<Item = (u32, &ManifestEntry)> {
        (0..)
            .zip(&self.manifest.entries)
            .filter(|(index, entry)| entry.blob().is_some() && !copies.contains_key(index))
    }
}
