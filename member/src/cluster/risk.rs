//! Counts the objects that the removal of drives would lose: those that are unreadable without them.

use crate::{
    census::{Affected, Census, Position, Wanted},
    member::Member,
};
use ashlar_catalog::{Ask, ask, command::Walk};
use ashlar_datapath::CensusAt;
use ashlar_placement::Exposure;
use ashlar_types::{DriveId, GroupId, ObjectError, ShardOwner};
use std::{collections::BTreeSet, time::Duration};

/// The time limit of the scan. The command line waits for it, and its pause of slices is not renewed.
const SCAN_MAX: Duration = Duration::from_secs(15);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Risk {
    pub objects: u64,
    /// Versions whose old copies would be lost, which earlier metadata backups need.
    pub old_copies: u64,
    /// Why more may be lost than these.
    pub unknown: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Loss {
    Object,
    OldCopy,
    MetadataArchive,
}

impl Loss {
    fn of(chunk: &Affected) -> Self {
        if chunk.is_old_copy() {
            Self::OldCopy
        } else if chunk.is_metadata_archive() {
            Self::MetadataArchive
        } else {
            Self::Object
        }
    }
}

impl Member {
    /// Objects that have a shard on these drives, which are absent, and too few on drives that are not.
    pub(super) async fn risk_of_removing(&self, drives: &[DriveId]) -> Risk {
        let mut owners = BTreeSet::new();
        let lease = self.router.begin_scan(None).await;
        let scanned = self.scan_for_risk(drives, &mut owners).await;
        let have_keys_stayed = self.router.end_scan(lease).await;
        let unknown = match scanned {
            Ok(true) if have_keys_stayed => None,
            // The counts of repair rows are all that a large cluster can be asked for in time.
            Ok(_) if owners.is_empty() && self.are_all_shards_counted_good(drives) => None,
            Ok(true) => Some("keys may have moved between metadata groups during the check".to_owned()),
            Ok(false) => Some(format!("not all objects could be checked within {} s", SCAN_MAX.as_secs())),
            Err(error) => Some(format!("not all objects could be checked: {error}")),
        };
        let count = |loss: Loss| owners.iter().filter(|(.., it)| *it == loss).count() as u64;
        let objects = count(Loss::Object);
        // A lost archive is written again automatically, but without the earlier states.
        let archive = (objects == 0 && count(Loss::MetadataArchive) > 0)
            .then(|| "the metadata archive on the drives would lose its earlier states".to_owned());
        Risk { objects, old_copies: count(Loss::OldCopy), unknown: unknown.or(archive) }
    }

    /// Returns whether the scan is complete.
    async fn scan_for_risk(
        &self,
        drives: &[DriveId],
        owners: &mut BTreeSet<(GroupId, ShardOwner, Loss)>,
    ) -> Result<bool, ObjectError> {
        let (map, end) = (self.map.borrow().clone(), self.env.clock.monotonic() + SCAN_MAX);
        let absent = self.health.absent_drives(&map);
        let census = Census { member: self, absent: absent.clone(), wanted: Wanted::Unreadable };
        let mut next = Position::after(&map, GroupId::SYSTEM);
        while let Some(mut from) = next {
            if self.env.clock.monotonic() >= end {
                return Ok(false);
            }
            // A rebuild has millions of rows, but their layouts rule most of them out at once.
            if from.at == CensusAt::BEGIN
                && self.health.exposure(from.group).is_some()
                && let Ok(Some(mut layouts)) = self.metadata.ask(from.group, ask::Layouts, SCAN_MAX).await
            {
                layouts
                    .retain(|(layout, _)| layout.drives.iter().flatten().any(|drive| drives.contains(drive)));
                let exposure = Exposure::of(&map, &layouts, absent.clone());
                if exposure.lost + exposure.unavailable == 0 {
                    from.at = CensusAt::Others(Walk::Begin);
                }
            }
            let page = census.page(from).await?;
            let needing =
                page.found.iter().filter(|chunk| chunk.absent.iter().any(|drive| drives.contains(drive)));
            // A chunk that is unreadable with all its drives back is lost already.
            let needing = needing.filter(|chunk| chunk.present + chunk.absent.len() >= chunk.chunk.needed);
            owners.extend(needing.map(|chunk| (from.group, chunk.object(), Loss::of(chunk))));
            next = page.next;
        }
        Ok(true)
    }

    /// Whether no other drive is absent, and no shard is missing, so that parity covers the drives if they are of one node.
    fn are_all_shards_counted_good(&self, drives: &[DriveId]) -> bool {
        let map = self.map.borrow().clone();
        let is_whole = |group: &GroupId| {
            self.health.work(*group).is_some_and(|work| {
                work.walked && work.missing_slots == 0 && (drives.len() == 1 || work.crowded_slots == 0)
            })
        };
        self.health.absent_drives(&map).iter().all(|drive| drives.contains(drive))
            && map.groups.keys().filter(|group| **group != GroupId::SYSTEM).all(is_whole)
            && map.pgs.values().all(|pg| {
                let lost = pg.slots.iter().filter(|slot| {
                    slot.current.into_iter().chain(slot.next).any(|drive| drives.contains(&drive))
                });
                map.profiles.get(&pg.profile).is_some_and(|profile| lost.count() <= usize::from(profile.m()))
            })
    }
}
