//! A node's directories: whether they exist, what they are stored on, and their capacity.

use crate::{
    finding::{Check, Finding},
    place::{Directory, Flushing, Place, ProbeError, Role, Space, TroubleKind},
    system::{device::Cache, mounts::Mount},
    units::bytes,
};

/// Those whose power cuts the project tests; see `docs/testing.md`.
pub(super) const TESTED: [&str; 2] = ["ext4", "xfs"];
/// Gone with the machine's power, or with the container.
const PASSING: [&str; 4] = ["tmpfs", "ramfs", "devtmpfs", "overlay"];
/// Of the space, in percent: `ashlar status` calls a drive nearly full, and full, when less is left.
const NEARLY_FULL_PERCENT: u64 = 15;
const FULL_PERCENT: u64 = 5;

/// All that can be said of a place, except for its device and its flushes.
pub fn judge(place: &Place) -> Vec<Finding> {
    let mut findings = vec![directory(place)];
    if let Some(mount) = &place.mount {
        findings.push(file_system(place, mount));
        findings.push(mount_options(place, mount));
    } else if !matches!(place.directory, Directory::Unusable(_)) {
        findings.push(Finding::warning(
            Check::FileSystem,
            place.path.display(),
            "unknown: not listed in /proc/self/mountinfo",
            "Make sure that it is ext4 or XFS on a dedicated device.",
        ));
    }
    findings.extend(place.space.map(|space| self::space(place, space)));
    findings
}

fn directory(place: &Place) -> Finding {
    let about = place.path.display();
    let trouble = match (&place.directory, &place.flushes) {
        (Directory::Unusable(trouble), _) | (_, Flushing::Failed(trouble)) => trouble,
        (Directory::There, Flushing::Measured(_)) => return Finding::ok(Check::Directory, about, "writable"),
        (Directory::Missing(above), Flushing::Measured(_)) => {
            let seen = format!("does not exist yet; the node can create it in {}", above.display());
            return Finding::ok(Check::Directory, about, seen);
        }
    };
    let seen = format!("cannot be written: {}", trouble.text);
    Finding::failed(Check::Directory, about, seen, remedy(trouble))
}

fn remedy(trouble: &ProbeError) -> &'static str {
    match trouble.kind {
        TroubleKind::Denied => {
            "Create the directory, make the node's user its owner, and run this command as that user."
        }
        TroubleKind::Full => "Free up space on its file system.",
        TroubleKind::ReadOnly => {
            "Mount its file system read-write; the kernel log shows whether an error made it read-only."
        }
        TroubleKind::NotADirectory => "Part of the path is a file: choose another path, or move the file.",
        TroubleKind::Other => "Check the kernel log (dmesg) for device errors.",
    }
}

fn file_system(place: &Place, mount: &Mount) -> Finding {
    let (name, about) = (mount.file_system.as_str(), place.path.display());
    let seen = format!("{name} on {}, mounted at {}", mount.source, mount.point.display());
    if PASSING.contains(&name) {
        let seen = format!("{seen}: its data is lost on reboot or when the container is removed");
        return Finding::failed(Check::FileSystem, about, seen, "Mount ext4 or XFS on a device there.");
    }
    if !TESTED.contains(&name) {
        let seen = format!("{seen}: power cuts are tested on ext4 and XFS only");
        return Finding::warning(Check::FileSystem, about, seen, "Use ext4 or XFS on a local device.");
    }
    if place.role == Role::Drive && mount.point.parent().is_none() {
        let seen = format!("{seen}: this is the root file system");
        let todo = "If this drive has a dedicated device, mount it; otherwise the node would fill the root \
                    file system.";
        return Finding::warning(Check::FileSystem, about, seen, todo);
    }
    Finding::ok(Check::FileSystem, about, seen)
}

/// Without barriers an `fdatasync` ends while the data is in the device's cache.
fn mount_options(place: &Place, mount: &Mount) -> Finding {
    let about = place.path.display();
    let options = mount.options.join(", ");
    if let Some(off) = mount.keeps_flushes_back() {
        let disks = place.device.iter().flat_map(|device| device.disks());
        let mut caches = disks.map(|disk| disk.device_cache.or(disk.kernel_cache)).peekable();
        let seen = format!("{off}: flushes do not reach the device");
        let todo = format!("Remove {off} from /etc/fstab and remount {}.", mount.point.display());
        let is_safe = caches.peek().is_some() && caches.all(|cache| cache == Some(Cache::WriteThrough));
        let found = if is_safe { Finding::warning } else { Finding::failed };
        return found(Check::MountOptions, about, seen, todo);
    }
    if let Some(waits) = ["sync", "dirsync"].into_iter().find(|option| mount.has_option(option)) {
        let seen = format!("{waits}: every write waits for the device separately");
        let todo = format!("Remove {waits} from /etc/fstab: the node flushes when necessary, in batches.");
        return Finding::warning(Check::MountOptions, about, seen, todo);
    }
    Finding::ok(Check::MountOptions, about, options)
}

fn space(place: &Place, space: Space) -> Finding {
    let about = place.path.display();
    let seen = format!("{} of {} free", bytes(space.available_bytes), bytes(space.total_bytes));
    let left = u128::from(space.available_bytes) * 100;
    let is_below = |percent: u64| left < u128::from(space.total_bytes) * u128::from(percent);
    let todo = match place.role {
        Role::Drive => {
            "Free up space, or use another device: a drive assumes that it has the whole file system."
        }
        Role::DataDir => "Free up space, or use another device: metadata groups stop when it is full.",
    };
    if is_below(FULL_PERCENT) {
        Finding::failed(Check::Space, about, seen, todo)
    } else if is_below(NEARLY_FULL_PERCENT) {
        Finding::warning(Check::Space, about, seen, todo)
    } else {
        Finding::ok(Check::Space, about, seen)
    }
}

#[cfg(test)]
pub(crate) mod tests;
