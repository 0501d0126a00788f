//! After everything: a slot that a version shows to be missing, or whose writer found it crowded, has a row that asks for
//! its repair.

use super::{TestBucket, caller::Caller};
use ashlar_catalog::{
    ask,
    query::{ContentWanted, VersionAnswer},
};
use ashlar_types::{BlobId, GroupId, ListEntry, SlotIndex, VersionQuery};
use std::collections::BTreeSet;

const PAGE: u32 = 1000;

/// Slots by blob; every blob of the workload has one chunk.
type Missing = BTreeSet<(BlobId, SlotIndex)>;

impl Caller {
    /// `None`: the group gave no answer.
    pub(super) async fn missing_without_repair(&self, bucket: &TestBucket) -> Option<Vec<String>> {
        let asked_for = self.repairs(bucket.info.group).await?;
        let missing = self.missing(bucket).await?;
        Some(
            missing
                .difference(&asked_for)
                .map(|slot| format!("{slot:?} is missing or crowded, and nobody is to repair it"))
                .collect(),
        )
    }

    async fn repairs(&self, group: GroupId) -> Option<Missing> {
        let (mut found, mut after) = (Missing::new(), None);
        loop {
            let rows = self.ask(group, ask::Repairs { after, limit: PAGE }).await?;
            found.extend(rows.iter().map(|row| (row.slot.chunk.blob, row.slot.slot)));
            match rows.last() {
                Some(last) => after = Some(last.slot),
                None => return Some(found),
            }
        }
    }

    async fn missing(&self, bucket: &TestBucket) -> Option<Missing> {
        let (group, id) = (bucket.info.group, bucket.info.id);
        let mut query = VersionQuery { max_entries: PAGE, ..VersionQuery::default() };
        let mut found = Missing::new();
        loop {
            let versions = ask::Versions { bucket: id, query: query.clone() };
            let page = self.ask(group, versions).await?;
            for entry in page.entries {
                let ListEntry::Object(info) = entry else { continue };
                if info.delete_marker {
                    continue;
                }
                let version = ask::Version {
                    bucket: id,
                    key: info.key.clone(),
                    version: Some(info.version_id),
                    content: ContentWanted::Yes,
                };
                let answer = self.ask(group, version).await?;
                let VersionAnswer::Found { content: Some(content), .. } = *answer else { return None };
                for blob in content.manifest.blobs() {
                    let slots = blob.chunks.iter().flat_map(|chunk| chunk.slots.iter().zip(0..));
                    let slots = slots.map(|(drive, slot)| (drive, SlotIndex(slot)));
                    let wanted = slots.filter(|(drive, slot)| {
                        drive.is_none() || self.shared.upkeep.is_crowded(blob.id, *slot)
                    });
                    found.extend(wanted.map(|(_, slot)| (blob.id, slot)));
                }
            }
            match page.next {
                Some((key, version)) => (query.key_after, query.version_after) = (key, version),
                None => return Some(found),
            }
        }
    }
}
