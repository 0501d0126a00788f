//! Machines as sysfs shows them.

use super::*;
use crate::system::made_up::Machine;

const PCI: &str = "sys/devices/pci0000:00/0000:00:1f.2";

fn mount(device: &str, source: &str) -> Mount {
    Mount {
        point: "/mnt/d1".into(),
        file_system: "ext4".into(),
        source: source.into(),
        device: device.into(),
        options: Vec::new(),
    }
}

/// A hard disk of 4 KiB sectors with one partition, 8:1.
fn hard_disk(machine: &Machine, name: &str, partition: &str) {
    let disk = format!("{PCI}/ata1/host0/target0:0:0/0:0:0:0/block/{name}");
    for (path, text) in [
        ("size", "35156656128"),
        ("queue/rotational", "1"),
        ("queue/logical_block_size", "512"),
        ("queue/physical_block_size", "4096"),
        ("queue/write_cache", "write through"),
        ("alignment_offset", "0"),
        ("device/vendor", "ATA     "),
        ("device/model", "ST18000NM000J-2T"),
        ("device/scsi_disk/0:0:0:0/cache_type", "write back"),
    ] {
        machine.file(&format!("{disk}/{path}"), text);
    }
    for (path, text) in [("partition", "1"), ("size", "35156654080"), ("alignment_offset", "3072")] {
        machine.file(&format!("{disk}/{name}1/{path}"), text);
    }
    machine.link(&format!("sys/dev/block/{partition}"), &format!("{disk}/{name}1"));
}

#[test]
fn a_partition_is_reported_with_its_disk() {
    let machine = Machine::with(&[]);
    hard_disk(&machine, "sda", "8:1");
    let device = machine.system().device_of(&mount("8:1", "/dev/root")).unwrap();
    let wanted = Device {
        name: "sda".into(),
        model: Some("ST18000NM000J-2T".into()),
        kind: Kind::Disk,
        size_bytes: Some(35_156_654_080 * 512),
        rotational: Some(true),
        logical_sector_bytes: Some(512),
        physical_sector_bytes: Some(4096),
        misaligned_bytes: Some(3072),
        kernel_cache: Some(Cache::WriteThrough),
        device_cache: Some(Cache::WriteBack),
        parts: Vec::new(),
    };
    assert_eq!(device, wanted);
    assert_eq!(device.disks(), [&wanted]);
}

#[test]
fn the_disks_under_a_volume_on_a_raid_are_found() {
    let machine = Machine::with(&[
        ("sys/devices/virtual/block/dm-3/dm/name", "vg-data"),
        ("sys/devices/virtual/block/dm-3/queue/write_cache", "write back"),
        ("sys/devices/virtual/block/md0/md/level", "raid5"),
    ]);
    hard_disk(&machine, "sda", "8:1");
    hard_disk(&machine, "sdb", "8:17");
    machine.link("sys/devices/virtual/block/dm-3/slaves/md0", "sys/devices/virtual/block/md0");
    for (part, number) in [("sda1", "8:1"), ("sdb1", "8:17")] {
        machine.link(
            &format!("sys/devices/virtual/block/md0/slaves/{part}"),
            &format!("sys/dev/block/{number}"),
        );
    }
    machine.link("sys/dev/block/253:3", "sys/devices/virtual/block/dm-3");
    machine.link("sys/class/block/dm-3", "sys/devices/virtual/block/dm-3");
    let device = machine.system().device_of(&mount("253:3", "/dev/mapper/vg-data")).unwrap();
    assert_eq!((device.kind, device.model.as_deref()), (Kind::Mapped, Some("vg-data")));
    assert_eq!((device.parts[0].kind, device.parts[0].model.as_deref()), (Kind::Raid, Some("raid5")));
    assert_eq!(device.disks().iter().map(|disk| disk.name.as_str()).collect::<Vec<_>>(), ["sda", "sdb"]);
    // Btrfs mounts under a number that is no device's.
    assert_eq!(machine.system().device_of(&mount("0:44", "/dev/mapper/vg-data")), Some(device));
}

#[test]
fn a_device_that_reports_little_is_known_by_its_name() {
    let machine = Machine::with(&[
        ("sys/devices/pci0000:00/0000:00:02.0/virtio1/block/vda/queue/write_cache", "write back"),
        ("sys/devices/pci0000:00/0000:00:02.0/virtio1/block/vda/cache_type", "write back"),
        ("sys/devices/virtual/block/loop7/loop/backing_file", "/srv/disk.img"),
        ("sys/devices/virtual/block/zram0/size", "unreadable"),
        ("sys/devices/pci0000:00/ata2/block/sdc/device/vendor", "QEMU"),
        ("sys/devices/pci0000:00/ata2/block/sdc/device/model", "HARDDISK"),
        ("sys/devices/pci0000:00/nvme/nvme0/nvme0n1/device/model", "SAMSUNG MZQL2"),
    ]);
    let system = machine.system();
    let seen = |dir: &str| {
        machine.link(
            &format!("sys/class/block/{}", dir.rsplit('/').next().unwrap()),
            &format!("sys/devices/{dir}"),
        );
        let device = system.device_of(&mount("0:9", &format!("/dev/{}", dir.rsplit('/').next().unwrap())));
        let device = device.unwrap();
        (device.kind, device.model, device.device_cache, device.size_bytes)
    };
    let vda = seen("pci0000:00/0000:00:02.0/virtio1/block/vda");
    assert_eq!(vda, (Kind::VirtualDisk, None, Some(Cache::WriteBack), None));
    assert_eq!(seen("virtual/block/loop7"), (Kind::Loop, Some("/srv/disk.img".into()), None, None));
    assert_eq!(seen("virtual/block/zram0"), (Kind::Memory, None, None, None));
    assert_eq!(
        seen("pci0000:00/ata2/block/sdc"),
        (Kind::VirtualDisk, Some("QEMU HARDDISK".into()), None, None)
    );
    assert_eq!(seen("pci0000:00/nvme/nvme0/nvme0n1"), (Kind::Disk, Some("SAMSUNG MZQL2".into()), None, None));
}

#[test]
fn file_systems_without_a_device_have_none() {
    let system = Machine::with(&[("sys/class/block/sda/size", "1")]).system();
    for source in ["tmpfs", "overlay", "server:/export", "/dev/fuse", "/dev/mapper/gone"] {
        assert_eq!(system.device_of(&mount("0:9", source)), None, "{source}");
    }
}

#[test]
fn devices_that_name_each_other_end() {
    let machine = Machine::with(&[("sys/devices/virtual/block/dm-0/dm/name", "a")]);
    machine.link("sys/devices/virtual/block/dm-0/slaves/dm-0", "sys/devices/virtual/block/dm-0");
    machine.link("sys/dev/block/253:0", "sys/devices/virtual/block/dm-0");
    assert_eq!(machine.system().device_of(&mount("253:0", "")).unwrap().disks().len(), 1);
}
