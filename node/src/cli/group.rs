//! `ashlar group`: leaders, voters and replica health of the metadata groups.

use super::{Admin, print_json, status::size};
use anyhow::bail;
use ashlar_member::text::counted;
use ashlar_proto::admin as wire;
use clap::{Args, Subcommand};
use std::{collections::BTreeMap, time::Duration};

#[derive(Subcommand)]
pub(super) enum Group {
    /// List the metadata groups with their leader, members, lag, latency and size.
    ///
    /// `ashlar cluster set metadata-groups N` adds groups.
    #[command(visible_alias = "ls")]
    List(List),
    /// Show all replicas of a metadata group.
    #[command(visible_alias = "info")]
    Show(Show),
    /// Recover a group that has lost its quorum, from one surviving replica.
    ///
    /// Changes that only the lost voters had are lost.
    Recover(Recover),
}

#[derive(Args)]
pub(super) struct List {
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct Show {
    /// Group number; 0 is the system group.
    group: u32,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct Recover {
    /// Group number; 0 is the system group.
    group: u32,
    /// Recover from this node, which must be the one that the command connects to. Default: that node.
    #[arg(long, value_name = "NODE")]
    from: Option<u32>,
    #[command(flatten)]
    admin: Admin,
}

impl Group {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::List(list) => list.run().await,
            Self::Show(show) => show.run().await,
            Self::Recover(recover) => recover.run().await,
        }
    }
}

impl List {
    async fn run(self) -> anyhow::Result<()> {
        let reply = ask(&self.admin).await?;
        if self.admin.json {
            return print_json(&reply);
        }
        println!(
            "{:>6} {:>6} {:>5} {:<13} {:<8} {:>10} {:>6} {:>11} {:>7} {:>10}  state",
            "group",
            "leader",
            "term",
            "voters",
            "learners",
            "commit",
            "lag",
            "propose p99",
            "buckets",
            "size"
        );
        let mut groups: BTreeMap<u32, Vec<&wire::Replica>> = BTreeMap::new();
        for replica in &reply.replicas {
            groups.entry(replica.group).or_default().push(replica);
        }
        for (group, replicas) in groups {
            println!("{}", line(group, &replicas, &reply));
        }
        silent(&reply);
        Ok(())
    }
}

/// Uses the leader's view or, without a leader, that of the replica with the newest term.
fn line(group: u32, replicas: &[&wire::Replica], reply: &wire::GroupsReply) -> String {
    let newest = replicas.iter().max_by_key(|replica| (replica.role == "leader", replica.term));
    let Some(newest) = newest else { return String::new() };
    // A leader without a quorum reports no leader.
    let leads = newest.role == "leader" && newest.leader == newest.node;
    let mut unsound: Vec<String> = replicas
        .iter()
        .filter(|replica| replica.condition != "sound")
        .map(|replica| format!("node {} {}", replica.node, replica.condition))
        .collect();
    if newest.changing || reply.unsettled_groups.contains(&group) {
        unsound.push("membership change in progress".to_owned());
    }
    let load = reply.loads.iter().find(|load| load.group == group);
    if reply.new_groups.contains(&group) {
        unsound.push("starting".to_owned());
    } else if !leads {
        unsound.push("no leader".to_owned());
    }
    format!(
        "{group:>6} {:>6} {:>5} {:<13} {:<8} {:>10} {:>6} {:>11} {:>7} {:>10}  {}",
        if leads { newest.node.to_string() } else { "-".to_owned() },
        newest.term,
        nodes(&newest.voters),
        nodes(&newest.learners),
        index(newest.commit_index),
        newest.lag_entries,
        time(newest.proposal_p99_us),
        index(load.and_then(|load| load.buckets)),
        load.and_then(|load| load.table_bytes).map_or("-".to_owned(), size),
        if unsound.is_empty() { "ok".to_owned() } else { unsound.join(", ") },
    )
}

impl Show {
    async fn run(self) -> anyhow::Result<()> {
        let mut reply = ask(&self.admin).await?;
        reply.replicas.retain(|replica| replica.group == self.group);
        if self.admin.json {
            return print_json(&reply);
        }
        if reply.replicas.is_empty() {
            bail!("no reachable node has a replica of metadata group {}", self.group);
        }
        for replica in &reply.replicas {
            show(replica);
        }
        silent(&reply);
        Ok(())
    }
}

impl Recover {
    async fn run(self) -> anyhow::Result<()> {
        let left = self.admin.ask(wire::SurvivorsRequest { group: self.group }).await?;
        let from = self.from.unwrap_or(left.node);
        for line in survivors(&left) {
            eprintln!("{line}");
        }
        if left.leader != 0 {
            bail!("node {} leads the group: there is nothing to recover", left.leader);
        }
        if self.group != 0 && self.admin.ask(wire::SurvivorsRequest { group: 0 }).await?.leader == 0 {
            bail!("group 0 has no leader either: run `ashlar group recover 0` first");
        }
        if from != left.node {
            let s3 =
                left.voters.iter().find(|voter| voter.node == from).map_or("its address", |voter| &voter.s3);
            bail!("run this command against node {from}: on that machine, or with --endpoint {s3}");
        }
        eprintln!("\nThe group will be recovered from node {from}.");
        if let Some(warning) = loss_warning(&left) {
            eprintln!("{warning}");
        }
        let words = format!("recover group {}", self.group);
        eprint!("Type `{words}` to continue: ");
        let mut typed = String::new();
        std::io::stdin().read_line(&mut typed)?;
        if typed.trim() != words {
            bail!("nothing was changed");
        }
        let reply = self.admin.change(wire::RecoverGroupRequest { group: self.group }).await?;
        if self.admin.json {
            return print_json(&reply);
        }
        println!(
            "group {} was recovered from node {}; other nodes will join it within minutes",
            self.group, reply.node
        );
        println!(
            "when all groups have a leader, check `ashlar status`; if it says RESTORED, run `ashlar restore confirm`"
        );
        Ok(())
    }
}

