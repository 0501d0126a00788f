//! What a cluster of a given size holds, needs and takes to rebuild. Pure arithmetic on the costs that
//! `docs/scaling.md` lists with their sources.

use serde::Serialize;

const GIB: f64 = 1024.0 * 1024.0 * 1024.0;
/// Drives take no shards beyond this share of their size.
const WATERMARK: f64 = 0.95;
const CHUNK_BYTES: f64 = 64.0 * 1024.0 * 1024.0;
/// Objects up to this size are stored in the metadata.
const INLINE_BYTES: f64 = 16.0 * 1024.0;
/// On the drive besides a shard's payload: its record, its index rows twice, and room to merge them.
const SHARD_OVERHEAD_BYTES: f64 = 550.0;
/// The upper bound, which holds after many deletes too.
const INDEX_MEMORY_BYTES: f64 = 4.0;
/// Metadata of an object, and of each of its chunks after the first.
const OBJECT_METADATA_BYTES: f64 = 522.0;
const CHUNK_METADATA_BYTES: f64 = 150.0;
/// A metadata disk also holds compactions and a snapshot that is being installed.
const METADATA_HEADROOM: f64 = 2.5;
/// The metadata archive at its largest: a base, entries of twice its size, and the next base.
const ARCHIVE_FACTOR: f64 = 4.0;
/// The filters of the metadata tables, which every write reads.
const OBJECT_FILTER_BYTES: f64 = 5.0;
/// The default of a machine with 16 GiB: enough for some hundred concurrent uploads.
const MEMORY_LIMIT_BYTES: f64 = 4.0 * GIB;
const SYSTEM_BYTES: f64 = GIB;
/// What one node rebuilt with two cores; and small shards, which also bounds what one metadata group records.
const REBUILD_BYTES_PER_SECOND: f64 = 600.0 * 1024.0 * 1024.0;
const REBUILD_SHARDS_PER_SECOND: f64 = 5000.0;
/// Placement group slots of a drive, so the most nodes that receive its shards.
const SLOTS_PER_DRIVE: f64 = 100.0;
/// The share of its time that a rebuild keeps beside busy clients, with `background normal`.
const BUSY_SHARE: f64 = 0.08;

/// All numbers are at least 1, except `m`.
#[derive(Clone, Copy, Debug)]
pub struct Cluster {
    pub nodes: u32,
    pub drives_per_node: u32,
    pub drive_bytes: u64,
    pub k: u8,
    pub m: u8,
    /// Of each metadata group.
    pub voters: u32,
    /// The metadata groups that have objects.
    pub groups: u32,
    /// `None`: as many as fill the drives.
    pub objects: Option<u64>,
    pub object_bytes: u64,
    pub network_bits_per_second: u64,
}

