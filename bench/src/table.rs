//! A report as people read it in a terminal.

use crate::{
    plan::Operation,
    report::{Report, Row},
    servers::Server,
};
use std::fmt::Write;

/// Mean request size at or above which processor time is reported per GiB.
const LARGE_MIB: f64 = 0.25;

/// Ends with a line break.
pub fn table(report: &Report) -> String {
    let mut text = format!(
        "{:<10} {:>11} {:>10} {:>9} {:>9} {:>9} {:>9} {:>9} {:>7}\n",
        "", "requests/s", "MiB/s", "p50 ms", "p90 ms", "p99 ms", "p99.9 ms", "max ms", "errors"
    );
    for Row { operation, rate, mib_per_second, latency_ms: latency, errors, .. } in &report.operations {
        // Writing to a string does not fail, here and below.
        let _ = writeln!(
            text,
            "{operation:<10} {:>11} {:>10} {:>9.2} {:>9.2} {:>9.2} {:>9.2} {:>9.2} {:>7}",
            short(*rate),
            short(*mib_per_second),
            latency.p50,
            latency.p90,
            latency.p99,
            latency.p999,
            latency.max,
            errors.values().sum::<u64>()
        );
    }
    for row in &report.operations {
        for (failure, count) in &row.errors {
            let _ = writeln!(text, "{} times {failure} for {}", count, row.operation);
        }
        if row.keys > 0 {
            let _ = writeln!(
                text,
                "{} keys listed per second",
                short(row.rate * row.keys as f64 / row.requests as f64)
            );
        }
    }
    for machine in &report.machines {
        let _ = write!(
            text,
            "client machine: processors {:.0} % busy, {:.0} % used by the clients",
            machine.busy * 100.0,
            machine.clients * 100.0
        );
        for device in &machine.devices {
            let _ = write!(
                text,
                "; {} {:.0} % busy, {} MiB/s written",
                device.name,
                device.busy * 100.0,
                short(device.written_mib_per_second)
            );
        }
        text.push('\n');
    }
    if !report.servers.is_empty() {
        servers(&mut text, report);
    }
    let _ = writeln!(text, "limited by {}", report.bottleneck);
    if report.is_cut_short {
        text.push_str("The run was stopped early: the rates cover only the time that it ran.\n");
    }
    if let Some(seconds) = report.write_limit_after_seconds {
        let _ = writeln!(
            text,
            "The write limit was reached after {seconds:.1} s: the rates cover only the time with requests."
        );
    }
    if let Some(left) = &report.left {
        let _ = writeln!(text, "{left}");
    }
    text
}

/// Writes the line on the servers: busy processors, and what was written to their drives.
fn servers(text: &mut String, report: &Report) {
    let all = |of: fn(&Server) -> f64| report.servers.iter().map(of).sum::<f64>();
    let sum = |of: fn(&Row) -> f64| report.operations.iter().map(of).sum::<f64>();
    let (cores, written) = (all(|server| server.cores), all(|server| server.written_mib_per_second));
    let (rate, mib) = (sum(|row| row.rate), sum(|row| row.mib_per_second));
    let _ = write!(text, "store: {} processors busy", short(cores));
    if report.servers.len() > 1 {
        let _ = write!(text, " on {} nodes", report.servers.len());
    }
    if mib > 0.0 && mib >= rate * LARGE_MIB {
        let _ = write!(text, ", {} s per GiB", short(cores / mib * 1024.0));
    } else if rate > 0.0 {
        let _ = write!(text, ", {} us per request", short(cores / rate * 1e6));
    }
    let put =
        report.operations.iter().filter(|row| matches!(row.operation, Operation::Put | Operation::Multipart));
    let put: f64 = put.map(|row| row.mib_per_second).sum();
    let _ = write!(text, "; {} MiB/s written to devices", short(written));
    if put > 0.0 {
        let _ = write!(text, ", {} bytes per byte uploaded", short(written / put));
    }
    let drives = || report.servers.iter().flat_map(|server| &server.drives);
    if drives().next().is_some() {
        let flushes: f64 = drives().map(|drive| drive.flushes_per_second).sum();
        let _ = write!(text, "; {} flushes per second", short(flushes));
    }
    if let Some(most) = drives().filter_map(|drive| drive.of_preflight).max_by(f64::total_cmp) {
        let _ = write!(text, ", up to {:.0} % of the drive flush rate that preflight measured", most * 100.0);
    }
    text.push('\n');
}

/// Three digits that count.
pub(crate) fn short(number: f64) -> String {
    match number {
        number if number >= 100.0 => format!("{number:.0}"),
        number if number >= 10.0 => format!("{number:.1}"),
        number => format!("{number:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::tests::report;

    #[test]
    fn figures_end_under_their_headings() {
        let text = table(&report(1000, 1));
        let [head, row, ..] = text.lines().collect::<Vec<_>>()[..] else { panic!("{text}") };
        assert_eq!(head.len(), row.len(), "{text}");
    }
}
