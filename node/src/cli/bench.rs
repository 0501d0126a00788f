//! `ashlar bench`: loads any S3 store as programs do, and says what limits it.

mod space;

use super::{
    Hangup, Signals,
    connection::{self, Scheme, Url},
    dev, print_json, print_text,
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
use bytes::Bytes;
use clap::{Args, Subcommand, ValueEnum};
use http::{Request, Uri, uri::Authority};
use http_body_util::Full;
use serde::{Deserialize, Serialize};
use std::{
    ffi::OsString,
    io::{self, IsTerminal, Write},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::sync::watch;
use tokio_rustls::TlsConnector;

/// That of `ashlar dev`.
const ENDPOINT: &str = "http://127.0.0.1:9000";
const FOLDER: &str = "ashlar-data";
/// Where other tools are told an address.
const ENDPOINT_VARIABLES: [&str; 3] = ["ASHLAR_ENDPOINT", "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"];
const REGION_VARIABLES: [&str; 2] = ["AWS_REGION", "AWS_DEFAULT_REGION"];
const REGION: &str = "us-east-1";
const MIB: u64 = 1 << 20;
/// Clients of a run that does not say how many.
const CLIENTS: usize = 32;
const OBJECTS: u64 = 1000;
const PART: u64 = 16 * MIB;
/// Of the profile for clusters: several, so that the groups of all nodes have work.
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
    /// Runs of several machines at the same time, kept with --json, as one.
    Merge {
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
        /// Write a page with pictures, one file that needs nothing else.
        #[arg(long, value_name = "FILE")]
        html: Option<PathBuf>,
        /// Print one JSON document.
        #[arg(long)]
        json: bool,
    },
    /// What changed between two runs, kept with --json, beyond the noise of each.
    Compare {
        before: PathBuf,
        after: PathBuf,
        /// Print one JSON document.
        #[arg(long)]
        json: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Profile {
    /// A minute.
    Quick,
    /// Eight minutes.
    Standard,
    /// For a cluster: so many clients and buckets for each address that all its nodes have work. Four minutes.
    ScaleOut,
}

#[derive(Args)]
struct Load {
    /// S3 address, of any store; several are taken in turn. Default: ASHLAR_ENDPOINT, AWS_ENDPOINT_URL, else that of `ashlar
    /// dev`. Signed with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or the keys of AWS_PROFILE.
    #[arg(long, value_name = "URL")]
    endpoint: Vec<String>,
    /// Where nodes of Ashlar have their metrics, so that the run can say what their processors and drives did. Without it, programs
    /// that answer on this machine are watched.
    #[arg(long, value_name = "HOST:PORT")]
    metrics: Vec<Authority>,
    /// Small and large objects, written, read and listed, one after the other. What runs without --mix.
    #[arg(long, value_enum, default_value_t = Profile::Quick, conflicts_with = "mix")]
    profile: Profile,
    /// Requests, with how often each: put, get, head, list, delete, multipart. For example get=70,put=30.
    #[arg(long, value_name = "KIND[=N],..")]
    mix: Option<String>,
    /// Of objects, with how often each. For example 4KiB=90,1MiB=10. Default: 1 MiB.
    #[arg(long, value_name = "SIZE[=N],..", requires = "mix")]
    size: Option<String>,
    /// Each has one request at a time.
    #[arg(long, value_name = "N", default_value_t = CLIENTS, requires = "mix")]
    clients: usize,
    /// Requests a second of all clients together, begun when they are due. Latency counts from then.
    #[arg(long, value_name = "N", requires = "mix")]
    rate: Option<f64>,
    /// Default: 30s.
    #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "mix")]
    time: Option<Duration>,
    /// Runs before that, and is not counted. Default: 3s.
    #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "mix")]
    warm_up: Option<Duration>,
    /// Written before the run, for requests that read. Default: 1000, or as many as the write limit allows.
    #[arg(long, value_name = "N", requires = "mix")]
    objects: Option<u64>,
    /// What each load may write; it ends early when it has. Default: half of the free space, where the store tells it.
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    write_limit: Option<u64>,
    /// Of uploads in parts. Default: 16 MiB.
    #[arg(long, value_name = "SIZE", requires = "mix")]
    part_size: Option<String>,
    /// Work below a prefix of this bucket. Default: a bucket that is made, and deleted afterwards.
    #[arg(long, value_name = "NAME", value_parser = s3_uri::bucket)]
    bucket: Option<String>,
    /// Spread clients and objects over so many new buckets. A bucket has its metadata in one group.
    #[arg(long, value_name = "N", default_value_t = 1, requires = "mix", conflicts_with = "bucket")]
    buckets: usize,
    /// Compare every byte that is read with what was written.
    #[arg(long)]
    verify: bool,
    /// The same keys, sizes and bytes for the same number.
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// Write a page with pictures, one file that needs nothing else.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Print one JSON document, to keep and to compare.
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
    fn sign(&self, request: &mut Request<Full<Bytes>>, now: Timestamp) -> Result<(), String> {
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
        // The keys of this shell may well be for another store.
        let signer = match dev::Keys::kept(&*env.disk, Path::new(FOLDER)).filter(|_| is_here) {
            Some(keys) => SigV4Signer::new(keys.access_key, keys.secret_key, region),
            None => {
                let keys = connection::keys(&variable)?;
                SigV4Signer::new(keys.access_key, keys.secret_key, region)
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
        let mut runs = Vec::new();
        for plan in plans {
            if *running.stop.borrow() {
                break;
            }
            // What earlier loads have deleted may still take space.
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
            Operation::parse(name).ok_or_else(|| format!("`{name}` is none of {}", known()))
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

/// What makes the command fail after it has printed the run.
fn problems(run: &Report) -> impl Iterator<Item = String> + use<> {
    let failure = run.failure().map(|failure| format!("{}: {failure}", heading(&run.plan)));
    failure.into_iter().chain(run.left.clone())
}

/// Adds what to do if the run could not reach the store.
fn with_advice(error: &RunError, urls: &[Url]) -> anyhow::Error {
    let RunError::NoBucket { at, why } = error else { return anyhow!("{error}") };
    if why.contains("connection refused") {
        return anyhow!(
            "the node is not running: {at} gives `{why}`. Start it, or choose another store with --endpoint"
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
    let wrong = || anyhow!("`{url}` is no S3 address: write it as https://HOST:PORT");
    let uri: Uri = url.trim().parse().map_err(|_| wrong())?;
    let host = uri.authority().cloned().ok_or_else(wrong)?;
    let tls = match (uri.scheme_str(), uri.path()) {
        (Some("http"), "" | "/") => None,
        (Some("https"), "" | "/") => Some(TlsConnector::from(Arc::new(connection::trust(variable)?))),
        _ => return Err(wrong()),
    };
    Ok(Endpoint { host, tls })
}

/// The first signal ends the load, and what was written is removed. The second one ends the process.
fn stop_on_signal(env: &Env, stopping: watch::Sender<bool>) -> anyhow::Result<TaskHandle> {
    let signals = Signals::take(Hangup::Stop)?;
    Ok(env.tasks.spawn("bench-signals", async move {
        signals.until_stop(async || {}).await;
        eprintln!("\nstopping: what was written is removed; Ctrl-C again leaves it there");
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
    // Nobody misses a line of progress.
    let _ = write!(io::stderr(), "\r\x1b[K{line}");
}

fn print_run(report: &Report) -> anyhow::Result<()> {
    print_text(&format!("{}\n{}\n", heading(&report.plan), table(report)))
}

fn keep(runs: Vec<Report>, html: Option<&Path>, json: bool) -> anyhow::Result<()> {
    if let Some(file) = html {
        std::fs::write(file, page(&runs)).with_context(|| format!("cannot write {}", file.display()))?;
    }
    if json { print_json(&Document { runs }) } else { Ok(()) }
}

/// The first runs of all together, then the second ones.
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
    let no_run = || format!("{} holds no run: keep one with `ashlar bench --json > FILE`", file.display());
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
