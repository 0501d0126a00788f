//! A run from its bucket to its report.
//!
//! Lifecycle: the data is sized -> a place is made -> objects for readers are written -> clients work -> all is removed, also after an error or when the
//! run is stopped.

use crate::{
    bottleneck::bottleneck,
    cleaning::{Written, finish, remove},
    client::{Client, Shared},
    content::{Content, Random},
    exchange::{Endpoint, Exchange, Failure, Signer, Wanted, between},
    machine::{Counters, Machine},
    place::BucketPrefix,
    plan::{Plan, PlanError},
    report::Report,
    samples::{Progress, Samples},
    servers::{Server, Watched},
    space::{Allowance, NoRoom, Sizing, Space},
};
use ashlar_runtime::{Env, RngExt, TaskHandle, sync::lock};
use bytes::Bytes;
use futures_util::{
    StreamExt,
    future::{Either, select},
    stream,
};
use http::{Method, uri::Authority};
use std::{
    collections::BTreeSet,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::sync::{mpsc, watch};

/// Connections that write objects for readers, and remove them.
const HELPERS: usize = 16;
/// Rounds of removing through all endpoints, because a store under load may refuse a request for a moment.
const TRIES: u32 = 5;
const WATCHED_EVERY: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RunError {
    #[error(transparent)]
    Plan(#[from] PlanError),
    #[error(transparent)]
    NoRoom(#[from] NoRoom),
    #[error("no endpoint was given")]
    NoEndpoint,
    #[error("cannot use a bucket at {at}: {why}")]
    NoBucket { at: String, why: String },
    #[error(
        "bucket {0} keeps old versions, so the run could not remove its objects: choose another bucket or \
         none, or pass --keep"
    )]
    Versioned(String),
    #[error("cannot write the objects to read: {0}")]
    NoObjects(String),
}

/// What a run needs besides its plan.
pub struct Running<'a> {
    pub env: &'a Env,
    /// Clients take them in turn.
    pub endpoints: Vec<Endpoint>,
    /// Addresses at which nodes of Ashlar have their metrics. Without one, programs on this machine are watched.
    pub metrics: Vec<Authority>,
    pub signer: Arc<dyn Signer>,
    /// Once it says `true`, the run ends, and removes what it wrote.
    pub stop: watch::Receiver<bool>,
    /// Called before anything is written.
    pub announce: &'a (dyn Fn(&Plan, Space, Sizing) + Sync),
    /// Called once a second.
    pub progress: &'a (dyn Fn(&Progress) + Sync),
}

