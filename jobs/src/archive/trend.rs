//! Decides from the sizes of a group when a new base should replace the archive's entries.
//!
//! Such a base waits for the end of a mass delete, because it would copy objects that are about to be deleted, and keep them
//! for a window.

use ashlar_catalog::archive::{Archive, Sizes};
use std::time::Duration;

/// A new base begins when the entries since the last one weigh so many times as much as that base and as the estimated
/// tables, and at least the minimum. Tables that only grow get none, because it would repeat the entries.
const BASE_AFTER_FACTOR: u64 = 2;
const BASE_AFTER_MIN: u64 = 256 << 10;
/// It also begins when the last base and its entries are so many times the estimated tables, which deletes have halved.
const SHRUNK_FACTOR: u64 = 6;
/// A restore keeps the name of every object in memory. A new base begins when so many follow the last one.
const OBJECTS_MAX: u64 = 100_000;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// Deletes delay a base only if they would empty the tables within so many samples: about three hours.
const SAMPLES_TO_EMPTY_MAX: u64 = 1000;

#[derive(Default)]
pub(super) struct Trend {
    /// The drives are short of space, which only a new base frees. So it does not wait.
    pub(super) is_pressed: bool,
    last: Option<Sample>,
    /// The largest tables since a base was begun because they had shrunk. `None`: this leader has begun no such base.
    peak: Option<u64>,
}

#[derive(Clone, Copy)]
struct Sample {
    /// By the monotonic clock.
    at: Duration,
    applied: u64,
    tables: u64,
    weight: u64,
    /// Since the previous sample, the tables have lost more bytes than the archive has gained. So the entries that a delay
    /// adds to a restore weigh less than the tables did.
    is_shrinking: bool,
}

impl Trend {
    /// Whether the next sample is due. `applied` is the group's last entry.
    pub(super) fn is_due(&self, now: Duration, applied: u64) -> bool {
        self.last.is_none_or(|last| {
            now >= last.at + SAMPLE_INTERVAL && (applied != last.applied || last.is_shrinking)
        })
    }

    /// Takes a sample. Returns whether deletes have made a new base much smaller than the archive. Their own entries weigh little.
    pub(super) fn has_shrunk(&mut self, at: Duration, applied: u64, archive: &Archive, tables: u64) -> bool {
        let weight = archive.weight;
        let is_shrinking = !self.is_pressed
            && self.last.is_some_and(|last| {
                let gained = weight.saturating_sub(last.weight);
                last.tables.saturating_sub(tables) > gained.max(tables / SAMPLES_TO_EMPTY_MAX)
            });
        self.last = Some(Sample { at, applied, tables, weight, is_shrinking });
        let base = archive.position.map_or(0, |position| position.base.bytes);
        let has_shrunk = !is_shrinking
            && is_oversized(Sizes { tables, archive: base + weight })
            && self.peak.is_none_or(|peak| tables < peak / 2);
        self.peak = if has_shrunk { Some(tables) } else { self.peak.map(|peak| peak.max(tables)) };
        has_shrunk
    }

    /// Whether the archive has no base, or too many entries since the last one.
    pub(super) fn needs_base(&self, archive: &Archive, sizes: Sizes) -> bool {
        let base = archive.position.map(|position| position.base).filter(|base| base.index >= archive.start);
        let Some(base) = base else { return true };
        let limit = BASE_AFTER_MIN.max(BASE_AFTER_FACTOR * base.bytes.max(sizes.tables));
        archive.weight > limit && !self.last.is_some_and(|last| last.is_shrinking)
            || archive.objects >= OBJECTS_MAX
    }
}

/// Whether a new base would be much smaller than the archive.
pub(super) fn is_oversized(sizes: Sizes) -> bool {
    sizes.archive > BASE_AFTER_MIN + SHRUNK_FACTOR * sizes.tables
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_catalog::archive::{Base, Position};

    const MIB: u64 = 1 << 20;

    fn archive(base_bytes: u64, weight: u64, objects: u64) -> Archive {
        let base = Base { bytes: base_bytes, ..Base::default() };
        Archive {
            position: Some(Position { base, ..Position::default() }),
            weight,
            objects,
            ..Archive::default()
        }
    }

    #[test]
    fn a_base_follows_overwrites_or_many_objects_but_not_growth() {
        let needs = |weight, objects, tables| {
            Trend::default().needs_base(&archive(MIB, weight, objects), Sizes { tables, archive: 0 })
        };
        assert!(!needs(1000 * MIB, 500, 900 * MIB));
        assert!(needs(1000 * MIB, 500, 400 * MIB));
        assert!(needs(1000 * MIB, 100_000, 900 * MIB));
        assert!(!needs(MIB, 1, 0) && needs(3 * MIB, 2, 0));
    }

    /// The MiB of each base, while tables that have only grown lose `deleted` MiB in each interval until `left` remain, and
    /// `added` KiB of entries arrive. After that the group is idle.
    fn bases(deleted: u64, left: u64, added: u64) -> Vec<u64> {
        bases_of(Trend::default(), deleted, left, added)
    }

    fn bases_of(mut trend: Trend, deleted: u64, left: u64, added: u64) -> Vec<u64> {
        let (mut bases, mut tables, mut applied) = (Vec::new(), 10_000, 0);
        let mut current = archive(0, tables * MIB, 0);
        for now in (0..20_000).map(|number| SAMPLE_INTERVAL * number) {
            let has_shrunk =
                trend.is_due(now, applied) && trend.has_shrunk(now, applied, &current, tables * MIB);
            if has_shrunk || trend.needs_base(&current, Sizes { tables: tables * MIB, archive: 0 }) {
                bases.push(tables);
                current = archive(tables * MIB, 0, 0);
            }
            if tables > left {
                (tables, applied) = (tables - deleted, applied + 1);
                current.weight += added << 10;
            }
        }
        bases
    }

    #[test]
    fn a_mass_delete_gets_one_base_at_its_end() {
        assert_eq!(bases(100, 0, 1024), [0]);
        assert_eq!(bases(100, 3000, 1024), [3000]);
        assert_eq!(bases(100, 6000, 1024), [0; 0]);
    }

    #[test]
    fn no_base_waits_on_full_drives() {
        assert_eq!(bases_of(Trend { is_pressed: true, ..Trend::default() }, 100, 3000, 1024), [5000]);
    }

    #[test]
    fn slow_deletes_and_deletes_beside_many_overwrites_delay_no_base() {
        assert_eq!(bases(1, 3000, 16), [5038]);
        assert_eq!(bases(100, 3000, 200 * 1024)[0], 7400);
    }
}
