//! The location of a drive: its directory, and the block device, model and serial number under it.
//!
//! An operator needs these to find the disk to replace. They are read once, when the drive is opened, because a
//! disk that has failed may have left sysfs. `ashlar_preflight` resolves mounts, partitions, device-mapper and
//! md devices to whole disks. The serial number of a disk is in one of three files under
//! `/sys/class/block/NAME`:
//!
//! | driver | file | source in the kernel tree |
//! |---|---|---|
//! | NVMe | `device/serial` | `Documentation/ABI/stable/sysfs-nvme` |
//! | virtio | `serial` | `drivers/block/virtio_blk.c` |
//! | SCSI, SAS, SATA | `device/vpd_pg80` | `drivers/scsi/scsi_sysfs.c` |

use ashlar_preflight::system::System;
use ashlar_runtime::Disk;
use ashlar_types::DriveId;
use std::{fs, os::unix::fs::MetadataExt, path::Path};

/// Each field is empty if it is unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Location {
    pub path: String,
    /// As it is mounted, for example `/dev/sda1` or `/dev/mapper/vg-data`.
    pub device: String,
    /// For a RAID or a mapped device, this and `serial` list the underlying disks, separated by commas.
    pub model: String,
    pub serial: String,
}

impl Location {
    /// Only the directory. For a drive that is missing, the device under the empty mount point is the wrong
    /// one, usually the system disk.
    pub(crate) fn of_directory(dir: &Path) -> Self {
        Self { path: dir.display().to_string(), ..Self::default() }
    }

    /// Reads the location of a drive that is present in `dir`, and logs it: the log outlasts a restart.
    pub(crate) fn read(disk: &dyn Disk, drive: DriveId, dir: &Path) -> Self {
        // A simulated disk is unrelated to the host's directory of the same name.
        let is_on_host =
            fs::metadata(dir).is_ok_and(|host| disk.usage(dir).is_ok_and(|usage| usage.device == host.dev()));
        let resolved = fs::canonicalize(dir).ok().filter(|_| is_on_host);
        let Some(found) = resolved.and_then(|resolved| Self::below(Path::new("/"), &resolved)) else {
            return Self::of_directory(dir);
        };
        let Self { device, model, serial, .. } = &found;
        tracing::info!(drive = drive.0, device, model, serial, "identified the device of a drive");
        Self { path: dir.display().to_string(), ..found }
    }

    /// `root` contains `proc` and `sys`. `dir` is absolute and has no symbolic links.
    fn below(root: &Path, dir: &Path) -> Option<Self> {
        let system = System::below(root);
        let mount = system.mount_of(dir)?;
        let device = system.device_of(&mount)?;
        let disks = device.disks();
        let class = root.join("sys/class/block");
        // The kernel calls a root device `/dev/root`, which usually does not exist.
        let is_named = mount.source.starts_with("/dev/") && mount.source != "/dev/root";
        Some(Self {
            path: dir.display().to_string(),
            device: if is_named { mount.source } else { format!("/dev/{}", device.name) },
            model: distinct(disks.iter().filter_map(|disk| disk.model.clone())),
            serial: distinct(disks.iter().filter_map(|disk| serial(&class.join(&disk.name)))),
        })
    }

    /// Applies a newer report. A report that lacks the directory or the device keeps the last known one.
    pub(crate) fn update(&mut self, newer: Self) {
        let Self { path, device, model, serial } = newer;
        if !path.is_empty() {
            self.path = path;
        }
        if !device.is_empty() {
            (self.device, self.model, self.serial) = (device, model, serial);
        }
    }
}

fn serial(disk: &Path) -> Option<String> {
    let plain = |file: &str| text(&fs::read(disk.join(file)).ok()?);
    let scsi = || unit_serial_number(&fs::read(disk.join("device/vpd_pg80")).ok()?);
    plain("device/serial").or_else(|| plain("serial")).or_else(scsi)
}

/// Parses SCSI VPD page 0x80: device type, page code, a big-endian length of two bytes, then padded ASCII.
fn unit_serial_number(page: &[u8]) -> Option<String> {
    let [_, 0x80, high, low, rest @ ..] = page else { return None };
    text(rest.get(..usize::from(u16::from_be_bytes([*high, *low])))?)
}

fn text(bytes: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(bytes);
    let text = text.trim_matches(|c: char| c.is_whitespace() || c == '\0');
    (!text.is_empty()).then(|| text.to_owned())
}

