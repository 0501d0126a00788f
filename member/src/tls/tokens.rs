//! The one-time tokens for which this node hands its CA to another. They are only in its memory.

use ashlar_runtime::sync::{Mutex, lock};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

const LIFETIME: Duration = Duration::from_secs(3600);

/// The hashes of the unused tokens, with their expiry by the monotonic clock.
#[derive(Clone, Default)]
pub(crate) struct Tokens(Arc<Mutex<BTreeMap<[u8; 32], Duration>>>);

impl Tokens {
    pub(crate) fn add(&self, hash: [u8; 32], now: Duration) {
        let mut tokens = lock(&self.0);
        tokens.retain(|_, expires| *expires > now);
        tokens.insert(hash, now + LIFETIME);
    }

    pub(crate) fn clear(&self) {
        lock(&self.0).clear();
    }

    /// Uses a token up. Returns whether it was valid.
    pub(crate) fn redeem(&self, hash: &[u8; 32], now: Duration) -> bool {
        lock(&self.0).remove(hash).is_some_and(|expires| expires > now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_valid_once_and_for_an_hour() {
        let tokens = Tokens::default();
        tokens.add([1; 32], Duration::ZERO);
        tokens.add([2; 32], Duration::ZERO);
        let uses = [(1, 3599), (1, 3599), (2, 3600), (3, 0)];
        let valid = uses.map(|(token, second)| tokens.redeem(&[token; 32], Duration::from_secs(second)));
        assert_eq!(valid, [true, false, false, false]);
    }
}