/// The warning before a recovery from the node that answered, if some voters are unreachable.
fn loss_warning(left: &wire::SurvivorsReply) -> Option<String> {
    let lost: Vec<u32> =
        left.voters.iter().filter(|voter| voter.last_log_index.is_none()).map(|voter| voter.node).collect();
    (!lost.is_empty()).then(|| {
        format!(
            "Changes that only {} {} had will be lost. Do not start a lost node unless it can reach node {}.\n\
             A node that a replacement of the CA has locked out also reaches no others. If they are running, do \
             not recover: run `ashlar cluster replace-ca join` here.",
            counted(lost.len(), "node"),
            nodes(&lost),
            left.node
        )
    })
}

/// One line per replica, the most up to date first.
fn survivors(left: &wire::SurvivorsReply) -> Vec<String> {
    let mut voters: Vec<_> = left.voters.iter().collect();
    voters.sort_by_key(|voter| std::cmp::Reverse((voter.term, voter.last_log_index)));
    let line = |voter: &&wire::Survivor| match (voter.term, voter.last_log_index) {
        (Some(term), Some(index)) => format!("node {}: log entries up to {index}, term {term}", voter.node),
        _ => format!("node {}: unreachable, or its replica cannot be read", voter.node),
    };
    voters.iter().map(line).collect()
}

fn show(replica: &wire::Replica) {
    let leading = replica.leading_ms.map(|ms| format!(" for {:?}", Duration::from_secs(ms / 1000)));
    println!(
        "node {} (incarnation {}): {}{}, {}",
        replica.node,
        replica.incarnation,
        replica.role,
        leading.unwrap_or_default(),
        replica.condition
    );
    println!("  term        {}", replica.term);
    println!("  members     voters {}; learners {}", nodes(&replica.voters), nodes(&replica.learners));
    println!(
        "  entries     last {}, committed {}, applied {} ({} since start), lag {}",
        index(replica.last_log_index),
        index(replica.commit_index),
        index(replica.applied_index),
        replica.applied_entries,
        replica.lag_entries
    );
    println!(
        "  log         {}, purged up to {}",
        replica.log_bytes.map_or("-".to_owned(), size),
        index(replica.purged_index)
    );
    let age = replica.snapshot_age_ms.map(|ms| format!(", seen {:?} ago", Duration::from_secs(ms / 1000)));
    println!("  snapshot    {}{}", index(replica.snapshot_index), age.unwrap_or_default());
    println!("  proposals   p50 {}, p99 {}", time(replica.proposal_p50_us), time(replica.proposal_p99_us));
    println!("  reads       p50 {}, p99 {}", time(replica.read_p50_us), time(replica.read_p99_us));
}

async fn ask(admin: &Admin) -> anyhow::Result<wire::GroupsReply> {
    admin.ask(wire::GroupsRequest {}).await
}

fn silent(reply: &wire::GroupsReply) {
    if !reply.silent_nodes.is_empty() {
        println!("unreachable nodes: {}", nodes(&reply.silent_nodes));
    }
}

fn nodes(nodes: &[u32]) -> String {
    if nodes.is_empty() {
        return "-".to_owned();
    }
    let mut nodes = nodes.to_vec();
    nodes.sort_unstable();
    nodes.iter().map(u32::to_string).collect::<Vec<_>>().join(" ")
}

fn index(index: Option<u64>) -> String {
    index.map_or("-".to_owned(), |index| index.to_string())
}

fn time(us: Option<u64>) -> String {
    us.map_or("-".to_owned(), |us| format!("{:?}", Duration::from_micros(us)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_shows_the_leader_and_problems() {
        let replica = |node, role: &str, condition: &str, term| wire::Replica {
            group: 3,
            node,
            role: role.into(),
            leader: if role == "leader" { node } else { 0 },
            condition: condition.into(),
            term,
            voters: vec![2, 1],
            commit_index: Some(77),
            ..Default::default()
        };
        let (leader, other) = (replica(1, "leader", "sound", 4), replica(2, "stopped", "damaged", 0));
        let text = line(3, &[&leader, &other], &Default::default());
        assert!(text.contains("1 2") && text.contains("77") && text.ends_with("node 2 damaged"), "{text}");
        let text = line(3, &[&replica(2, "candidate", "sound", 5)], &Default::default());
        assert!(text.ends_with("no leader"), "{text}");
    }

    #[test]
    fn a_recovery_without_some_voters_warns_of_a_replaced_ca() {
        let voter = |node, last_log_index| wire::Survivor { node, last_log_index, ..Default::default() };
        let warning = |voters| loss_warning(&wire::SurvivorsReply { node: 1, leader: 0, voters });
        assert_eq!(warning(vec![voter(1, Some(9)), voter(2, Some(8))]), None);
        let text = warning(vec![voter(1, Some(9)), voter(3, None), voter(2, None)]).unwrap();
        assert!(text.contains(" 2 3 had will be lost") && text.contains("can reach node 1.\n"), "{text}");
        assert!(text.contains("`ashlar cluster replace-ca join`"), "{text}");
    }
}