#[ashlar_runtime::boxed(?Send)]
pub async fn run(running: &Running<'_>, mut plan: Plan, space: Space) -> Result<Report, RunError> {
    plan.check()?;
    let first = running.endpoints.first().ok_or(RunError::NoEndpoint)?;
    let places = BucketPrefix::all(plan.bucket.as_deref(), plan.buckets, running.env.rng.u64());
    // The lengths of objects follow from the seed alone. Their bytes take long to make, so a refusal comes first.
    let sizing = size(&plan, space, &places, &Content::new(plan.seed, 0))?;
    (running.announce)(&plan, space, sizing);
    let content = Content::new(plan.seed, plan.longest());
    let objects = sizing.objects / places.len() as u64;
    if plan.reads() {
        plan.objects = plan.objects.min(sizing.objects);
    }
    let making = places.iter().map(async |place| {
        make_place(running, first, place, plan.keep).await?;
        Ok(Written { place: place.clone(), shared: objects, own: Vec::new() })
    });
    let made: Vec<Result<Written, RunError>> = stream::iter(making).buffered(HELPERS).collect().await;
    let (written, failed): (Vec<_>, Vec<_>) = made.into_iter().partition(Result::is_ok);
    let mut written: Vec<Written> = written.into_iter().flatten().collect();
    if let Some(Err(error)) = failed.into_iter().next() {
        clean(running, written).await;
        return Err(error);
    }
    let shared = Shared {
        content,
        allowance: Allowance::of(sizing.load),
        plan,
        places,
        objects,
        clock: Arc::clone(&running.env.clock),
        counts_from: Duration::ZERO,
        due: AtomicU64::new(0),
    };
    let shared = match prepare(running, shared).await {
        Ok(shared) => shared,
        Err(Failure(why)) => {
            clean(running, written).await;
            return Err(RunError::NoObjects(why));
        }
    };
    let counts_from_ms = running.env.clock.wall().plus(shared.plan.warm_up).0;
    let Worked { samples, counted, machine, servers, own } = work(running, &shared).await;
    let places = written.len();
    for (number, written) in written.iter_mut().enumerate() {
        let own = own.iter().enumerate();
        written.own = own.map(|(client, count)| if client % places == number { *count } else { 0 }).collect();
    }
    let is_cut_short = *running.stop.borrow();
    let left = if shared.plan.keep { None } else { clean(running, written).await };
    let plan = shared.plan.clone();
    let is_limited = shared.allowance.is_used_up();
    let lasted = if is_limited { Some(samples.lasted()) } else { is_cut_short.then_some(counted) };
    Ok(Report {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        counts_from_ms,
        endpoints: running.endpoints.iter().map(|endpoint| endpoint.host.to_string()).collect(),
        is_cut_short,
        write_limit_after_seconds: lasted.filter(|_| is_limited).map(|lasted| lasted.as_secs_f64()),
        operations: samples.rows(lasted),
        bottleneck: bottleneck(machine.as_ref(), &servers, &plan),
        machines: machine.into_iter().collect(),
        servers,
        plan,
        left,
    })
}

fn size(plan: &Plan, space: Space, places: &[BucketPrefix], content: &Content) -> Result<Sizing, NoRoom> {
    let buckets = places.len() as u64;
    let wanted = if plan.reads() { plan.objects.div_ceil(buckets).max(1) } else { 0 };
    let round = |number| places.iter().map(|place| content.len(&place.shared(number), &plan.sizes)).sum();
    space.size(plan, buckets, (0..wanted).map(round))
}

impl Running<'_> {
    fn exchange(&self, number: usize) -> Exchange {
        let endpoint = self.endpoints[number % self.endpoints.len()].clone();
        Exchange::new(self.env, endpoint, Arc::clone(&self.signer))
    }

    /// A connection to each endpoint, beginning with that of client `first`.
    fn exchanges(&self, first: usize) -> Vec<Exchange> {
        (first..first + self.endpoints.len()).map(|number| self.exchange(number)).collect()
    }

    fn tell(&self, step: &'static str, done: u64, of: u64) {
        let done = done as f64 / of.max(1) as f64;
        (self.progress)(&Progress { step, done, ..Progress::default() });
    }

    /// Tells how far it is each second, until the tasks have ended.
    async fn wait_for(&self, step: &'static str, tasks: Vec<TaskHandle>, done: &AtomicU64, of: u64) {
        let mut all = pin!(async {
            for task in tasks {
                task.join().await;
            }
        });
        while let Either::Right(_) = select(all.as_mut(), self.env.clock.sleep(WATCHED_EVERY)).await {
            self.tell(step, done.load(Ordering::Relaxed), of);
        }
    }
}

async fn make_place(
    running: &Running<'_>,
    first: &Endpoint,
    place: &BucketPrefix,
    keeps: bool,
) -> Result<(), RunError> {
    let mut exchange = running.exchange(0);
    let bucket = place.bucket_path();
    if place.is_own {
        let made = exchange.send(Method::PUT, &bucket, &[], Bytes::new(), Wanted::Len).await;
        return made
            .map(|_| ())
            .map_err(|Failure(why)| RunError::NoBucket { at: first.host.to_string(), why });
    }
    let path = format!("{bucket}?versioning=");
    let asked = exchange.send(Method::GET, &path, &[], Bytes::new(), Wanted::Bytes).await;
    let no_bucket = |Failure(why)| RunError::NoBucket { at: format!("{}{bucket}", first.host), why };
    let answer = asked.map_err(no_bucket)?;
    if !keeps && between(&answer.bytes, "<Status>", "</Status>").is_some() {
        return Err(RunError::Versioned(place.bucket.clone()));
    }
    Ok(())
}

