//! Blobs that a version has beside those of its manifest, with the same bytes. `transfers` makes and ends them.

use super::StateError;
use crate::{
    encoding::{decode, encode},
    tables::record::ManifestRecord,
};
use ashlar_kv::Table;
use ashlar_types::{ManifestEntry, Timestamp};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;

/// Tags of the fields of a [`ManifestRecord`] with its [`Copies`].
const RESTORED: u32 = 1;
const FORMER: u32 = 2;

#[derive(Default)]
pub(super) struct Copies {
    /// Copies out of an archive, by the index of their entry.
    pub(super) restored: BTreeMap<u32, ManifestEntry>,
    /// Entries that a transition has replaced, and when. Backups of the metadata from before that name them.
    pub(super) former: Vec<(Timestamp, ManifestEntry)>,
}

impl Copies {
    pub(super) fn entries_mut(&mut self) -> impl Iterator<Item = &mut ManifestEntry> {
        self.restored.values_mut().chain(self.former.iter_mut().map(|(_, entry)| entry))
    }

    pub(super) fn into_entries(self) -> impl Iterator<Item = ManifestEntry> {
        self.restored.into_values().chain(self.former.into_iter().map(|(_, entry)| entry))
    }
}

impl ManifestRecord {
    pub(super) fn copies(&self) -> Result<Copies, StateError> {
        Ok(Copies { restored: self.field(RESTORED)?, former: self.field(FORMER)? })
    }

    pub(super) fn field<T: Default + DeserializeOwned>(&self, tag: u32) -> Result<T, StateError> {
        let field = self.kept.get(tag).map(decode).transpose();
        Ok(field.map_err(|source| StateError::Row { table: Table::Manifest, source })?.unwrap_or_default())
    }

    pub(super) fn set_copies(&mut self, Copies { restored, former }: &Copies) {
        if restored.is_empty() {
            self.kept.remove(RESTORED);
        } else {
            self.kept.put(RESTORED, encode(restored));
        }
        if former.is_empty() {
            self.kept.remove(FORMER);
        } else {
            self.kept.put(FORMER, encode(former));
        }
    }

    /// Puts the restored copies in the place of their entries, for a reader.
    pub(super) fn use_copies(&mut self) -> Result<(), StateError> {
        let mut copies = self.copies()?.restored;
        for (index, entry) in (0..).zip(&mut self.manifest.entries) {
            if let Some(copy) = copies.remove(&index) {
                *entry = copy;
            }
        }
        Ok(())
    }

    /// The entries in blobs that have no restored copy among these.
    pub(super) fn blobs_without(&self, copies: &Copies) -> impl Iterator<Item = (u32, &ManifestEntry)> {
        (0..)
            .zip(&self.manifest.entries)
            .filter(|(index, entry)| entry.blob().is_some() && !copies.restored.contains_key(index))
    }
}
