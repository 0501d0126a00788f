//! Probes a drive every few seconds, so that a dead or frozen file system is noticed without a client's write.
//!
//! A probe reads the superblock and flushes the drive's `metadata-age` mark. An error fails the drive; a probe that
//! hangs makes it absent until the probe ends. Each drive has a worker of its own, so one that hangs delays no other.

use super::{
    drives::{Absence, AbsentDrive, Drives},
    health::Health,
};
use crate::{
    cluster::{age, roster::Roster},
    failures::Failures,
    text::with_causes,
};
use ashlar_metadata::{MetadataNode, log::LogAge};
use ashlar_placement::{ClusterMap, Drive};
use ashlar_runtime::{ClockExt, Disk, Env, Pool};
use ashlar_storage::{DriveState, DriveStore, OpenError};
use ashlar_types::{DriveId, DriveUuid};
use std::{
    io,
    path::{Path, PathBuf},
    pin::pin,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::sync::watch;

/// The mark follows the Raft log this closely.
const TICK: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(5);
/// A busy hard disk needs seconds for a flush.
pub(super) const ANSWER_LIMIT: Duration = Duration::from_secs(10);
/// ENOMEM, ENFILE, EMFILE, ENOSPC and EDQUOT say nothing about the device.
const SHORTAGES: [i32; 5] = [12, 23, 24, 28, 122];

pub(crate) struct Probe {
    pub(crate) env: Env,
    pub(crate) drives: Drives,
    pub(crate) health: Health,
    pub(crate) map: watch::Receiver<Arc<ClusterMap>>,
    pub(crate) metadata: Weak<MetadataNode>,
    pub(crate) roster: watch::Receiver<Arc<Roster>>,
    pub(crate) id: DriveId,
    pub(crate) uuid: DriveUuid,
    pub(crate) path: PathBuf,
}

enum ProbeError {
    /// The directory holds no drive, or another one.
    Gone,
    Io(io::Error),
}

impl Probe {
    pub(crate) async fn run(self) {
        let pool = Pool::new(&self.env.tasks, "drive-probe", 1, 1);
        let (mut last, mut stored): (Option<(LogAge, Duration)>, Option<Arc<Roster>>) = (None, None);
        let mut failures = Failures::default();
        while let (Ok(store), Some(age)) =
            (self.drives.get(self.id), self.metadata.upgrade().map(|node| node.log_age()))
        {
            if self.map.borrow().drives.get(&self.id).is_some_and(Drive::is_emptied) {
                // Closed, so that its device can be unmounted.
                self.drives.forget(self.id);
                store.close().await;
                tracing::info!(drive = self.id.0, "the drive is out and was closed");
                return;
            }
            let now = self.env.clock.monotonic();
            if store.state() == DriveState::Ok
                && last.is_none_or(|(known, at)| known != age || now >= at + INTERVAL_MAX)
            {
                let roster = Some(Arc::clone(&self.roster.borrow())).filter(|roster| roster.is_stored());
                let new =
                    roster.filter(|roster| stored.as_ref().is_none_or(|stored| !Arc::ptr_eq(stored, roster)));
                let probed = self.probe(&pool, age, new.clone()).await;
                self.health.set_probe_time(self.id, self.env.clock.monotonic().saturating_sub(now));
                let is_first = failures.first(&probed).is_some();
                match probed {
                    Ok(()) => stored = new.or(stored),
                    Err(trouble) => self.report(&store, trouble, is_first),
                }
                last = Some((age, now));
            }
            self.env.clock.sleep(TICK).await;
        }
    }

    async fn probe(&self, pool: &Pool, age: LogAge, roster: Option<Arc<Roster>>) -> Result<(), ProbeError> {
        let (disk, path, uuid) = (Arc::clone(&self.env.disk), self.path.clone(), self.uuid);
        let mut probing = pin!(pool.run(move || touch(&disk, &path, uuid, age, roster.as_deref())));
        let result = match self.env.clock.timeout(ANSWER_LIMIT, &mut probing).await {
            Ok(result) => result,
            Err(_) => {
                tracing::error!(
                    drive = self.id.0,
                    "the drive does not respond; it counts as absent until it does"
                );
                self.drives.set_hanging(self.id, true);
                let result = probing.await;
                self.drives.set_hanging(self.id, false);
                tracing::info!(drive = self.id.0, "the drive responds again");
                result
            }
        };
        // The pool closes only when the node stops.
        result.unwrap_or(Ok(()))
    }

    fn report(&self, store: &DriveStore, trouble: ProbeError, is_first: bool) {
        let drive = self.id.0;
        match trouble {
            ProbeError::Gone => {
                tracing::error!(drive, path = %self.path.display(), "the drive has disappeared from its directory");
                self.drives.lose(self.id, AbsentDrive { path: Some(self.path.clone()), why: Absence::Empty });
            }
            ProbeError::Io(error)
                if error.raw_os_error().is_some_and(|code| SHORTAGES.contains(&code))
                    || error.kind() == io::ErrorKind::StorageFull =>
            {
                if is_first {
                    tracing::warn!(drive, %error, "cannot probe the drive for lack of resources; retrying");
                }
            }
            ProbeError::Io(error) => {
                tracing::error!(drive, error = with_causes(&error), "the drive failed its probe");
                store.give_up("its file system returned an error");
            }
        }
    }
}

fn touch(
    disk: &Arc<dyn Disk>,
    path: &Path,
    uuid: DriveUuid,
    age: LogAge,
    roster: Option<&Roster>,
) -> Result<(), ProbeError> {
    match DriveStore::identity(disk, path) {
        Ok(found) if found.is_none_or(|found| found.drive != uuid) => return Err(ProbeError::Gone),
        // The metadata copy may have been written into the directory since the drive left it.
        Err(OpenError::NotEmpty { .. }) => return Err(ProbeError::Gone),
        Err(OpenError::Io { source, .. }) => return Err(ProbeError::Io(source)),
        // A damaged superblock is reported at the next start. The shards are still readable.
        Ok(_) | Err(_) => {}
    }
    age::record(&**disk, path, age).map_err(ProbeError::Io)?;
    roster.map_or(Ok(()), |roster| roster.store(&**disk, path).map_err(ProbeError::Io))
}
