//! `ashlar drive|node drain|remove|keep`: previews the effect, asks for confirmation and makes the change.

use super::{
    Admin,
    connection::is_refusal,
    inventory, node_label, print_json, print_text,
    status::{self, size},
};
use anyhow::bail;
use ashlar_member::{cluster::settings::duration::show_duration, text::counted};
use ashlar_proto::admin as wire;
use ashlar_runtime::{Clock, RealClock};
use clap::{Args, Subcommand};
use std::{
    io::{IsTerminal, stdin},
    time::Duration,
};

/// Of `--wait`: between two questions, and between two progress lines.
const POLL: Duration = Duration::from_secs(1);
const PROGRESS: Duration = Duration::from_secs(5);
/// Without progress for this long, `--wait` shows the warnings of `status`, which name the cause.
const STALLED: Duration = Duration::from_secs(60);

#[derive(Subcommand)]
pub(super) enum Node {
    /// List the nodes with their state, capacity and addresses.
    #[command(visible_alias = "ls")]
    List(inventory::List),
    /// Set the rack or zone of nodes, for example `ashlar node label 3 rack=r1`.
    Label(node_label::Label),
    /// Move all data off a node's drives, so that it can be removed.
    Drain(Retire),
    /// Permanently remove a dead or drained node.
    ///
    /// Its shards are rebuilt on other nodes, which also take over its votes in the metadata groups.
    #[command(visible_alias = "rm")]
    Remove(Retire),
    /// Cancel the draining of a node.
    Keep(Retire),
}

#[derive(Args)]
pub(super) struct Retire {
    /// Number of the node or drive, as `ashlar status` shows it.
    number: u32,
    #[command(flatten)]
    flags: Flags,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct Flags {
    /// Do not ask for confirmation.
    #[arg(long, short)]
    pub(super) yes: bool,
    /// Remove it even if objects become unreadable for good.
    #[arg(long)]
    pub(super) accept_loss: bool,
    /// Return only when all data has been moved or rebuilt, and show the progress meanwhile.
    #[arg(long)]
    pub(super) wait: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Drive,
    Node,
}

impl Node {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::List(list) => list.nodes().await,
            Self::Label(label) => label.run().await,
            Self::Drain(retire) => retire.run(Kind::Node, "drain").await,
            Self::Remove(retire) => retire.run(Kind::Node, "remove").await,
            Self::Keep(retire) => retire.run(Kind::Node, "keep").await,
        }
    }
}

impl Retire {
    pub(super) async fn run(self, kind: Kind, step: &str) -> anyhow::Result<()> {
        let Self { number, flags: Flags { yes, accept_loss, wait }, admin } = self;
        let (node, drive) = if kind == Kind::Node { (number, 0) } else { (0, number) };
        let request =
            |preview| wire::RetireRequest { node, drive, step: step.to_owned(), preview, accept_loss };
        if !yes && step != "keep" {
            let cost = admin.ask(request(true)).await?;
            check_loss(&cost, accept_loss)?;
            if !cost.was_out {
                ask(&describe(kind, number, step, &cost))?;
            }
        }
        let done = admin.change(request(false)).await?;
        if !admin.json {
            print_text(&(describe(kind, number, step, &done) + "\n"))?;
        }
        if step != "keep" && (wait || !done.was_out) {
            let is_its = |known: &wire::Drive| {
                if kind == Kind::Node { known.node == number } else { known.id == number }
            };
            follow(&admin, wait, is_its).await?;
        }
        if admin.json { print_json(&done) } else { Ok(()) }
    }
}

/// Fails before the question for confirmation if the node would refuse afterwards.
pub(super) fn check_loss(cost: &wire::RetireReply, accept_loss: bool) -> anyhow::Result<()> {
    if !accept_loss && cost.risks_loss() {
        bail!(
            "nothing was changed, because the removal would lose data: {}. Bring the absent drives back, or pass \
             --accept-loss; `ashlar objects --unreadable` lists the objects",
            risk(cost)
        );
    }
    Ok(())
}

