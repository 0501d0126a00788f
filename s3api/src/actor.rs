//! For whom something is done, so that a log of changes can name him.

use std::sync::Arc;

tokio::task_local! {
    static ACTOR: Arc<str>;
}

/// Does the work for somebody.
pub async fn acting<F: Future>(who: &str, work: F) -> F::Output {
    ACTOR.scope(Arc::from(who), work).await
}

/// `None`: the node acts automatically.
pub fn actor() -> Option<Arc<str>> {
    ACTOR.try_with(Arc::clone).ok()
}
