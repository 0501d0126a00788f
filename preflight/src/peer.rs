//! Another machine of the cluster to be, on which `ashlar preflight --listen` answers.

use crate::system::interface::Interface;
use serde::{Deserialize, Serialize};
use std::{
    fmt::{self, Display},
    net::{IpAddr, SocketAddr},
    str::FromStr,
};

pub mod listen;
pub mod measure;
mod wire;

/// Beside the ports that a node's configuration and `ashlar dev` use.
pub const PORT_DEFAULT: u16 = 9190;

/// Where a peer is: `HOST`, `HOST:PORT`, `[IPV6]:PORT`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    pub host: String,
    pub port: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotAnAddress;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Peer {
    pub address: Address,
    pub answer: Answer,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Answer {
    /// The name has no address; why.
    Nameless(String),
    /// The machine is there, and nobody listens.
    Refused,
    /// Nothing came back.
    Silent,
    /// Something else listens there.
    Stranger,
    Broken(String),
    Measured(Measured),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Measured {
    pub address: SocketAddr,
    /// From here to the peer, and the MTU at the peer's end.
    pub interface: Option<Interface>,
    pub peer_mtu: Option<u32>,
    pub round_trip_ns: u64,
    /// How far the peer's clock is before this one's, give or take half of the round trip.
    pub clock_ahead_ms: i64,
    /// `None` where full packets do not arrive.
    pub rates: Option<Rates>,
}

/// Of one connection, in bits of payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rates {
    pub sent_bits_per_second: u64,
    pub received_bits_per_second: u64,
}

impl FromStr for Address {
    type Err = NotAnAddress;

    fn from_str(text: &str) -> Result<Self, NotAnAddress> {
        if let Ok(address) = text.parse::<SocketAddr>() {
            return Ok(Self { host: address.ip().to_string(), port: address.port() });
        }
        let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
        if let Ok(address) = bare.parse::<IpAddr>() {
            return Ok(Self { host: address.to_string(), port: PORT_DEFAULT });
        }
        let (host, port) = match text.split_once(':') {
            Some((host, port)) => (host, port.parse().map_err(|_| NotAnAddress)?),
            None => (text, PORT_DEFAULT),
        };
        let is_name = |char: char| char.is_alphanumeric() || matches!(char, '-' | '.' | '_');
        let fits = !host.is_empty() && host.chars().all(is_name) && port != 0;
        fits.then(|| Self { host: host.to_owned(), port }).ok_or(NotAnAddress)
    }
}

impl Display for Address {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(out, "[{}]:{}", self.host, self.port),
            false => write!(out, "{}:{}", self.host, self.port),
        }
    }
}

impl Display for NotAnAddress {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("expected HOST or HOST:PORT")
    }
}

impl std::error::Error for NotAnAddress {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_a_host_with_or_without_a_port() {
        for (text, shown) in [
            ("n2", "n2:9190"),
            ("n2.example.net:7", "n2.example.net:7"),
            ("10.0.0.2", "10.0.0.2:9190"),
            ("fd00::2", "[fd00::2]:9190"),
            ("[fd00::2]", "[fd00::2]:9190"),
            ("[fd00::2]:7", "[fd00::2]:7"),
        ] {
            assert_eq!(text.parse::<Address>().unwrap().to_string(), shown, "{text}");
        }
        for text in ["", ":9190", "n2:", "n2:0", "n2:70000", "http://n2", "n2 n3", "[n2]:1"] {
            assert_eq!(text.parse::<Address>(), Err(NotAnAddress), "{text}");
        }
    }
}