/// Figures for a node are those of the one that needs the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Plan {
    pub raw_bytes: u64,
    /// Of objects of this size.
    pub usable_bytes: u64,
    pub objects: u64,
    /// Of the usable capacity; above 100 they do not fit.
    pub fill_percent: u64,
    pub shards_per_node: u64,
    pub index_memory_bytes: u64,
    pub metadata_memory_bytes: u64,
    pub memory_limit_bytes: u64,
    /// The three above, and the system.
    pub node_memory_bytes: u64,
    pub node_metadata_disk_bytes: u64,
    /// The size of the metadata archive on the drives, with parity, without the changes of its window.
    pub archive_bytes: u64,
    /// `None` if no parity or no other drive or node is left.
    pub drive_rebuild: Option<Rebuild>,
    pub node_rebuild: Option<Rebuild>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Rebuild {
    pub idle_seconds: u64,
    pub busy_seconds: u64,
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
fn whole(number: f64) -> u64 {
    number.round() as u64
}

impl Cluster {
    /// Whether its objects are stored in the metadata, and have no shards.
    pub fn is_inline(&self) -> bool {
        self.object_bytes as f64 <= INLINE_BYTES
    }

    /// Of one replica of all objects.
    pub fn metadata_bytes(&self) -> u64 {
        whole(Self { groups: 1, ..*self }.plan().node_metadata_disk_bytes as f64 / METADATA_HEADROOM)
    }

    pub fn plan(&self) -> Plan {
        let (nodes, drives) = (f64::from(self.nodes), f64::from(self.drives_per_node));
        let (k, slots, size) =
            (f64::from(self.k), f64::from(self.k) + f64::from(self.m), self.object_bytes as f64);
        let raw = nodes * drives * self.drive_bytes as f64;
        let chunks = (size / CHUNK_BYTES).ceil();
        let (shards_each, inline_each) = if self.is_inline() { (0.0, size) } else { (chunks * slots, 0.0) };
        let metadata = OBJECT_METADATA_BYTES + (chunks - 1.0) * CHUNK_METADATA_BYTES + inline_each;
        let archive_each = metadata * ARCHIVE_FACTOR * slots / k;
        let each = (size - inline_each) * slots / k + shards_each * SHARD_OVERHEAD_BYTES + archive_each;
        let capacity = raw * WATERMARK / each;
        let objects = self.objects.map_or(capacity.floor(), |objects| objects as f64);
        let fill = objects / capacity;
        let shards = objects * shards_each / nodes;
        let groups = f64::from(self.groups);
        let own_objects = objects / groups * (groups * f64::from(self.voters) / nodes).ceil();
        let (index, filters) = (shards * INDEX_MEMORY_BYTES, own_objects * OBJECT_FILTER_BYTES);
        // The receiver of a shard reads k others.
        let rate = REBUILD_BYTES_PER_SECOND.min(self.network_bits_per_second as f64 / 8.0 / k);
        let rebuild = |lost_drives: f64, nodes_left: f64| {
            let (lost, workers) =
                (shards / drives * lost_drives, nodes_left.min(SLOTS_PER_DRIVE * lost_drives));
            let by_bytes = lost * size / chunks / k / (workers * rate);
            let seconds = by_bytes.max(lost / (workers.min(groups) * REBUILD_SHARDS_PER_SECOND));
            (self.m > 0 && nodes * drives - lost_drives >= slots)
                .then(|| Rebuild { idle_seconds: whole(seconds), busy_seconds: whole(seconds / BUSY_SHARE) })
        };
        Plan {
            raw_bytes: whole(raw),
            usable_bytes: whole(capacity * size),
            objects: whole(objects),
            fill_percent: whole((fill * 100.0).ceil()),
            shards_per_node: whole(shards),
            index_memory_bytes: whole(index),
            metadata_memory_bytes: whole(filters),
            memory_limit_bytes: whole(MEMORY_LIMIT_BYTES),
            node_memory_bytes: whole(index + filters + MEMORY_LIMIT_BYTES + SYSTEM_BYTES),
            node_metadata_disk_bytes: whole(own_objects * metadata * METADATA_HEADROOM),
            archive_bytes: whole(objects * archive_each),
            drive_rebuild: rebuild(1.0, nodes),
            node_rebuild: rebuild(drives, nodes - 1.0)
                .filter(|_| (slots / nodes).ceil() <= f64::from(self.m)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TB: u64 = 1_000_000_000_000;
    const LARGE: Cluster = Cluster {
        nodes: 100,
        drives_per_node: 24,
        drive_bytes: 30 * TB,
        k: 8,
        m: 4,
        voters: 7,
        groups: 100,
        objects: None,
        object_bytes: 1 << 20,
        network_bits_per_second: 25_000_000_000,
    };

    #[test]
    fn full_drives_of_one_mebibyte_objects() {
        let plan = LARGE.plan();
        assert_eq!((plan.raw_bytes / TB, plan.usable_bytes / TB, plan.fill_percent), (72_000, 45_319, 100));
        assert_eq!((plan.shards_per_node / 1_000_000, plan.index_memory_bytes >> 30), (5186, 19));
        assert_eq!(plan.node_metadata_disk_bytes / 1_000_000_000, 3948);
        // 28.4 TB through 100 ports of 25 Gbit/s, eight bytes for each.
        assert_eq!(plan.drive_rebuild, Some(Rebuild { idle_seconds: 725, busy_seconds: 9064 }));
    }

    #[test]
    fn one_bucket_is_on_each_of_its_voters_whole_and_bounds_the_rebuild() {
        let plan = Cluster { groups: 1, objects: Some(1_000_000_000), ..LARGE }.plan();
        assert_eq!((plan.node_metadata_disk_bytes, plan.fill_percent), (1_305_000_000_000, 3));
        assert_eq!(plan.drive_rebuild.map(|rebuild| rebuild.idle_seconds), Some(1000));
    }

    #[test]
    fn small_objects_take_the_metadata_disk_and_their_archive() {
        let plan = Cluster { groups: 1, objects: Some(1_000_000), object_bytes: 8000, ..LARGE }.plan();
        assert_eq!(
            (plan.shards_per_node, plan.archive_bytes, plan.node_metadata_disk_bytes),
            (0, 51_132_000_000, 21_305_000_000)
        );
    }

    #[test]
    fn nothing_is_rebuilt_without_parity_or_another_place() {
        let one = Cluster { nodes: 1, voters: 1, ..LARGE }.plan();
        assert!(one.drive_rebuild.is_some() && one.node_rebuild.is_none());
        assert_eq!(Cluster { nodes: 12, drives_per_node: 1, ..LARGE }.plan().drive_rebuild, None);
        assert_eq!(Cluster { m: 0, ..LARGE }.plan().drive_rebuild, None);
    }
}
