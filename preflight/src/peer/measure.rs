//! The side that asks: round trip, clocks, whether full packets arrive, and how fast.

use super::{
    Address, Answer, Measured, Peer, Rates,
    wire::{GREETING, RECEIVE, SEND, TIME, TURN, receive_frames, send_frames},
};
use crate::system::System;
use ashlar_runtime::{ClockExt, Connection, Env};
use std::{
    io,
    net::{IpAddr, Ipv6Addr},
    time::Duration,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const CONNECT_TIME: Duration = Duration::from_secs(5);
const ANSWER_TIME: Duration = Duration::from_secs(5);
/// As long as the listener keeps a connection that waits for others.
const TURN_TIME: Duration = Duration::from_secs(60);
/// In each direction.
const RATE_TIME: Duration = Duration::from_secs(2);
/// After the last byte was handed over, for those that are still on their way.
const DRAIN_TIME: Duration = Duration::from_secs(8);
/// For a lost packet to be sent again some times.
const FULL_PACKETS_TIME: Duration = Duration::from_secs(4);
const ROUND_TRIPS: usize = 20;

impl Peer {
    /// Ends after some five seconds, later where others are being measured or packets are lost.
    pub async fn measure(env: &Env, system: &System, address: &Address) -> Self {
        let answer = match measure(env, system, address).await {
            Ok(measured) => Answer::Measured(measured),
            Err(answer) => answer,
        };
        Self { address: address.clone(), answer }
    }
}

impl From<io::Error> for Answer {
    fn from(error: io::Error) -> Self {
        let is = |kind| error.kind() == kind;
        if is(io::ErrorKind::ConnectionRefused) {
            Self::Refused
        } else if is(io::ErrorKind::TimedOut) || is(io::ErrorKind::HostUnreachable) {
            Self::Silent
        } else if is(io::ErrorKind::InvalidData) {
            Self::Stranger
        } else {
            Self::Broken(error.to_string())
        }
    }
}

async fn within<T>(
    env: &Env,
    time: Duration,
    work: impl Future<Output = io::Result<T>> + Send,
) -> io::Result<T> {
    env.clock.timeout(time, work).await.unwrap_or(Err(io::ErrorKind::TimedOut.into()))
}

#[expect(clippy::result_large_err, reason = "called once for each peer")]
async fn measure(env: &Env, system: &System, peer: &Address) -> Result<Measured, Answer> {
    let found = within(env, ANSWER_TIME, tokio::net::lookup_host((peer.host.as_str(), peer.port))).await;
    let found = found.map_err(|error| Answer::Nameless(error.to_string()))?.next();
    let address = found.ok_or_else(|| Answer::Nameless("the name resolves to no address".into()))?;
    let mut connection = within(env, CONNECT_TIME, env.net.connect(address)).await?;
    let connection = &mut *connection;
    // A listener that is not a preflight waits for more data, or disconnects.
    let greeted = within(env, ANSWER_TIME, greet(connection)).await;
    let (peer_mtu, own) = greeted.map_err(|_| Answer::Stranger)?;
    let (round_trip, clock_ahead_ms) = within(env, ANSWER_TIME, ask_time(env, connection)).await?;
    within(env, TURN_TIME, async {
        connection.write_u8(TURN).await?;
        connection.read_u8().await
    })
    .await?;
    Ok(Measured {
        address,
        // To an own address, packets do not leave the machine.
        interface: if own == address.ip().to_canonical() {
            Some(system.interface("lo"))
        } else {
            system.interface_to(address.ip())
        },
        peer_mtu,
        round_trip_ns: u64::try_from(round_trip.as_nanos()).unwrap_or(u64::MAX),
        clock_ahead_ms,
        rates: rates(env, connection).await?,
    })
}

async fn greet(connection: &mut dyn Connection) -> io::Result<(Option<u32>, IpAddr)> {
    connection.write_all(&GREETING).await?;
    let mut greeting = [0; GREETING.len()];
    connection.read_exact(&mut greeting).await?;
    if greeting != GREETING {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mtu = connection.read_u32().await?;
    let own = Ipv6Addr::from_bits(connection.read_u128().await?);
    Ok(((mtu > 0).then_some(mtu), IpAddr::V6(own).to_canonical()))
}

/// The shortest round trip, and how far the peer's clock was ahead then: the shorter it is, the less it can hide.
async fn ask_time(env: &Env, connection: &mut dyn Connection) -> io::Result<(Duration, i64)> {
    let mut best = (Duration::MAX, 0);
    for _ in 0..ROUND_TRIPS {
        let asked = env.clock.monotonic();
        connection.write_u8(TIME).await?;
        let theirs = connection.read_u64().await?;
        let round_trip = env.clock.monotonic().saturating_sub(asked);
        let half = u64::try_from(round_trip.as_millis() / 2).unwrap_or(u64::MAX);
        let ahead = i128::from(theirs) + i128::from(half) - i128::from(env.clock.wall().0);
        let ahead = i64::try_from(ahead).unwrap_or(if ahead < 0 { i64::MIN } else { i64::MAX });
        best = best.min((round_trip, ahead));
    }
    Ok(best)
}

/// `None` where the first full packets of a direction do not arrive, though small ones did.
async fn rates(env: &Env, connection: &mut dyn Connection) -> io::Result<Option<Rates>> {
    for direction in [RECEIVE, SEND] {
        match within(env, FULL_PACKETS_TIME, move_data(env, connection, direction, Duration::ZERO)).await {
            Err(error) if error.kind() == io::ErrorKind::TimedOut => return Ok(None),
            moved => drop(moved?),
        }
    }
    let time = RATE_TIME + DRAIN_TIME;
    Ok(Some(Rates {
        sent_bits_per_second: within(env, time, move_data(env, connection, RECEIVE, RATE_TIME)).await?,
        received_bits_per_second: within(env, time, move_data(env, connection, SEND, RATE_TIME)).await?,
    }))
}

/// Lets the peer receive or send for a time, and returns the bits a second.
async fn move_data(
    env: &Env,
    connection: &mut dyn Connection,
    direction: u8,
    time: Duration,
) -> io::Result<u64> {
    let began = env.clock.monotonic();
    connection.write_u8(direction).await?;
    let bytes = if direction == RECEIVE {
        send_frames(connection, &*env.clock, time).await?;
        connection.read_u64().await?
    } else {
        let time = u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        connection.write_u32(time).await?;
        receive_frames(connection).await?
    };
    let took = env.clock.monotonic().saturating_sub(began).max(Duration::from_nanos(1));
    let bits = u128::from(bytes) * 8 * 1_000_000_000 / took.as_nanos();
    Ok(u64::try_from(bits).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests;
