//! The report of `ashlar drive inspect`, read from a drive's directory without a node.
//!
//! Decides what counts as damage and what as a harmless note, and words the advice for each.

use ashlar_runtime::Clock;
use ashlar_storage::{OfflineDrive, SegmentUse, VerifyProgress, VerifyReport};
use ashlar_types::ShardId;
use serde::Serialize;
use std::{path::Path, time::Duration};

/// The whole report, as `--json` prints it. Ids are text, lengths are bytes, times are microseconds.
#[derive(Clone, Debug, Serialize)]
pub struct Inspection {
    pub dir: String,
    pub cluster: String,
    pub drive: String,
    pub format_version: u32,
    pub segment_bytes: u64,
    /// The superblock's generation.
    pub generation: u64,
    /// The checkpoint in the superblock; 0 before the first.
    pub checkpoint: u64,
    pub recovery: Recovery,
    pub shards: u64,
    pub live_bytes: u64,
    pub dead_bytes: u64,
    /// Shards found damaged, now or at an earlier opening, and not yet repaired.
    pub damaged_shards: Vec<String>,
    pub segments: Vec<Segment>,
    /// `None` without `--verify`.
    pub verified: Option<Verified>,
    /// No damage was found.
    pub sound: bool,
    /// What is wrong, and what to do.
    pub damage: Vec<String>,
    /// Harmless findings.
    pub remarks: Vec<String>,
}

/// The result of replaying the log into the index.
#[derive(Clone, Debug, Serialize)]
#[allow(clippy::struct_excessive_bools, reason = "each is an independent finding in the JSON document")]
pub struct Recovery {
    pub took_us: u64,
    /// The checkpoint that the replay started from.
    pub checkpoint: Option<u64>,
    pub replayed_records: u64,
    pub replayed_bytes: u64,
    pub torn_tail: bool,
    pub damaged: Vec<Region>,
    pub lost: Vec<String>,
    pub rebuilt: bool,
    /// The index is unreadable or does not add up.
    pub inconsistent: bool,
    /// A part of the index was read from its second copy.
    pub damaged_index_copy: bool,
}

/// A region of a log segment that fails its checksums.
#[derive(Clone, Debug, Serialize)]
pub struct Region {
    pub segment: String,
    pub offset: u64,
    pub len: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Segment {
    /// As in its file's name.
    pub id: String,
    /// `log` or `extents`.
    pub kind: &'static str,
    /// `spare`, `open`, `sealed` or `junk`.
    #[serde(rename = "use")]
    pub using: &'static str,
    pub written_bytes: u64,
    pub live_bytes: u64,
    pub dead_bytes: u64,
    /// Space that the file uses on the device.
    pub allocated_bytes: u64,
}

/// The result of verifying every live unit.
#[derive(Clone, Debug, Serialize)]
pub struct Verified {
    pub took_us: u64,
    pub shards: u64,
    pub units: u64,
    pub bytes: u64,
    pub corrupt: Vec<Corrupt>,
    /// Shards for which the device returned an I/O error.
    pub unreadable: Vec<String>,
}

/// A unit that fails its checksum. With unit 0 and no key, the shard's header may be the damaged part.
#[derive(Clone, Debug, Serialize)]
pub struct Corrupt {
    pub shard: String,
    pub unit: u32,
    /// The object's bucket and key, if the shard's header is readable.
    pub bucket: Option<u64>,
    pub key: Option<String>,
}

/// Totals for the segments of one kind and use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub count: u64,
    pub written_bytes: u64,
    pub live_bytes: u64,
    pub dead_bytes: u64,
    pub allocated_bytes: u64,
}

impl Inspection {
    /// Reports what opening the drive found. Reads no shard data.
    pub fn of(drive: &OfflineDrive, dir: &Path) -> Self {
        let (superblock, usage) = (drive.superblock(), drive.usage());
        let segments = drive.segments().into_iter().map(|segment| Segment {
            id: segment_name(segment.id),
            kind: segment.kind,
            using: match segment.using {
                SegmentUse::Spare => "spare",
                SegmentUse::Open => "open",
                SegmentUse::Sealed => "sealed",
                SegmentUse::Junk => "junk",
            },
            written_bytes: segment.written,
            live_bytes: segment.live,
            dead_bytes: segment.dead,
            allocated_bytes: segment.allocated,
        });
        let mut inspection = Self {
            dir: dir.display().to_string(),
            cluster: superblock.identity.cluster.to_string(),
            drive: superblock.identity.drive.to_string(),
            format_version: superblock.format_version,
            segment_bytes: superblock.segment_bytes,
            generation: superblock.generation,
            checkpoint: superblock.checkpoint,
            recovery: Recovery::of(drive),
            shards: usage.shards,
            live_bytes: usage.live,
            dead_bytes: usage.dead,
            damaged_shards: drive.damaged().iter().map(ShardId::to_string).collect(),
            segments: segments.collect(),
            verified: None,
            sound: true,
            damage: Vec::new(),
            remarks: Vec::new(),
        };
        inspection.judge();
        inspection
    }

    /// Reads every live unit as well. Blocks for as long as the device takes to read them.
    pub fn verify(
        &mut self,
        drive: &OfflineDrive,
        clock: &dyn Clock,
        progress: &mut dyn FnMut(VerifyProgress),
    ) {
        let began = clock.monotonic();
        let report = drive.verify(progress);
        let took = clock.monotonic().saturating_sub(began);
        self.verified = Some(Verified::of(drive, report, took));
        self.judge();
    }

