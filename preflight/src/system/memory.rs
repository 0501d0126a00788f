//! How much memory a process may have: the machine's, or less where a cgroup says so.
//!
//! A cgroup's limit holds for all groups below it, so each one on the way to the root counts. Version 1 has
//! `memory.limit_in_bytes`, version 2 `memory.max`; see the kernel's `Documentation/admin-guide/cgroup-v2.rst`.

use super::System;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Memory {
    pub total_bytes: Option<u64>,
    /// The least that a cgroup of this process allows; `None` where none limits it.
    pub cgroup_bytes: Option<u64>,
}

impl Memory {
    /// What there is for this process.
    pub fn usable_bytes(self) -> Option<u64> {
        self.total_bytes.into_iter().chain(self.cgroup_bytes).min()
    }
}

/// A hierarchy of cgroups, as far as memory goes.
struct Hierarchy {
    file_system: &'static str,
    limit: &'static str,
}

impl System {
    pub fn memory(&self) -> Memory {
        let total = self.text("/proc/meminfo").and_then(|text| {
            let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
            line.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
        });
        // Version 1 writes a number near 2^63 for "no limit".
        let limits = self.cgroup_limits();
        let cgroup = limits.into_iter().min().filter(|limit| total.is_none_or(|total| *limit < total));
        Memory { total_bytes: total, cgroup_bytes: cgroup }
    }

    fn cgroup_limits(&self) -> Vec<u64> {
        let groups = self.text("/proc/self/cgroup").unwrap_or_default();
        let mut limits = Vec::new();
        for line in groups.lines() {
            let mut fields = line.splitn(3, ':').skip(1);
            let (Some(controllers), Some(group)) = (fields.next(), fields.next()) else { continue };
            let hierarchy = match controllers {
                "" => Hierarchy { file_system: "cgroup2", limit: "memory.max" },
                _ if controllers.split(',').any(|name| name == "memory") => {
                    Hierarchy { file_system: "cgroup", limit: "memory.limit_in_bytes" }
                }
                _ => continue,
            };
            let Some(mount) = self.cgroup_mount(&hierarchy) else { continue };
            // In a container the path may be the host's, and the container's own group is mounted at the root.
            let group = Path::new(group.trim_start_matches('/'));
            let groups = group.ancestors().map(|group| mount.join(group).join(hierarchy.limit));
            limits.extend(groups.filter_map(|path| self.text(path)?.parse::<u64>().ok()));
        }
        limits
    }

    fn cgroup_mount(&self, hierarchy: &Hierarchy) -> Option<PathBuf> {
        let has_memory = |options: &[String]| {
            hierarchy.file_system == "cgroup2" || options.iter().any(|option| option == "memory")
        };
        let mounts = self.mounts();
        let mount = mounts
            .into_iter()
            .find(|mount| mount.file_system == hierarchy.file_system && has_memory(&mount.options))?;
        Some(mount.point)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::made_up::Machine;

    const MIB: u64 = 1 << 20;
    const MEMINFO: (&str, &str) = ("proc/meminfo", "MemTotal:       16777216 kB\nMemFree:  1 kB");

    fn memory(files: &[(&str, &str)]) -> Memory {
        Machine::with(&[&[MEMINFO], files].concat()).system().memory()
    }

    #[test]
    fn each_cgroup_of_version_2_on_the_way_up_limits() {
        let mounts =
            ("proc/self/mountinfo", "30 24 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw,nsdelegate");
        let group = ("proc/self/cgroup", "0::/system.slice/ashlar.service");
        let seen = memory(&[
            mounts,
            group,
            ("sys/fs/cgroup/system.slice/ashlar.service/memory.max", "max"),
            ("sys/fs/cgroup/system.slice/memory.max", "2147483648"),
        ]);
        assert_eq!((seen.cgroup_bytes, seen.usable_bytes()), (Some(2048 * MIB), Some(2048 * MIB)));
        // A container's own group is the root of what it sees.
        let seen =
            memory(&[mounts, ("proc/self/cgroup", "0::/../x"), ("sys/fs/cgroup/memory.max", "1048576")]);
        assert_eq!(seen.cgroup_bytes, Some(MIB));
    }

    #[test]
    fn version_1_limits_by_its_controller_and_says_no_limit_by_a_large_number() {
        let mounts = (
            "proc/self/mountinfo",
            "34 32 0:31 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n\
             36 32 0:33 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory",
        );
        let group = ("proc/self/cgroup", "9:name=systemd:/\n4:memory:/docker/1\n1:cpu:/");
        let limited = ("sys/fs/cgroup/memory/docker/1/memory.limit_in_bytes", "536870912");
        let free = ("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712");
        assert_eq!(memory(&[mounts, group, limited, free]).cgroup_bytes, Some(512 * MIB));
        let seen = memory(&[mounts, group, free]);
        assert_eq!((seen.cgroup_bytes, seen.usable_bytes()), (None, Some(16384 * MIB)));
    }

    #[test]
    fn memory_is_unknown_if_the_machine_does_not_report_it() {
        assert_eq!(Machine::with(&[]).system().memory(), Memory::default());
        assert_eq!(Memory::default().usable_bytes(), None);
    }
}
