//! Places made up.

use super::*;
use crate::{
    finding::State,
    flush::{Flushes, Latency},
    system::device::Device,
};

pub(crate) fn latency(median_ns: u64) -> Latency {
    Latency { samples: 500, median_ns, p99_ns: 2 * median_ns, max_ns: 3 * median_ns }
}

/// A drive of a solid state disk with ext4, on which nothing is wrong.
pub(crate) fn good() -> Place {
    let device = Device {
        name: "nvme0n1".into(),
        size_bytes: Some(1 << 40),
        logical_sector_bytes: Some(512),
        physical_sector_bytes: Some(4096),
        misaligned_bytes: Some(0),
        rotational: Some(false),
        kernel_cache: Some(Cache::WriteBack),
        ..Device::default()
    };
    let mount = Mount {
        point: "/mnt/d1".into(),
        file_system: "ext4".into(),
        source: "/dev/nvme0n1".into(),
        device: "259:1".into(),
        options: vec!["rw".into(), "noatime".into()],
    };
    Place {
        role: Role::Drive,
        path: "/mnt/d1/ashlar".into(),
        directory: Directory::There,
        mount: Some(mount),
        device: Some(device),
        space: Some(Space { total_bytes: 1000, available_bytes: 900 }),
        flushes: Flushing::Measured(Flushes {
            direct: true,
            written: latency(20_000),
            durable: latency(1_200_000),
        }),
    }
}

/// State and text of a check of a place.
fn found(check: Check, change: impl FnOnce(&mut Place)) -> (State, String) {
    let mut place = good();
    change(&mut place);
    let mut findings = judge(&place).into_iter().filter(|finding| finding.id == check);
    let finding = findings.next().unwrap();
    assert_eq!(finding.todo.is_empty(), finding.state == State::Ok, "{finding:?}");
    (finding.state, format!("{} {}", finding.seen, finding.todo))
}

fn with_file_system(name: &str) -> State {
    found(Check::FileSystem, |place| place.mount.as_mut().unwrap().file_system = name.into()).0
}

fn with_options(options: &str, change: impl FnOnce(&mut Device)) -> State {
    let change = |place: &mut Place| {
        place.mount.as_mut().unwrap().options = options.split(',').map(str::to_owned).collect();
        change(place.device.as_mut().unwrap());
    };
    found(Check::MountOptions, change).0
}

#[test]
fn a_good_place_is_ok_throughout() {
    let states: Vec<State> = judge(&good()).iter().map(|finding| finding.state).collect();
    assert_eq!(states, [State::Ok; 4]);
}

#[test]
fn a_directory_that_cannot_be_written_fails_with_its_remedy() {
    for (kind, remedy) in [
        (TroubleKind::Denied, "user"),
        (TroubleKind::Full, "Free up space"),
        (TroubleKind::ReadOnly, "read-write"),
        (TroubleKind::NotADirectory, "is a file"),
        (TroubleKind::Other, "dmesg"),
    ] {
        let trouble = ProbeError { kind, text: "the reason".into() };
        let same = trouble.clone();
        let (state, text) = found(Check::Directory, |place| place.flushes = Flushing::Failed(trouble));
        assert!(state == State::Failed && text.contains("the reason") && text.contains(remedy), "{text}");
        assert_eq!(found(Check::Directory, |place| place.directory = Directory::Unusable(same)).1, text);
    }
    let missing = found(Check::Directory, |place| place.directory = Directory::Missing("/mnt/d1".into()));
    assert_eq!(missing.0, State::Ok);
}

#[test]
fn file_systems_that_lose_data_fail_and_untested_ones_warn() {
    assert_eq!(["ext4", "xfs"].map(with_file_system), [State::Ok; 2]);
    assert_eq!(["tmpfs", "overlay"].map(with_file_system), [State::Failed; 2]);
    assert_eq!(["btrfs", "nfs4", "fuse.sshfs"].map(with_file_system), [State::Warning; 3]);
    assert_eq!(found(Check::FileSystem, |place| place.mount = None).0, State::Warning);
}

#[test]
fn a_drive_on_the_systems_file_system_may_be_one_that_is_not_mounted() {
    let on_root = |place: &mut Place| place.mount.as_mut().unwrap().point = "/".into();
    assert_eq!(found(Check::FileSystem, on_root).0, State::Warning);
    let metadata = |place: &mut Place| {
        on_root(place);
        place.role = Role::DataDir;
    };
    assert_eq!(found(Check::FileSystem, metadata).0, State::Ok);
}

#[test]
fn a_file_system_that_keeps_flushes_back_fails_where_the_device_needs_them() {
    for off in ["rw,nobarrier", "rw,barrier=0"] {
        assert_eq!(with_options(off, |_| {}), State::Failed);
        assert_eq!(with_options(off, |disk| disk.kernel_cache = None), State::Failed);
        assert_eq!(with_options(off, |disk| disk.kernel_cache = Some(Cache::WriteThrough)), State::Warning);
    }
    assert_eq!(with_options("rw,sync", |_| {}), State::Warning);
    assert_eq!(with_options("rw,barrier=1", |_| {}), State::Ok);
}

#[test]
fn a_drive_that_others_have_filled_is_nearly_full_or_full() {
    let with = |available_bytes| {
        found(Check::Space, |place| place.space = Some(Space { total_bytes: 1000, available_bytes })).0
    };
    assert_eq!([150, 149, 50, 49].map(with), [State::Ok, State::Warning, State::Warning, State::Failed]);
}
