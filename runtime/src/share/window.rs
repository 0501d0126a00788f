//! Finds how many steps a tenant can run at a time before its own steps, or those of lighter tenants, slow down.

use std::time::Duration;

/// The window grows until steps take so many times as long as at its floor.
const TOLERANCE: f64 = 1.25;
/// The slowdown of lighter tenants counts to this power, because their slowest steps suffer far more than their mean.
const LIGHTER_POWER: i32 = 2;
/// A measurement needs so many steps, unless they take longer than `MEASURE_MAX`.
const STEPS_MIN: u32 = 32;
const MEASURE_MAX: Duration = Duration::from_millis(500);
/// Fewer steps of lighter tenants say too little about their latency.
const LIGHTER_STEPS_MIN: u32 = 8;
/// The window returns to its floor after this time, because the workloads may have changed.
const AGE_MAX: Duration = Duration::from_mins(1);

/// The durations of some steps.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Steps {
    count: u32,
    logarithms: f64,
}

impl Steps {
    pub(super) fn one(took: Duration) -> Self {
        Self { count: 1, logarithms: took.as_secs_f64().max(1e-6).ln() }
    }

    pub(super) fn add(&mut self, other: Self) {
        self.count = self.count.saturating_add(other.count);
        self.logarithms += other.logarithms;
    }

    /// The geometric mean in seconds, which a few slow steps hardly move.
    fn mean(self, count_min: u32) -> Option<f64> {
        (self.count >= count_min).then(|| (self.logarithms / f64::from(self.count)).exp())
    }
}

/// The steps of a tenant and of the lighter ones during one measurement.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Measured {
    pub(super) own: Steps,
    pub(super) lighter: Steps,
    pub(super) has_queued: bool,
}

#[derive(Debug, Default)]
pub(super) struct Window {
    /// Below 1, the tenant rests between its steps.
    size: f64,
    highest_floor: f64,
    created: Duration,
    /// The mean durations at the floor, of the tenant and of the lighter ones.
    bases: [Option<f64>; 2],
    /// Whether the steps from before the restriction have been measured and discarded.
    is_settled: bool,
    measured: Measured,
    measured_since: Duration,
    pub(super) rests_until: Duration,
}

impl Window {
    /// The window for the next tick.
    pub(super) fn adjusted(window: Option<Self>, floor: f64, tick: Measured, now: Duration) -> Self {
        let is_valid = |window: &Self| now < window.created + AGE_MAX && floor * 2.0 > window.highest_floor;
        let Some(mut window) = window.filter(is_valid) else {
            return Self {
                size: floor,
                highest_floor: floor,
                created: now,
                measured_since: now,
                ..Self::default()
            };
        };
        window.measured.own.add(tick.own);
        window.measured.lighter.add(tick.lighter);
        window.measured.has_queued |= tick.has_queued;
        // Steps with rests between them cannot slow each other down, and waiting for enough of them would take long.
        if window.size < 1.0 {
            window.measured.own = Steps::default();
        }
        let has_enough = window.is_settled
            && (window.size < 1.0
                || f64::from(window.measured.own.count) >= window.size.max(STEPS_MIN.into()))
            && window.measured.lighter.count >= STEPS_MIN;
        if has_enough || now >= window.measured_since + MEASURE_MAX {
            let measured = std::mem::take(&mut window.measured);
            if window.is_settled && measured.has_queued {
                window.resize(measured, floor);
            }
            (window.is_settled, window.measured_since) = (true, now);
        }
        (window.size, window.highest_floor) = (window.size.max(floor), window.highest_floor.max(floor));
        window
    }

    fn resize(&mut self, measured: Measured, floor: f64) {
        let mut factor = TOLERANCE;
        let means = [(measured.own.mean(1), 1), (measured.lighter.mean(LIGHTER_STEPS_MIN), LIGHTER_POWER)];
        for (base, (mean, power)) in self.bases.iter_mut().zip(means) {
            let Some(mean) = mean else { continue };
            let base = base.get_or_insert(mean);
            if self.size <= floor || mean < *base {
                *base = f64::midpoint(*base, mean);
            }
            factor = factor.min(TOLERANCE * (*base / mean).powi(power));
        }
        self.size *= factor.max(0.5);
    }

    pub(super) fn allows(&self, running: u32) -> bool {
        running == 0 || f64::from(running + 1) <= self.size
    }

    /// Adds the rest after a step. Rests that are too short for a timer add up.
    pub(super) fn end_step(&mut self, began: Duration, took: Duration) {
        if self.size < 1.0 && began >= self.created {
            self.rests_until =
                (self.rests_until.max(began) + took.div_f64(self.size)).min(began + took + super::TICK);
        }
    }
}
