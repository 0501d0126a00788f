//! `ashlar status`.

pub(super) use ashlar_member::size::show_size as size;

use super::{
    Admin, escape,
    output::{Reader, print_bytes, say},
    print_json,
};
use ashlar_admin::verdict::Level;
use ashlar_member::{cluster::settings::duration::show_duration, text::utc_day};
use ashlar_proto::admin as wire;
use ashlar_runtime::{Clock, RealClock};
use ashlar_types::Feature;
use clap::Args;
use std::{
    io::{self, IsTerminal, Write},
    process::ExitCode,
    time::Duration,
};

/// Refresh interval of `--watch`.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// How often `--check` asks again, one interval apart, before it reports danger.
const DANGER_RECHECKS: u32 = 4;
/// Clears the screen and goes to its top.
pub(super) const CLEAR: &str = "\x1b[H\x1b[2J";

#[derive(Args)]
pub(super) struct Status {
    #[command(flatten)]
    admin: Admin,
    /// Refresh every second until Ctrl-C. Prints one line per second if the output is not a terminal.
    #[arg(long, short)]
    watch: bool,
    /// Print only the summary and the warnings, and exit with 0 (safe), 1 (needs attention), 2 (data or
    /// writes are in danger) or 3 (the node is unreachable).
    #[arg(long, conflicts_with = "watch")]
    check: bool,
    /// Also show the placement groups, and the leader, voters and Raft term of each metadata group.
    #[arg(long, short, conflicts_with = "check")]
    verbose: bool,
}

/// The amount of the cluster's internals that the text shows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    Normal,
    Verbose,
}

impl Status {
    pub(super) async fn run(self) -> anyhow::Result<ExitCode> {
        if self.watch {
            return self.watch().await;
        }
        let mut reply = self.ask().await;
        if self.check {
            // A lost leader is replaced within a second or two, which should not page anyone.
            let clock = RealClock::new();
            for _ in 0..DANGER_RECHECKS {
                if !reply.as_ref().is_ok_and(|reply| level(reply) == Level::Danger.name()) {
                    break;
                }
                clock.sleep(WATCH_INTERVAL).await;
                reply = self.ask().await;
            }
        }
        let reply = match reply {
            Ok(reply) => reply,
            Err(error) if self.check => {
                eprintln!("ashlar: {error:#}");
                return Ok(ExitCode::from(UNANSWERED));
            }
            Err(error) => return Err(error),
        };
        if self.admin.json {
            print_json(&reply)?;
        } else {
            let mut text = Vec::new();
            if self.check {
                write_verdict(&mut text, &reply)
            } else {
                write_all(&mut text, &reply, self.detail())
            }?;
            print_bytes(&escaped(&text));
        }
        Ok(if self.check { ExitCode::from(exit_code(level(&reply))) } else { ExitCode::SUCCESS })
    }

    fn detail(&self) -> Detail {
        if self.verbose { Detail::Verbose } else { Detail::Normal }
    }

    async fn ask(&self) -> anyhow::Result<wire::StatusReply> {
        self.admin.ask(wire::StatusRequest {}).await
    }

    async fn watch(self) -> anyhow::Result<ExitCode> {
        let clock = RealClock::new();
        let is_terminal = io::stdout().is_terminal();
        loop {
            let mut text = Vec::new();
            match &self.ask().await {
                Ok(reply) if self.admin.json => writeln!(text, "{}", serde_json::to_string(reply)?)?,
                Ok(reply) if is_terminal => write_all(&mut text, reply, self.detail())?,
                Ok(reply) => writeln!(text, "{}", line(reply))?,
                // The node may be restarting, so keep watching.
                Err(error) => writeln!(text, "NO ANSWER: {error:#}")?,
            }
            if !self.admin.json {
                text = escaped(&text);
            }
            if is_terminal && !self.admin.json {
                // The size may change while it runs.
                let size = rustix::termios::tcgetwinsize(io::stdout()).ok();
                let size = size.map(|size| (usize::from(size.ws_row), usize::from(size.ws_col)));
                text = [CLEAR.as_bytes(), fit(&String::from_utf8_lossy(&text), size).as_bytes()].concat();
            }
            if say(&text)? == Reader::Gone {
                return Ok(ExitCode::SUCCESS);
            }
            clock.sleep(WATCH_INTERVAL).await;
        }
    }
}

