//! `ashlar upgrade next` and `check`: which node can stop now, and what prevents it.

use super::build;
use crate::cli::{
    Admin,
    connection::{is_older, is_refusal},
    print_json,
};
use ashlar_proto::admin::{self as wire, MayStopReply, MayStopRequest, NodeLevel, ObjectName};
use ashlar_runtime::{Clock, RealClock};
use serde::Serialize;
use std::{process::ExitCode, time::Duration};

const INTERVAL: Duration = Duration::from_secs(1);
/// How many objects are listed. The scan stops when it has found more.
const NAMED_MAX: usize = 10;

#[derive(Debug, Default, Serialize)]
struct Answer {
    /// Absent: no node is left to stop.
    node: Option<u32>,
    /// Instead of `node`.
    #[serde(skip_serializing_if = "Option::is_none")]
    domain: Option<wire::Domain>,
    may_stop: bool,
    reason: String,
    /// The first objects that cannot be read without the node.
    objects: Vec<ObjectName>,
    /// There are more than those.
    more_objects: bool,
}

pub(super) async fn check(
    admin: &Admin,
    request: MayStopRequest,
    wait: Duration,
) -> anyhow::Result<ExitCode> {
    let answer = ask(admin, request, wait).await?;
    if admin.json {
        print_json(&answer)?;
    } else {
        print(&answer);
    }
    Ok(exit(&answer))
}

pub(super) async fn next(admin: &Admin, wait: Duration) -> anyhow::Result<ExitCode> {
    let (status, clock) = (admin.ask(wire::StatusRequest {}).await?, RealClock::new());
    let end = clock.monotonic() + wait;
    let mut reported = String::new();
    let levels = loop {
        let reason = match admin.ask(wire::UpgradeStatusRequest {}).await {
            Err(error) if is_older(&error) => {
                let nodes = status.nodes.iter().map(unknown_build).collect();
                break wire::UpgradeReply { nodes, ..Default::default() };
            }
            Err(error) if is_refusal(&error) || clock.monotonic() >= end => return Err(error),
            Err(error) => format!("{error:#}"),
            Ok(levels) => {
                // Its build is only the last known one: it may be restarting with the new build.
                let silent = next_of(&levels.nodes, status.node).filter(|next| next.understands.is_none());
                let Some(node) = silent.map(|next| next.node) else { break levels };
                let reason = format!("node {node} does not answer, so its build is unknown");
                if clock.monotonic() >= end {
                    let reason = format!("{reason}: start or remove it, then run the command again");
                    return conclude(admin, &Answer { node: Some(node), reason, ..Answer::default() });
                }
                reason
            }
        };
        if reason != reported {
            eprintln!("waiting: {reason}");
            reported = reason;
        }
        clock.sleep(INTERVAL).await;
    };
    let wait = end.saturating_sub(clock.monotonic());
    let Some(next) = next_of(&levels.nodes, status.node) else {
        let reason = when_all_are_alike(&levels);
        return conclude(admin, &Answer { may_stop: true, reason: reason.into(), ..Answer::default() });
    };
    let answer = ask(admin, MayStopRequest { node: next.node, domain: None }, wait).await?;
    if admin.json {
        print_json(&answer)?;
        return Ok(exit(&answer));
    }
    println!("next is node {} ({}), which runs {}", next.node, next.rpc, build(next));
    print(&answer);
    if answer.may_stop {
        println!(
            "Install the new build on that node, run `systemctl restart ashlar`, then run `ashlar upgrade \
             next` again."
        );
    }
    Ok(exit(&answer))
}

/// Prints an answer that asks for no restart.
fn conclude(admin: &Admin, answer: &Answer) -> anyhow::Result<ExitCode> {
    if admin.json {
        print_json(answer)?;
    } else {
        println!("{}", answer.reason);
    }
    Ok(exit(answer))
}