    /// Segments by kind and use, in the order of a segment's life.
    pub fn tallies(&self) -> Vec<(&'static str, &'static str, Tally)> {
        let mut tallies: Vec<(&'static str, &'static str, Tally)> = Vec::new();
        for kind in ["log", "extents"] {
            for using in ["spare", "open", "sealed", "junk"] {
                let mut tally = Tally::default();
                for segment in self.segments.iter().filter(|it| it.kind == kind && it.using == using) {
                    tally.count += 1;
                    tally.written_bytes += segment.written_bytes;
                    tally.live_bytes += segment.live_bytes;
                    tally.dead_bytes += segment.dead_bytes;
                    tally.allocated_bytes += segment.allocated_bytes;
                }
                if tally.count > 0 {
                    tallies.push((kind, using, tally));
                }
            }
        }
        tallies
    }

    fn judge(&mut self) {
        self.damage = self.find_damage();
        self.remarks = self.find_remarks();
        self.sound = self.damage.is_empty();
    }

    fn find_damage(&self) -> Vec<String> {
        let mut damage = Vec::new();
        let recovery = &self.recovery;
        if recovery.inconsistent {
            damage.push(
                "the shard index is unusable, so shards cannot be listed or verified. Delete the files in \
                 `index/` to rebuild it from the log, or replace the drive"
                    .into(),
            );
        } else if recovery.damaged_index_copy {
            damage.push(
                "one of the two copies of a part of the shard index is damaged. Nothing is lost, and the node \
                 rewrites the file; check the device"
                    .into(),
            );
        }
        if recovery.rebuilt {
            damage.push(
                "all index checkpoints are damaged, so the index was rebuilt from the whole log. No live \
                 data was lost, but shards that were deleted long ago may be listed again; check the \
                 device"
                    .into(),
            );
        } else if recovery.checkpoint.unwrap_or(0) < self.checkpoint {
            damage.push(format!(
                "checkpoint {} of the index is damaged; the index was recovered from an older one and the \
                 log. The next checkpoint will replace it; check the device",
                self.checkpoint
            ));
        }
        if !recovery.damaged.is_empty() {
            let bytes: u64 = recovery.damaged.iter().map(|region| region.len).sum();
            damage.push(format!(
                "{bytes} bytes in the middle of the log are damaged, in {}. Shards and deletes written \
                 there are lost on this drive; check the device",
                count(recovery.damaged.len(), "place")
            ));
        }
        if !self.damaged_shards.is_empty() {
            damage.push(format!(
                "{} lost on this drive after being acknowledged. Reads use the other drives of the \
                 placement group; replace the drive if the device reports errors",
                count(self.damaged_shards.len(), "shard")
            ));
        }
        let Some(verified) = &self.verified else { return damage };
        if !verified.corrupt.is_empty() {
            damage.push(format!(
                "{} with checksum errors (bit rot). Reads use other drives; `ashlar explain` shows how \
                 many more failures the objects survive. Replace the drive if the device reports errors",
                count(verified.corrupt.len(), "shard")
            ));
        }
        if !verified.unreadable.is_empty() {
            damage.push(format!(
                "{} unreadable because of I/O errors. Replace the drive; until then, reads use other drives",
                count(verified.unreadable.len(), "shard")
            ));
        }
        damage
    }

    fn find_remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if self.recovery.torn_tail {
            remarks.push(
                "the log ends with an incomplete write that was never acknowledged; the next write will \
                 replace it"
                    .into(),
            );
        }
        let junk = self.segments.iter().filter(|segment| segment.using == "junk").count();
        if junk > 0 {
            remarks.push(format!(
                "{} left over from an interrupted segment allocation; the node cleans this up when it \
                 opens the drive",
                count(junk, "file")
            ));
        }
        remarks
    }
}

impl Recovery {
    fn of(drive: &OfflineDrive) -> Self {
        let report = drive.recovery();
        let region = |region: &ashlar_storage::DamagedRegion| Region {
            segment: segment_name(region.segment),
            offset: region.offset,
            len: region.len,
        };
        Self {
            took_us: micros(report.took),
            checkpoint: report.checkpoint,
            replayed_records: report.replayed_records,
            replayed_bytes: report.replayed_bytes,
            torn_tail: report.torn_tail,
            damaged: report.damaged.iter().map(region).collect(),
            lost: report.lost.iter().map(ShardId::to_string).collect(),
            rebuilt: report.rebuilt,
            inconsistent: report.inconsistent,
            damaged_index_copy: drive.has_damaged_index_copy(),
        }
    }
}

impl Verified {
    fn of(drive: &OfflineDrive, report: VerifyReport, took: Duration) -> Self {
        let corrupt = |corrupt: &ashlar_storage::CorruptUnit| {
            // If the header is damaged, only the shard's id is known.
            let meta = drive.stat(corrupt.shard).ok().flatten().map(|stat| stat.meta);
            Corrupt {
                shard: corrupt.shard.to_string(),
                unit: corrupt.unit,
                bucket: meta.as_ref().map(|meta| meta.bucket.0),
                key: meta.map(|meta| meta.key.to_string()),
            }
        };
        Self {
            took_us: micros(took),
            shards: report.shards,
            units: report.units,
            bytes: report.bytes,
            corrupt: report.corrupt.iter().map(corrupt).collect(),
            unreadable: report.unreadable.iter().map(ShardId::to_string).collect(),
        }
    }
}

fn segment_name(id: u64) -> String {
    format!("{id:016x}")
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// "1 shard", "2 shards".
fn count(n: usize, of: &str) -> String {
    format!("{n} {of}{}", if n == 1 { "" } else { "s" })
}
