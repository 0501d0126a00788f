//! Block devices as sysfs describes them: size, sectors, cache, and what they are made of.
//!
//! The meaning of the entries is in the kernel's `Documentation/ABI/stable/sysfs-block`; of `cache_type`, in
//! `Documentation/scsi/sd-parameters.rst`.

use super::{System, mounts::Mount, names};
use serde::{Deserialize, Serialize};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// Unit of `size`, whatever the device's sectors are.
const SECTOR_BYTES: u64 = 512;
/// Devices below a RAID of volumes of RAIDs; a loop in sysfs must not be one here.
const DEPTH_MAX: u8 = 8;
/// Vendors of disks that a hypervisor makes up.
const VIRTUAL_VENDORS: [&str; 5] = ["QEMU", "VBOX", "VMware", "Msft", "Virtual"];

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    /// Such as `sda`; of a partition, the whole disk's.
    pub name: String,
    /// The model, or what a mapped device or RAID is called.
    pub model: Option<String>,
    pub kind: Kind,
    /// Of the partition, where it is one.
    pub size_bytes: Option<u64>,
    pub rotational: Option<bool>,
    pub logical_sector_bytes: Option<u64>,
    pub physical_sector_bytes: Option<u64>,
    /// How far the first byte is from the start of a physical sector.
    pub misaligned_bytes: Option<u64>,
    /// What the kernel takes the device's cache for: it sends flushes to a write-back cache only.
    pub kernel_cache: Option<Cache>,
    /// What the device said of its cache, where the driver tells.
    pub device_cache: Option<Cache>,
    /// The devices underlying a RAID or a mapped device.
    pub parts: Vec<Device>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    #[default]
    Disk,
    /// Of a hypervisor: what it does to a flush is the host's choice.
    VirtualDisk,
    /// A file of another file system.
    Loop,
    Memory,
    Raid,
    Mapped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cache {
    /// Loses what was not flushed.
    WriteBack,
    WriteThrough,
}

impl Device {
    /// The lowest-level devices: this one, or those underlying it.
    pub fn disks(&self) -> Vec<&Device> {
        if self.parts.is_empty() { vec![self] } else { self.parts.iter().flat_map(Device::disks).collect() }
    }
}

impl System {
    /// The device of a file system; `None` where it has none, as in memory or on the network.
    pub fn device_of(&self, mount: &Mount) -> Option<Device> {
        let by_number = self.path("/sys/dev/block").join(&mount.device);
        let dir = fs::canonicalize(by_number).ok().or_else(|| self.device_named(&mount.source))?;
        Some(self.device(&dir, DEPTH_MAX))
    }

    /// Btrfs and others mount under a number of their own, and only the path names the device.
    fn device_named(&self, source: &str) -> Option<PathBuf> {
        let name = source.strip_prefix("/dev/")?;
        let class = self.path("/sys/class/block");
        if let Some(mapped) = name.strip_prefix("mapper/") {
            let is_it = |dir: &PathBuf| read(&dir.join("dm/name")).is_some_and(|name| name == mapped);
            return names(&class)
                .iter()
                .filter_map(|name| fs::canonicalize(class.join(name)).ok())
                .find(is_it);
        }
        fs::canonicalize(class.join(name)).ok()
    }

    fn device(&self, dir: &Path, depth: u8) -> Device {
        let disk = if dir.join("partition").exists() { dir.parent().unwrap_or(dir) } else { dir };
        let name = disk.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let slaves = disk.join("slaves");
        let below = names(&slaves).into_iter().filter(|_| depth > 0);
        let parts: Vec<Device> = below
            .filter_map(|part| Some(self.device(&fs::canonicalize(slaves.join(part)).ok()?, depth - 1)))
            .collect();
        let model = model(disk);
        Device {
            kind: kind(disk, &name, model.as_deref()),
            name,
            model,
            size_bytes: number(&dir.join("size")).map(|sectors| sectors.saturating_mul(SECTOR_BYTES)),
            rotational: number(&disk.join("queue/rotational")).map(|rotational| rotational != 0),
            logical_sector_bytes: number(&disk.join("queue/logical_block_size")),
            physical_sector_bytes: number(&disk.join("queue/physical_block_size")),
            misaligned_bytes: number(&dir.join("alignment_offset")),
            kernel_cache: read(&disk.join("queue/write_cache")).as_deref().and_then(cache),
            device_cache: device_cache(disk),
            parts,
        }
    }
}

fn read(path: &Path) -> Option<String> {
    Some(fs::read_to_string(path).ok()?.trim().to_owned()).filter(|text| !text.is_empty())
}

fn number(path: &Path) -> Option<u64> {
    read(path)?.parse().ok()
}

fn model(disk: &Path) -> Option<String> {
    let vendor =
        read(&disk.join("device/vendor")).filter(|vendor| VIRTUAL_VENDORS.contains(&vendor.as_str()));
    let model = ["device/model", "dm/name", "md/level", "loop/backing_file"].into_iter();
    let model = model.filter_map(|name| read(&disk.join(name))).next()?;
    Some(vendor.into_iter().chain([model]).collect::<Vec<_>>().join(" "))
}

fn kind(disk: &Path, name: &str, model: Option<&str>) -> Kind {
    let of_hypervisor = |part: std::path::Component<'_>| {
        let part = part.as_os_str().to_string_lossy();
        part.starts_with("virtio") || part.starts_with("vbd-")
    };
    if disk.join("dm").exists() {
        Kind::Mapped
    } else if disk.join("md").exists() {
        Kind::Raid
    } else if name.starts_with("loop") {
        Kind::Loop
    } else if name.starts_with("zram") || name.starts_with("ram") {
        Kind::Memory
    } else if disk.components().any(of_hypervisor)
        || model.is_some_and(|model| VIRTUAL_VENDORS.iter().any(|vendor| model.starts_with(vendor)))
    {
        Kind::VirtualDisk
    } else {
        Kind::Disk
    }
}

fn cache(text: &str) -> Option<Cache> {
    match text {
        "write through" | "none" => Some(Cache::WriteThrough),
        text if text.starts_with("write back") => Some(Cache::WriteBack),
        _ => None,
    }
}

/// `sd` has it below the SCSI device, virtio at the disk. NVMe does not tell.
fn device_cache(disk: &Path) -> Option<Cache> {
    let scsi = disk.join("device/scsi_disk");
    let scsi = names(&scsi).into_iter().map(|address| scsi.join(address).join("cache_type"));
    scsi.chain([disk.join("cache_type")]).find_map(|path| cache(&read(&path)?))
}

#[cfg(test)]
mod tests;
