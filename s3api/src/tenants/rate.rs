//! One node's part of a rate limit that holds for the whole cluster: a token bucket whose rate follows the other nodes' use.
//!
//! Nodes whose clients do not wait keep what they use, and the others share the rest equally (max-min fairness). Nodes learn
//! of each other late, so an excess becomes a debt, which lowers the rate until it is paid.

use ashlar_runtime::{Clock, sync::lock};
use serde::{Deserialize, Serialize};
use std::{
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

/// The seconds of the rate that may be used at once, and that are not paid back.
const BURST: f64 = 0.5;
/// The seconds in which a debt is paid.
const PAYBACK: f64 = 3.0;
/// The part of the limit that stays while a debt is paid.
const PART_MIN: f64 = 0.2;
/// The nodes that do not report their use take at most this part of the limit together.
const UNREPORTED: f64 = 0.03;
/// The longest sleep in seconds, after which the limit may have changed.
const SLEEP_MAX: f64 = 0.25;
/// The wait before a refusal, which keeps clients without back-off from spinning.
const REFUSAL_DELAY: Duration = Duration::from_secs(1);

/// A node's use of one limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Demand {
    pub per_second: f64,
    /// Whether clients had to wait.
    pub wants_more: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Rate {
    /// 0 stands for no limit.
    limit: AtomicU64,

    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The part of the limit that is not this node's.
    withheld: f64,
    /// The tokens that were ever earned and ever claimed. A claim waits until all before it are earned.
    earned: f64,
    claimed: f64,
    filled: Duration,
    /// The tokens that were used since the last division.
    taken: f64,
    demand: Demand,
    /// In seconds of the limit.
    debt: f64,
}

impl Rate {
    pub(crate) fn limit(&self) -> Option<u64> {
        Some(self.limit.load(Relaxed)).filter(|limit| *limit > 0)
    }

    pub(super) fn set_limit(&self, limit: Option<u64>) {
        if limit != self.limit() {
            self.limit.store(limit.unwrap_or(0), Relaxed);
            let state = &mut *lock(&self.state);
            *state = State { earned: state.claimed, claimed: state.claimed, ..State::default() };
        }
    }

    pub(super) fn has_debt(&self) -> bool {
        lock(&self.state).debt > BURST
    }

    /// Waits until earlier amounts are paid for, and holds no lock meanwhile: a body may not be polled for a long time.
    /// Returns `false`, and takes nothing, if the line is longer than `wait_max`.
    pub(crate) async fn take(&self, clock: &dyn Clock, amount: u64, wait_max: Duration) -> bool {
        let mut claim = self.claim(amount, wait_max, clock.monotonic());
        if claim.is_none() {
            clock.sleep(REFUSAL_DELAY).await;
            claim = self.claim(amount, wait_max, clock.monotonic());
        }
        let Some(position) = claim else { return false };
        // The line moves more slowly if other nodes begin to use the limit.
        let deadline = clock.monotonic().saturating_add(wait_max.saturating_mul(2));
        loop {
            let wait = self.wait(&mut lock(&self.state), position, clock.monotonic());
            if wait <= 0.0 {
                lock(&self.state).taken += amount as f64;
                return true;
            } else if clock.monotonic() > deadline {
                lock(&self.state).earned += amount as f64;
                return false;
            }
            clock.sleep(Duration::from_secs_f64(wait.clamp(0.001, SLEEP_MAX))).await;
        }
    }

    /// Joins the line unless it is too long, and returns the position.
    fn claim(&self, amount: u64, wait_max: Duration, now: Duration) -> Option<f64> {
        let state = &mut *lock(&self.state);
        let position = state.claimed;
        (self.wait(state, position, now) <= wait_max.as_secs_f64()).then(|| {
            state.claimed += amount as f64;
            position
        })
    }

    /// The seconds until a position is reached at the current rate.
    fn wait(&self, state: &mut State, position: f64, now: Duration) -> f64 {
        let Some(limit) = self.limit() else { return 0.0 };
        let (rate, elapsed) = (limit as f64 * (1.0 - state.withheld), now.saturating_sub(state.filled));
        state.filled += elapsed;
        state.earned = (state.earned + rate * elapsed.as_secs_f64()).min(state.claimed + rate * BURST);
        state.demand.wants_more |= position > state.earned;
        (position - state.earned) / rate
    }

    /// Sets this node's part. Returns its use, if that is worth reporting.
    pub(super) fn divide(&self, mut others: Vec<Demand>, nodes: usize, elapsed: Duration) -> Option<Demand> {
        let (limit, seconds, state) =
            (self.limit()? as f64, elapsed.as_secs_f64().max(0.001), &mut *lock(&self.state));
        state.demand.per_second =
            f64::midpoint(state.demand.per_second, std::mem::take(&mut state.taken) / seconds);
        let own = state.demand;
        state.demand.wants_more = false;
        // A report from before the limit was lowered must not become a debt of hours.
        let total: f64 = others.iter().chain([&own]).map(|demand| (demand.per_second / limit).min(2.0)).sum();
        state.debt = (state.debt + (total - 1.0) * seconds).clamp(0.0, PAYBACK * nodes as f64);
        let mut left = (1.0 - (state.debt - BURST) / PAYBACK).clamp(PART_MIN, 1.0);
        let mut sharing = (others.len() + 1) as f64;
        others.sort_by(|a, b| a.per_second.total_cmp(&b.per_second));
        for used in others.iter().filter(|other| !other.wants_more).map(|other| other.per_second / limit) {
            if used < left / sharing {
                (left, sharing) = (left - used, sharing - 1.0);
            }
        }
        state.withheld = 1.0 - left / sharing;
        (own.wants_more || own.per_second * nodes as f64 >= limit * UNREPORTED).then_some(own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rate that ten nodes admit in a minute under a limit of 100 a second. `offers(node, ms)` sends a request.
    fn reached(offers: impl Fn(u64, u64) -> bool) -> usize {
        let (rates, mut reports, mut admitted) = (<[Rate; 10]>::default(), [None; 10], 0);
        for ms in 1..=60_000 {
            for (node, rate) in rates.iter().enumerate() {
                rate.set_limit(Some(100));
                if offers(node as u64, ms)
                    && rate.claim(1, Duration::ZERO, Duration::from_millis(ms)).is_some()
                {
                    lock(&rate.state).taken += 1.0;
                    admitted += 1;
                }
                if (ms + 37 * node as u64).is_multiple_of(500) {
                    reports[node] = None;
                    reports[node] =
                        rate.divide(reports.into_iter().flatten().collect(), 10, Duration::from_millis(500));
                }
            }
        }
        admitted / 60
    }

    #[test]
    fn the_cluster_admits_the_limit_however_clients_spread() {
        let rates = [
            reached(|node, _| node == 0),
            reached(|_, _| true),
            reached(|node, ms| node == 0 || ms % 200 == 0),
            reached(|node, ms| node == ms / 10_000),
            reached(|_, ms| ms / 1000 % 3 == 0),
        ];
        assert!(
            rates.iter().all(|rate| *rate <= 110) && rates[..4].iter().all(|rate| *rate >= 90),
            "{rates:?}"
        );
        assert_eq!(reached(|_, ms| ms % 125 == 0), 80);
    }
}
