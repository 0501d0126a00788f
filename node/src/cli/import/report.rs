//! Prints the progress and the report of an import.

use crate::cli::print_json;
use anyhow::ensure;
use ashlar_member::size::show_size;
use ashlar_proto::admin as wire;
use ashlar_runtime::{Clock, RealClock};
use ashlar_s3api::http_date::format_iso_seconds;
use ashlar_types::Timestamp;
use serde::Serialize;
use std::{
    io::{IsTerminal, stderr},
    time::Duration,
};

/// The JSON output.
#[derive(Serialize)]
pub(super) struct Report {
    complete: bool,
    dry_run: bool,
    imports: Vec<wire::ImportState>,
    vanished_buckets: Vec<String>,
    #[serde(skip)]
    is_json: bool,
}

/// Prints a line of progress every few seconds.
pub(super) struct Ticker {
    clock: RealClock,
    next: Duration,
}

impl Ticker {
    pub(super) fn new() -> Self {
        let clock = RealClock::new();
        Self { next: clock.monotonic() + Duration::from_secs(2), clock }
    }

    pub(super) fn say(&mut self, line: impl FnOnce() -> String) {
        if self.clock.monotonic() >= self.next {
            self.next =
                self.clock.monotonic() + Duration::from_secs(if stderr().is_terminal() { 2 } else { 10 });
            eprintln!("{}", line().replace('\n', " "));
        }
    }

    pub(super) fn show(&mut self, state: &wire::ImportState) {
        self.say(|| {
            let (source, copied) = (state.source.unwrap_or_default(), state.copied.unwrap_or_default());
            let mut line = format!(
                "{}: {} versions ({}) checked",
                state.bucket,
                source.versions,
                show_size(source.bytes)
            );
            if let Some(rate) = copied
                .bytes
                .saturating_mul(1000)
                .checked_div(state.updated_ms.saturating_sub(state.started_ms))
            {
                line += &format!(", {} copied at {} a second", copied.versions, show_size(rate));
            }
            for (title, text) in [(", up to", &state.position), ("; waiting:", &state.error)] {
                if !text.is_empty() {
                    line += &format!("{title} {text}");
                }
            }
            line
        });
    }
}

impl Report {
    pub(super) fn new(is_json: bool, dry_run: bool) -> Self {
        Self { complete: true, dry_run, imports: Vec::new(), vanished_buckets: Vec::new(), is_json }
    }

    pub(super) fn add(&mut self, mut state: wire::ImportState) {
        self.complete &= state.complete;
        if !self.is_json {
            self.print(&state);
            state.exceptions = Vec::new();
        }
        self.imports.push(state);
    }

    pub(super) fn add_vanished(&mut self, bucket: String) {
        if !self.is_json {
            println!(
                "{}: the source no longer lists this bucket. It is kept here, also with --delete",
                bucket
            );
        }
        self.vanished_buckets.push(bucket);
    }

    pub(super) fn end(self) -> anyhow::Result<()> {
        if self.is_json {
            print_json(&self)?;
        } else if self.dry_run {
            println!("This was a dry run: nothing was changed.");
        }
        let lacking: Vec<_> =
            self.imports.iter().filter(|state| !state.complete).map(|state| state.bucket.as_str()).collect();
        ensure!(
            self.complete,
            "not everything {} in: {}",
            if self.dry_run { "would arrive" } else { "has arrived" },
            lacking.join(", ")
        );
        Ok(())
    }

    pub(super) fn end_with_started(mut self, started: Vec<wire::ImportState>) -> anyhow::Result<()> {
        let refused = self.imports.len();
        for state in started.iter().filter(|_| !self.is_json) {
            println!(
                "{} is being imported; `ashlar import status {} --wait` follows it",
                state.from, state.bucket
            );
        }
        self.imports.extend(started);
        if self.is_json {
            print_json(&Self { complete: false, ..self })?;
        }
        ensure!(refused == 0, "imports that have not started: {refused}");
        Ok(())
    }

    fn print(&self, state: &wire::ImportState) {
        println!("{} to {}", state.from, state.bucket);
        let either = |real, dry| if self.dry_run { dry } else { real };
        for (kind, title) in [
            ("note", "notes"),
            ("changed-here", "written or changed here, and left alone"),
            ("vanished", "vanished at the source, and kept here without --delete"),
            (
                "deleted",
                either(
                    "vanished at the source, and deleted here",
                    "vanished at the source, and would be deleted here",
                ),
            ),
            ("conflict", "NOT IMPORTED, because the key is left alone"),
            ("setting", "SETTINGS NOT IMPORTED"),
            ("failed", either("FAILED", "CANNOT BE IMPORTED")),
        ] {
            let Some(count) = state.counts.get(kind) else { continue };
            println!("  {}: {}", title, count);
            for found in state.exceptions.iter().filter(|found| found.kind == kind) {
                let version = if matches!(found.version.as_str(), "" | "null") {
                    String::new()
                } else {
                    format!(" ({})", found.version)
                };
                let colon = if found.key.is_empty() || found.detail.is_empty() { "" } else { ": " };
                println!("    {}{}{}{}", found.key, version, colon, found.detail);
            }
        }
        if state.source.is_some() {
            println!(
                "  {:<14}{:>12}{:>12}{:>16}{:>18}",
                "", "objects", "versions", "delete markers", "bytes"
            );
        }
        for (title, amount) in [
            ("source", state.source),
            ("here", state.here),
            (either("arrived", "would arrive"), state.arrived),
            (either("copied now", "to copy"), state.copied),
        ] {
            if let Some(wire::ImportAmount { objects, versions, delete_markers, bytes }) = amount {
                println!(
                    "  {:<14}{:>12}{:>12}{:>16}{:>18}  {}",
                    title,
                    objects,
                    versions,
                    delete_markers,
                    bytes,
                    show_size(bytes)
                );
            }
        }
        if state.updated > 0 {
            println!("  tags or locks {}: {}", either("updated", "to update"), state.updated);
        }
        if state.by_checksum + state.by_content > 0 {
            println!("  compared by checksum: {}, by content: {}", state.by_checksum, state.by_content);
        }
        let started =
            format_iso_seconds(Timestamp(state.started_ms)).replace('T', " ").replace(".000Z", " UTC");
        match state.state.as_str() {
            "running" if state.error.is_empty() => println!("  running since {}", started),
            "running" => println!("  running since {}; waiting: {}", started, state.error),
            "stopped" => println!("  STOPPED: {}", state.error),
            _ if state.complete && !self.dry_run => {
                println!("  everything has arrived that the source lists and has had since {}", started)
            }
            _ => {}
        }
    }
}
