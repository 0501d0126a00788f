//! Whether a store has failed, and the cause if it has a remedy. The thread that meets an error is rarely the one that can act.

use crate::{Failure, KvError};
use ashlar_runtime::{
    disk::{io_causes, is_out_of_files},
    sync::atomic::{AtomicBool, Ordering},
};
use std::{io::ErrorKind, path::Path, sync::OnceLock};

#[derive(Default)]
pub(super) struct FailureState {
    has_failed: AtomicBool,
    cause: OnceLock<Failure>,
}

impl FailureState {
    /// Returns whether this is the first error.
    pub(super) fn record(&self, error: &KvError) -> bool {
        if let Some(cause) = cause_of(error) {
            self.cause.get_or_init(|| cause);
        }
        !self.has_failed.swap(true, Ordering::AcqRel)
    }

    /// Records an error of the store in `path`, and logs the first.
    pub(super) fn settle<T>(&self, path: &Path, result: Result<T, KvError>) -> Result<T, KvError> {
        result.inspect_err(|error| {
            if self.record(error) {
                let cause = std::error::Error::source(error).map(tracing::field::display);
                tracing::error!(path = %path.display(), %error, cause, "key-value engine failed");
            }
        })
    }

    pub(super) fn check(&self) -> Result<(), KvError> {
        if self.has_failed.load(Ordering::Acquire) { Err(KvError::Failed) } else { Ok(()) }
    }

    pub(super) fn cause(&self) -> Option<Failure> {
        self.cause.get().copied()
    }
}

fn cause_of(error: &KvError) -> Option<Failure> {
    let is_full =
        io_causes(error).any(|io| matches!(io.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded));
    if is_full || is_out_of_files(error) {
        return Some(Failure::Starved);
    }
    let is_of_the_data = matches!(
        error,
        KvError::DamagedValues { .. } | KvError::Malformed { .. } | KvError::Engine(fjall::Error::Storage(_))
    );
    (is_of_the_data && io_causes(error).next().is_none()).then_some(Failure::Damaged)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_is_kept_even_if_another_thread_reports_the_failure_first() {
        let state = FailureState::default();
        let io = |kind: ErrorKind| KvError::Engine(fjall::Error::Storage(lsm_tree::Error::Io(kind.into())));
        assert!(state.record(&KvError::Failed) && !state.record(&io(ErrorKind::PermissionDenied)));
        assert_eq!(state.cause(), None);
        state.record(&io(ErrorKind::StorageFull));
        assert_eq!(state.cause(), Some(Failure::Starved));
    }
}
