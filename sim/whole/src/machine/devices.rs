//! What an operator or an accident does to the devices of a machine.

use super::{CAPACITY, DATA, Disks, Machine, device, new_disk};
use ashlar_runtime::{
    Disk, OpenMode, SimDisk,
    disk::sim::{Fault, FaultKind, FaultOn, Operation},
};
use ashlar_sim::{check::replicas::Rows, world::disk::HostDisk};
use ashlar_types::GroupId;
use std::{io, path::Path};

/// The files of a data directory that the manual says to keep.
const KEPT: [&str; 3] = ["node.json", "tls.json", "entry"];

/// Calls that a dead device answers with an error.
pub(crate) const CALLS: [Operation; 13] = [
    Operation::Open,
    Operation::Read,
    Operation::Write,
    Operation::Truncate,
    Operation::Allocate,
    Operation::Punch,
    Operation::SyncFile,
    Operation::SyncDir,
    Operation::Rename,
    Operation::Unlink,
    Operation::CreateDir,
    Operation::ListDir,
    Operation::Lock,
];

/// From now on, for each of these calls.
pub(crate) fn ail(disk: &SimDisk, calls: &[Operation], kind: &FaultKind) {
    for operation in calls {
        let on = FaultOn { operation: *operation, path_contains: String::new(), nth: 0 };
        disk.faults().inject_lasting(Fault { on, kind: kind.clone() });
    }
}

impl Machine {
    /// Mounts an empty device. The configuration stays as it is.
    pub fn plug(&self, path: &Path) {
        let mut state = self.state();
        let number = 100 + state.seed.index(800);
        let disk = new_disk(path, device(self.index, number)).with_capacity(CAPACITY);
        let host = HostDisk::new(disk.clone(), state.seed.fork());
        state.drives.push(Disks { path: path.to_owned(), disk });
        if let Some(life) = &state.life {
            life.mounts.mount(path, host);
        }
    }

    /// Removes a device for good. Files that are open on it fail.
    pub fn pull(&self, path: &Path) {
        let mut state = self.state();
        for pulled in state.drives.extract_if(.., |drive| drive.path == path) {
            ail(&pulled.disk, &CALLS, &FaultKind::Eio);
        }
        if let Some(life) = &state.life {
            life.mounts.unmount(path);
        }
    }

    /// All rows of its replica of a group, which must be open.
    pub fn rows(&self, group: GroupId) -> Option<Rows> {
        self.stores.rows(&self.state().data, &Path::new(DATA).join(format!("metadata/group-{group}/kv")))
    }

    /// While the machine is down: its data directory is new, with only the files that the manual says to put back.
    pub fn lose_data_dir(&self) -> io::Result<()> {
        let (data, mut state) = (Path::new(DATA), self.state());
        let (old, new) = (state.data.image(), new_disk(data, device(self.index, 999)));
        for path in KEPT.map(|name| data.join(name)) {
            let file = new.open(&path, OpenMode::CreateNew)?;
            file.write_all_at(&old.read(&path).ok_or(io::ErrorKind::NotFound)?, 0)?;
            file.sync_data()?;
        }
        new.sync_dir(data)?;
        state.data = new;
        Ok(())
    }

    /// While the machine is down: its data directory is new and empty.
    pub fn wipe_data_dir(&self) {
        self.state().data = new_disk(Path::new(DATA), device(self.index, 999));
    }
}