/// With `wait`, returns when no object depends on the drives any more.
pub(super) async fn follow(
    admin: &Admin,
    wait: bool,
    is_its: impl Fn(&wire::Drive) -> bool,
) -> anyhow::Result<()> {
    if !wait {
        if !admin.json {
            println!("`ashlar status` shows the progress.");
        }
        return Ok(());
    }
    let (clock, mut shown) = (RealClock::new(), None);
    let mut stall = Stall::default();
    loop {
        let line = match admin.ask(wire::StatusRequest {}).await {
            Ok(status) => {
                let left: Vec<_> =
                    status.drives.iter().filter(|drive| is_its(drive) && !drive.emptied).collect();
                if left.is_empty() {
                    eprintln!("done: no object depends on it any more");
                    if status.verdict.as_ref().is_some_and(|verdict| verdict.lost_chunks > 0) {
                        eprintln!(
                            "warning: the cluster has unreadable objects; `ashlar objects --unreadable` lists them. \
                             Their intact shards were copied, damaged ones were not"
                        );
                    }
                    return Ok(());
                }
                if left.iter().any(|drive| matches!(&*drive.condition, "ok" | "full")) {
                    bail!("the drain was cancelled");
                }
                let slots: u32 = left.iter().map(|drive| drive.slots).sum();
                if stall.is_due(slots, &status, clock.monotonic()) {
                    eprintln!(
                        "no progress for {}; `ashlar jobs` shows errors and pauses",
                        show_duration(STALLED)
                    );
                    for warning in status.verdict.iter().flat_map(|verdict| &verdict.warnings) {
                        eprintln!("warning: {}: {}", warning.what, warning.to_do);
                    }
                }
                let work =
                    status::repairing(&status).unwrap_or_else(|| "checking that nothing is left".into());
                format!("{slots} slots left; {work}")
            }
            Err(error) if is_refusal(&error) => return Err(error),
            // The node may be restarting; the work continues without it.
            Err(error) => format!("no answer, retrying: {error:#}"),
        };
        if shown.is_none_or(|at| clock.monotonic() >= at + PROGRESS) {
            eprintln!("{line}");
            shown = Some(clock.monotonic());
        }
        clock.sleep(POLL).await;
    }
}

/// The slots and shards that were left when they last changed, or when a stall was last reported.
#[derive(Default)]
struct Stall(Option<((u32, u64), Duration)>);

impl Stall {
    fn is_due(&mut self, slots: u32, status: &wire::StatusReply, now: Duration) -> bool {
        let work = status.verdict.as_ref().and_then(|verdict| verdict.work.as_ref());
        let left = (slots, work.map_or(0, |work| work.missing_shards + work.crowded_shards));
        let since = self.0.filter(|(before, _)| *before == left).map_or(now, |(_, since)| since);
        let is_due = now >= since + STALLED;
        self.0 = Some((left, if is_due { now } else { since }));
        is_due
    }
}

/// Describes what a command would do, and fails unless the user confirms.
pub(super) fn ask(what: &str) -> anyhow::Result<()> {
    eprintln!("{what}");
    if !stdin().is_terminal() {
        bail!("nothing was changed; pass --yes to confirm without a terminal");
    }
    eprint!("Continue? [y/N] ");
    let mut typed = String::new();
    stdin().read_line(&mut typed)?;
    if !matches!(typed.trim().to_ascii_lowercase().as_str(), "y" | "yes") {
        bail!("nothing was changed");
    }
    Ok(())
}

fn risk(cost: &wire::RetireReply) -> String {
    let objects = match (cost.objects_at_risk, cost.risk_unknown.as_str()) {
        (0, "") => "no object is at risk".into(),
        (0, why) => format!("no object is known to be at risk, but {why}"),
        (objects, "") => format!("{objects} objects are unreadable without it"),
        (objects, why) => format!("at least {objects} objects are unreadable without it ({why})"),
    };
    match cost.old_copies_at_risk {
        0 => objects,
        copies => {
            format!("{objects}; {copies} old copies, which earlier metadata backups need, would be lost")
        }
    }
}

pub(super) fn describe(kind: Kind, number: u32, step: &str, cost: &wire::RetireReply) -> String {
    if cost.was_out {
        let what = if kind == Kind::Node { "node" } else { "drive" };
        return format!("{what} {number} is already out of the cluster; nothing was changed");
    }
    let effect = cost
        .warnings
        .iter()
        .fold(effect(kind, number, step, cost), |text, it| format!("{text}\nwarning: {it}"));
    // A node of an older build states no margin.
    if step == "keep" || cost.drives.is_empty() || cost.domain.is_empty() {
        return effect;
    }
    let domain = counted(cost.margin as usize, &cost.domain);
    let time = show_duration(status::rounded(cost.seconds));
    format!(
        "{effect}\n{}; meanwhile data survives the loss of {} more {domain}; about {time} at 100 MiB/s",
        risk(cost),
        cost.margin
    )
}

fn effect(kind: Kind, number: u32, step: &str, cost: &wire::RetireReply) -> String {
    let what = if kind == Kind::Node { "node" } else { "drive" };
    let bytes = size(cost.bytes);
    match step {
        "drain" => {
            format!("{what} {number}: {bytes} will move to other drives; when it is `out`, it can be removed")
        }
        "remove" if cost.drives.is_empty() => {
            format!("{what} {number} is empty and will be removed permanently")
        }
        "remove" => format!(
            "{what} {number}: {bytes} will be rebuilt on other drives; the removal is permanent, and it \
             can only return as a new {what}"
        ),
        _ => format!("{what} {number} stays in service"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_is_reported_after_each_minute_without_progress() {
        let (mut stall, status) = (Stall::default(), wire::StatusReply::default());
        let samples = [(9, 0), (9, 59), (8, 60), (8, 119), (8, 120), (8, 121), (8, 180)];
        let due = samples.map(|(slots, second)| stall.is_due(slots, &status, Duration::from_secs(second)));
        assert_eq!(due, [false, false, false, false, true, false, true]);
    }
}