/// Escapes control characters other than line breaks.
fn escaped(text: &[u8]) -> Vec<u8> {
    escape::lines(&String::from_utf8_lossy(text)).into_owned().into_bytes()
}

/// Cuts the text to a screen of this height and width, keeping the summary at the top. A terminal of unknown
/// size reports 0.
fn fit(text: &str, size: Option<(usize, usize)>) -> String {
    let Some((height, width)) = size.filter(|(height, width)| *height > 1 && *width > 0) else {
        return text.to_owned();
    };
    let lines: Vec<&str> = text.lines().collect();
    // The cursor needs a line of its own.
    let room = height - 1;
    let shown = if lines.len() > room { room - 1 } else { lines.len() };
    let mut out = String::new();
    for line in &lines[..shown] {
        out.extend(line.chars().take(width));
        out.push('\n');
    }
    if shown < lines.len() {
        let rest = format!("{} more lines: `ashlar status` prints all", lines.len() - shown);
        out.extend(rest.chars().take(width));
        out.push('\n');
    }
    out
}

/// An older node gives no verdict.
fn level(status: &wire::StatusReply) -> &str {
    status.verdict.as_ref().map_or(Level::Unknown.name(), |verdict| &verdict.level)
}

/// Exit code: the node is unreachable.
const UNANSWERED: u8 = 3;

/// The exit code of `--check`. An unknown level needs attention too.
fn exit_code(level: &str) -> u8 {
    match level {
        "safe" => 0,
        "danger" => 2,
        _ => 1,
    }
}

/// An older node gives no verdict.
fn line(status: &wire::StatusReply) -> &str {
    status.verdict.as_ref().map_or("NOT KNOWN: the node runs an older build", |verdict| &verdict.line)
}

fn write_verdict(out: &mut impl Write, status: &wire::StatusReply) -> io::Result<()> {
    writeln!(out, "{}", line(status))?;
    for warning in &status.warnings {
        writeln!(out, "warning: {}", escape::line(warning))?;
    }
    Ok(())
}

/// The repair backlog and its estimated end.
pub(super) fn repairing(status: &wire::StatusReply) -> Option<String> {
    let work = status.verdict.as_ref()?.work.as_ref()?;
    let left = work.missing_shards + work.crowded_shards + work.waiting_shards;
    let end = match (work.shards_per_second, work.ends_in_seconds) {
        (Some(rate), Some(seconds)) => {
            format!("{rate:.0} per second, about {} left", show_duration(rounded(seconds)))
        }
        (Some(rate), None) => format!("{rate:.0} per second, but unreadable objects cannot be rebuilt"),
        (None, _) => "no time estimate yet".to_owned(),
    };
    let about = if work.waiting_shards > 0 { "about " } else { "" };
    (left > 0).then(|| format!("repair: {about}{left} shards to rebuild or move; {end}"))
}

pub(super) fn restriping(progress: &wire::RestripeProgress) -> String {
    let wire::RestripeProgress {
        old_profiles,
        new_profiles,
        left_bytes,
        old_copy_bytes,
        budget_bytes,
        waiting,
    } = progress;
    let from = old_profiles.join(", ");
    let to = if new_profiles.is_empty() { String::new() } else { format!(" to {}", new_profiles.join(", ")) };
    let Some(left) = left_bytes else { return format!("restripe from {from}{to}: counting the data") };
    let waiting = if waiting.is_empty() { String::new() } else { format!("\n  {waiting}") };
    let (left, old, budget) = (size(*left), size(*old_copy_bytes), size(*budget_bytes));
    format!(
        "restripe from {from}{to}: {left} left to re-encode; old copies take {old}, the budget is {budget}{waiting}"
    )
}