/// The next step when no node is left to upgrade, or none was upgraded yet.
fn when_all_are_alike(levels: &wire::UpgradeReply) -> &'static str {
    if levels.target > levels.feature_level {
        "all nodes run the same build: run `ashlar upgrade finalize` to enable its new features"
    } else if levels.obstacle.is_empty() {
        "all nodes run the same build, and there is nothing to finalize. To begin an upgrade, choose a node \
         and run `ashlar upgrade check --wait 10min` on it"
    } else {
        "all nodes run the same build, but the upgrade cannot be finalized now: see `ashlar upgrade status`"
    }
}

fn unknown_build(node: &wire::Node) -> NodeLevel {
    NodeLevel { node: node.id, rpc: node.rpc.clone(), ..NodeLevel::default() }
}

/// The first node whose build differs from that of the queried node. If the queried node reports no build, it
/// is the first to upgrade.
fn next_of(nodes: &[NodeLevel], asked: u32) -> Option<&NodeLevel> {
    let own = nodes.iter().find(|node| node.node == asked)?;
    if own.build.is_empty() { Some(own) } else { nodes.iter().find(|node| node.build != own.build) }
}

fn exit(answer: &Answer) -> ExitCode {
    if answer.may_stop { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn print(answer: &Answer) {
    let node = match (&answer.domain, answer.node) {
        (Some(domain), _) => format!("The {} {}", domain.level, domain.name),
        (None, Some(node)) => format!("Node {node}"),
        (None, None) => "The node".to_owned(),
    };
    let verdict = if answer.may_stop { "can stop safely" } else { "cannot stop safely" };
    println!("{node} {verdict}: {}", answer.reason);
    for ObjectName { bucket, key } in &answer.objects {
        println!("  unreadable without it: {bucket}/{key}");
    }
    if answer.more_objects {
        println!("  and more");
    }
}

/// Polls until the node can stop or the time is up. In the second case, scans for objects that need the node.
async fn ask(admin: &Admin, request: MayStopRequest, wait: Duration) -> anyhow::Result<Answer> {
    let (clock, node) = (RealClock::new(), request.node);
    let end = clock.monotonic() + wait;
    let mut reported = String::new();
    let reply = loop {
        let reply = match may_stop(admin, &request).await {
            // A node that has just restarted will respond soon.
            Err(error) if !is_refusal(&error) && clock.monotonic() < end => {
                MayStopReply { node, reason: format!("{error:#}"), ..MayStopReply::default() }
            }
            answer => answer?,
        };
        if reply.may_stop || (reply.unknown && request.domain.is_none()) || clock.monotonic() >= end {
            break reply;
        }
        if reply.reason != reported {
            eprintln!("waiting: {}", reply.reason);
            reported.clone_from(&reply.reason);
        }
        clock.sleep(INTERVAL).await;
    };
    let MayStopReply { node, may_stop, reason, unknown, nodes } = reply;
    if let Some(domain) = request.domain {
        return Ok(Answer {
            domain: Some(wire::Domain { nodes, ..domain }),
            may_stop,
            reason,
            ..Answer::default()
        });
    }
    let answer = Answer { node: Some(node), may_stop, reason, ..Answer::default() };
    if may_stop {
        return Ok(answer);
    }
    let (objects, is_complete) = match needing(admin, node).await {
        // An older node cannot scan.
        Err(error) if is_older(&error) => return Ok(answer),
        found => found?,
    };
    if objects.is_empty() && !is_complete {
        return Ok(answer);
    }
    let reason = if unknown && objects.is_empty() {
        "every object can be read without it".to_owned()
    } else {
        answer.reason
    };
    Ok(Answer {
        may_stop: unknown && objects.is_empty(),
        reason,
        more_objects: objects.len() > NAMED_MAX,
        objects: objects.into_iter().take(NAMED_MAX).collect(),
        ..answer
    })
}

async fn may_stop(admin: &Admin, request: &MayStopRequest) -> anyhow::Result<MayStopReply> {
    let reply = match admin.ask(request.clone()).await {
        Err(error) if is_older(&error) => of_older(admin.ask(wire::StatusRequest {}).await?),
        answer => answer?,
    };
    if request.domain.is_some() && reply.nodes.is_empty() {
        let reason = "the node that was asked runs an older build, which cannot check racks and zones".into();
        return Ok(MayStopReply { reason, ..MayStopReply::default() });
    }
    Ok(reply)
}

/// Decides from the status of an older node. It is the first to stop, so nothing was written while another
/// node was down for the upgrade.
fn of_older(status: wire::StatusReply) -> MayStopReply {
    let down =
        status.nodes.iter().find(|node| !node.up).map(|node| format!("node {} is unreachable", node.id));
    let leaderless = || {
        status
            .groups
            .iter()
            .find(|group| group.leader == 0)
            .map(|group| format!("metadata group {} has no leader", group.id))
    };
    let failed = || {
        let failed = status.drives.iter().find(|drive| !matches!(drive.condition.as_str(), "ok" | "full"));
        failed.map(|drive| format!("drive {} is {}", drive.id, drive.condition))
    };
    let few = || {
        (status.nodes.len() < 3).then(|| "a cluster of fewer than three nodes needs all of them".to_owned())
    };
    let trouble = down.or_else(leaderless).or_else(failed).or_else(few);
    MayStopReply {
        node: status.node,
        may_stop: trouble.is_none(),
        reason: trouble.unwrap_or_else(|| {
            "all nodes, drives and metadata groups are up; its older build cannot check more".into()
        }),
        ..MayStopReply::default()
    }
}

/// The objects that need the node, and whether no key can have moved past the scan.
async fn needing(admin: &Admin, node: u32) -> anyhow::Result<(Vec<ObjectName>, bool)> {
    let (mut objects, mut chunks, mut after) = (Vec::new(), 0, String::new());
    let mut reported = 0;
    loop {
        let page = admin.ask(wire::NeedsNodeRequest { node, after }).await?;
        objects.extend(page.objects);
        chunks += page.chunks;
        if chunks >= reported + 10_000 {
            eprintln!("checked {chunks} chunks");
            reported = chunks;
        }
        // The first few objects are enough to show the problem.
        if page.next.is_empty() || objects.len() > NAMED_MAX {
            return Ok((objects, !page.incomplete));
        }
        after = page.next;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_node_is_one_of_another_build() {
        let node = |node, build: &str| NodeLevel { node, build: build.into(), ..NodeLevel::default() };
        let next = |nodes: &[NodeLevel], asked| next_of(nodes, asked).map(|node| node.node);
        assert_eq!(next(&[node(1, "b"), node(2, "a"), node(3, "a")], 1), Some(2));
        assert_eq!(next(&[node(1, "b"), node(2, "b"), node(3, "")], 2), Some(3));
        assert_eq!(next(&[node(1, ""), node(2, ""), node(3, "")], 2), Some(2));
        assert_eq!(next(&[node(1, "b"), node(2, "b")], 1), None);
    }

    #[test]
    fn finalize_is_suggested_only_if_it_raises_the_level() {
        let advice = |feature_level, target| {
            when_all_are_alike(&wire::UpgradeReply { feature_level, target, ..Default::default() })
        };
        assert!(advice(4, 5).contains("`ashlar upgrade finalize`"));
        assert!(advice(4, 4).contains("`ashlar upgrade check"));
    }

    #[test]
    fn an_older_node_may_stop_while_all_are_there() {
        let node = wire::Node { up: true, ..Default::default() };
        let whole = wire::StatusReply { nodes: vec![node.clone(); 3], ..Default::default() };
        assert!(of_older(whole.clone()).may_stop);
        let drive = wire::Drive { condition: "failed".into(), ..Default::default() };
        for (status, reported) in [
            (
                wire::StatusReply {
                    nodes: vec![node.clone(), node.clone(), wire::Node::default()],
                    ..whole.clone()
                },
                "node 0",
            ),
            (wire::StatusReply { nodes: vec![node; 2], ..whole.clone() }, "fewer than three"),
            (wire::StatusReply { drives: vec![drive], ..whole.clone() }, "drive 0 is failed"),
            (wire::StatusReply { groups: vec![wire::Group::default()], ..whole }, "no leader"),
        ] {
            let answer = of_older(status);
            assert!(!answer.may_stop && answer.reason.contains(reported), "{}", answer.reason);
        }
    }
}
