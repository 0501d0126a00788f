//! Connects to the first address of a name that answers, as in RFC 8305.

use ashlar_runtime::{Clock, ClockExt};
use futures_util::{StreamExt, stream::FuturesUnordered};
use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

/// The time that an address gets before the next one is tried beside it.
const HEAD_START: Duration = Duration::from_millis(250);

/// Removes the brackets of an IPv6 address.
pub(crate) fn bare(host: &str) -> &str {
    host.trim_matches(['[', ']'])
}

/// Whether the host is this machine. RFC 6761 reserves all names below `localhost` for it.
pub fn is_loopback(host: &str) -> bool {
    host.rsplit('.').next() == Some("localhost")
        || bare(host).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Resolves the host, and returns the first connection that succeeds. The caller sets the deadline.
pub async fn dial<T: Send, F: Future<Output = io::Result<T>> + Send>(
    clock: &dyn Clock,
    host: &str,
    port: u16,
    connect: impl Fn(SocketAddr) -> F,
) -> io::Result<T> {
    let addresses = match bare(host).parse::<IpAddr>() {
        Ok(address) => vec![(address, port).into()],
        Err(_) if is_loopback(host) => {
            vec![(Ipv4Addr::LOCALHOST, port).into(), (Ipv6Addr::LOCALHOST, port).into()]
        }
        Err(_) => tokio::net::lookup_host((host, port)).await?.collect(),
    };
    let (mut untried, mut running) = (alternating(addresses).into_iter(), FuturesUnordered::new());
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    loop {
        running.extend(untried.next().map(&connect));
        match clock.timeout(HEAD_START, running.next()).await {
            Ok(Some(Ok(connection))) => return Ok(connection),
            // A refusal says more than an address that has no route, such as `::1` without IPv6.
            Ok(Some(Err(error))) if failure.kind() != io::ErrorKind::ConnectionRefused => failure = error,
            Ok(None) => return Err(failure),
            Ok(Some(Err(_))) | Err(_) => {}
        }
    }
}

/// Alternates IPv4 and IPv6, so that a broken family costs one head start.
fn alternating(mut addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let all = addresses.clone();
    addresses.sort_by_cached_key(|address| {
        all.iter().filter(|other| other.is_ipv4() == address.is_ipv4()).position(|other| other == address)
    });
    addresses
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::RealClock;

    #[tokio::test]
    async fn a_silent_first_address_does_not_block_the_second() {
        let connect = |address: SocketAddr| async move {
            if address.is_ipv4() { std::future::pending().await } else { Ok(address.to_string()) }
        };
        let clock = RealClock::new();
        let connected = clock.timeout(Duration::from_secs(30), dial(&clock, "localhost", 7, connect)).await;
        assert_eq!(connected.unwrap().unwrap(), "[::1]:7");
    }
}
