//! Whether a machine is large enough for its drives.

use crate::{
    finding::{Check, Finding},
    place::{Place, Role},
    plan::Cluster,
    system::memory::Memory,
    units::bytes,
};

/// `None` if no drive was measured.
pub fn judge(places: &[Place], capacity: Option<u64>, memory: Memory, memory_limit: u64) -> Option<Finding> {
    let mut drives: Vec<&Place> = Vec::new();
    for place in places.iter().filter(|place| place.role == Role::Drive) {
        if drives.iter().all(|other| other.mount.is_none() || other.mount != place.mount) {
            drives.push(place);
        }
    }
    let size = |place: &Place| place.space.map(|space| space.total_bytes);
    let drive_bytes = drives.into_iter().filter_map(size).reduce(u64::saturating_add)?;
    let data_dir = places.iter().find(|place| place.role == Role::DataDir).and_then(size);
    Some(sizing(
        drive_bytes.min(capacity.unwrap_or(u64::MAX)),
        memory.usable_bytes().map(|usable| usable.saturating_sub(memory_limit)),
        data_dir,
    ))
}

/// The objects and the cluster are not known, so it assumes common ones.
fn sizing(drive_bytes: u64, spare_memory: Option<u64>, data_dir: Option<u64>) -> Finding {
    let cluster = Cluster {
        nodes: 12,
        drives_per_node: 1,
        drive_bytes,
        k: 8,
        m: 4,
        voters: 7,
        groups: 12,
        objects: None,
        object_bytes: 1 << 20,
        network_bits_per_second: 1,
    };
    let plan = cluster.plan();
    let (memory, disk) =
        (plan.index_memory_bytes + plan.metadata_memory_bytes, plan.node_metadata_disk_bytes);
    let seen = format!(
        "{} of drives, full of 1 MiB objects, need {} of memory besides memory_limit and {} of metadata disk",
        bytes(drive_bytes),
        bytes(memory),
        bytes(disk)
    );
    let lacks = [(spare_memory, memory, "memory that is left"), (data_dir, disk, "disk of data_dir")];
    let lacks = lacks.into_iter().filter_map(|(has, needs, what)| {
        has.filter(|has| *has < needs).map(|has| format!("; the {what} is {}", bytes(has)))
    });
    match lacks.collect::<String>() {
        lacks if lacks.is_empty() => Finding::ok(Check::Sizing, "", seen),
        lacks => {
            let todo = "Run `ashlar plan` with your cluster and object size; larger objects need less.";
            Finding::warning(Check::Sizing, "", seen + &lacks, todo)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::finding::State;

    #[test]
    fn a_machine_that_is_too_small_for_its_drives_gets_a_warning() {
        let (drives, gib) = (24 * 30_000_000_000_000, |gib: u64| Some(gib << 30));
        assert_eq!(sizing(drives, gib(48), gib(4000)).state, State::Ok);
        assert_eq!(sizing(drives, None, None).state, State::Ok);
        let small = sizing(drives, gib(12), gib(500));
        assert_eq!(small.state, State::Warning);
        assert_eq!(
            small.seen,
            "654 TiB of drives, full of 1 MiB objects, need 33 GiB of memory besides memory_limit and 3.5 TiB of \
             metadata disk; the memory that is left is 12 GiB; the disk of data_dir is 500 GiB"
        );
    }
}
