//! Re-striping: the versions with blobs in a closed profile, the old copies that re-encoding leaves, and the fence that
//! ends a profile. From feature level 5 on.
//!
//! The rows of `Reverse` are the queue. Every commit writes them, they name the profile through their placement group,
//! and they go only with their blob. So no write can land behind a walk unnoticed, and an empty index after the fence
//! proves that the profile is unused.

use super::{
    StateError,
    apply::{Applied, Apply},
    query::{Reader, rows_max},
    repair::{Named, named},
    transfers::Located,
};
use crate::{
    command::{Done, Refusal, Transfer, TransferKind, Walk},
    encoding::{decode, encode},
    query::{Holder, OldCopies, RestripePage, ReversePosition, ReverseRow},
    tables::{self, record::WorkRecord},
};
use ashlar_kv::Table;
use ashlar_placement::planted::{Plant, planted};
use ashlar_types::{Content, ManifestEntry, PgId, ProfileId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Tags of the fields of the [`WorkRecord`].
const FORMER: u32 = 3;
const REFUSED: u32 = 4;
/// The blobs of a version that are replaced within so many milliseconds share a release, which reads its whole manifest.
const RELEASE_STEP_MS: u64 = 10_000;

/// The lengths of former copies by profile, counted since the group first re-encoded a blob or received a former copy.
#[derive(Serialize, Deserialize)]
struct Former {
    since: Timestamp,
    bytes: BTreeMap<ProfileId, u64>,
}

impl WorkRecord {
    fn former(&self) -> Option<Former> {
        decode(self.kept.get(FORMER)?).ok()
    }

    pub(super) fn refused(&self) -> BTreeSet<ProfileId> {
        self.kept.get(REFUSED).and_then(|field| decode(field).ok()).unwrap_or_default()
    }
}

impl Apply<'_> {
    pub(super) fn refuse_profile(&mut self, profile: ProfileId) -> Applied {
        let work = self.work.as_mut().ok_or(Refusal::NotUnderstood)?;
        let mut refused = work.refused();
        refused.insert(profile);
        work.kept.put(REFUSED, encode(&refused));
        Ok(Done::Nothing)
    }

    pub(super) fn names_refused_profile(&self, content: &Content) -> bool {
        let refused = self.work.as_ref().map(WorkRecord::refused).unwrap_or_default();
        content.manifest.blobs().any(|blob| refused.contains(&blob.profile))
            && !planted(Plant::SealedProfileAccepted)
    }

    /// For a blob of the version that is re-encoded now.
    pub(super) fn queue_release(&mut self, transfer: &Transfer) {
        self.start_former_count();
        let due = Timestamp(self.now().0.checked_next_multiple_of(RELEASE_STEP_MS).unwrap_or(u64::MAX));
        self.queue_transfer(&Transfer { kind: TransferKind::Release, due, ..transfer.clone() });
    }

    /// Returns the time from which former copies are counted.
    pub(super) fn start_former_count(&mut self) -> Timestamp {
        let since = self.now();
        if let Some(work) = self.work.as_mut().filter(|work| !work.kept.has(FORMER)) {
            work.kept.put(FORMER, encode(&Former { since, bytes: BTreeMap::new() }));
        }
        self.work.as_ref().and_then(WorkRecord::former).map_or(since, |former| former.since)
    }

    /// Counts former copies that arrive with a slice. Their time decides whether their end is counted, so those that
    /// are older than this group's count get the time of its start.
    pub(super) fn take_former(&mut self, copies: &mut [(Timestamp, ManifestEntry)]) {
        let since = self.start_former_count();
        copies.iter_mut().for_each(|(replaced, _)| *replaced = since.max(*replaced));
        self.count_former(copies, u64::saturating_add);
    }

    /// For former copies that begin (`saturating_add`) or end (`saturating_sub`).
    pub(super) fn count_former(
        &mut self,
        copies: &[(Timestamp, ManifestEntry)],
        change: fn(u64, u64) -> u64,
    ) {
        let Some(work) = self.work.as_mut().filter(|_| !copies.is_empty()) else { return };
        let Some(mut former) = work.former() else { return };
        for blob in copies
            .iter()
            .filter(|(replaced, _)| *replaced >= former.since)
            .filter_map(|(_, entry)| entry.blob())
        {
            let sum = former.bytes.entry(blob.profile).or_default();
            *sum = change(*sum, blob.len);
        }
        former.bytes.retain(|_, sum| *sum > 0);
        work.kept.put(FORMER, encode(&former));
    }
}

