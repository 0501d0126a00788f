//! The choice among the servers of a Kafka or NATS target.

use anyhow::{Context, bail};
use ashlar_runtime::{ClockExt, Env, RngExt};
use futures_util::{StreamExt, stream::FuturesUnordered};
use std::time::Duration;

const HEAD_START: Duration = Duration::from_secs(1);

/// Tries the servers of `host:port,host:port`, and returns the first success or all failures. A random one has a head
/// start, because the fastest may be cut off from its cluster and give outdated answers.
pub(super) async fn first_of<'a, T: Send, F: Future<Output = anyhow::Result<T>> + Send>(
    env: &Env,
    list: &'a str,
    time_max: Duration,
    connect: impl Fn(&'a str, u16) -> F,
) -> anyhow::Result<T> {
    let (mut attempts, mut failures) = (FuturesUnordered::new(), Vec::new());
    let first = env.rng.u64() % list.split(',').count() as u64;
    for (server, index) in list.split(',').zip(0..) {
        let (host, port) = server.rsplit_once(':').context("a server has no port")?;
        let connecting = Box::pin(connect(host.trim_matches(['[', ']']), port.parse()?));
        attempts.push(async move {
            env.clock.sleep(if index == first { Duration::ZERO } else { HEAD_START }).await;
            let result = env.clock.timeout(time_max.saturating_sub(HEAD_START), connecting).await;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_fastest_server_is_not_always_chosen() {
        let (env, mut chosen) = (&Env::real(), std::collections::BTreeSet::new());
        let connect = |_, port: u16| async move {
            env.clock.sleep(Duration::from_millis(port.into())).await;
            Ok(port)
        };
        for _ in 0..64 {
            chosen.insert(first_of(env, "a:1,b:5", 10 * HEAD_START, connect).await.unwrap());
        }
        assert_eq!(chosen, [1, 5].into());
    }
}
