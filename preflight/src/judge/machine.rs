//! Kernel, clock, memory and limits of a machine.

use crate::{
    finding::{Check, Finding},
    machine::Machine,
    system::{
        clock::{Clock, Keeper},
        limits::{Limit, Limits},
        memory::Memory,
    },
    units::bytes,
};

/// Before it, a failed write could go untold: since 4.13 every file that was open at the time hears of it at its next
/// flush (<https://wiki.postgresql.org/wiki/Fsync_Errors>).
const KERNEL_MIN: (u32, u32) = (4, 13);
/// These are read by a system call each time, the others without one: see `vdso_clock_mode` in the kernel.
const SLOW_CLOCKS: [&str; 3] = ["hpet", "acpi_pm", "jiffies"];
/// What `memory_limit` leaves at least to the system and to the page cache, from which metadata is read.
const LEFT_BYTES: u64 = 256 << 20;
/// Longest segment of a drive.
const SEGMENT_BYTES: u64 = 1 << 30;
/// Below this limit a node has too few descriptors for its metadata and peers.
const FILES_MIN: u64 = 1024;
/// A third of the limit is for client connections: this allows 4096 of them.
const FILES_ADVISED: u64 = 3 * 4096;

/// What a node will want to have.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    pub memory_limit_bytes: u64,
}

pub fn judge(machine: &Machine, wanted: &Wanted) -> Vec<Finding> {
    vec![
        kernel(machine.kernel.as_deref()),
        clock(&machine.clock),
        clock_source(&machine.clock),
        memory(machine.memory, wanted.memory_limit_bytes),
        open_files(machine.limits),
        file_size(machine.limits),
    ]
}

fn kernel(release: Option<&str>) -> Finding {
    let Some(release) = release else {
        return Finding::warning(
            Check::Kernel,
            "",
            "unknown",
            "Make sure that the kernel is Linux 4.13 or later.",
        );
    };
    let mut numbers = release.split(|char: char| !char.is_ascii_digit()).map(str::parse::<u32>);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(major)), Some(Ok(minor))) if (major, minor) < KERNEL_MIN => {
            let seen = format!("{release}: before 4.13, a failed write may not be reported");
            Finding::failed(Check::Kernel, "", seen, "Install a newer kernel.")
        }
        _ => Finding::ok(Check::Kernel, "", release),
    }
}

fn clock(clock: &Clock) -> Finding {
    let todo = "Install chrony and enable it at boot.";
    match &clock.keeper {
        Keeper::Runs(name) => Finding::ok(Check::Clock, "", format!("synchronized by {name}")),
        Keeper::Waits => {
            let seen = "systemd-timesyncd is running, but no time server has responded since boot";
            Finding::warning(
                Check::Clock,
                "",
                seen,
                "Run `timedatectl timesync-status` to see which server it uses.",
            )
        }
        Keeper::Nobody => {
            let seen =
                "not synchronized: none of chronyd, ntpd, ntpd-rs, systemd-timesyncd and phc2sys is running";
            Finding::warning(Check::Clock, "", seen, format!("{todo} In a container, do this on the host."))
        }
        Keeper::Unknown => {
            Finding::warning(Check::Clock, "", "unknown: other users' processes are hidden", todo)
        }
    }
}

fn clock_source(clock: &Clock) -> Finding {
    match clock.source.as_deref() {
        Some(source) if SLOW_CLOCKS.contains(&source) => {
            let seen = format!("{source}: every clock read is a system call");
            let todo = "Check the kernel log for why the processor's counter (tsc) is not used; outdated \
                        firmware is a common cause.";
            Finding::warning(Check::ClockSource, "", seen, todo)
        }
        source => Finding::ok(Check::ClockSource, "", source.unwrap_or("unknown")),
    }
}

fn memory(memory: Memory, limit: u64) -> Finding {
    let Some(usable) = memory.usable_bytes() else {
        return Finding::warning(
            Check::Memory,
            "",
            "unknown",
            "Set memory_limit to a quarter of the available memory.",
        );
    };
    let whose = if memory.cgroup_bytes.is_some() { "allowed by the cgroup" } else { "installed" };
    let seen = format!("{} {whose}, memory_limit is {}", bytes(usable), bytes(limit));
    let todo = format!(
        "Set memory_limit to {}, a quarter of the available memory, or add memory.",
        bytes(usable / 4)
    );
    if limit > usable {
        let seen = format!("{seen}: the kernel would kill the node under load");
        Finding::failed(Check::Memory, "", seen, todo)
    } else if usable - limit < LEFT_BYTES {
        let seen = format!("{seen}: too little is left for the system and its page cache");
        Finding::warning(Check::Memory, "", seen, todo)
    } else {
        Finding::ok(Check::Memory, "", seen)
    }
}

