//! One seed from its beginning to its verdict.

use crate::{
    books::{Books, Verdict},
    cluster::Cluster,
    features::Features,
    machine::shared::{Settings, Shared, WHOLE},
    trials::Trials,
};
use ashlar_sim::{
    check,
    world::{Seed, cluster::Panicked, trace::Echo},
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// What came of a seed; one line of the ledger.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub seed: u64,
    pub shape: String,
    pub simulated_seconds: f64,
    pub trials: BTreeMap<String, u64>,
    /// Of the swarm: the features that did something.
    pub features: Features,
    pub calls: usize,
    pub done: u64,
    pub histories: usize,
    pub undecided: usize,
    pub chunks: usize,
    /// Simulated seconds from the end of each time of trouble until all was whole.
    pub whole_after: Vec<f64>,
    pub violations: Vec<String>,
    pub trace: String,
}

const FORMING: Duration = Duration::from_secs(120);
const BETWEEN_LOOKS: Duration = Duration::from_secs(3);
const TOLD_MAX: usize = 12;
/// In the error of the `restripe` job.
const ABORT_ADVICE: &str = "abort the uploads";

/// Runs a seed. Blocks; one run a process.
pub fn run(seed: u64, settings: Settings, echo: Echo) -> Report {
    let mut random = Seed::new(seed);
    let shared = Arc::new(Shared::new(settings.clone(), random.fork(), echo));
    let mut cluster = Cluster::new(Arc::clone(&shared), &mut random);
    let shape = format!("{}x{} {}", settings.machines, settings.drives, settings.profile);
    let mut report = Report { seed, shape, ..Report::default() };
    let mut trials = Trials::new(random.fork(), random.fork());
    if let Err(panicked) = steps(&mut cluster, &mut trials, &mut report) {
        report.violations.push(panicked.to_string());
    }
    report.violations.extend(shared.clients.oddities());
    let history = shared.clients.recorder().history();
    let judged = check::judge(&history);
    report.violations.extend(judged.violations.iter().map(ToString::to_string));
    report.trials.extend(trials.counts());
    report.calls = history.calls.len();
    report.done = shared.clients.done();
    (report.histories, report.undecided) = (judged.histories, judged.undecided.len());
    report.simulated_seconds = cluster.millis() as f64 / 1000.0;
    for violation in &report.violations {
        shared.trace.event(format_args!("VIOLATION {violation}"));
    }
    report.trace = shared.trace.hash();
    report
}

fn steps(cluster: &mut Cluster, trials: &mut Trials, report: &mut Report) -> Result<(), Panicked> {
    let shared = Arc::clone(&cluster.shared);
    if !cluster.until(FORMING, |cluster| cluster.shared.operator.is_ready())? {
        report.violations.push("the cluster does not form".to_owned());
        return Ok(());
    }
    shared.trace.event(format_args!("the cluster is formed"));
    for _ in 0..shared.settings.rounds {
        shared.clients.set_open(true);
        trials.round(cluster)?;
        shared.clients.set_open(false);
        shared.trace.event(format_args!("clients pause"));
        let began = cluster.millis();
        let verdict = until_whole(cluster, trials)?;
        report.chunks = verdict.chunks;
        if verdict.moved > 0 {
            report.trials.insert("transition".to_owned(), verdict.moved as u64);
        }
        if !verdict.wrong.is_empty() || !verdict.unnamed.is_empty() {
            let wrong = verdict.wrong.len();
            report.violations.push(format!("the cluster does not get whole: {wrong} things are wrong"));
            report.violations.extend(verdict.wrong.into_iter().take(TOLD_MAX));
            let unnamed = verdict.unnamed.iter().take(TOLD_MAX);
            report
                .violations
                .extend(unnamed.map(|(drive, shard)| format!("nothing names {shard} on drive {drive}")));
            return Ok(());
        }
        report.whole_after.push((cluster.millis() - began) as f64 / 1000.0);
        shared.trace.event(format_args!("the cluster is whole: {} chunks", verdict.chunks));
        read_all(cluster, report)?;
        if !shared.clients.oddities().is_empty() {
            return Ok(());
        }
    }
    Ok(())
}

fn until_whole(cluster: &mut Cluster, trials: &mut Trials) -> Result<Verdict, Panicked> {
    let end = cluster.millis()
        + u64::try_from(cluster.shared.settings.whole_within.as_millis()).unwrap_or(u64::MAX);
    loop {
        cluster.run_for(BETWEEN_LOOKS)?;
        trials.mend(cluster);
        let books = Books::open(cluster);
        let closed = cluster.until(FORMING, |_| books.are_closed())?;
        let mut verdict = books.verdict();
        if !closed {
            verdict.wrong.push("the books were not closed".to_owned());
        }
        let is_whole = verdict.wrong.is_empty() && verdict.unnamed.is_empty();
        if is_whole || cluster.millis() >= end {
            return Ok(verdict);
        }
        cluster.shared.trace.event(format_args!(
            "not whole: {} wrong, {} unnamed, such as {:?}",
            verdict.wrong.len(),
            verdict.unnamed.len(),
            verdict.wrong.first()
        ));
        if verdict.wrong.iter().any(|wrong| wrong.contains(ABORT_ADVICE)) {
            abort_uploads(cluster);
            trials.count("abort_uploads");
        }
    }
}

/// Only when the product asks for it, so that other runs keep their open uploads.
fn abort_uploads(cluster: &Cluster) {
    let Some(machine) = cluster.machines.iter().find(|machine| machine.running().is_some()) else { return };
    let (clients, index) = (cluster.shared.clients.clone(), machine.index);
    cluster.shared.trace.event(format_args!("open uploads are aborted"));
    machine
        .order(Box::new(move |running| Box::pin(async move { clients.abort_uploads(index, running).await })));
}

fn read_all(cluster: &mut Cluster, report: &mut Report) -> Result<(), Panicked> {
    let clients = cluster.shared.clients.clone();
    let Some(machine) = cluster.machines.iter().find(|machine| machine.running().is_some()) else {
        report.violations.push("no machine runs".to_owned());
        return Ok(());
    };
    let done = Arc::new(std::sync::atomic::AtomicBool::new(false));
    let (index, told) = (machine.index, Arc::clone(&done));
    machine.order(Box::new(move |running| {
        Box::pin(async move {
            clients.read_all(index, running).await;
            told.store(true, std::sync::atomic::Ordering::SeqCst);
        })
    }));
    if !cluster.until(WHOLE, |_| done.load(std::sync::atomic::Ordering::SeqCst))? {
        report.violations.push("not all keys can be read".to_owned());
    }
    Ok(())
}