/// Writes what readers will read; gives back what the clients share, with the moment from which they count.
async fn prepare(running: &Running<'_>, shared: Shared) -> Result<Arc<Shared>, Failure> {
    let shared = Arc::new(shared);
    let places = shared.places.len() as u64;
    let objects = shared.objects * places;
    let (done, failed) = (Arc::new(AtomicU64::new(0)), Arc::new(std::sync::Mutex::new(None)));
    let helper = |number: usize| {
        let (shared, done, failed) = (Arc::clone(&shared), Arc::clone(&done), Arc::clone(&failed));
        let (mut exchange, stop) = (running.exchange(number), running.stop.clone());
        running.env.tasks.spawn("bench-prepare", async move {
            for object in (number as u64..objects).step_by(HELPERS) {
                let place = &shared.places[usize::try_from(object % places).unwrap_or_default()];
                let key = place.shared(object / places);
                let (path, body) = (place.path(&key), shared.object(&key));
                let sent = exchange.send(Method::PUT, &path, &[], body, Wanted::Len).await;
                let mut failed = lock(&failed);
                if let Err(failure) = sent {
                    *failed = Some(failure);
                }
                if failed.is_some() || *stop.borrow() {
                    return;
                }
                done.fetch_add(1, Ordering::Relaxed);
            }
        })
    };
    let helpers = (0..HELPERS).map(helper).collect();
    running.wait_for("writing objects to read", helpers, &done, objects).await;
    let failed = lock(&failed).take();
    if let Some(failure) = failed {
        return Err(failure);
    }
    // No helper has it any more.
    let mut shared =
        Arc::into_inner(shared).ok_or_else(|| Failure("setup tasks did not finish".to_owned()))?;
    shared.counts_from = running.env.clock.monotonic() + shared.plan.warm_up;
    Ok(Arc::new(shared))
}

/// The results of all clients: what they measured, and what they left behind.
struct Worked {
    samples: Samples,
    /// The measured time, from the end of the warm-up until the clients stopped. At most the planned time.
    counted: Duration,
    machine: Option<Machine>,
    servers: Vec<Server>,
    /// Objects that each client has begun to write.
    own: Vec<u64>,
}

async fn work(running: &Running<'_>, shared: &Arc<Shared>) -> Worked {
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let own: Arc<Vec<AtomicU64>> = Arc::new((0..shared.plan.clients).map(|_| AtomicU64::new(0)).collect());
    let start = |number: usize| {
        let client = Client {
            number,
            exchange: running.exchange(number),
            shared: Arc::clone(shared),
            place: shared.places[number % shared.places.len()].clone(),
            random: Random::new(shared.plan.seed ^ (number as u64 + 1).rotate_left(32)),
            written: 0,
            there: Vec::new(),
        };
        let (samples, stop, own) = (sender.clone(), running.stop.clone(), Arc::clone(&own));
        running.env.tasks.spawn("bench-client", async move {
            let written = client.work(samples, stop).await;
            own[number].store(written, Ordering::Relaxed);
        })
    };
    let clients: Vec<TaskHandle> = (0..shared.plan.clients).map(start).collect();
    drop(sender);
    let clock = &running.env.clock;
    let mut samples = Samples::new(shared.plan.time);
    let (mut before, mut told) = (None, clock.monotonic());
    let mut watched = None;
    loop {
        // The servers are measured from the same moment as the clients.
        let due = if watched.is_none() {
            shared.counts_from.min(told + WATCHED_EVERY)
        } else {
            told + WATCHED_EVERY
        };
        let tick = clock.sleep(due.saturating_sub(clock.monotonic()));
        match select(pin!(receiver.recv()), tick).await {
            Either::Left((Some(gathered), _)) => gathered.into_iter().for_each(|sample| samples.add(sample)),
            Either::Left((None, _)) => break,
            Either::Right(_) => {
                told = clock.monotonic();
                let counted = told.checked_sub(shared.counts_from);
                if watched.is_none() && counted.is_some() {
                    before = Counters::read().map(|counters| (counters, told));
                    watched = Some(Watched::begin(running.env, &running.endpoints, &running.metrics).await);
                }
                // The second before has all its samples but for those of clients that wait for an answer.
                match counted.and_then(|counted| counted.as_secs().checked_sub(1)) {
                    Some(second) => {
                        (running.progress)(&samples.second(usize::try_from(second).unwrap_or_default()));
                    }
                    None => running.tell("warming up", 0, 1),
                }
            }
        }
    }
    let counted =
        clock.monotonic().saturating_sub(shared.counts_from).max(samples.lasted()).min(shared.plan.time);
    let servers = match watched {
        Some(watched) => watched.end(running.env).await,
        None => Vec::new(),
    };
    for client in clients {
        client.join().await;
    }
    let machine = before.and_then(|(before, at)| {
        let seconds = (clock.monotonic() - at).as_secs_f64();
        (seconds > 0.0).then_some(Counters::read()?.since(&before, seconds))
    });
    let own = own.iter().map(|written| written.load(Ordering::Relaxed)).collect();
    Worked { samples, counted, machine, servers, own }
}

