//! Fixed cases about moving slices. Each forces an order of events that random runs rarely reach.

mod cases;
mod client;
mod delayed;

use crate::{
    Report, Settings,
    buckets::{BUCKETS, ENDING},
    cluster::Cluster,
    machine::{Failure, shared::Shared},
    orders::{STEP, order},
    ranges::check_owners,
};
use ashlar_runtime::sync::lock;
use ashlar_sim::world::{Seed, trace::Echo};
use client::Client;
use std::{sync::Arc, time::Duration};

const PLAIN: &str = BUCKETS[0];
const VERSIONED: &str = BUCKETS[1];
const CALL_MAX: Duration = Duration::from_secs(300);

pub struct Case {
    pub name: &'static str,
    machines: usize,
    bucket: &'static str,
    steps: Steps,
}

type Steps = fn(&mut World) -> Result<(), Failure>;

const fn case(name: &'static str, bucket: &'static str, steps: Steps) -> Case {
    Case { name, machines: 3, bucket, steps }
}

pub const CASES: [Case; 16] = [
    case("stale-routes", PLAIN, cases::stale_routes),
    case("listing", VERSIONED, |world| world.on(0, cases::listing)),
    case("quota", VERSIONED, |world| world.on(0, cases::quota)),
    case("slow-download", PLAIN, |world| world.on(0, cases::slow_download)),
    case("delete-bucket", PLAIN, |world| world.on(0, cases::delete_bucket)),
    case("delete-objects", VERSIONED, |world| world.on(0, cases::delete_objects)),
    case("lifecycle", ENDING, |world| world.on(0, cases::lifecycle)),
    case("recovery-point", VERSIONED, |world| world.on(0, cases::recovery_point)),
    case("scan", PLAIN, |world| world.on(0, cases::scan)),
    case("paged-scan", PLAIN, |world| world.on(0, cases::paged_scan)),
    case("recovered-source", PLAIN, cases::recovered_source),
    // Groups have different clocks only if they have different voters.
    Case { machines: 7, ..case("skewed-clocks", VERSIONED, cases::skewed_clocks) },
    case("late-retry", VERSIONED, |world| world.on(0, delayed::retry)),
    case("late-take", PLAIN, |world| world.on(0, delayed::take)),
    case("late-commit", PLAIN, |world| world.on(0, delayed::commit)),
    case("late-settings", PLAIN, |world| world.on(0, delayed::settings)),
];

struct World {
    cluster: Cluster,
    bucket: &'static str,
}

impl World {
    fn on<F: Future<Output = Result<(), Failure>> + Send + 'static>(
        &mut self,
        machine: usize,
        work: impl FnOnce(Client) -> F + Send + 'static,
    ) -> Result<(), Failure> {
        let bucket = self.cluster.shared.clients.bucket(self.bucket).ok_or("there is no bucket")?;
        let result =
            order(&self.cluster.machines[machine], move |node| Box::pin(work(Client { node, bucket })));
        self.cluster.until(CALL_MAX, |_| lock(&result).is_some())?;
        lock(&result).take().ok_or("a node does not answer")?
    }

    fn run(&mut self, steps: Steps) -> Result<(), Failure> {
        if !self.cluster.until(STEP, |cluster| cluster.shared.operator.is_ready())? {
            return Err("the cluster does not form".into());
        }
        // Every case begins with all keys in the home of a bucket that has been split before.
        self.on(0, async |client| {
            client.move_keys("", 1).await?;
            client.move_keys("", 0).await
        })?;
        self.cluster.run_for(Duration::from_secs(3))?;
        steps(self)?;
        self.on(0, async |client| check_owners(&client.node).await)
    }
}

/// Blocks; one run a process.
pub fn run(seed: u64, case: &Case, echo: Echo) -> Report {
    let mut random = Seed::new(seed);
    let settings = Settings {
        machines: case.machines,
        founders: case.machines,
        drives: 2,
        profile: "2+2",
        groups: 3,
        clients_per_machine: 0,
        ..Settings::of(seed, 1)
    };
    let shared = Arc::new(Shared::new(settings, random.fork(), echo));
    let mut world = World { cluster: Cluster::new(Arc::clone(&shared), &mut random), bucket: case.bucket };
    let violations = Vec::from_iter(world.run(case.steps).err().map(|violation| violation.to_string()));
    let simulated_seconds = world.cluster.millis() as f64 / 1000.0;
    Report { seed, violations, simulated_seconds, trace: shared.trace.hash(), ..Report::default() }
}

fn ensure(holds: bool, violation: &str) -> Result<(), Failure> {
    if holds { Ok(()) } else { Err(violation.into()) }
}
