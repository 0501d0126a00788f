//! The store's side of a run: what it did, seen at programs on this machine that answer at its addresses, of whatever make, and nodes of Ashlar that
//! are asked for their metrics.

mod listening;
mod metrics;

use self::metrics::Metrics;
use crate::exchange::Endpoint;
use ashlar_runtime::Env;
use http::uri::Authority;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, time::Duration};

const MIB: f64 = 1048576.0;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Server {
    pub name: String,
    /// Processors that it kept busy.
    pub cores: f64,
    /// Those that it may use, where that is known.
    pub processors: Option<f64>,
    pub read_mib_per_second: f64,
    pub written_mib_per_second: f64,
    pub drives: Vec<Drive>,
}

/// A drive of a node of Ashlar.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Drive {
    /// Its uuid.
    pub name: String,
    pub flushes_per_second: f64,
    /// Part of the time that went into making writes durable.
    pub flushing: f64,
    /// Milliseconds that a write waited for the drive, on average.
    pub write_ms: f64,
    /// Part of the flushes a second that `ashlar preflight` found possible, one after the other.
    pub of_preflight: Option<f64>,
}

/// Counters of a server at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
struct Counters {
    cpu_seconds: f64,
    read: f64,
    written: f64,
    processors: Option<f64>,
    drives: BTreeMap<String, DriveCounters>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct DriveCounters {
    flushes: f64,
    flush_seconds: f64,
    writes: f64,
    write_seconds: f64,
    preflight_seconds: Option<f64>,
}

enum Source {
    Process(u32),
    Metrics(Metrics),
}

/// The servers of a run, with what they had counted when it began to count.
pub(crate) struct Watched {
    sources: Vec<(String, Source, Counters)>,
    since: Duration,
}

impl Watched {
    /// Those that can be seen. `metrics`: where nodes of Ashlar have theirs; if none answers, programs of this machine are looked for.
    pub(crate) async fn begin(env: &Env, endpoints: &[Endpoint], metrics: &[Authority]) -> Self {
        let mut sources = Vec::new();
        for address in metrics {
            let source = Source::Metrics(Metrics::at(address.clone()));
            if let Some(counters) = source.read(env).await {
                sources.push((address.to_string(), source, counters));
            }
        }
        if sources.is_empty() {
            for process in listening::processes(endpoints.iter().map(|endpoint| &endpoint.host)) {
                let counters = listening::counters(process);
                sources.extend(
                    counters.map(|found| (format!("process {process}"), Source::Process(process), found)),
                );
            }
        }
        Self { sources, since: env.clock.monotonic() }
    }

    pub(crate) async fn end(self, env: &Env) -> Vec<Server> {
        let seconds = (env.clock.monotonic() - self.since).as_secs_f64().max(f64::EPSILON);
        let mut servers = Vec::new();
        for (name, source, before) in self.sources {
            if let Some(now) = source.read(env).await {
                servers.push(now.since(&before, name, seconds));
            }
        }
        servers
    }
}

impl Source {
    async fn read(&self, env: &Env) -> Option<Counters> {
        match self {
            Self::Process(id) => listening::counters(*id),
            Self::Metrics(metrics) => metrics.read(env).await,
        }
    }
}

impl Counters {
    /// The work of a server between two looks; if it was restarted meanwhile, since its start.
    fn since(&self, before: &Self, name: String, seconds: f64) -> Server {
        let before = if self.cpu_seconds < before.cpu_seconds { &Self::default() } else { before };
        let drive = |(name, now): (&String, &DriveCounters)| {
            let then = before.drives.get(name).copied().unwrap_or_default();
            let (flushes, writes) = (now.flushes - then.flushes, now.writes - then.writes);
            Drive {
                name: name.clone(),
                flushes_per_second: flushes / seconds,
                flushing: ((now.flush_seconds - then.flush_seconds) / seconds).min(1.0),
                write_ms: (now.write_seconds - then.write_seconds) * 1000.0 / writes.max(1.0),
                of_preflight: now.preflight_seconds.map(|one| flushes * one / seconds),
            }
        };
        Server {
            name,
            cores: (self.cpu_seconds - before.cpu_seconds) / seconds,
            processors: self.processors,
            read_mib_per_second: (self.read - before.read) / MIB / seconds,
            written_mib_per_second: (self.written - before.written) / MIB / seconds,
            drives: self.drives.iter().map(drive).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_become_rates_also_for_a_restarted_server() {
        let drive = |flushes: f64| DriveCounters {
            flushes,
            flush_seconds: flushes / 1000.0,
            writes: flushes,
            write_seconds: flushes / 500.0,
            preflight_seconds: Some(0.0005),
        };
        let counters = |cpu_seconds: f64, flushes: f64| Counters {
            cpu_seconds,
            read: 0.0,
            written: cpu_seconds * MIB,
            processors: Some(4.0),
            drives: BTreeMap::from([("d".to_owned(), drive(flushes))]),
        };
        let server = counters(30.0, 9000.0).since(&counters(10.0, 1000.0), "n".to_owned(), 10.0);
        assert_eq!((server.cores, server.written_mib_per_second), (2.0, 2.0));
        let [drive] = &server.drives[..] else { panic!("{server:?}") };
        assert_eq!((drive.flushes_per_second, drive.flushing, drive.write_ms), (800.0, 0.8, 2.0));
        assert_eq!(drive.of_preflight, Some(0.4));
        assert_eq!(counters(5.0, 0.0).since(&counters(10.0, 1000.0), "n".to_owned(), 10.0).cores, 0.5);
    }
}