impl Reader<'_> {
    pub(super) fn old_copies(&self) -> Result<OldCopies, StateError> {
        let work = self.work_record()?.unwrap_or_default();
        let first = self.transfers(TransferKind::Release, Timestamp(u64::MAX - 1), None, 1)?;
        Ok(OldCopies {
            former: work.former().map(|former| former.bytes).unwrap_or_default(),
            garbage: work.garbage_size().unwrap_or_default(),
            oldest: first.first().map(|row| row.due),
        })
    }

    /// Looks at `limit` chunks at most, and ends after the version with which the page reaches `bytes`.
    pub(super) fn restripes(
        &self,
        pgs: &[PgId],
        mut after: Option<ReversePosition>,
        (limit, mut bytes): (u32, u64),
    ) -> Result<RestripePage, StateError> {
        let (mut page, mut left, mut seen) =
            (RestripePage::default(), rows_max(limit).max(1), BTreeSet::new());
        for &pg in pgs {
            for row in self.reverse(pg, after.take(), u32::try_from(left).unwrap_or(limit))? {
                page.next = Walk::At { pg, after: Some(row.position) };
                match self.holder(&row)? {
                    Some((Holder::Version(_) | Holder::Hidden(_), Some(found)))
                        if seen.insert((row.bucket, row.key.clone(), found.record.sequence)) =>
                    {
                        let (sequence, size) = (found.record.sequence, found.object.size);
                        let (kind, due) = (TransferKind::Restripe, Timestamp(0));
                        page.versions.push(Transfer {
                            kind,
                            due,
                            bucket: row.bucket,
                            key: row.key,
                            sequence,
                        });
                        bytes = bytes.saturating_sub(size);
                    }
                    Some((Holder::Upload | Holder::RestoredCopy(_), _)) => page.temporary = Some(row),
                    Some((Holder::Version(_) | Holder::Hidden(_) | Holder::OldCopy, _)) | None => {}
                }
                left -= 1;
                if left == 0 || bytes == 0 {
                    return Ok(page);
                }
            }
        }
        Ok(RestripePage { next: Walk::Ended, ..page })
    }

    pub(super) fn holders(&self, rows: &[ReverseRow]) -> Result<Vec<Option<Holder>>, StateError> {
        rows.iter().map(|row| Ok(self.holder(row)?.map(|(holder, _)| holder))).collect()
    }

    /// With the version, if the holder names one.
    fn holder(
        &self,
        ReverseRow { position, bucket, key }: &ReverseRow,
    ) -> Result<Option<(Holder, Option<Located>)>, StateError> {
        let id = position.chunk.blob;
        let is_it = |entry: &ManifestEntry| entry.blob().is_some_and(|blob| blob.id == id);
        let holder = match named(self.kv, *bucket, key, position.owner, id)? {
            Some(Named::Version { page, .. }) if page.record.manifest.entries.iter().any(is_it) => {
                Holder::Version
            }
            Some(Named::Version { copies, .. }) if copies.restored.values().any(is_it) => {
                Holder::RestoredCopy
            }
            Some(Named::Version { copies, .. }) => {
                return Ok(copies
                    .former
                    .iter()
                    .any(|(_, entry)| is_it(entry))
                    .then_some((Holder::OldCopy, None)));
            }
            Some(Named::Part { .. }) => return Ok(Some((Holder::Upload, None))),
            None => return Ok(None),
        };
        let sequence = self.record(Table::Owners, &tables::owner(*bucket, key, position.owner))?;
        let found = Located::find(
            self.kv,
            *bucket,
            key,
            sequence.ok_or(StateError::MissingRow { table: Table::Owners })?,
        )?;
        Ok(found.map(|found| {
            let id = found.record.version_id;
            let is_hidden = found.is_hidden() && holder(id) == Holder::Version(id);
            (if is_hidden { Holder::Hidden(id) } else { holder(id) }, Some(found))
        }))
    }
}
