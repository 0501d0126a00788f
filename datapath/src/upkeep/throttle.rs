//! Throttle for background work: the share of time that it may use while clients use the node.
//!
//! Client latency controls the share, as in LEDBAT (RFC 6817): the current latency is compared with the best
//! of the last minutes. When it is too far above, background work rests longer after each step; otherwise it
//! rests less and less. A floor ensures that the work finishes. The cause of the latency is not considered: a
//! busy node leaves more to its clients.

use ashlar_runtime::sync::{
    Mutex, Striped,
    atomic::{AtomicU64, Ordering},
    lock,
};
use std::{collections::VecDeque, time::Duration};

/// The operator's settings for the throttle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Background {
    /// Percent of its time that background work may always take.
    pub floor: u32,
    /// Client latency, in percent of the best, above which background work slows down.
    pub latency: u32,
}

/// The kind of operation that a client waits for. Latencies are compared only within a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OperationKind {
    Lookup,
    Row,
    Flush,
    Commit,
}

const KINDS: usize = 4;
/// Samples of one kind that a second needs in order to count.
const SAMPLES_MIN: u32 = 4;
/// Minutes for which the best latency is remembered.
const MINUTES: usize = 10;
/// The node is idle after this many seconds without a client.
const IDLE_SECONDS: u64 = 2;
const WHOLE: u32 = 100;
/// Added to the share in each second with acceptable client latency.
const STEP: u32 = 5;
const REST_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Throttle {
    state: Mutex<State>,
    /// A copy of [`State::used`], so that only the first sample of a second takes the lock.
    used: AtomicU64,
    /// Of the current second, by kind.
    samples: Striped<Mutex<[Samples; KINDS]>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Samples {
    sum: Duration,
    count: u32,
}

#[derive(Debug)]
struct State {
    limits: Background,
    kinds: [Kind; KINDS],
    second: u64,
    /// The last second with a client.
    used: Option<u64>,
    /// Percent.
    share: u32,
    /// The smallest share that another node has reported.
    others: u32,
}

#[derive(Debug, Default)]
struct Kind {
    /// By minute, the newest last.
    best: VecDeque<(u64, Duration)>,
}

impl Default for Background {
    fn default() -> Self {
        Self { floor: 15, latency: 130 }
    }
}

impl Default for Throttle {
    fn default() -> Self {
        let limits = Background::default();
        let kinds = Default::default();
        let state = Mutex::new(State { limits, kinds, second: 0, used: None, share: WHOLE, others: WHOLE });
        Self { state, used: AtomicU64::new(u64::MAX), samples: Striped::default() }
    }
}

impl Throttle {
    pub(crate) fn set(&self, limits: Background, others: u32) {
        self.with(|state| {
            state.limits = limits;
            state.others = others.clamp(1, WHOLE);
        });
    }

    pub(crate) fn felt(&self, kind: OperationKind, latency: Duration, now: Duration) {
        if self.used.load(Ordering::Relaxed) != now.as_secs() {
            self.with(|state| {
                state.advance(now, &self.samples);
                if state.used.is_none_or(|used| used + IDLE_SECONDS < state.second) {
                    // Clients have priority until their latency has been measured.
                    state.share = state.limits.floor.clamp(1, WHOLE);
                }
                state.used = Some(state.second);
                self.used.store(state.second, Ordering::Relaxed);
            });
        }
        let samples = &mut lock(self.samples.local())[kind as usize];
        samples.sum += latency;
        samples.count += 1;
    }

    /// Percent of its time that background work may take for the clients of this node.
    pub(crate) fn own_share(&self, now: Duration) -> u32 {
        self.with(|state| {
            state.advance(now, &self.samples);
            let is_idle = state.used.is_none_or(|used| used + IDLE_SECONDS < state.second);
            if is_idle { WHOLE } else { state.share }
        })
    }

    /// The same for the clients of all nodes.
    pub(crate) fn share(&self, now: Duration) -> u32 {
        let own = self.own_share(now);
        self.with(|state| own.min(state.others.max(state.limits.floor.clamp(1, WHOLE))))
    }

    pub(crate) fn is_throttling(&self, now: Duration) -> bool {
        self.share(now) < WHOLE
    }

    /// The pause after a step of this duration.
    pub(crate) fn rest(&self, took: Duration, now: Duration) -> Duration {
        self.rest_among(1, took, now)
    }

    /// The same for one of so many workers that divide the share among them.
    pub(crate) fn rest_among(&self, workers: u32, took: Duration, now: Duration) -> Duration {
        let share = self.share(now);
        (took * (WHOLE * workers - share) / share).min(REST_MAX)
    }

    fn with<T>(&self, f: impl FnOnce(&mut State) -> T) -> T {
        f(&mut lock(&self.state))
    }
}

impl State {
    /// Adjusts the share by the second that has just ended.
    fn advance(&mut self, now: Duration, samples: &Striped<Mutex<[Samples; KINDS]>>) {
        if now.as_secs() == self.second {
            return;
        }
        let minute = self.second / 60;
        self.second = now.as_secs();
        let mut totals = [Samples::default(); KINDS];
        for stripe in samples.iter() {
            for (total, part) in totals.iter_mut().zip(std::mem::take(&mut *lock(stripe))) {
                total.sum += part.sum;
                total.count += part.count;
            }
        }
        let worst =
            self.kinds.iter_mut().zip(totals).filter_map(|(kind, total)| kind.judge(minute, total)).max();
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
    /// Client latency in the second that has just ended, in percent of the best.
    fn judge(&mut self, minute: u64, Samples { sum, count }: Samples) -> Option<u128> {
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

    fn second(way: &Throttle, second: u64, latency_ms: u64) -> u32 {
        let now = Duration::from_secs(second);
        (0..20).for_each(|_| way.felt(OperationKind::Row, Duration::from_millis(latency_ms), now));
        way.share(now + Duration::from_secs(1))
    }

    #[test]
    fn what_no_client_uses_is_taken() {
        let way = Throttle::default();
        assert_eq!(way.rest(Duration::from_secs(1), Duration::from_secs(5)), Duration::ZERO);
        assert_eq!(second(&way, 10, 5), 20, "clients come first");
        assert_eq!(way.share(Duration::from_secs(14)), 100);
    }

    #[test]
    fn clients_that_wait_longer_than_they_have_to_are_given_way() {
        let way = Throttle::default();
        way.set(LIMITS, 100);
        let shares: Vec<u32> = (10..40).map(|at| second(&way, at, 5)).collect();
        assert_eq!(shares[29], 100, "{shares:?}");
        let shares: Vec<u32> = (40..50).map(|at| second(&way, at, 8)).collect();
        assert_eq!((shares[0], shares[9]), (75, 15), "{shares:?}");
        assert_eq!(way.rest(Duration::from_millis(15), Duration::from_secs(50)), Duration::from_millis(85));
        let rest = way.rest_among(4, Duration::from_millis(15), Duration::from_secs(50));
        assert_eq!(rest, Duration::from_millis(385), "four workers together take 15 %");
        assert_eq!(second(&way, 50, 6), 20);
    }

    #[test]
    fn clients_of_other_nodes_count_and_the_floor_holds() {
        let way = Throttle::default();
        way.set(LIMITS, 30);
        assert_eq!(way.share(Duration::from_secs(1)), 30);
        assert_eq!(way.own_share(Duration::from_secs(1)), 100, "what is told to others");
        way.set(LIMITS, 5);
        assert_eq!(way.share(Duration::from_secs(1)), 15);
    }
}
