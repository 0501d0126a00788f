//! The choice among the servers of a Kafka or NATS target.

use super::sink::SEND_TIME_MAX;
use anyhow::{Context, bail};
use ashlar_runtime::{ClockExt, Env, RngExt};
use futures_util::{StreamExt, stream::FuturesUnordered};
use std::time::Duration;

const HEAD_START: Duration = Duration::from_secs(1);
/// The time for one server. Kafka needs two connections in a row within [`SEND_TIME_MAX`].
const SERVER_TIME_MAX: Duration = Duration::from_secs(SEND_TIME_MAX.as_secs() / 2 - 1);

/// Tries the servers of `host:port,host:port`, and returns the first success or all failures. A random one has a head
/// start, because the fastest may be cut off from its cluster and give outdated answers.
pub(super) async fn first_of<'a, T: Send, F: Future<Output = anyhow::Result<T>> + Send>(
    env: &Env,
    list: &'a str,
    connect: impl Fn(&'a str, u16) -> F,
) -> anyhow::Result<T> {
    let (mut attempts, mut failures) = (FuturesUnordered::new(), Vec::new());
    let first = env.rng.u64() % list.split(',').count() as u64;
    for (server, index) in list.split(',').zip(0..) {
        let (host, port) = server.rsplit_once(':').context("a server has no port")?;
        let connecting = Box::pin(connect(host.trim_matches(['[', ']']), port.parse()?));
        attempts.push(async move {
            env.clock.sleep(if index == first { Duration::ZERO } else { HEAD_START }).await;
            let result = env.clock.timeout(SERVER_TIME_MAX, connecting).await;
            result
                .unwrap_or_else(|elapsed| Err(elapsed.into()))
                .map_err(|error| format!("{server}: {error:#}"))
        });
    }
    while let Some(result) = attempts.next().await {
        match result {
            Ok(connected) => return Ok(connected),
            Err(failure) => failures.push(failure),
        }
    }
    failures.sort();
    bail!(failures.join("; "))
}
