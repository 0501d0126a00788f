//! Says who was refused and why, on both sides, once in a while and not for every try.

use ashlar_runtime::{
    Clock,
    sync::{Mutex, lock},
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// Between two lines about the same peer and reason: a node tries again several times a second.
const EVERY: Duration = Duration::from_secs(30);
/// Limit on the tracked pairs of peer and reason, so that unknown callers cannot grow the map.
const KNOWN_MAX: usize = 256;

#[derive(Debug)]
pub(crate) struct Refusals {
    clock: Arc<dyn Clock>,
    known: Mutex<BTreeMap<(String, String), Known>>,
}

#[derive(Debug)]
struct Known {
    told: Duration,
    suppressed: u64,
}

impl Refusals {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, known: Mutex::default() }
    }

    /// This node refused a caller.
    pub(crate) fn told_to(&self, peer: &str, reason: &str) {
        if let Some(suppressed) = self.is_due(format!("from {peer}"), reason) {
            tracing::warn!(peer, reason, suppressed, "refused a caller");
        }
    }

    /// A peer refused this node.
    pub(crate) fn told_by(&self, peer: &str, reason: &str) {
        if let Some(suppressed) = self.is_due(format!("to {peer}"), reason) {
            tracing::warn!(peer, reason, suppressed, "refused by a peer");
        }
    }

    /// This node did not take what answered at a peer's address.
    pub(crate) fn refused_peer(&self, peer: &str, reason: &str) {
        if let Some(suppressed) = self.is_due(format!("to {peer}"), reason) {
            tracing::warn!(peer, reason, suppressed, "refused a peer");
        }
    }

    /// If another log line is due, returns how many were suppressed since the last one.
    fn is_due(&self, who: String, reason: &str) -> Option<u64> {
        let now = self.clock.monotonic();
        let mut known = lock(&self.known);
        if known.len() >= KNOWN_MAX {
            known.retain(|_, known| now.saturating_sub(known.told) < EVERY);
        }
        let key = (who, reason.to_owned());
        if let Some(known) = known.get_mut(&key) {
            if now.saturating_sub(known.told) < EVERY {
                known.suppressed += 1;
                return None;
            }
            known.told = now;
            return Some(std::mem::take(&mut known.suppressed));
        }
        if known.len() >= KNOWN_MAX {
            return None;
        }
        known.insert(key, Known { told: now, suppressed: 0 });
        Some(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::clock::Sleep;
    use ashlar_types::Timestamp;

    #[derive(Debug, Default)]
    struct Hand(Mutex<Duration>);

    impl Clock for Hand {
        fn monotonic(&self) -> Duration {
            *self.0.lock().unwrap()
        }

        fn wall(&self) -> Timestamp {
            Timestamp(0)
        }

        fn sleep(&self, _: Duration) -> Sleep {
            Box::pin(std::future::pending())
        }
    }

    #[test]
    fn a_refusal_is_reported_once_per_interval() {
        let clock = Arc::new(Hand::default());
        let refusals = Refusals::new(Arc::clone(&clock) as Arc<dyn Clock>);
        let due = |who: &str, why| refusals.is_due(who.to_owned(), why);
        assert_eq!(due("a", "why"), Some(0));
        assert_eq!(due("a", "why"), None);
        assert_eq!(due("a", "why"), None);
        assert_eq!(due("b", "why"), Some(0));
        assert_eq!(due("a", "another"), Some(0));
        *clock.0.lock().unwrap() += EVERY;
        assert_eq!(due("a", "why"), Some(2));
        for stranger in 0..2 * KNOWN_MAX {
            due(&stranger.to_string(), "why");
        }
        assert!(refusals.known.lock().unwrap().len() <= KNOWN_MAX);
    }
}
