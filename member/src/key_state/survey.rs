//! Asks every node for its keys, and decides from the answers whether objects may be rewrapped or a key
//! erased.
//!
//! The answers of the regular pings are not used: they may come from a process that has ended since.

use crate::{
    member::Member,
    store_keys::{Fingerprint, Fingerprints, KeyReport, KeysOfNodes, NodeKeys},
};
use ashlar_placement::NodeState;
use ashlar_proto::node::{PingRequest, node_service_client::NodeServiceClient};
use ashlar_rpc::{Class, Target};
use ashlar_runtime::ClockExt;
use ashlar_types::NodeId;
use futures_util::future::join_all;
use ring::digest;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const ANSWER_LIMIT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
struct Answer {
    keys: NodeKeys,
    /// Absent if the keys are locked, and from builds that do not report.
    report: Option<KeyReport>,
}

/// Every member of the cluster. `None`: it did not answer.
pub struct Survey(BTreeMap<NodeId, Option<Answer>>);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Ask {
    All,
    /// Nodes that are known to be down count as silent, without a wait.
    ThoseUp,
}

/// The keys that are to be erased, and the one that takes their place.
pub struct Erasure {
    pub keys: BTreeSet<Fingerprint>,
    pub successor: Fingerprint,
}

impl Survey {
    #[ashlar_runtime::boxed]
    pub async fn take(member: &Member, ask: Ask) -> Self {
        let map = member.map.borrow().clone();
        let members = map.nodes.iter().filter(|(id, _)| !crate::cluster::removed::is_removed(&map, **id));
        let answers = members.map(|(id, node)| async move {
            let is_asked = ask == Ask::All || member.health.is_up(*id);
            let answer = if is_asked { answer_of(member, *id, &node.rpc).await } else { None };
            // A removed node is not expected to answer.
            (answer.is_some() || node.state != NodeState::Out).then_some((*id, answer))
        });
        Self(join_all(answers).await.into_iter().flatten().collect())
    }

    /// Each node with its report, or with the reason why there is none.
    fn reports(&self) -> impl Iterator<Item = (NodeId, Result<&KeyReport, String>)> {
        self.0.iter().map(|(node, answer)| {
            let report = match answer {
                None => Err(format!("node {node} does not answer")),
                Some(Answer { report: Some(report), .. }) => Ok(report),
                Some(Answer { keys, .. }) if keys.are_locked => {
                    Err(format!("the keys of node {node} are locked"))
                }
                Some(_) => Err(format!("node {node} runs an older build, which cannot report its keys")),
            };
            (*node, report)
        })
    }

    pub fn compared(&self) -> Vec<u32> {
        self.reports().filter(|(_, report)| report.is_ok()).map(|(node, _)| node.0).collect()
    }

    pub fn not_compared(&self) -> Vec<String> {
        self.reports().filter_map(|(_, report)| report.err()).collect()
    }

    /// Fails if a node would have other keys after a restart, or has other keys than the rest.
    pub fn allows_rewrap(&self) -> Result<(), String> {
        let stale = self.reports().filter_map(|(node, report)| {
            let KeyReport { running, file, .. } = report.ok()?;
            match file {
                Ok(file) if file == running => None,
                Ok(_) => {
                    Some(format!("node {node} runs with keys that differ from its key file: restart it"))
                }
                Err(problem) => Some(unknown_file(node, problem)),
            }
        });
        none_of(stale)?;
        let keys = self.0.iter().filter_map(|(node, answer)| Some((*node, answer.as_ref()?.keys.clone())));
        KeysOfNodes(keys.collect()).different().map_or(Ok(()), |different| Err(different.to_string()))
    }

    /// Fails unless every node encrypts with the successor and with none of the keys, now and after a
    /// restart.
    pub fn allows(&self, erasure: &Erasure) -> Result<(), String> {
        let Erasure { keys, successor } = erasure;
        let old_key_of = |of: &Fingerprints| of.encrypting.intersection(keys).next().copied();
        none_of(self.reports().filter_map(|(node, report)| {
            let KeyReport { running, file, .. } = match report {
                Ok(report) => report,
                Err(reason) => return Some(reason),
            };
            if let Some(key) = old_key_of(running) {
                return Some(format!(
                    "node {node} still encrypts with key {key}: give it the promoted key file and restart it"
                ));
            }
            // Otherwise any other cluster could prove that it does not use the keys.
            if !running.encrypting.contains(successor) {
                return Some(format!(
                    "node {node} does not encrypt with key {successor}, so it does not run with this key file"
                ));
            }
            match file {
                Ok(file) if old_key_of(file).is_none() && file.encrypting.contains(successor) => None,
                Ok(_) => Some(format!(
                    "node {node} would encrypt with another key after a restart: give it the promoted key \
                     file"
                )),
                Err(problem) => Some(unknown_file(node, problem)),
            }
        }))
    }

    /// Changes when a node restarts, joins or leaves.
    pub fn roster(&self) -> u64 {
        let mut hash = digest::Context::new(&digest::SHA256);
        for (node, report) in self.reports() {
            hash.update(&node.0.to_be_bytes());
            hash.update(&report.map_or(0, |report| report.load_id).to_be_bytes());
        }
        u64::from_be_bytes(*hash.finish().as_ref().first_chunk().expect("SHA-256 has 32 bytes"))
    }
}

