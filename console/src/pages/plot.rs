//! Line plots of the traffic, as SVG with scales. A script shows the values under the pointer.

use crate::{
    format::{latency, number, size},
    view::{self, card},
    visit::Visit,
};
use ashlar_proto::admin::{TrafficReply, TrafficSample};
use ashlar_types::Timestamp;
use maud::{Markup, html};

/// The titles and minutes of the time ranges. The default is the shortest that has all samples.
const RANGES: [(&str, u64); 3] = [("5 minutes", 5), ("20 minutes", 20), ("1 hour", 60)];
const POINTS_MAX: u64 = 120;
const SIDE: u64 = 1000;

type Series = (&'static str, fn(&[TrafficSample]) -> u64);

/// The samples of one range, several to a point if there are many.
struct Points<'a> {
    points: Vec<&'a [TrafficSample]>,
    end_ms: u64,
    range_ms: u64,
}

/// Thousandths of the mean, so that a low rate is not rounded to 0.
fn mean(samples: &[TrafficSample], value: fn(&TrafficSample) -> u64) -> u64 {
    samples.iter().map(value).sum::<u64>().saturating_mul(1000) / samples.len().max(1) as u64
}

fn peak(samples: &[TrafficSample], value: fn(&TrafficSample) -> u64) -> u64 {
    samples.iter().map(value).max().unwrap_or(0)
}

/// The smallest of 2, 4, 10, 20, … times a power of `base` that reaches the value. Its half is round too.
fn round_up(value: u64, base: u64) -> u64 {
    let unit = base.pow(value.max(1).ilog(base));
    let mut steps = [2, 4, 10, 20, 40, 100, 200, 400, base].into_iter().map(|step| unit.saturating_mul(step));
    steps.find(|top| *top >= value).unwrap_or(value)
}

fn clock(millis: u64) -> String {
    Timestamp(millis).rfc3339().get(11..19).unwrap_or_default().to_owned()
}

pub(super) fn all(visit: &Visit, traffic: &TrafficReply) -> Markup {
    let is_chosen = |(_, minutes): &(&str, u64)| match visit.get("minutes") {
        "" => traffic.samples.len() as u64 * traffic.interval_ms <= minutes * 60_000,
        chosen => minutes.to_string() == chosen,
    };
    let (title, minutes) = RANGES.into_iter().find(is_chosen).unwrap_or(RANGES[2]);
    let (range_ms, interval_ms) = (minutes * 60_000, traffic.interval_ms.max(1000));
    let end_ms = traffic.samples.last().map_or(0, |last| last.start_ms);
    let shown =
        &traffic.samples[traffic.samples.partition_point(|sample| sample.start_ms + range_ms < end_ms)..];
    let per_point = (shown.len() as u64).div_ceil(POINTS_MAX + 1).max(1);
    let points = shown.rchunks(usize::try_from(per_point).unwrap_or(1)).rev().collect();
    let points = Points { points, end_ms, range_ms };
    // `mean` gives thousandths for each interval, so this many are one a second.
    let one = interval_ms;
    let rate = |value: u64| format!("{}.{}/s", number(value / one), value * 10 / one % 10);
    let speed = |value: u64| format!("{}/s", size(value / one));
    let bytes: [Series; 2] = [
        ("Received", |of| mean(of, |one| one.received_bytes)),
        ("Sent", |of| mean(of, |one| one.sent_bytes)),
    ];
    let times: [Series; 2] =
        [("Median", |of| peak(of, |one| one.p50_us)), ("p99", |of| peak(of, |one| one.p99_us))];
    let ranges = RANGES.map(|(title, minutes)| (title, format!("overview?minutes={minutes}")));
    html! {
        (view::toolbar(html! { h2 { "Traffic" } }, html! { div.ranges { (view::tabs(ranges, title)) } }))
        (view::missing(&traffic.missing_nodes))
        div.columns {
            (card("Requests", points.plot(&[("All", |of| mean(of, |one| one.requests))], (one, 1000), &rate)))
            (card("Throughput", points.plot(&bytes, (one * 1024, 1024), &speed)))
            (card("Errors", points.plot(&[("Server errors", |of| mean(of, |one| one.errors))], (one, 1000), &rate)))
            (card("Latency", points.plot(&times, (1000, 1000), &latency)))
        }
    }
}

impl Points<'_> {
    /// The scale ends at a round multiple of `step`.
    fn plot(&self, series: &[Series], (step, base): (u64, u64), unit: &dyn Fn(u64) -> String) -> Markup {
        let Some(last) = self.points.last() else {
            return view::empty("The first measurement takes ten seconds.");
        };
        let values = series.iter().flat_map(|(_, value)| self.points.iter().map(|point| value(point)));
        let highest = values.max().unwrap_or(0);
        let top = round_up(highest.div_ceil(step), base).saturating_mul(step);
        let time = |point: &[TrafficSample]| point.last().map_or(0, |sample| sample.start_ms);
        let x = |point| SIDE - (self.end_ms - time(point)).min(self.range_ms) * SIDE / self.range_ms;
        let line = |(_, value): &Series| {
            let y = |point| u128::from(SIDE) - u128::from(value(point)) * u128::from(SIDE) / u128::from(top);
            self.points.iter().map(|point| format!("{},{} ", x(point), y(point))).collect::<String>()
        };
        let readings = self.points.iter().map(|point| {
            let values: String = series.iter().map(|(_, value)| format!("|{}", unit(value(point)))).collect();
            format!("{}|{}{values};", x(point), clock(time(point)))
        });
        html! {
            div.plot tabindex="0" role="group" data-readings=(readings.collect::<String>())
                aria-label={ "Plot with a peak of " (unit(highest)) ". The arrow keys show its values." } {
                div.legend {
                    @for (title, value) in series { span { (title) " " strong { (unit(value(last))) } } }
                    small { "now" }
                }
                div.scale { @for value in [top, top / 2, 0] { small { (unit(value)) } } }
                svg viewBox={ "0 0 " (SIDE) " " (SIDE) } preserveAspectRatio="none" aria-hidden="true" {
                    @for height in [0, SIDE / 2, SIDE] { line x2=(SIDE) y1=(height) y2=(height) {} }
                    @for series in series { polyline points=(line(series)) {} }
                    line.cursor y2=(SIDE) {}
                }
                div.axis {
                    @for age in [self.range_ms, self.range_ms / 2, 0] {
                        small { (clock(self.end_ms.saturating_sub(age)).get(..5).unwrap_or_default()) @if age == 0 { " UTC" } }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scale_ends_at_a_round_value() {
        assert_eq!([0, 2, 3, 401, 1001].map(|value| round_up(value, 1000)), [2, 2, 4, 1000, 2000]);
        assert_eq!([500, 5 << 10].map(|value| round_up(value, 1024)), [1024, 10 << 10]);
    }
}
