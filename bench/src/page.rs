//! A report as one self-contained HTML file: a summary, then the table and plots of each workload.

mod plot;

use self::plot::Plot;
use crate::{
    report::{Latency, Report, Row, Second},
    table::{short, table},
};
use std::fmt::Write;

const STYLE: &str = "body{font:15px/1.5 system-ui,sans-serif;max-width:960px;margin:2em auto;padding:0 1em;color:#1c2733}\
pre{background:#f4f6f8;padding:1em;white-space:pre-wrap}svg{width:100%;height:auto;margin-top:1em}\
text{font:12px system-ui,sans-serif;fill:#52606d}.mid{text-anchor:middle}.end{text-anchor:end}\
h1{font-size:1.4em;overflow-wrap:anywhere}h2{font-size:1.15em;margin:2em 0 .3em}\
table{border-collapse:collapse;width:100%}th,td{padding:.3em .6em;border-bottom:1px solid #d9e0e6;text-align:right}\
th:nth-child(-n+2),td:nth-child(-n+2){text-align:left}td[colspan]{color:#52606d;padding-left:2em}";

/// Each report comes with the title of its workload.
pub fn page(reports: &[(String, &Report)]) -> String {
    let endpoints = reports.first().map(|(_, report)| report.endpoints.join(", ")).unwrap_or_default();
    let title = escaped(&format!("ashlar bench {endpoints}"));
    let mut page = format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><title>{title}</title><style>{STYLE}</style>\
         <h1>{title}</h1><h2>Summary</h2><table><tr><th>workload<th>request<th>requests/s<th>MiB/s\
         <th>p50 ms<th>p99 ms<th>errors"
    );
    page.extend(reports.iter().enumerate().map(summary));
    page += "</table>";
    page.extend(reports.iter().enumerate().map(section));
    page + "</html>\n"
}

fn summary((number, (title, report)): (usize, &(String, &Report))) -> String {
    let mut rows = String::new();
    let mut link = format!("<a href=\"#run{number}\">{}</a>", escaped(title));
    for Row { operation, rate, mib_per_second, latency_ms, errors, .. } in &report.operations {
        let figures = [*rate, *mib_per_second, latency_ms.p50, latency_ms.p99].map(short).join("<td>");
        // Writing to a string does not fail.
        let _ = write!(
            rows,
            "<tr><td>{}<td>{operation}<td>{figures}<td>{}",
            std::mem::take(&mut link),
            errors.values().sum::<u64>()
        );
    }
    rows + &format!("<tr><td colspan=\"7\">limited by {}", escaped(&report.bottleneck))
}

fn section((number, (title, report)): (usize, &(String, &Report))) -> String {
    let lines = |of: &dyn Fn(&Row) -> Vec<f64>| {
        report.operations.iter().map(|row| (row.operation.name(), of(row))).collect()
    };
    let seconds = report.operations.iter().map(|row| row.seconds.len()).max().unwrap_or_default();
    let over_time = |y_name, of: fn(&Second) -> f64| Plot {
        x_name: "seconds after the warm-up",
        x_labels: (1..=seconds).map(|second| second.to_string()).collect(),
        y_name,
        lines: lines(&|row| row.seconds.iter().map(of).collect()),
    };
    let plots = [
        over_time("requests per second", |second| second.requests as f64),
        over_time("MiB per second", |second| second.mib),
        over_time("p50 latency, ms", |second| second.p50_ms),
        over_time("p99 latency, ms", |second| second.p99_ms),
        Plot {
            x_name: "percentile of all requests",
            x_labels: ["p50", "p90", "p99", "p99.9", "max"].map(str::to_owned).into(),
            y_name: "latency, ms",
            lines: lines(&|row| {
                let Latency { p50, p90, p99, p999, max } = row.latency_ms;
                vec![p50, p90, p99, p999, max]
            }),
        },
    ];
    format!(
        "<h2 id=\"run{number}\">{}</h2><p>Warm-up {} s, seed {}; Ashlar {}</p><pre>{}</pre>{}",
        escaped(title),
        report.plan.warm_up.as_secs(),
        report.plan.seed,
        escaped(&report.version),
        escaped(&table(report)),
        plots.iter().map(Plot::svg).collect::<String>()
    )
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::tests::report;

    #[test]
    fn the_summary_comes_first_and_plots_name_their_axes() {
        let report = Report { bottleneck: "the device <sda>".to_owned(), ..report(1000, 1) };
        let page = page(&[("a & b".to_owned(), &report)]);
        let (summary, details) = page.split_once("</table>").unwrap();
        assert!(summary.contains("a &amp; b</a><td>get<td>"), "{summary}");
        assert!(summary.ends_with("limited by the device &lt;sda&gt;"), "{summary}");
        for label in ["requests per second", "seconds after the warm-up", "60", "600", "1200"] {
            assert!(details.contains(&format!(">{label}</text>")), "{label}: {details}");
        }
        assert_eq!(details.matches("<svg").count(), 1, "plots of zeros are left out");
    }
}
