//! Whether the device of the metadata directory has space, for log and replicas to know.

use ashlar_runtime::sync::{Mutex, lock};
use std::{
    error::Error,
    io,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

/// An engine that failed without a cause failed for want of space if that was short within this time.
const LATELY: Duration = Duration::from_secs(60);

/// What replicas know of the device.
#[derive(Debug, Default)]
pub(crate) struct Room {
    short: AtomicBool,
    /// When it was short last, by the monotonic clock.
    last_short: Mutex<Option<Duration>>,
}

impl Room {
    /// Nothing that adds to the tables is taken.
    pub(crate) fn is_short(&self) -> bool {
        self.short.load(Ordering::Relaxed)
    }

    pub(crate) fn was_short(&self, now: Duration) -> bool {
        let last = *lock(&self.last_short);
        last.is_some_and(|last| now.saturating_sub(last) <= LATELY)
    }

    pub(crate) fn set(&self, short: bool, now: Duration) {
        if short {
            *lock(&self.last_short) = Some(now);
        }
        if self.short.swap(short, Ordering::Relaxed) != short {
            if short {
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

/// Whether a call failed because the device was full.
pub(crate) fn lacks_space(error: &(dyn Error + 'static)) -> bool {
    let mut cause = Some(error);
    while let Some(error) = cause {
        cause = match error.downcast_ref::<io::Error>() {
            Some(io) if matches!(io.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {
                return true;
            }
            // `source` would pass over the error that it carries.
            Some(io) => io.get_ref().map(|carried| carried as &(dyn Error + 'static)),
            None => error.source(),
        };
    }
    false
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
        assert!(lacks_space(&of(io::ErrorKind::StorageFull)));
        assert!(lacks_space(&of(io::ErrorKind::QuotaExceeded)));
        assert!(!lacks_space(&of(io::ErrorKind::PermissionDenied)));
    }
}
