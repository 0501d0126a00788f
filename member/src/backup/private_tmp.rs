//! Detects directories that systemd's `PrivateTmp` has replaced: only the service sees them, and they are
//! deleted when it stops.

use std::path::Path;

/// `false` also where the mounts cannot be read.
pub fn contains(dir: &Path) -> bool {
    // The directory may not exist yet, and its path may contain symbolic links.
    let existing = dir.ancestors().find_map(|dir| dir.canonicalize().ok());
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    existing.is_some_and(|dir| is_private(&mounts, &dir))
}

/// The fourth field of a line is the mounted directory in its file system, the fifth the mount point
/// (proc(5)).
fn is_private(mounts: &str, dir: &Path) -> bool {
    let mounts = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(3);
        Some((fields.next()?, fields.next()?))
    });
    let above = mounts.filter(|(_, point)| dir.starts_with(point));
    above.max_by_key(|(_, point)| point.len()).is_some_and(|(root, _)| root.contains("/systemd-private-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_below_a_private_mount_is_private() {
        let mounts = "22 1 254:0 / / rw - ext4 /dev/vda rw\n\
            30 22 0:25 / /tmp rw - tmpfs tmpfs rw\n\
            31 30 0:25 /systemd-private-ab-ashlar.service-x/tmp /tmp rw - tmpfs tmpfs rw\n\
            32 31 254:16 / /tmp/disk rw - xfs /dev/vdb rw\n";
        for (dir, expected) in [("/tmp", true), ("/tmp/bk", true), ("/tmp/disk/bk", false), ("/tmpx", false)]
        {
            assert_eq!(is_private(mounts, Path::new(dir)), expected, "{dir}");
        }
    }
}
