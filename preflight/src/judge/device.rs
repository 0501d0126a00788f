//! Devices: what they are, and whether a flush means that the data is safe.
//!
//! A block is durable when it is in flash or on a platter. No medium does that in no time, so a device that keeps a
//! volatile cache, as it says itself, and still answers faster than its medium can write, has either a cache that
//! outlives a power failure, or ignores flushes. Only its data sheet tells which.

use crate::{
    finding::{Check, Finding},
    flush::Flushes,
    judge::place::TESTED,
    place::{Flushing, Place, Role},
    system::{
        device::{Cache, Device, Kind},
        mounts::Mount,
    },
    units::{bytes, nanoseconds},
};

/// Half of what it takes to program a page of the fastest common flash, that with one bit in a cell: 200 to 300 µs, says
/// HP's "Differences between SLC, MLC and TLC NAND"; two and three bits take 600 µs and more. Measured SSDs agree: 10
/// to 60 µs with a protected cache, about 900 µs and more without
/// (<https://smalldatum.blogspot.com/2026/01/ssds-power-loss-protection-and-fsync.html>).
const FLASH_MIN_NS: u64 = 100_000;
/// A quarter of a turn of the fastest hard disks, which make 15,000 a minute: the next block is half a turn away, on average.
const PLATTER_MIN_NS: u64 = 1_000_000;
/// Blocks of direct I/O, which all drives use.
const BLOCK_BYTES: u64 = 4096;
/// A hard disk takes some 10 ms. Ten times that is load, or a fault.
const SLOW_NS: u64 = 100_000_000;
/// Voters of metadata groups respond after flushing their log, and a candidate waits this long for them; see
/// `RaftSettings::election_min`.
const ELECTION_NS: u64 = 500_000_000;

pub fn judge(place: &Place) -> Vec<Finding> {
    let mut findings = match (&place.device, &place.mount) {
        (Some(device), _) => of_device(place, device),
        (None, Some(mount)) if TESTED.contains(&mount.file_system.as_str()) => vec![unknown(place, mount)],
        // What was said of the file system is all that there is to say.
        (None, _) => Vec::new(),
    };
    if let Flushing::Measured(flushes) = &place.flushes {
        findings.push(flush(place, flushes));
    }
    findings
}

fn of_device(place: &Place, device: &Device) -> Vec<Finding> {
    [self::device(place, device), sectors(place, device), write_cache(place, device)].into()
}

fn unknown(place: &Place, mount: &Mount) -> Finding {
    let seen = format!("unknown: {} is not listed in /sys", mount.source);
    let todo =
        "Make sure that it is a local disk. In a container /sys may be hidden: run this command on the host.";
    Finding::warning(Check::Device, place.path.display(), seen, todo)
}

fn device(place: &Place, device: &Device) -> Finding {
    let about = place.path.display();
    let mut seen = vec![device.name.clone()];
    seen.extend(device.model.clone());
    seen.extend(device.size_bytes.map(bytes));
    seen.extend(device.disks().first().and_then(|disk| medium(disk)).map(str::to_owned));
    if !device.parts.is_empty() {
        let disks: Vec<&str> = device.disks().iter().map(|disk| disk.name.as_str()).collect();
        seen.push(format!("on {}", disks.join(" and ")));
    }
    let seen = seen.join(", ");
    let has_kind = |kind| any(device, &|device| device.kind == kind);
    if has_kind(Kind::Memory) {
        let seen = format!("{seen}: a RAM disk, which loses its data on restart");
        return Finding::failed(Check::Device, about, seen, "Use a disk.");
    }
    if has_kind(Kind::Loop) {
        let seen = format!("{seen}: a loop device, backed by a file on another file system");
        return Finding::warning(Check::Device, about, seen, "Use a directory of that file system directly.");
    }
    if place.role == Role::Drive && any(device, &|device| device.kind == Kind::Raid && device.parts.len() > 1)
    {
        let seen = format!("{seen}: a RAID");
        let todo = "Create a file system on each disk and configure each as a drive: objects are already \
                    erasure coded across drives, and a failed disk then loses only its own shards.";
        return Finding::warning(Check::Device, about, seen, todo);
    }
    Finding::ok(Check::Device, about, seen)
}

fn medium(disk: &Device) -> Option<&'static str> {
    match (disk.kind, disk.rotational?) {
        // Hypervisors say one or the other, whatever is below.
        (Kind::VirtualDisk, _) => Some("virtual"),
        (_, true) => Some("hard disk"),
        (_, false) => Some("solid state"),
    }
}

fn any(device: &Device, is_it: &dyn Fn(&Device) -> bool) -> bool {
    is_it(device) || device.parts.iter().any(|part| any(part, is_it))
}

fn sectors(place: &Place, device: &Device) -> Finding {
    let about = place.path.display();
    let (Some(logical), Some(physical)) = (device.logical_sector_bytes, device.physical_sector_bytes) else {
        let todo = "Check that the device supports blocks of 4096 bytes.";
        return Finding::warning(Check::Sectors, about, "unknown", todo);
    };
    let seen = format!("{logical} bytes logical, {physical} physical");
    if logical > BLOCK_BYTES {
        let seen = format!("{seen}: drives write blocks of {BLOCK_BYTES} bytes with direct I/O");
        return Finding::failed(Check::Sectors, about, seen, "Format the device with sectors of 4096 bytes.");
    }
    if let Some(off) = device.misaligned_bytes.filter(|off| *off != 0) {
        let seen =
            format!("{seen}; the partition is misaligned by {off} bytes, so each write touches two sectors");
        return Finding::warning(Check::Sectors, about, seen, "Recreate the partition, starting at 1 MiB.");
    }
    Finding::ok(Check::Sectors, about, seen)
}