fn open_files(limits: Limits) -> Finding {
    let todo =
        "Set LimitNOFILE=1048576 in the node's service, or run `ulimit -Hn 1048576` before starting it.";
    match limits.open_files {
        None => Finding::warning(Check::OpenFiles, "", "unknown", todo),
        Some(Limit::Unlimited) => Finding::ok(Check::OpenFiles, "", "unlimited"),
        Some(Limit::At(limit)) if limit < FILES_MIN => {
            Finding::failed(Check::OpenFiles, "", format!("{limit} allowed, {FILES_MIN} needed"), todo)
        }
        Some(Limit::At(limit)) if limit < FILES_ADVISED => {
            let seen = format!("{limit} allowed, which limits the node to {} client connections", limit / 3);
            Finding::warning(Check::OpenFiles, "", seen, todo)
        }
        Some(Limit::At(limit)) => Finding::ok(Check::OpenFiles, "", format!("{limit} allowed")),
    }
}

fn file_size(limits: Limits) -> Finding {
    match limits.file_bytes {
        Some(Limit::At(limit)) if limit < SEGMENT_BYTES => {
            let seen = format!("{}, but segment files grow to {}", bytes(limit), bytes(SEGMENT_BYTES));
            Finding::failed(
                Check::FileSize,
                "",
                seen,
                "Set LimitFSIZE=infinity in the node's service, or run `ulimit -f unlimited`.",
            )
        }
        Some(Limit::At(limit)) => Finding::ok(Check::FileSize, "", bytes(limit)),
        Some(Limit::Unlimited) => Finding::ok(Check::FileSize, "", "unlimited"),
        None => Finding::ok(Check::FileSize, "", "unknown"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::finding::State;

    const GIB: u64 = 1 << 30;

    fn good() -> Machine {
        Machine {
            kernel: Some("6.12.9-amd64".into()),
            clock: Clock { keeper: Keeper::Runs("chronyd".into()), source: Some("tsc".into()) },
            memory: Memory { total_bytes: Some(16 * GIB), cgroup_bytes: None },
            limits: Limits { open_files: Some(Limit::At(524_288)), file_bytes: Some(Limit::Unlimited) },
        }
    }

    fn found(check: Check, change: impl FnOnce(&mut Machine)) -> State {
        let mut machine = good();
        change(&mut machine);
        let wanted = Wanted { memory_limit_bytes: 4 * GIB };
        let finding = judge(&machine, &wanted).into_iter().find(|finding| finding.id == check).unwrap();
        assert_eq!(finding.todo.is_empty(), finding.state == State::Ok, "{finding:?}");
        finding.state
    }

    #[test]
    fn kernels_that_forget_failed_writes_fail() {
        let release = |release: &str| found(Check::Kernel, |machine| machine.kernel = Some(release.into()));
        assert_eq!(["4.12.14-lp151", "3.10.0-1160.el7.x86_64"].map(release), [State::Failed; 2]);
        assert_eq!(["4.13.0", "4.18.0-553.el8", "6.1"].map(release), [State::Ok; 3]);
        assert_eq!(found(Check::Kernel, |machine| machine.kernel = None), State::Warning);
    }

    #[test]
    fn a_clock_wants_a_keeper_and_a_fast_source() {
        let keeper = |keeper| found(Check::Clock, |machine| machine.clock.keeper = keeper);
        assert_eq!([Keeper::Nobody, Keeper::Waits, Keeper::Unknown].map(keeper), [State::Warning; 3]);
        assert_eq!(found(Check::Clock, |_| {}), State::Ok);
        let source =
            |source: &str| found(Check::ClockSource, |machine| machine.clock.source = Some(source.into()));
        assert_eq!(["tsc", "kvm-clock", "hpet"].map(source), [State::Ok, State::Ok, State::Warning]);
    }

    #[test]
    fn a_node_must_not_want_more_memory_than_its_cgroup_has() {
        let cgroup = |bytes| found(Check::Memory, |machine| machine.memory.cgroup_bytes = Some(bytes));
        assert_eq!(cgroup(4 * GIB - 1), State::Failed);
        assert_eq!([4 * GIB, 4 * GIB + LEFT_BYTES - 1].map(cgroup), [State::Warning; 2]);
        assert_eq!(cgroup(4 * GIB + LEFT_BYTES), State::Ok);
        assert_eq!(found(Check::Memory, |machine| machine.memory = Memory::default()), State::Warning);
    }

    #[test]
    fn low_process_limits_are_reported() {
        let files = |limit| found(Check::OpenFiles, |machine| machine.limits.open_files = Some(limit));
        assert_eq!(
            [1023, 1024, 12_287, 12_288].map(Limit::At).map(files),
            [State::Failed, State::Warning, State::Warning, State::Ok]
        );
        assert_eq!(files(Limit::Unlimited), State::Ok);
        assert_eq!(found(Check::OpenFiles, |machine| machine.limits.open_files = None), State::Warning);
        let size =
            |bytes| found(Check::FileSize, |machine| machine.limits.file_bytes = Some(Limit::At(bytes)));
        assert_eq!([GIB - 1, GIB].map(size), [State::Failed, State::Ok]);
    }
}