/// Rounds up to a unit that suits the length.
pub(super) fn rounded(seconds: u64) -> Duration {
    let unit = match seconds {
        0..120 => 1,
        120..7200 => 60,
        _ => 3600,
    };
    Duration::from_secs(seconds.max(1).next_multiple_of(unit))
}

fn write_archive(out: &mut impl Write, archive: &wire::ArchiveStatus) -> io::Result<()> {
    match (archive.is_complete, archive.age_ms.div_ceil(1000)) {
        (false, _) => writeln!(out, "the first metadata archive is being written to the drives"),
        (true, 0) => writeln!(out, "the metadata archive on the drives is up to date"),
        (true, seconds) => writeln!(out, "the metadata archive on the drives is {seconds} s behind"),
    }?;
    match archive.recovery_key.as_str() {
        "none" => {
            writeln!(out, "warning: it has no secret keys or passwords: run `ashlar backup new-key FILE`")
        }
        "unconfirmed" => {
            writeln!(out, "warning: its recovery key is not confirmed: run `ashlar backup confirm-key FILE`")
        }
        _ => Ok(()),
    }
}

fn write_all(out: &mut impl Write, status: &wire::StatusReply, detail: Detail) -> io::Result<()> {
    let if_verbose = |text: String| if detail == Detail::Verbose { text } else { String::new() };
    write_verdict(out, status)?;
    if let Some(repairing) = repairing(status) {
        writeln!(out, "{repairing}")?;
    }
    if let Some(progress) = &status.restripe {
        writeln!(out, "{}", restriping(progress))?;
    }
    let epoch = if_verbose(format!(", map epoch {}", status.map_epoch));
    writeln!(
        out,
        "\ncluster {} ({}){epoch}, feature level {}",
        status.cluster, status.phase, status.feature_level
    )?;
    if !status.metadata.is_empty() {
        writeln!(out, "{}", status.metadata)?;
    }
    if let Some(archive) = &status.archive {
        write_archive(out, archive)?;
    } else if Feature::MetadataArchive.is_enabled_at(status.feature_level) {
        writeln!(out, "the metadata archive is off: the drives alone cannot restore the cluster")?;
    }
    write_domains(out, status)?;
    writeln!(out, "\nNODE  STATE     CERTIFICATE EXPIRY  RACK/ZONE       S3")?;
    for node in &status.nodes {
        let state = if node.up || node.state == "out" { node.state.as_str() } else { "DOWN" };
        let labels = format!("{}/{}", escape::line(&node.rack), escape::line(&node.zone));
        let until = match (node.certificate_expires_ms, node.certificate.as_str()) {
            (None, _) => "-".to_owned(),
            (Some(expires_ms), "ok") => utc_day(expires_ms),
            (Some(expires_ms), state) => format!("{} {}", utc_day(expires_ms), state.to_uppercase()),
        };
        writeln!(out, "{:<5} {state:<9} {until:<19} {labels:<15} {}", node.id, escape::line(&node.s3))?;
    }
    let label = if status.drives.iter().all(|drive| drive.label.is_empty()) { "" } else { "LABEL" };
    let slots = if_verbose("PG SLOTS  ".to_owned());
    let heading = format!("DRIVE NODE  STATE        USED        CAPACITY    SHARDS    {slots}{label}");
    writeln!(out, "\n{}", heading.trim_end())?;
    for drive in &status.drives {
        let line = format!(
            "{:<5} {:<5} {:<12} {:<11} {:<11} {:<9} {}{}",
            drive.id,
            drive.node,
            drive.condition,
            size(drive.used_bytes),
            size(drive.capacity_bytes),
            drive.shards,
            if_verbose(format!("{:<9} ", drive.slots)),
            escape::line(&drive.label)
        );
        writeln!(out, "{}", line.trim_end())?;
    }
    if detail == Detail::Verbose {
        write_groups(out, status)?;
    }
    writeln!(out)?;
    for wire::Profile { name, domain, label, classes, .. } in &status.profiles {
        let on = if label.is_empty() { "" } else { " on " };
        let label = escape::line(label);
        let classes: String = classes.iter().flat_map(|class| [", ", class]).collect();
        writeln!(out, "profile {name}{on}{label} over {domain}s{classes}")?;
    }
    let placement_groups = if_verbose(format!("{} placement groups; ", status.placement_groups));
    writeln!(out, "{placement_groups}{} of {} used", size(status.used_bytes), size(status.capacity_bytes))?;
    if let Some(free) = status.free_bytes {
        writeln!(out, "room for about {} of objects", size(free))?;
    }
    if let Some(wire::HistoryTotals { bytes, deleted_buckets, complete }) = status.history {
        let bound = if complete { "" } else { "at least " };
        writeln!(
            out,
            "bucket history takes {bound}{}; recoverable deleted buckets: {deleted_buckets}",
            size(bytes)
        )?;
    }
    if let Some(garbage) = garbage(status) {
        writeln!(out, "{garbage}")?;
    }
    Ok(())
}