/// The kernel sends flushes only to a cache that it treats as write-back. Writing `queue/write_cache` changes
/// the kernel's view, not the device (`Documentation/ABI/stable/sysfs-block`).
fn write_cache(place: &Place, device: &Device) -> Finding {
    let about = place.path.display();
    let disks = device.disks();
    let told_otherwise = |disk: &&&Device| {
        (disk.kernel_cache, disk.device_cache) == (Some(Cache::WriteThrough), Some(Cache::WriteBack))
    };
    if let Some(disk) = disks.iter().find(told_otherwise) {
        let name = &disk.name;
        let seen = format!(
            "{name} has a write-back cache, but the kernel treats it as write-through and sends no \
                 flushes"
        );
        let todo = format!(
            "Run echo \"write back\" > /sys/block/{name}/queue/write_cache, and find out what changed the \
             setting."
        );
        return Finding::failed(Check::WriteCache, about, seen, todo);
    }
    if disks.iter().any(|disk| disk.kernel_cache.is_none()) {
        return Finding::warning(Check::WriteCache, about, "unknown", "Check the device's data sheet.");
    }
    let seen = match is_volatile(device) {
        true => "write back: the kernel flushes it",
        false => "write through: nothing to flush",
    };
    Finding::ok(Check::WriteCache, about, seen)
}

fn is_volatile(device: &Device) -> bool {
    device.disks().iter().any(|disk| disk.kernel_cache == Some(Cache::WriteBack))
}

fn flush(place: &Place, flushes: &Flushes) -> Finding {
    let about = place.path.display();
    let durable = flushes.durable;
    let seen = format!(
        "a flushed write takes {} (p99 {}), an unflushed one {}",
        nanoseconds(durable.median_ns),
        nanoseconds(durable.p99_ns),
        nanoseconds(flushes.written.median_ns)
    );
    let is_platter = |disk: &&Device| disk.rotational == Some(true) && disk.kind == Kind::Disk;
    // A file system that sends no flushes has a finding of its own, and says nothing of the device.
    let sends = place.mount.as_ref().is_some_and(|mount| mount.keeps_flushes_back().is_none());
    let volatile = place.device.as_ref().filter(|device| sends && is_volatile(device));
    if let Some(device) = volatile {
        let disks = device.disks();
        let (medium, least) = match disks.iter().all(is_platter) {
            true => ("a hard disk", PLATTER_MIN_NS),
            false => ("flash", FLASH_MIN_NS),
        };
        if durable.median_ns < least {
            let seen = format!(
                "{seen}: {medium} cannot write that fast, so the device acknowledges flushes from its \
                     cache"
            );
            let todo = if disks.iter().any(|disk| disk.kind == Kind::VirtualDisk) {
                "Make sure that the host honours flushes (QEMU: not cache=unsafe); otherwise a power \
                 failure on the host loses acknowledged writes."
            } else {
                "Check that the data sheet of the device or its controller promises power loss protection. \
                 If it does not, do not use the device: a power failure loses acknowledged writes."
            };
            return Finding::warning(Check::Flush, about, seen, todo);
        }
    }
    let todo = "Check the device for other load, and check its health with smartctl -a.";
    if place.role == Role::DataDir && durable.p99_ns >= ELECTION_NS {
        let seen = format!("{seen}: too slow for metadata groups to elect a leader");
        return Finding::failed(
            Check::Flush,
            about,
            seen,
            format!("{todo} Or move data_dir to a faster device."),
        );
    }
    if durable.p99_ns >= SLOW_NS {
        let seen =
            format!("{seen}: every write waits for a flush, and even a hard disk takes only about 10 ms");
        return Finding::warning(Check::Flush, about, seen, todo);
    }
    Finding::ok(Check::Flush, about, seen)
}

/// Finds drives that share a disk, whose failure loses them all.
pub fn shared(places: &[Place]) -> Vec<Finding> {
    let drives: Vec<&Place> = places.iter().filter(|place| place.role == Role::Drive).collect();
    let found = drives.iter().enumerate().filter_map(|(number, place)| {
        let other = drives[..number].iter().find(|other| !is_apart(place, other))?;
        let seen = format!("on the same disk as {}: a disk failure loses both", other.path.display());
        let todo = "Configure one directory per disk: two drives on one disk give no redundancy.";
        Some(Finding::warning(Check::SharedDevice, place.path.display(), seen, todo))
    });
    found.collect()
}

/// Whether no disk holds something of both.
fn is_apart(one: &Place, other: &Place) -> bool {
    let number = |place: &Place| place.mount.as_ref().map(|mount| mount.device.clone());
    let names = |place: &Place| -> Vec<String> {
        let disks = place.device.iter().flat_map(Device::disks);
        disks.map(|disk| disk.name.clone()).collect()
    };
    let others = names(other);
    (number(one).is_none() || number(one) != number(other))
        && !names(one).iter().any(|name| others.contains(name))
}

#[cfg(test)]
mod tests;
