//! Limits guesses of passwords and MFA codes on this node.

use ashlar_runtime::sync::lock;
use std::{collections::BTreeMap, sync::Mutex, time::Duration};

const WINDOW: Duration = Duration::from_mins(5);
/// Counters in memory, about 100 bytes each.
const COUNTED_MAX: usize = 100_000;

/// Attempts in the current window, by the hash of their subject.
#[derive(Default)]
pub(super) struct Attempts(Mutex<(Duration, BTreeMap<[u8; 32], u32>)>);

impl Attempts {
    /// Counts an attempt before it is made, so that concurrent ones count too. `false`: there were too many.
    pub(super) fn begin(&self, subject: &str, max: u32, now: Duration) -> bool {
        let (since, counts) = &mut *lock(&self.0);
        if now.saturating_sub(*since) >= WINDOW {
            *since = now;
            counts.clear();
        }
        let subject = *blake3::hash(subject.as_bytes()).as_bytes();
        if counts.len() >= COUNTED_MAX && !counts.contains_key(&subject) {
            return false;
        }
        let count = counts.entry(subject).or_default();
        let is_allowed = *count < max;
        *count += u32::from(is_allowed);
        is_allowed
    }

    /// Takes back an attempt that was no wrong guess.
    pub(super) fn refund(&self, subject: &str) {
        let (counts, subject) = (&mut lock(&self.0).1, *blake3::hash(subject.as_bytes()).as_bytes());
        if let Some(count @ 2..) = counts.remove(&subject) {
            counts.insert(subject, count - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_wrong_guesses_of_one_subject_and_window_count() {
        let (attempts, now) = (Attempts::default(), Duration::ZERO);
        for _ in 0..10 {
            assert!(attempts.begin("ann", 2, now));
            attempts.refund("ann");
        }
        assert_eq!([0; 3].map(|_| attempts.begin("ann", 2, now)), [true, true, false]);
        assert!(attempts.begin("ben", 2, now) && attempts.begin("ann", 2, WINDOW));
    }
}
