//! The choice among the servers of a Kafka or NATS target.

use anyhow::Context;
use futures_util::future::select_ok;

/// Tries all servers of `host:port,host:port` at once, and returns the first success or the last failure.
pub(super) async fn first_of<'a, T, F: Future<Output = anyhow::Result<T>>>(
    list: &'a str,
    connect: impl Fn(&'a str, u16) -> F,
) -> anyhow::Result<T> {
    let mut attempts = Vec::new();
    for server in list.split(',') {
        let (host, port) = server.rsplit_once(':').context("a server has no port")?;
        attempts.push(Box::pin(connect(host.trim_matches(['[', ']']), port.parse()?)));
    }
    Ok(select_ok(attempts).await?.0)
}