fn write_groups(out: &mut impl Write, status: &wire::StatusReply) -> io::Result<()> {
    writeln!(out, "\nGROUP LEADER VOTERS     LEARNERS   TERM   APPLIED    MISSING CROWDED GARBAGE")?;
    for group in &status.groups {
        let work = group.work.as_ref().map_or_else(
            || "-       -       -".to_owned(),
            |work| format!("{:<7} {:<7} {}", work.missing_shards, work.crowded_shards, work.garbage_rows),
        );
        let leader = if group.leader == 0 { "-".to_owned() } else { group.leader.to_string() };
        writeln!(
            out,
            "{:<5} {:<6} {:<10} {:<10} {:<6} {:<10} {work}",
            group.id,
            leader,
            list(&group.voters),
            list(&group.learners),
            group.term,
            group.last_applied
        )?;
    }
    Ok(())
}

fn write_domains(out: &mut impl Write, status: &wire::StatusReply) -> io::Result<()> {
    let Some(first) = status.domains.first() else { return Ok(()) };
    writeln!(out, "\n{:<15} UP      USED        CAPACITY    NODES", first.level.to_uppercase())?;
    for wire::Domain { name, nodes, .. } in &status.domains {
        let up = status.nodes.iter().filter(|node| node.up && nodes.contains(&node.id)).count();
        let drives =
            || status.drives.iter().filter(|drive| drive.condition != "out" && nodes.contains(&drive.node));
        writeln!(
            out,
            "{:<15} {:<7} {:<11} {:<11} {}",
            escape::line(name),
            format!("{up}/{}", nodes.len()),
            size(drives().map(|drive| drive.used_bytes).sum()),
            size(drives().map(|drive| drive.capacity_bytes).sum()),
            list(nodes)
        )?;
    }
    Ok(())
}

/// The used space that garbage collection will free.
fn garbage(status: &wire::StatusReply) -> Option<String> {
    let work = status.verdict.as_ref()?.work.as_ref().filter(|work| work.garbage_rows > 0)?;
    Some(match work.garbage_bytes {
        Some(bytes) => format!("{} of deleted data awaits garbage collection", size(bytes)),
        None => "deleted data awaits garbage collection; its size is not known yet".to_owned(),
    })
}

