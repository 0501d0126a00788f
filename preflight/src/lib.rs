//! Checks whether a machine is suitable as a node, before it becomes one.
//!
//! Observation is separate from evaluation: `system` reads the kernel's files and never writes, `flush` and
//! `peer` measure, and the rules in `judge` are pure. Devices are only read; the one file that is written is
//! an unnamed file in a mounted file system.

use crate::{
    finding::State,
    judge::machine::Wanted,
    machine::Machine,
    peer::{Address, Peer},
    place::{Place, Role},
    port::Port,
    report::{FORMAT_VERSION, Report},
    system::System,
};
use ashlar_runtime::Env;
use std::{net::SocketAddr, path::PathBuf};

pub mod finding;
pub mod flush;
pub mod judge;
pub mod machine;
pub mod peer;
pub mod place;
pub mod plan;
pub mod port;
pub mod report;
pub mod system;
mod text;
pub mod units;

/// What a node is to have, as its configuration says.
#[derive(Clone, Debug, Default)]
pub struct Request {
    pub drives: Vec<PathBuf>,
    /// The sum of their configured capacities, if each has one.
    pub capacity_bytes: Option<u64>,
    pub data_dir: Option<PathBuf>,
    /// Key of the configuration, and address.
    pub listeners: Vec<(&'static str, SocketAddr)>,
    pub peers: Vec<Address>,
    pub memory_limit_bytes: u64,
}

/// Looks and measures: a second or two for each directory, five for each peer. Blocks its thread while it measures
/// directories. `progress` hears what comes next.
pub async fn run(env: &Env, system: &System, request: &Request, progress: &mut dyn FnMut(&str)) -> Report {
    let machine = Machine::gather(system);
    let drives = request.drives.iter().map(|path| (Role::Drive, path));
    let mut places = Vec::new();
    for (role, path) in request.data_dir.iter().map(|path| (Role::DataDir, path)).chain(drives) {
        progress(&format!("flushes of {}", path.display()));
        places.push(Place::gather(env, system, role, path));
    }
    let mut ports = Vec::new();
    for (key, address) in &request.listeners {
        ports.push(Port::gather(env, system, key, *address).await);
    }
    let mut peers = Vec::new();
    for address in &request.peers {
        progress(&format!("network to {address}"));
        peers.push(Peer::measure(env, system, address).await);
    }
    let wanted = Wanted { memory_limit_bytes: request.memory_limit_bytes };
    let mut findings = judge::machine::judge(&machine, &wanted);
    for place in &places {
        findings.extend(judge::place::judge(place));
        findings.extend(judge::device::judge(place));
    }
    findings.extend(judge::device::shared(&places));
    findings.extend(judge::sizing::judge(
        &places,
        request.capacity_bytes,
        machine.memory,
        request.memory_limit_bytes,
    ));
    findings.extend(ports.iter().map(Port::judge));
    findings.extend(peers.iter().flat_map(judge::peer::judge));
    Report {
        format_version: FORMAT_VERSION,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        time_ms: env.clock.wall().0,
        state: findings.iter().map(|finding| finding.state).max().unwrap_or(State::Ok),
        findings,
        machine,
        places,
        ports,
        peers,
    }
}
