//! A line plot of the last hour, as SVG.

use ashlar_proto::admin::{TrafficReply, TrafficSample};
use maud::{Markup, html};

const HOUR_SECONDS: u64 = 3600;
const HEIGHT: u64 = 1000;

type Series = (&'static str, fn(&TrafficSample) -> u64);

pub(super) fn plot(traffic: &TrafficReply, series: &[Series], unit: &dyn Fn(u64) -> String) -> Markup {
    let Some(last) = traffic.samples.last() else {
        return html! { p.empty { "No measurements yet." } };
    };
    let peak = series.iter().flat_map(|(_, value)| traffic.samples.iter().map(value)).max().unwrap_or(0);
    let points = |(_, value): &Series| {
        let point = |sample: &TrafficSample| {
            let age = last.start_ms.saturating_sub(sample.start_ms) / 1000;
            format!(
                "{},{}",
                HOUR_SECONDS.saturating_sub(age),
                HEIGHT - value(sample).saturating_mul(HEIGHT) / peak.max(1)
            )
        };
        traffic.samples.iter().map(point).collect::<Vec<_>>().join(" ")
    };
    html! {
        div.legend {
            @for (title, value) in series { span { (title) " " strong { (unit(value(last))) } } }
            small { "Peak " (unit(peak)) }
        }
        svg.plot viewBox={ "0 0 " (HOUR_SECONDS) " " (HEIGHT) } preserveAspectRatio="none"
            role="img" aria-label={ "The last hour, with a peak of " (unit(peak)) } {
            @for height in [0, HEIGHT / 2, HEIGHT] { line x2=(HOUR_SECONDS) y1=(height) y2=(height) {} }
            @for line in series { polyline points=(points(line)) {} }
        }
        div.axis { small { "1 hour ago" } small { "30 minutes ago" } small { "now" } }
    }
}