fn list(nodes: &[u32]) -> String {
    if nodes.is_empty() {
        return "-".into();
    }
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_level_has_its_exit_code() {
        let codes =
            [Level::Safe, Level::Look, Level::Unknown, Level::Danger].map(|level| exit_code(level.name()));
        assert_eq!(codes, [0, 1, 1, 2]);
    }

    #[test]
    fn a_picture_fits_the_screen_with_the_answer_first() {
        let text = "SAFE: all is well\n\nNODE\n1\n2\n";
        assert_eq!(fit(text, None), text);
        assert_eq!(fit(text, Some((0, 0))), text);
        assert_eq!(fit(text, Some((6, 80))), text);
        assert_eq!(
            fit(text, Some((4, 80))),
            "SAFE: all is well\n\n3 more lines: `ashlar status` prints all\n"
        );
        assert_eq!(fit(text, Some((2, 6))), "5 more\n");
        assert_eq!(fit("äöü\n", Some((3, 2))), "äö\n");
    }

    #[test]
    fn a_cluster_of_five_fits_80_columns() {
        let mut status = wire::StatusReply { cluster: "c".repeat(32), ..Default::default() };
        for id in 1..=5 {
            status.nodes.push(wire::Node {
                id,
                state: "member".into(),
                up: true,
                s3: format!("https://10.20.30.{id}:9000"),
                rack: "r1".into(),
                zone: "z1".into(),
                ..Default::default()
            });
            status.drives.push(wire::Drive { id, condition: "unreachable".into(), ..Default::default() });
            status.groups.push(wire::Group {
                voters: vec![1, 2, 3, 4, 5],
                last_applied: 9_999_999_999,
                work: Some(wire::Work { garbage_rows: 9_999_999, ..Default::default() }),
                ..Default::default()
            });
        }
        let mut text = Vec::new();
        write_all(&mut text, &status, Detail::Verbose).unwrap();
        for line in String::from_utf8(text).unwrap().lines() {
            assert!(line.chars().count() <= 80, "{line}");
        }
    }

    #[test]
    fn placement_groups_and_raft_terms_are_shown_only_when_verbose() {
        let drive = wire::Drive { shards: 7, slots: 4321, label: "cold".into(), ..Default::default() };
        let groups = vec![wire::Group { term: 8765, ..Default::default() }];
        let status = wire::StatusReply { drives: vec![drive], groups, ..Default::default() };
        let [normal, verbose] = [Detail::Normal, Detail::Verbose].map(|detail| {
            let mut text = Vec::new();
            write_all(&mut text, &status, detail).unwrap();
            String::from_utf8(text).unwrap()
        });
        for internal in ["PG SLOTS", "4321", "placement groups", "TERM", "8765", "map epoch"] {
            assert!(
                verbose.contains(internal) && !normal.contains(internal),
                "{internal}: {normal}{verbose}"
            );
        }
        assert!(normal.contains("SHARDS    LABEL\n") && normal.contains("7         cold\n"), "{normal}");
    }

    #[test]
    fn a_repair_has_an_end() {
        let of = |missing_shards, rate: Option<f64>, ends_in_seconds| {
            let work =
                wire::Work { missing_shards, shards_per_second: rate, ends_in_seconds, ..Default::default() };
            let verdict = wire::Verdict { work: Some(work), ..Default::default() };
            repairing(&wire::StatusReply { verdict: Some(verdict), ..Default::default() })
        };
        assert_eq!(of(0, None, None), None);
        assert!(of(5, None, None).unwrap().ends_with("no time estimate yet"));
        assert!(of(5, Some(2.0), None).unwrap().ends_with("unreadable objects cannot be rebuilt"));
        let text = of(90_000, Some(310.4), Some(290)).unwrap();
        assert_eq!(text, "repair: 90000 shards to rebuild or move; 310 per second, about 5min left");
    }

    #[test]
    fn space_that_waits_to_be_freed_is_shown() {
        let of = |garbage_rows, garbage_bytes| {
            let work = wire::Work { garbage_rows, garbage_bytes, ..Default::default() };
            let verdict = wire::Verdict { work: Some(work), ..Default::default() };
            let mut text = Vec::new();
            write_all(
                &mut text,
                &wire::StatusReply { verdict: Some(verdict), ..Default::default() },
                Detail::Normal,
            )
            .unwrap();
            String::from_utf8(text).unwrap()
        };
        assert!(!of(0, Some(0)).contains("garbage collection"));
        assert!(of(3, Some(300 << 20)).ends_with("300 MiB of deleted data awaits garbage collection\n"));
        assert!(of(3, None).ends_with("its size is not known yet\n"));
    }

    #[test]
    fn sizes_are_short() {
        assert_eq!(size(0), "0 B");
        assert_eq!(size(1536), "1.5 KiB");
        assert_eq!(size(300 << 20), "300 MiB");
        assert_eq!(size(u64::MAX), "16383 PiB");
    }
}