async fn answer_of(member: &Member, node: NodeId, address: &str) -> Option<Answer> {
    if node == member.identity.node {
        let keyring = member.store.keyring();
        return Some(Answer { keys: NodeKeys::of(keyring), report: KeyReport::of(keyring) });
    }
    let mut client = NodeServiceClient::new(member.peers.service(Target::node(node, address), Class::Small));
    let request =
        ashlar_rpc::request(PingRequest { report_keys: true, ..PingRequest::default() }, ANSWER_LIMIT);
    let reply = member.env.clock.timeout(ANSWER_LIMIT, client.ping(request)).await.ok()?.ok()?.into_inner();
    // Another process may have taken over the address.
    (reply.node == node.0)
        .then(|| Answer { keys: NodeKeys::from(&reply), report: reply.keys.map(Into::into) })
}

fn unknown_file(node: NodeId, problem: &str) -> String {
    format!(
        "node {node} cannot compare its keys with its key file ({problem}): check the file and restart \
         the node"
    )
}

fn none_of(obstacles: impl Iterator<Item = String>) -> Result<(), String> {
    let obstacles: Vec<String> = obstacles.collect();
    if obstacles.is_empty() { Ok(()) } else { Err(obstacles.join("; ")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: u8 = 1;
    const NEW: u8 = 2;

    fn key(byte: u8) -> Fingerprint {
        Fingerprint::from([byte; 8])
    }

    /// The first one encrypts.
    fn keys(bytes: &[u8]) -> Fingerprints {
        let keys = || bytes.iter().copied().map(key);
        Fingerprints { all: keys().collect(), encrypting: keys().take(1).collect() }
    }

    fn node(running: &[u8], file: Result<&[u8], &str>) -> Option<Answer> {
        let report =
            KeyReport { load_id: 7, running: keys(running), file: file.map(keys).map_err(Into::into) };
        Some(Answer {
            keys: NodeKeys { mark: format!("{running:?}"), ..NodeKeys::default() },
            report: Some(report),
        })
    }

    fn without_report(are_locked: bool) -> Option<Answer> {
        let mark = if are_locked { String::new() } else { format!("{:?}", [NEW, OLD]) };
        Some(Answer { keys: NodeKeys { are_locked, mark, lack_one: false }, report: None })
    }

    /// Node 1 has been restarted with the promoted file.
    fn with(second: Option<Answer>) -> Survey {
        Survey([(NodeId(1), node(&[NEW, OLD], Ok(&[NEW, OLD]))), (NodeId(2), second)].into())
    }

    #[test]
    fn a_key_is_erased_only_if_every_node_has_left_it_permanently() {
        let erasure = Erasure { keys: [key(OLD)].into(), successor: key(NEW) };
        for done in
            [node(&[NEW, OLD], Ok(&[NEW, OLD])), node(&[NEW, OLD], Ok(&[NEW])), node(&[NEW], Ok(&[NEW]))]
        {
            assert_eq!(with(done).allows(&erasure), Ok(()));
        }
        for (second, reason) in [
            (None, "node 2 does not answer"),
            (without_report(true), "node 2 are locked"),
            (without_report(false), "node 2 runs an older build"),
            (node(&[OLD, NEW], Ok(&[NEW, OLD])), "node 2 still encrypts with key 0101010101010101"),
            (node(&[NEW, OLD], Ok(&[OLD, NEW])), "node 2 would encrypt with another key after a restart"),
            (node(&[NEW, OLD], Err("gone")), "node 2 cannot compare its keys with its key file (gone)"),
            (node(&[9], Ok(&[9])), "node 2 does not encrypt with key 0202020202020202"),
        ] {
            let refusal = with(second).allows(&erasure).unwrap_err();
            assert!(refusal.contains(reason) && !refusal.contains("node 1"), "{refusal}");
        }
    }

    #[test]
    fn a_rewrap_needs_nodes_that_run_with_their_files_and_names_those_that_cannot_say() {
        for (second, reason) in [
            (node(&[NEW, OLD], Ok(&[OLD, NEW])), "node 2 runs with keys that differ from its key file"),
            (node(&[NEW, OLD], Err("gone")), "(gone)"),
            (node(&[OLD, NEW], Ok(&[OLD, NEW])), "different keys"),
        ] {
            let refusal = with(second).allows_rewrap().unwrap_err();
            assert!(refusal.contains(reason), "{refusal}");
        }
        for second in [None, without_report(true), without_report(false)] {
            let survey = with(second);
            assert_eq!((survey.allows_rewrap(), survey.compared()), (Ok(()), vec![1]));
            assert_eq!(survey.not_compared().len(), 1);
        }
    }

    #[test]
    fn a_restart_changes_the_roster() {
        let same = || node(&[NEW, OLD], Ok(&[NEW, OLD]));
        let mut restarted = same().unwrap();
        restarted.report.as_mut().unwrap().load_id += 1;
        assert_eq!(with(same()).roster(), with(same()).roster());
        assert_ne!(with(same()).roster(), with(Some(restarted)).roster());
    }
}
