//! A run with two clusters that replicate one bucket to each other, with writers on both, skewed clocks, a link that breaks,
//! and the usual faults on each in turn. At last one imports the other's bucket, under the same faults.
//!
//! Both must end with the same versions in the same order, among them every acknowledged one. No recovery point may have
//! been later than a version that the other site lacked.

mod balancer;
mod failover;
mod foreign;

pub use failover::run as run_failover;

use crate::{
    Report, Settings,
    buckets::{BUCKETS, OWNER},
    cluster::Cluster,
    machine::{Failure, shared::Shared},
    orders::{STEP, on_a_node, wait},
    site::{Site, is_replica, versions},
    trials::Trials,
    writers::Writers,
};
use ashlar_admin::running::Running;
use ashlar_catalog::{
    command::SystemCommand,
    import::{Amount, Options, Phase},
    rights::Secret,
};
use ashlar_proto::admin as wire;
use ashlar_runtime::sync::lock;
use ashlar_s3api::replication::document::with_destination;
use ashlar_sim::world::{Seed, trace::Echo};
use ashlar_types::{BucketName, VersionInfo, replication::Destination, service::BucketInfo};
use std::{
    collections::HashSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

const BUCKET: &str = BUCKETS[1];
const IMPORTED: &str = "imported";
const REMOTE: &str = "other";
const KEY: &str = "key-and-secret";
/// Once nothing is wrong. A request whose response was lost waits for a minute.
const SETTLED_WITHIN_MS: u64 = 240_000;

struct Run {
    cluster: Cluster,
    /// Those of the present site first.
    trials: [Trials; 2],
    sites: [Arc<Site>; 2],
    is_troubled: Arc<AtomicBool>,
    random: Seed,
}

/// Runs a seed. Blocks; one run a process.
pub fn run(seed: u64, moves_ranges: bool, echo: Echo) -> Report {
    with_two_sites(seed, moves_ranges, echo, |run| run.replicate().and_then(|all| run.import(&all)))
}

fn with_two_sites(
    seed: u64,
    moves_ranges: bool,
    echo: Echo,
    steps: impl FnOnce(&mut Run) -> Result<(), Failure>,
) -> Report {
    let mut random = Seed::new(seed);
    let settings = Settings {
        machines: 3,
        founders: 3,
        drives: 3,
        profile: "4+2",
        groups: 1,
        clients_per_machine: 0,
        ..Settings::of(seed, 1)
    };
    let claims = [Arc::default(), Arc::default()];
    let sites = [0, 1].map(|own| {
        let writers = Arc::new(Writers { varies: true, ..Writers::default() });
        Arc::new(Site {
            writers,
            claims: [own, 1 - own].map(|site| Arc::clone(&claims[site])),
            seen: Default::default(),
            other: Arc::default(),
        })
    });
    let [first, second] = sites.clone().map(|site| Shared {
        writers: Arc::clone(&site.writers).into(),
        site: Some(site),
        ..Shared::new(settings.clone().moving_ranges(moves_ranges), random.fork(), echo)
    });
    let mut second = Shared { time: first.time.clone(), trace: first.trace.clone(), ..second };
    second.operator.site = 1;
    let mut cluster = Cluster::new(Arc::new(first), &mut random);
    cluster.add_site(Arc::new(second), &mut random);
    let trials = [0, 1].map(|_| Trials::new(random.fork(), random.fork()));
    let (mut run, mut report) = (
        Run { cluster, trials, sites, is_troubled: Arc::default(), random },
        Report { seed, ..Report::default() },
    );
    report.violations.extend(steps(&mut run).err().map(|violation| violation.to_string()));
    for (site, trials) in run.sites.iter().zip(&run.trials) {
        report.done += lock(&site.writers.acknowledged).len() as u64;
        report.histories += lock(&site.seen).iter().filter(|(_, replicas)| *replicas > 0).count();
        trials
            .counts()
            .into_iter()
            .for_each(|(name, count)| *report.trials.entry(name).or_default() += count);
    }
    Report {
        trace: run.cluster.shared.trace.hash(),
        simulated_seconds: run.cluster.millis() as f64 / 1000.0,
        ..report
    }
}

impl Run {
    /// For each site in turn.
    fn both<T>(
        &mut self,
        mut step: impl FnMut(&mut Self, usize) -> Result<T, Failure>,
    ) -> Result<[T; 2], Failure> {
        let mut at = |site| {
            let result = step(self, site);
            self.cluster.switch_site();
            self.trials.swap(0, 1);
            result
        };
        Ok([at(0)?, at(1)?])
    }

    fn ask<T: Send + 'static, F: Future<Output = Result<T, Failure>> + Send + 'static>(
        &mut self,
        work: impl FnOnce(Arc<Running>) -> F + Send + 'static,
    ) -> Result<T, Failure> {
        on_a_node(&mut self.cluster, &mut self.trials[0], work)
    }

    fn rest(&mut self, seconds: u64) -> Result<(), Failure> {
        wait(&mut self.cluster, &mut self.trials[0], Duration::from_secs(seconds), || false)
    }

    fn faults(&mut self) -> Result<(), Failure> {
        self.is_troubled.store(true, Ordering::Relaxed);
        self.trials[0].round(&mut self.cluster)?;
        self.is_troubled.store(false, Ordering::Relaxed);
        self.rest(5)
    }

    fn settle<T>(&mut self, mut step: impl FnMut(&mut Self) -> Result<T, Failure>) -> Result<T, Failure> {
        let end = self.cluster.millis() + SETTLED_WITHIN_MS;
        loop {
            match step(self) {
                Err(_) if self.cluster.millis() < end => self.rest(1)?,
                result => return result,
            }
        }
    }

    fn list(&mut self, name: &'static str) -> Result<Vec<VersionInfo>, Failure> {
        self.settle(|run| {
            run.ask(move |node| async move { Ok(versions(&node, &bucket(&node, name).await?).await?) })
        })
    }

    /// Returns the versions that both have.
    fn replicate(&mut self) -> Result<Vec<VersionInfo>, Failure> {
        let skew = i64::try_from(self.random.below(20_000))? - 10_000;
        self.cluster.machines.iter().for_each(|machine| machine.skew.set(skew));
        let urls = self.both(|run, _| {
            Ok(balancer::start(&mut run.cluster, run.random.number(), Arc::clone(&run.is_troubled)))
        })?;
        self.both(|run, site| {
            run.cluster.until(STEP, |cluster| cluster.shared.operator.is_ready())?;
            let url = format!("http://{}", urls[1 - site]);
            // Writing begins first, so that there are existing versions.
            let bucket = run.ask(move |node| register(node, url))?;
            *lock(&run.sites[site].writers.bucket) = Some(Arc::new(bucket));
            run.rest(1)
        })?;
        // In between, the second site changes the tags of replicas without a configuration of its own.
        self.both(|run, _| run.ask(configure).and_then(|()| run.rest(3)))?;
        self.both(|run, _| run.faults())?;
        self.sites.iter().for_each(|site| *lock(&site.writers.bucket) = None);
        // Longer than the deadline of a write, so that none is still on its way.
        self.both(|run, _| run.rest(20))?;
        self.both(|run, _| run.settle(|run| run.ask(check_caught_up)))?;
        let all = self.both(|run, _| run.list(BUCKET))?;
        compare(&all[0], &all[1], |info| info.last_modified.0)?;
        let kept: HashSet<_> = all[0].iter().map(|info| (info.key.clone(), info.version_id)).collect();
        for (site, of_other) in self.sites.iter().zip(all.iter().rev()) {
            if let Some(lost) =
                lock(&site.writers.acknowledged).iter().find(|written| !kept.contains(written))
            {
                return Err(format!("an acknowledged version is lost: {lost:?}").into());
            }
            for (point, replicas) in lock(&site.seen).iter() {
                let written =
                    of_other.iter().filter(|info| !is_replica(info) && info.last_modified < *point).count();
                if *replicas < written {
                    return Err(format!(
                        "the recovery point {point:?} was false: {replicas} of {written} versions had arrived"
                    )
                    .into());
                }
            }
        }
        let [all, _] = all;
        Ok(all)
    }

    /// The run under faults may name versions as failed. The second one has to complete it.
    fn import(&mut self, source: &[VersionInfo]) -> Result<(), Failure> {
        let mut expected = Amount::default();
        source.iter().for_each(|info| expected.count(info.delete_marker, info.is_latest, info.size));
        for has_faults in [true, false] {
            self.settle(|run| run.ask(move |node| start_import(node, !has_faults)))?;
            if has_faults {
                self.faults()?;
            }
            let import = self.settle(|run| {
                let import = run.ask(|node| async move {
                    Ok(node.gateway.import(&bucket(&node, IMPORTED).await?).await?.unwrap_or_default())
                })?;
                if import.is_running() {
                    Err(format!("the import does not end: {import:?}").into())
                } else {
                    Ok(import)
                }
            })?;
            let is_excused = has_faults && import.tally.has_failures();
            if import.position.phase != Phase::Done
                || import.tally.source != expected
                || import.tally.arrived != expected && !is_excused
            {
                return Err(format!("the source has {expected:?}, and the report is {import:?}").into());
            }
            if !is_excused {
                compare(source, &self.list(IMPORTED)?, |info| info.last_modified.seconds())?;
            }
        }
        Ok(())
    }
}

fn compare(one: &[VersionInfo], other: &[VersionInfo], time: fn(&VersionInfo) -> u64) -> Result<(), Failure> {
    let shown = |info: &VersionInfo| {
        format!(
            "{} {} at {}: {:?}",
            info.key,
            info.version_id,
            time(info),
            (info.is_latest, &info.etag, info.crc64, &info.metadata.tags)
        )
    };
    let mut pairs =
        (0..one.len().max(other.len())).map(|index| (one.get(index).map(shown), other.get(index).map(shown)));
    pairs
        .find(|(one, other)| one != other)
        .map_or(Ok(()), |pair| Err(format!("the sites differ: {pair:?}").into()))
}

async fn bucket(node: &Running, name: &str) -> Result<BucketInfo, Failure> {
    Ok(node.gateway.buckets.get_fresh(&BucketName::parse(name)?).await?)
}

async fn register(node: Arc<Running>, url: String) -> Result<BucketInfo, Failure> {
    let bucket = bucket(&node, BUCKET).await?;
    node.system(SystemCommand::PutAccessKey { id: KEY.into(), secret: KEY.into(), user: OWNER.into() })
        .await?;
    let allowed = vec![wire::AllowedBucket {
        bucket: BUCKET.into(),
        bucket_id: bucket.id.0,
        deletes: false,
        to: BUCKET.into(),
    }];
    let remote = wire::Remote {
        name: REMOTE.into(),
        url,
        kind: "ashlar".into(),
        access_key: KEY.into(),
        allowed,
        ..Default::default()
    };
    let config = serde_json::to_string(&remote)?;
    node.system(SystemCommand::PutRemote {
        name: REMOTE.into(),
        config,
        secret: Secret(KEY.into()),
        replace: false,
    })
    .await?;
    Ok(bucket)
}

async fn configure(node: Arc<Running>) -> Result<(), Failure> {
    let bucket = bucket(&node, BUCKET).await?;
    let to = Destination { remote: Some(REMOTE.into()), bucket: bucket.name.clone() };
    let rules = with_destination(None, &to, Default::default(), false).map_err(|error| error.message)?;
    Ok(node.gateway.configure_replication(&bucket, Some(rules)).await.map_err(|error| error.message)?)
}

async fn check_caught_up(node: Arc<Running>) -> Result<(), Failure> {
    match &node.gateway.lanes(&bucket(&node, BUCKET).await?).await?[..] {
        [state] if state.lane.pending == 0 && state.recovery_point().is_some() => Ok(()),
        lanes => Err(format!("the replication does not catch up: {lanes:?}").into()),
    }
}

async fn start_import(node: Arc<Running>, reads: bool) -> Result<(), Failure> {
    let options = Options {
        remote: REMOTE.into(),
        bucket: BUCKET.into(),
        reads,
        skips_settings: true,
        ..Options::default()
    };
    let plan = node.gateway.plan_import(options, BucketName::parse(IMPORTED)?, Some(OWNER)).await?;
    Ok(node.gateway.start_import(plan, Some(OWNER)).await.map(drop)?)
}