/// `None`: nothing is left.
async fn clean(running: &Running<'_>, all: Vec<Written>) -> Option<String> {
    let places = all.len().clamp(1, HELPERS);
    let helpers = HELPERS / places;
    let (done, of) = (Arc::new(AtomicU64::new(0)), (all.len() * helpers) as u64);
    let cleaning = all.into_iter().map(|written| clean_place(running, written, helpers, &done, of));
    let left: Vec<Option<String>> = stream::iter(cleaning).buffered(places).collect().await;
    let left: Vec<String> = left.into_iter().flatten().collect();
    (!left.is_empty()).then(|| left.join("; "))
}

/// `done`: helpers of all places that have ended, of so many.
async fn clean_place(
    running: &Running<'_>,
    written: Written,
    helpers: usize,
    done: &Arc<AtomicU64>,
    of: u64,
) -> Option<String> {
    let written = Arc::new(written);
    // The reasons of all endpoints, because one that is down would hide the refusal of the others.
    let failed = Arc::new(std::sync::Mutex::new(BTreeSet::new()));
    let helper = |number: usize| {
        let (written, done, failed) = (Arc::clone(&written), Arc::clone(done), Arc::clone(&failed));
        let (mut exchanges, clock) = (running.exchanges(number), Arc::clone(&running.env.clock));
        running.env.tasks.spawn("bench-clean", async move {
            'rounds: for tries_left in (0..TRIES).rev() {
                let mut reasons = Vec::new();
                for exchange in &mut exchanges {
                    match remove(exchange, &written, number, helpers).await {
                        Ok(()) => break 'rounds,
                        Err(Failure(why)) => reasons.push(why),
                    }
                }
                if tries_left > 0 {
                    clock.sleep(WATCHED_EVERY).await;
                } else {
                    lock(&failed).extend(reasons);
                }
            }
            done.fetch_add(1, Ordering::Relaxed);
        })
    };
    let tasks = (0..helpers).map(helper).collect();
    running.wait_for("removing the test objects", tasks, done, of).await;
    let mut reasons = std::mem::take(&mut *lock(&failed));
    if reasons.is_empty() {
        for mut exchange in running.exchanges(0) {
            let Err(Failure(why)) = finish(&mut exchange, &written.place).await else { return None };
            reasons.insert(why);
        }
    }
    let (BucketPrefix { bucket, prefix, .. }, why) = (&written.place, Vec::from_iter(reasons).join(", "));
    Some(format!("cannot remove the test objects in {bucket}/{prefix}: {why}; delete them with an S3 client"))
}
