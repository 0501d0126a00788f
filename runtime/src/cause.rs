//! The S3 request that the current task works for. Its commits carry it, so that their events can name it.

use ashlar_types::event::Cause;
use std::sync::Arc;

tokio::task_local! {
    static CAUSE: Option<Arc<Cause>>;
}

/// Tasks that `work` spawns do not inherit the cause.
pub fn with_cause<F: Future>(cause: Option<Arc<Cause>>, work: F) -> impl Future<Output = F::Output> {
    CAUSE.scope(cause, work)
}

/// `None` in background work.
pub fn current_cause() -> Option<Arc<Cause>> {
    CAUSE.try_with(Option::clone).ok().flatten()
}
