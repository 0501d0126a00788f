//! Devices made up.

use super::*;
use crate::{
    finding::State,
    judge::place::tests::{good, latency},
};

fn found(check: Check, change: impl FnOnce(&mut Place)) -> (State, String) {
    let mut place = good();
    change(&mut place);
    let mut findings = judge(&place).into_iter().filter(|finding| finding.id == check);
    let finding = findings.next().unwrap();
    assert_eq!(finding.todo.is_empty(), finding.state == State::Ok, "{finding:?}");
    (finding.state, format!("{} {}", finding.seen, finding.todo))
}

fn of(check: Check, change: impl FnOnce(&mut Device)) -> (State, String) {
    found(check, |place| change(place.device.as_mut().unwrap()))
}

/// A device that makes a block durable in this time.
fn flushing(durable_ns: u64, change: impl FnOnce(&mut Device)) -> (State, String) {
    found(Check::Flush, |place| {
        let flushes = Flushes { direct: true, written: latency(20_000), durable: latency(durable_ns) };
        place.flushes = Flushing::Measured(flushes);
        change(place.device.as_mut().unwrap());
    })
}

#[test]
fn a_good_device_is_ok_throughout() {
    let states: Vec<State> = judge(&good()).iter().map(|finding| finding.state).collect();
    assert_eq!(states, [State::Ok; 4]);
}

#[test]
fn an_instant_flush_of_a_volatile_cache_is_suspicious() {
    assert_eq!(flushing(99_999, |_| {}).0, State::Warning);
    assert_eq!(flushing(100_000, |_| {}).0, State::Ok);
    assert_eq!(flushing(9_000, |disk| disk.kernel_cache = Some(Cache::WriteThrough)).0, State::Ok);
    assert!(flushing(9_000, |disk| disk.kind = Kind::VirtualDisk).1.contains("the host honours flushes"));
    let kept_back = found(Check::Flush, |place| {
        place.mount.as_mut().unwrap().options = vec!["nobarrier".into()];
        place.flushes =
            Flushing::Measured(Flushes { direct: true, written: latency(1), durable: latency(9_000) });
    });
    assert_eq!(kept_back.0, State::Ok);
}

#[test]
fn a_hard_disk_has_to_turn() {
    let turns = |disk: &mut Device| disk.rotational = Some(true);
    assert_eq!(flushing(999_999, turns).0, State::Warning);
    assert_eq!(flushing(8_300_000, turns).0, State::Ok);
    // Hypervisors call their disks rotational whatever is below.
    let seems_to_turn = |disk: &mut Device| (disk.rotational, disk.kind) = (Some(true), Kind::VirtualDisk);
    assert_eq!(flushing(999_999, seems_to_turn).0, State::Ok);
}

#[test]
fn a_cache_below_a_volume_counts_and_not_what_the_volume_says() {
    let on = |cache| {
        move |volume: &mut Device| {
            let disk = Device { kernel_cache: Some(cache), ..volume.clone() };
            volume.parts = vec![disk];
        }
    };
    assert_eq!(flushing(9_000, on(Cache::WriteBack)).0, State::Warning);
    assert_eq!(flushing(9_000, on(Cache::WriteThrough)).0, State::Ok);
}

#[test]
fn slow_flushes_are_reported_and_fail_where_groups_vote() {
    // The 99th percentile is twice the median.
    assert_eq!(flushing(49_999_999, |_| {}).0, State::Ok);
    assert_eq!(flushing(300_000_000, |_| {}).0, State::Warning);
    let metadata = |median_ns| {
        found(Check::Flush, |place| {
            let flushes = Flushes { direct: true, written: latency(1), durable: latency(median_ns) };
            (place.role, place.flushes) = (Role::DataDir, Flushing::Measured(flushes));
        })
        .0
    };
    assert_eq!(
        [10_000_000, 249_000_000, 250_000_000].map(metadata),
        [State::Ok, State::Warning, State::Failed]
    );
}

#[test]
fn a_kernel_that_knows_of_no_cache_sends_no_flushes() {
    let told = |disk: &mut Device| {
        (disk.kernel_cache, disk.device_cache) = (Some(Cache::WriteThrough), Some(Cache::WriteBack));
    };
    let (state, text) = of(Check::WriteCache, told);
    assert!(state == State::Failed && text.contains("/sys/block/nvme0n1/queue/write_cache"), "{text}");
    assert_eq!(of(Check::WriteCache, |disk| disk.kernel_cache = None).0, State::Warning);
    assert_eq!(of(Check::WriteCache, |disk| disk.device_cache = Some(Cache::WriteBack)).0, State::Ok);
}

#[test]
fn memory_is_no_disk_and_a_raid_is_one_too_many() {
    let on = |kind, parts: usize| {
        move |device: &mut Device| {
            device.parts = vec![Device::default(); parts];
            device.kind = kind;
        }
    };
    assert_eq!(of(Check::Device, on(Kind::Memory, 0)).0, State::Failed);
    assert_eq!(of(Check::Device, on(Kind::Loop, 0)).0, State::Warning);
    assert_eq!(of(Check::Device, on(Kind::Raid, 2)).0, State::Warning);
    assert_eq!(of(Check::Device, on(Kind::Raid, 1)).0, State::Ok);
    assert_eq!(of(Check::Device, on(Kind::Mapped, 2)).0, State::Ok);
    assert_eq!(found(Check::Device, |place| place.device = None).0, State::Warning);
    let mut in_memory = good();
    in_memory.device = None;
    in_memory.mount.as_mut().unwrap().file_system = "tmpfs".into();
    assert!(judge(&in_memory).iter().all(|finding| finding.id != Check::Device));
}

#[test]
fn sectors_have_to_fit_blocks() {
    let sectors = |logical, misaligned| {
        of(Check::Sectors, |disk| {
            (disk.logical_sector_bytes, disk.misaligned_bytes) = (logical, Some(misaligned));
        })
        .0
    };
    assert_eq!(sectors(Some(4096), 0), State::Ok);
    assert_eq!(sectors(Some(8192), 0), State::Failed);
    assert_eq!(sectors(Some(512), 3072), State::Warning);
    assert_eq!(sectors(None, 0), State::Warning);
}

#[test]
fn each_extra_drive_on_one_disk_is_reported_once() {
    let drive = |path: &str, disk: &str, number: &str| {
        let mut place = good();
        place.path = path.into();
        place.device.as_mut().unwrap().name = disk.into();
        place.mount.as_mut().unwrap().device = number.into();
        place
    };
    let places = [drive("/1", "sda", "8:1"), drive("/2", "sdb", "8:17"), drive("/3", "sda", "8:2")];
    let found: Vec<String> = shared(&places).into_iter().map(|finding| finding.about).collect();
    assert_eq!(found, ["/3"]);
    let mut of_network = [drive("/1", "", "0:44"), drive("/2", "", "0:44"), drive("/3", "", "0:45")];
    of_network.iter_mut().for_each(|place| place.device = None);
    assert_eq!(shared(&of_network).len(), 1);
    of_network[1].role = Role::DataDir;
    assert_eq!(shared(&of_network), []);
}
