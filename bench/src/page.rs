//! A report as one HTML file that needs nothing else: the table, and pictures of rates and latencies over time.

use crate::{
    report::{Report, Row, Second},
    table::table,
};
use std::fmt::Write;

const WIDTH: f64 = 860.0;
const HEIGHT: f64 = 220.0;
/// For numbers beside a picture.
const MARGIN: f64 = 56.0;
const COLORS: [&str; 6] = ["#1b6ca8", "#c2571a", "#2e7d32", "#8e24aa", "#b8860b", "#546e7a"];
const STYLE: &str = "body{font:15px/1.5 system-ui,sans-serif;max-width:960px;margin:2em auto;padding:0 1em;color:#1c2733}\
pre{background:#f4f6f8;padding:1em;overflow-x:auto}svg{width:100%;height:auto}text{font:12px system-ui,sans-serif;fill:#52606d}\
h2{font-size:1.05em;margin:1.6em 0 .3em}";

struct Line<'a> {
    name: String,
    color: &'a str,
    points: Vec<f64>,
}

pub fn page(reports: &[Report]) -> String {
    let endpoints = reports.first().map(|report| report.endpoints.join(", ")).unwrap_or_default();
    let title = escaped(&format!("ashlar bench {endpoints}"));
    let head = format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><title>{title}</title><style>{STYLE}</style><h1>{title}</h1>"
    );
    reports.iter().map(section).fold(head, |page, section| page + &section) + "</html>\n"
}

fn section(report: &Report) -> String {
    let mut page = format!("<p>{}</p><pre>{}</pre>", escaped(&plan(report)), escaped(&table(report)));
    let series = |of: &dyn Fn(&Second) -> f64, suffix: &str| -> Vec<Line<'static>> {
        let line = |(row, color): (&Row, &&'static str)| Line {
            name: format!("{}{suffix}", row.operation),
            color,
            points: row.seconds.iter().map(of).collect(),
        };
        report.operations.iter().zip(COLORS.iter().cycle()).map(line).collect()
    };
    for (heading, lines) in [
        ("Requests per second", series(&|second| second.requests as f64, "")),
        ("MiB per second", series(&|second| second.mib, "")),
        ("Latency, milliseconds, p50", series(&|second| second.p50_ms, "")),
        ("Latency, milliseconds, p99", series(&|second| second.p99_ms, "")),
    ] {
        if lines.iter().any(|line| line.points.iter().any(|point| *point > 0.0)) {
            let _ = write!(page, "<h2>{heading}</h2>{}", picture(&lines));
        }
    }
    let latencies: Vec<Line<'_>> = report
        .operations
        .iter()
        .zip(COLORS.iter().cycle())
        .map(|(row, color)| {
            let latency = &row.latency_ms;
            let points = vec![latency.p50, latency.p90, latency.p99, latency.p999, latency.max];
            Line { name: row.operation.to_string(), color, points }
        })
        .collect();
    let _ = write!(
        page,
        "<h2>Latency in milliseconds: p50, p90, p99, p99.9 and maximum</h2>{}",
        picture(&latencies)
    );
    page
}

fn plan(report: &Report) -> String {
    let plan = &report.plan;
    let sizes: Vec<String> = plan.sizes.items().map(|len| format!("{len} bytes")).collect();
    format!(
        "{} clients for {} s after {} s of warm-up, objects of {}, seed {}; Ashlar {}",
        plan.clients,
        plan.time.as_secs(),
        plan.warm_up.as_secs(),
        sizes.join(" and "),
        plan.seed,
        report.version
    )
}

fn picture(lines: &[Line<'_>]) -> String {
    let highest =
        lines.iter().flat_map(|line| &line.points).fold(0.0_f64, |highest, point| highest.max(*point));
    let highest = if highest > 0.0 { highest } else { 1.0 };
    let mut svg = format!("<svg viewBox=\"0 0 {WIDTH} {}\" role=\"img\">", HEIGHT + 40.0);
    for part in [0.0, 0.5, 1.0] {
        let y = HEIGHT - part * (HEIGHT - 20.0);
        let _ = write!(
            svg,
            "<path d=\"M{MARGIN} {y:.1}H{WIDTH}\" stroke=\"#d9e0e6\"/><text x=\"{:.0}\" y=\"{:.1}\" text-anchor=\"end\">{}</text>",
            MARGIN - 6.0,
            y + 4.0,
            number(highest * part)
        );
    }
    for (place, line) in (0_u8..).zip(lines) {
        let step = (WIDTH - MARGIN) / (line.points.len().max(2) - 1) as f64;
        let points = line.points.iter().enumerate().map(|(at, point)| {
            let y = HEIGHT - point / highest * (HEIGHT - 20.0);
            format!("{:.1},{y:.1}", MARGIN + at as f64 * step)
        });
        let points: Vec<String> = points.collect();
        let x = MARGIN + f64::from(place) * 120.0;
        let _ = write!(
            svg,
            "<polyline fill=\"none\" stroke=\"{0}\" stroke-width=\"1.6\" points=\"{1}\"/>\
             <rect x=\"{x}\" y=\"{2}\" width=\"12\" height=\"12\" fill=\"{0}\"/><text x=\"{3}\" y=\"{4}\">{5}</text>",
            line.color,
            points.join(" "),
            HEIGHT + 18.0,
            x + 17.0,
            HEIGHT + 28.0,
            escaped(&line.name)
        );
    }
    svg + "</svg>"
}

fn number(number: f64) -> String {
    if number >= 10.0 || number == 0.0 { format!("{number:.0}") } else { format!("{number:.2}") }
}

/// Text stays text.
fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
