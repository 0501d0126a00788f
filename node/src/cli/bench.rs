//! `ashlar bench`: benchmarks any S3 store and reports its bottleneck.

mod space;

use super::{
    Hangup, Signals,
    connection::{self, Scheme, Url},
    dev, print_json, print_text, s3_uri,
};
use anyhow::{Context, anyhow, bail};
use ashlar_bench::{
    Difference, Endpoint, Operation, Plan, Progress, Report, RunError, Running, Signer, Space, Weighted,
    compare, merge, page, run, table,
};
use ashlar_member::{cluster::settings::duration::parse_duration, size::parse_size, text_file};
use ashlar_runtime::{Env, TaskHandle};
use ashlar_s3api::auth::sign::{SigV4Signer, SignedPayload};
use ashlar_types::Timestamp;
use clap::{Args, Subcommand, ValueEnum};
use http::{Request, Uri, uri::Authority};
use serde::{Deserialize, Serialize};
use std::{
    ffi::OsString,
    io::{self, IsTerminal},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::sync::watch;

/// The defaults of `ashlar dev`.
const ENDPOINT: &str = "http://127.0.0.1:9000";
const FOLDER: &str = "ashlar-data";
/// Variables that name an endpoint, in order of precedence.
const ENDPOINT_VARIABLES: [&str; 3] = ["ASHLAR_ENDPOINT", "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"];
const REGION_VARIABLES: [&str; 2] = ["AWS_REGION", "AWS_DEFAULT_REGION"];
const REGION: &str = "us-east-1";
const MIB: u64 = 1 << 20;
/// Default number of clients.
const CLIENTS: usize = 32;
const OBJECTS: u64 = 1000;
const PART: u64 = 16 * MIB;
/// For the scale-out profile: several, so that the metadata groups of all nodes have work.
const BUCKETS_A_NODE: usize = 4;

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(super) struct Bench {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    load: Load,
}

#[derive(Subcommand)]
enum Command {
    /// Merge the --json results of simultaneous runs on several machines.
    Merge {
        /// Result files, written by `ashlar bench --json`.
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        /// Write a self-contained HTML report with charts to this file.
        #[arg(long, value_name = "FILE")]
        html: Option<PathBuf>,
        /// Print one JSON document.
        #[arg(long)]
        json: bool,
    },
    /// Compare the --json results of two runs, and show which changes exceed the noise.
    Compare {
        /// Result file of the earlier run.
        before: PathBuf,
        /// Result file of the later run.
        after: PathBuf,
        /// Print one JSON document.
        #[arg(long)]
        json: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Profile {
    /// Run for one minute.
    Quick,
    /// Run for eight minutes.
    Standard,
    /// Run for four minutes, with enough clients and buckets per endpoint to load all nodes.
    ScaleOut,
}

#[derive(Args)]
struct Load {
    /// Benchmark this S3 endpoint; repeat the option to spread clients over several. Without a scheme, uses
    /// http for loopback and https otherwise. Default: ASHLAR_ENDPOINT, AWS_ENDPOINT_URL, then the endpoint
    /// of `ashlar dev`. Signs with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or the keys of AWS_PROFILE.
    #[arg(long, value_name = "URL")]
    endpoint: Vec<String>,
    /// Read CPU and drive load from this metrics address of an Ashlar node; repeat it for each node. Default:
    /// watch the local processes that serve the endpoints.
    #[arg(long, value_name = "HOST:PORT")]
    metrics: Vec<Authority>,
    /// Run this preset, which writes, reads and lists small and large objects in turn. Used unless --mix is
    /// given.
    #[arg(long, value_enum, default_value_t = Profile::Quick, conflicts_with = "mix")]
    profile: Profile,
    /// Run this weighted mix of put, get, head, list, delete and multipart, for example get=70,put=30.
    #[arg(long, value_name = "KIND[=N],..")]
    mix: Option<String>,
    /// Use these weighted object sizes, for example 4KiB=90,1MiB=10. Default: 1 MiB.
    #[arg(long, value_name = "SIZE[=N],..", requires = "mix")]
    size: Option<String>,
    /// Run this many clients, each with one request at a time.
    #[arg(long, value_name = "N", default_value_t = CLIENTS, requires = "mix")]
    clients: usize,
    /// Start this many requests per second in total. Latency counts from each request's scheduled start.
    #[arg(long, value_name = "N", requires = "mix")]
    rate: Option<f64>,
    /// Measure for this long. Default: 30s.
    #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "mix")]
    time: Option<Duration>,
    /// Warm up for this long before measuring. Default: 3s.
    #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "mix")]
    warm_up: Option<Duration>,
    /// Write this many objects beforehand for the read requests. Default: 1000, or as many as the write limit
    /// allows.
    #[arg(long, value_name = "N", requires = "mix")]
    objects: Option<u64>,
    /// End each load early after writing this much. Default: half of the free space (a sixth for small objects), if the store reports it.
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    write_limit: Option<u64>,
    /// Use this part size for multipart uploads. Default: 16 MiB.
    #[arg(long, value_name = "SIZE", requires = "mix")]
    part_size: Option<String>,
    /// Work under a prefix in this existing bucket. Default: a temporary bucket.
    #[arg(long, value_name = "NAME", value_parser = s3_uri::bucket)]
    bucket: Option<String>,
    /// Leave the objects in that bucket, which may then be versioned or replicated.
    #[arg(long, requires = "bucket")]
    keep: bool,
    /// Spread clients and objects over this many new buckets. Each bucket uses one metadata group.
    #[arg(long, value_name = "N", default_value_t = 1, requires = "mix", conflicts_with = "bucket")]
    buckets: usize,
    /// Compare every byte that is read with what was written.
    #[arg(long)]
    verify: bool,
    /// Seed the generator of keys, sizes and data. The same seed gives the same ones.
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// Write a self-contained HTML report with charts to this file.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Print one JSON document, for `bench compare` and `bench merge`.
    #[arg(long)]
    json: bool,
}

/// What `--json` prints.
#[derive(Serialize, Deserialize)]
struct Document {
    runs: Vec<Report>,
}

struct Keys(SigV4Signer);

impl Signer for Keys {
    fn sign(&self, request: &mut Request<()>, now: Timestamp) -> Result<(), String> {
        let signed = self.0.sign(request, now, &SignedPayload::Unsigned);
        signed.map(|_| ()).map_err(|error| error.to_string())
    }
}

impl Bench {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self.command {
            Some(Command::Compare { before, after, json }) => {
                let (before, after) = (read(&before)?, read(&after)?);
                print_differences(&before, &after, json)
            }
            Some(Command::Merge { files, html, json }) => {
                let documents = files.iter().map(|file| read(file)).collect::<anyhow::Result<Vec<_>>>()?;
                let runs = merged(&documents)?;
                if !json {
                    runs.iter().try_for_each(print_run)?;
                }
                keep(runs, html.as_deref(), json)
            }
            None => self.load.run().await,
        }
    }
}

impl Load {
    async fn run(self) -> anyhow::Result<()> {
        let variable = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
        let is_here = self.endpoint.is_empty() && first(&ENDPOINT_VARIABLES, &variable).is_none();
        let urls: Vec<Url> = self.urls(&variable).iter().map(|url| Url::complete(url)).collect();
        let endpoints =
            urls.iter().map(|url| endpoint(&url.text, &variable)).collect::<anyhow::Result<Vec<_>>>()?;
        let plans = self.plans(endpoints.len())?;
        for plan in &plans {
            plan.check()?;
        }
        let env = Env::real();
        let metrics = match &self.metrics[..] {
            [] if is_here => dev::metrics_address(&*env.disk, Path::new(FOLDER)).into_iter().collect(),
            named => named.to_vec(),
        };
        let region = first(&REGION_VARIABLES, &variable).unwrap_or_else(|| REGION.to_owned());
        // The credentials in the environment may be for another store.
        let signer = match dev::Keys::kept(&*env.disk, Path::new(FOLDER)).filter(|_| is_here) {
            Some(keys) => SigV4Signer::new(keys.access_key, keys.secret_key, region),
            None => {
                let keys = connection::keys(&variable)?;
                SigV4Signer::new(keys.access_key, keys.secret_key, region).with_token(keys.token)
            }
        };
        let (stopping, stop) = watch::channel(false);
        let _signals = stop_on_signal(&env, stopping)?;
        let is_watched = io::stderr().is_terminal();
        let keys = Arc::new(Keys(signer));
        let running = Running {
            env: &env,
            endpoints,
            metrics,
            signer: Arc::clone(&keys) as Arc<dyn Signer>,
            stop,
            announce: &|plan, space, sizing| {
                eprintln!("{}: {}", heading(plan), space::announcement(space, sizing))
            },
            progress: &|progress| {
                if is_watched {
                    show(progress);
                }
            },
        };
        if let Some(folder) = self.html.as_deref().and_then(Path::parent)
            && !Path::new(".").join(folder).is_dir()
        {
            bail!("cannot write the report: the directory {} does not exist", folder.display());
        }
        let mut runs = Vec::new();
        for plan in plans {
            if *running.stop.borrow() {
                break;
            }
            // Data that earlier loads deleted may still use space.
            let free = space::free(&urls, &keys.0).await;
            let space =
                Space { free, write_limit: self.write_limit, objects_are_fixed: self.objects.is_some() };
            let report = run(&running, plan, space).await;
            if is_watched {
                eprint!("\r\x1b[K");
            }
            if let Err(RunError::NoRoom(no_room)) = report {
                bail!("{}", space::refusal(space, no_room));
            }
            let report = report.map_err(|error| with_advice(&error, &urls))?;
            if !self.json {
                print_run(&report)?;
            }
            for address in self.metrics.iter().filter(|address| is_unmeasured(address, &report)) {
                eprintln!(
                    "warning: no server figures for {address}: it did not answer with Ashlar's metrics"
                );
            }
            runs.push(report);
        }
        let problems: Vec<String> = runs.iter().flat_map(problems).collect();
        keep(runs, self.html.as_deref(), self.json)?;
        if problems.is_empty() { Ok(()) } else { bail!("{}", problems.join("; ")) }
    }

    /// `endpoints`: how many the run has.
    fn plans(&self, endpoints: usize) -> anyhow::Result<Vec<Plan>> {
        let size = |text: &str| parse_size(text);
        let Some(mix) = &self.mix else {
            let (seconds, nodes) = match self.profile {
                Profile::Quick => (8, 1),
                Profile::Standard => (96, 1),
                Profile::ScaleOut => (45, endpoints),
            };
            let buckets = match self.profile {
                Profile::ScaleOut if self.bucket.is_none() => BUCKETS_A_NODE * nodes,
                Profile::ScaleOut | Profile::Quick | Profile::Standard => 1,
            };
            let step = |operation, len, clients: usize| Plan {
                mix: Weighted::one(operation),
                sizes: Weighted::one(len),
                clients: (clients * nodes).max(buckets),
                buckets,
                time: Duration::from_secs(seconds),
                warm_up: Duration::from_secs(2),
                ..self.plan(Weighted::one(operation))
            };
            return Ok(vec![
                step(Operation::Put, 4096, 2 * CLIENTS),
                step(Operation::Get, 4096, 2 * CLIENTS),
                step(Operation::Put, MIB, CLIENTS),
                step(Operation::Get, MIB, CLIENTS),
                step(Operation::List, 4096, 1),
            ]);
        };
        let operation = |name: &str| {
            let known = || Operation::ALL.map(|(_, name)| name).join(", ");
            Operation::parse(name)
                .ok_or_else(|| format!("`{name}` is not a request type; use one of {}", known()))
        };
        let mut plan = self.plan(Weighted::parse(mix, operation)?);
        if let Some(sizes) = &self.size {
            plan.sizes = Weighted::parse(sizes, size)?;
        }
        if let Some(part) = &self.part_size {
            plan.part_size = size(part)?;
        }
        Ok(vec![plan])
    }

    fn plan(&self, mix: Weighted<Operation>) -> Plan {
        Plan {
            mix,
            sizes: Weighted::one(MIB),
            part_size: PART,
            clients: self.clients,
            rate: self.rate,
            warm_up: self.warm_up.unwrap_or(Duration::from_secs(3)),
            time: self.time.unwrap_or(Duration::from_secs(30)),
            objects: self.objects.unwrap_or(OBJECTS),
            verify: self.verify,
            keep: self.keep,
            seed: self.seed,
            bucket: self.bucket.clone(),
            buckets: self.buckets,
        }
    }

    fn urls(&self, variable: &dyn Fn(&str) -> Option<OsString>) -> Vec<String> {
        if self.endpoint.is_empty() {
            vec![first(&ENDPOINT_VARIABLES, variable).unwrap_or_else(|| ENDPOINT.to_owned())]
        } else {
            self.endpoint.clone()
        }
    }
}

fn is_unmeasured(metrics: &Authority, run: &Report) -> bool {
    run.failure().is_none() && run.servers.iter().all(|server| server.name != metrics.as_str())
}

/// Problems that make the command fail after it has printed the results.
fn problems(run: &Report) -> impl Iterator<Item = String> + use<> {
    let failure = run.failure().map(|failure| format!("{}: {failure}", heading(&run.plan)));
    failure.into_iter().chain(run.left.clone())
}

/// Adds what to do if the run could not reach the store.
fn with_advice(error: &RunError, urls: &[Url]) -> anyhow::Error {
    let RunError::NoBucket { at, why } = error else { return anyhow!("{error}") };
    if why == "connection refused" {
        return anyhow!(
            "the node is not running: {at} refuses connections. Start it, or choose another store with \
             --endpoint"
        );
    }
    let Some((url, scheme)) = urls.iter().find_map(|url| Some((url, url.assumed?))) else {
        return anyhow!("{error}");
    };
    let serves = if scheme == Scheme::Http { "serves" } else { "does not serve" };
    anyhow!("{error}. If the store {serves} TLS, use --endpoint {}", url.alternative())
}

fn first(names: &[&str], variable: &dyn Fn(&str) -> Option<OsString>) -> Option<String> {
    names.iter().find_map(|name| variable(name)?.into_string().ok())
}

fn endpoint(url: &str, variable: &dyn Fn(&str) -> Option<OsString>) -> anyhow::Result<Endpoint> {
    let wrong = || anyhow!("`{url}` is not a valid S3 endpoint: write it as https://HOST:PORT");
    let uri: Uri = url.trim().parse().map_err(|_| wrong())?;
    let host = uri.authority().cloned().ok_or_else(wrong)?;
    let tls = match (uri.scheme_str(), uri.path()) {
        (Some("http"), "" | "/") => None,
        (Some("https"), "" | "/") => Some(connection::trust(variable)?),
        _ => return Err(wrong()),
    };
    Ok(Endpoint { host, tls, is_virtual_hosted: false })
}

/// The first signal ends the load, and what was written is removed. The second one ends the process.
fn stop_on_signal(env: &Env, stopping: watch::Sender<bool>) -> anyhow::Result<TaskHandle> {
    let signals = Signals::take(Hangup::Stop)?;
    Ok(env.tasks.spawn("bench-signals", async move {
        signals.until_stop(async || {}).await;
        eprintln!("\nstopping and deleting the test objects; press Ctrl-C again to leave them");
        let _ = stopping.send(true);
        if let Ok(again) = Signals::take(Hangup::Stop) {
            again.until_stop(async || {}).await;
            std::process::exit(1);
        }
    }))
}

fn heading(plan: &Plan) -> String {
    let kinds: Vec<&str> = plan.mix.items().map(Operation::name).collect();
    let sizes: Vec<String> = plan.sizes.items().map(super::status::size).collect();
    format!(
        "{} of {}, {} clients, {} s",
        kinds.join(", "),
        sizes.join(" and "),
        plan.clients,
        plan.time.as_secs()
    )
}

fn show(progress: &Progress) {
    let Progress { step, done, requests, mib, p99_ms, errors } = progress;
    let percent = (done * 100.0).clamp(0.0, 100.0);
    let line = if *requests + *errors > 0 {
        format!("{percent:.0} %  {requests} requests/s  {mib:.1} MiB/s  p99 {p99_ms:.1} ms  {errors} errors")
    } else {
        format!("{step}  {percent:.0} %")
    };
    eprint!("\r\x1b[K{line}");
}

fn print_run(report: &Report) -> anyhow::Result<()> {
    print_text(&format!("{}\n{}\n", heading(&report.plan), table(report)))
}

fn keep(runs: Vec<Report>, html: Option<&Path>, json: bool) -> anyhow::Result<()> {
    if let Some(file) = html {
        let titled: Vec<_> = runs.iter().map(|run| (heading(&run.plan), run)).collect();
        std::fs::write(file, page(&titled)).with_context(|| format!("cannot write {}", file.display()))?;
    }
    if json { print_json(&Document { runs }) } else { Ok(()) }
}

/// Merges the first run of each document, then the second, and so on.
fn merged(documents: &[Document]) -> anyhow::Result<Vec<Report>> {
    let steps = documents.iter().map(|document| document.runs.len()).min().unwrap_or_default();
    let step = |step: usize| {
        let runs: Vec<Report> = documents.iter().map(|document| document.runs[step].clone()).collect();
        Ok(merge(&runs)?)
    };
    (0..steps).map(step).collect()
}

fn read(file: &Path) -> anyhow::Result<Document> {
    let text = text_file::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    let no_run = || {
        format!("{} is not a benchmark result: create one with `ashlar bench --json > FILE`", file.display())
    };
    serde_json::from_str(&text).with_context(no_run)
}

fn print_differences(before: &Document, after: &Document, json: bool) -> anyhow::Result<()> {
    let pairs = before.runs.iter().zip(&after.runs);
    let differences: Vec<(String, Vec<Difference>)> =
        pairs.map(|(before, after)| (heading(&before.plan), compare(before, after))).collect();
    if json {
        return print_json(&differences);
    }
    for (heading, differences) in differences {
        println!("{heading}");
        for found in differences {
            let change = (found.rate_after / found.rate_before - 1.0) * 100.0;
            let verdict = if found.is_beyond_noise { "changed" } else { "within the noise" };
            println!(
                "  {:<10} {:.1} to {:.1} requests/s ({change:+.1} %, noise {:.1} %): {verdict}; p99 {:.2} to {:.2} ms",
                found.operation.name(),
                found.rate_before,
                found.rate_after,
                found.noise * 100.0,
                found.p99_before_ms,
                found.p99_after_ms
            );
        }
    }
    Ok(())
}
