//! Whether the device of the metadata directory has space, and the process has file handles, for log and replicas to know.

use ashlar_runtime::{
    disk::{io_causes, is_out_of_files},
    sync::{Mutex, lock},
};
use std::{
    error::Error,
    io,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::Duration,
};

/// An engine that failed without a cause failed for want of space if that was short within this time.
const LATELY: Duration = Duration::from_secs(60);

/// What replicas know of the device.
#[derive(Debug, Default)]
pub(crate) struct FreeSpace {
    short: AtomicBool,
    refuses_objects: AtomicBool,
    /// The free space that compaction needs, when it was last known.
    pub(crate) spare_bytes: AtomicU64,
    /// When it was short last, by the monotonic clock.
    last_short: Mutex<Option<Duration>>,
    /// When the process last could not open a file.
    last_out_of_files: Mutex<Option<Duration>>,
}

impl FreeSpace {
    /// Nothing that adds to the tables is taken: space is short, or compaction needs the rest.
    pub(crate) fn refuses_objects(&self) -> bool {
        self.refuses_objects.load(Ordering::Relaxed)
    }

    /// The device is almost out of space.
    pub(crate) fn is_short(&self) -> bool {
        self.short.load(Ordering::Relaxed)
    }

    pub(crate) fn was_short(&self, now: Duration) -> bool {
        let last = *lock(&self.last_short);
        last.is_some_and(|last| now.saturating_sub(last) <= LATELY)
    }

    pub(crate) fn was_out_of_files(&self, now: Duration) -> bool {
        lock(&self.last_out_of_files).is_some_and(|last| now.saturating_sub(last) <= LATELY)
    }

    pub(crate) fn set_out_of_files(&self, now: Duration) {
        if !self.was_out_of_files(now) {
            tracing::error!(
                "too many open files; metadata replicas may stop until files can be opened again"
            );
        }
        *lock(&self.last_out_of_files) = Some(now);
    }

    pub(crate) fn set(&self, short: bool, lacks_spare: bool, now: Duration) {
        if short {
            *lock(&self.last_short) = Some(now);
        }
        self.short.store(short, Ordering::Relaxed);
        let refuses = short || lacks_spare;
        if self.refuses_objects.swap(refuses, Ordering::Relaxed) != refuses {
            if refuses {
                tracing::error!(
                    "the metadata disk is nearly full; refusing new objects until space is freed, deletes \
                     still work"
                );
            } else {
                tracing::info!("the metadata disk has space again; accepting new objects");
            }
        }
    }
}

/// Whether a call failed because the device was full, or at the open file limit. It may succeed later.
pub(crate) fn lacks_resources(error: &(dyn Error + 'static)) -> bool {
    let is_full =
        |cause: &io::Error| matches!(cause.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    io_causes(error).any(is_full) || is_out_of_files(error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_catalog::state::StateError;
    use ashlar_kv::KvError;

    #[test]
    fn a_full_device_is_found_behind_what_carries_it() {
        let of = |kind: io::ErrorKind| {
            let kv = KvError::Io { step: "write", source: kind.into() };
            io::Error::other(StateError::Kv(kv))
        };
        assert!(lacks_resources(&of(io::ErrorKind::StorageFull)));
        assert!(lacks_resources(&of(io::ErrorKind::QuotaExceeded)));
        assert!(!lacks_resources(&of(io::ErrorKind::PermissionDenied)));
    }
}
