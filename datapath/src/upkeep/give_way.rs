//! Share of its time that background work may take while clients use the node.
//!
//! What clients wait for tells it, as in LEDBAT (RFC 6817): the latency of now is held against the best of the last minutes. Where it
//! is too far above, background work rests longer after each step; where it is not, less and less. There is a floor, so that the
//! work ends. Whether clients or background work are the cause is not asked: a busy node leaves more to its clients.

use ashlar_runtime::sync::{Mutex, lock};
use std::{collections::VecDeque, time::Duration};

/// What operators say of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Background {
    /// Percent of its time that background work may always take.
    pub floor: u32,
    /// Percent of the best latency that clients may feel before it rests longer.
    pub latency: u32,
}

/// What a client waits for. Each is compared with its own kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Felt {
    Lookup,
    Row,
    Flush,
    Commit,
}

const KINDS: usize = 4;
/// Of one kind in a second: fewer say nothing.
const SAMPLES_MIN: u32 = 4;
/// Whose best latencies are remembered.
const MINUTES: usize = 10;
/// Without a client for so many seconds the node is idle.
const IDLE_SECONDS: u64 = 2;
const WHOLE: u32 = 100;
/// Added in each second in which clients do not suffer.
const STEP: u32 = 5;
const REST_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct GiveWay(Mutex<State>);

#[derive(Debug)]
struct State {
    limits: Background,
    kinds: [Kind; KINDS],
    second: u64,
    /// The last second with a client.
    used: Option<u64>,
    /// Percent.
    share: u32,
    /// The smallest that another node has told.
    others: u32,
}

#[derive(Debug, Default)]
struct Kind {
    sum: Duration,
    count: u32,
    /// By minute, the newest last.
    best: VecDeque<(u64, Duration)>,
}

impl Default for Background {
    fn default() -> Self {
        Self { floor: 15, latency: 130 }
    }
}

impl Default for GiveWay {
    fn default() -> Self {
        let limits = Background::default();
        let kinds = Default::default();
        Self(Mutex::new(State { limits, kinds, second: 0, used: None, share: WHOLE, others: WHOLE }))
    }
}

impl GiveWay {
    pub(crate) fn set(&self, limits: Background, others: u32) {
        self.with(|state| {
            state.limits = limits;
            state.others = others.clamp(1, WHOLE);
        });
    }

    pub(crate) fn felt(&self, kind: Felt, latency: Duration, now: Duration) {
        self.with(|state| {
            state.go_on(now);
            if state.used.is_none_or(|used| used + IDLE_SECONDS < state.second) {
                // They come first until it is known what they feel.
                state.share = state.limits.floor.clamp(1, WHOLE);
            }
            state.used = Some(state.second);
            let kind = &mut state.kinds[kind as usize];
            kind.sum += latency;
            kind.count += 1;
        });
    }

    /// Percent of its time that background work may take for the clients of this node.
    pub(crate) fn own_share(&self, now: Duration) -> u32 {
        self.with(|state| {
            state.go_on(now);
            let is_idle = state.used.is_none_or(|used| used + IDLE_SECONDS < state.second);
            if is_idle { WHOLE } else { state.share }
        })
    }

    /// The same for the clients of all nodes.
    pub(crate) fn share(&self, now: Duration) -> u32 {
        let own = self.own_share(now);
        self.with(|state| own.min(state.others.max(state.limits.floor.clamp(1, WHOLE))))
    }

    /// After a step that took so long.
    pub(crate) fn rest(&self, took: Duration, now: Duration) -> Duration {
        let share = self.share(now);
        (took * (WHOLE - share) / share).min(REST_MAX)
    }

    fn with<T>(&self, f: impl FnOnce(&mut State) -> T) -> T {
        f(&mut lock(&self.0))
    }
}

impl State {
    /// Judges the second that is over.
    fn go_on(&mut self, now: Duration) {
        if now.as_secs() == self.second {
            return;
        }
        let minute = self.second / 60;
        self.second = now.as_secs();
        let worst = self.kinds.iter_mut().filter_map(|kind| kind.judge(minute)).max();
        let Some(worst) = worst else { return };
        let floor = self.limits.floor.clamp(1, WHOLE);
        self.share = if worst > u128::from(self.limits.latency) {
            (self.share * 3 / 4).max(floor)
        } else {
            (self.share + STEP).clamp(floor, WHOLE)
        };
    }
}

impl Kind {
    /// Percent of the best latency that clients felt in the second that is over.
    fn judge(&mut self, minute: u64) -> Option<u128> {
        let (sum, count) = (std::mem::take(&mut self.sum), std::mem::take(&mut self.count));
        if count < SAMPLES_MIN {
            return None;
        }
        let mean = sum / count;
        match self.best.back_mut() {
            Some((last, best)) if *last == minute => *best = mean.min(*best),
            _ => self.best.push_back((minute, mean)),
        }
        if self.best.len() > MINUTES {
            self.best.pop_front();
        }
        let best = self.best.iter().map(|(_, best)| *best).min()?;
        Some(mean.as_nanos() * u128::from(WHOLE) / best.as_nanos().max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Background = Background { floor: 15, latency: 130 };

    fn second(way: &GiveWay, second: u64, latency_ms: u64) -> u32 {
        let now = Duration::from_secs(second);
        (0..20).for_each(|_| way.felt(Felt::Row, Duration::from_millis(latency_ms), now));
        way.share(now + Duration::from_secs(1))
    }

    #[test]
    fn what_no_client_uses_is_taken() {
        let way = GiveWay::default();
        assert_eq!(way.rest(Duration::from_secs(1), Duration::from_secs(5)), Duration::ZERO);
        assert_eq!(second(&way, 10, 5), 20, "clients come first");
        assert_eq!(way.share(Duration::from_secs(14)), 100);
    }

    #[test]
    fn clients_that_wait_longer_than_they_have_to_are_given_way() {
        let way = GiveWay::default();
        way.set(LIMITS, 100);
        let shares: Vec<u32> = (10..40).map(|at| second(&way, at, 5)).collect();
        assert_eq!(shares[29], 100, "{shares:?}");
        let shares: Vec<u32> = (40..50).map(|at| second(&way, at, 8)).collect();
        assert_eq!((shares[0], shares[9]), (75, 15), "{shares:?}");
        assert_eq!(way.rest(Duration::from_millis(15), Duration::from_secs(50)), Duration::from_millis(85));
        assert_eq!(second(&way, 50, 6), 20);
    }

    #[test]
    fn clients_of_other_nodes_count_and_the_floor_holds() {
        let way = GiveWay::default();
        way.set(LIMITS, 30);
        assert_eq!(way.share(Duration::from_secs(1)), 30);
        assert_eq!(way.own_share(Duration::from_secs(1)), 100, "what is told to others");
        way.set(LIMITS, 5);
        assert_eq!(way.share(Duration::from_secs(1)), 15);
    }
}