/// Multipath devices and partitions of one disk repeat the same value.
fn distinct(values: impl Iterator<Item = String>) -> String {
    let mut seen = Vec::new();
    for value in values {
        if !seen.contains(&value) {
            seen.push(value);
        }
    }
    seen.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    const MOUNTS: &str = "\
        1 0 254:0 / / rw - ext4 /dev/root rw\n\
        2 1 8:1 / /sata rw - xfs /dev/sda1 rw\n\
        3 1 259:0 / /nvme rw - xfs /dev/nvme0n1 rw\n\
        4 1 253:0 / /lvm rw - xfs /dev/mapper/vg-data rw\n\
        5 1 0:40 / /btrfs rw - btrfs /dev/sdb rw\n\
        6 1 0:41 / /memory rw - tmpfs tmpfs rw\n";

    /// A machine whose volume group is on a RAID of a partition and a whole disk.
    fn machine() -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        let created = |path: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            path
        };
        let files: [(&str, &[u8]); 10] = [
            ("vda/serial", b"volume-7"),
            ("sda/device/model", b"ST8000NM        \n"),
            ("sda/device/vpd_pg80", b"\x00\x80\x00\x08  ZA1234\xff"),
            ("sda/sda1/partition", b"1\n"),
            ("sdb/device/model", b"ST8000NM        \n"),
            ("sdb/device/vpd_pg80", b"\x00\x80\x00\x08ZB5678\x00\x00"),
            ("nvme0n1/device/model", b"Fast SSD 2TB   \n"),
            ("nvme0n1/device/serial", b"S4EW0001    \n"),
            ("md0/md/level", b"raid1\n"),
            ("dm-0/dm/name", b"vg-data\n"),
        ];
        for (path, content) in files {
            fs::write(created(&format!("sys/devices/{path}")), content).unwrap();
        }
        fs::write(created("proc/self/mountinfo"), MOUNTS).unwrap();
        for (link, device) in [
            ("dev/block/254:0", "vda"),
            ("dev/block/8:1", "sda/sda1"),
            ("dev/block/259:0", "nvme0n1"),
            ("dev/block/253:0", "dm-0"),
            ("class/block/vda", "vda"),
            ("class/block/sda", "sda"),
            ("class/block/sdb", "sdb"),
            ("class/block/nvme0n1", "nvme0n1"),
            ("devices/dm-0/slaves/md0", "md0"),
            ("devices/md0/slaves/sda1", "sda/sda1"),
            ("devices/md0/slaves/sdb", "sdb"),
        ] {
            symlink(root.path().join("sys/devices").join(device), created(&format!("sys/{link}"))).unwrap();
        }
        root
    }

    fn location(path: &str, device: &str, model: &str, serial: &str) -> Location {
        Location { path: path.into(), device: device.into(), model: model.into(), serial: serial.into() }
    }

    #[test]
    fn each_kind_of_device_is_identified() {
        let root = machine();
        for expected in [
            location("/var/drive", "/dev/vda", "", "volume-7"),
            location("/sata/drive", "/dev/sda1", "ST8000NM", "ZA1234"),
            location("/nvme", "/dev/nvme0n1", "Fast SSD 2TB", "S4EW0001"),
            location("/lvm/drive", "/dev/mapper/vg-data", "ST8000NM", "ZA1234, ZB5678"),
            location("/btrfs/drive", "/dev/sdb", "ST8000NM", "ZB5678"),
        ] {
            assert_eq!(Location::below(root.path(), Path::new(&expected.path)), Some(expected));
        }
        assert_eq!(Location::below(root.path(), Path::new("/memory/drive")), None);
    }

    #[test]
    fn a_malformed_page_has_no_serial_number() {
        let pages: [&[u8]; 4] = [b"", b"\x00\x83\x00\x01A", b"\x00\x80\x00\x09A", b"\x00\x80\x00\x02  "];
        for page in pages {
            assert_eq!(unit_serial_number(page), None, "{page:?}");
        }
    }

    #[test]
    fn a_drive_that_goes_missing_keeps_its_last_known_device() {
        let first = location("/d1", "/dev/sda", "ST8000NM", "ZA1234");
        let mut known = first.clone();
        known.update(Location::of_directory(Path::new("/d1")));
        known.update(Location::default());
        assert_eq!(known, first);
        let moved = location("/d2", "/dev/vdb", "", "");
        known.update(moved.clone());
        assert_eq!(known, moved);
    }
}
