//! Trusted proxies: the peers that may say who the client is, and whether it used TLS.
//!
//! Only the configured source is read, and only from these peers. A client can put anything on the left of a list of
//! hops, so the client is the rightmost hop that is not itself a trusted proxy.

use crate::{
    connection::{ClientAddress, Forwarded, Security},
    network::Network,
};
use http::{HeaderMap, request::Parts};
use std::net::{IpAddr, SocketAddr};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProxySource {
    /// With `X-Forwarded-Proto`.
    #[default]
    XForwardedFor,
    /// RFC 7239.
    Forwarded,
    ProxyProtocol,
}

/// The default trusts nobody.
#[derive(Clone, Debug, Default)]
pub struct TrustedProxies {
    networks: Vec<Network>,
    source: ProxySource,
}

/// One hop of a request, as the proxy that received it reports it.
struct Hop {
    /// `None`: hidden or malformed.
    address: Option<IpAddr>,
    protocol: Option<String>,
}

impl TrustedProxies {
    pub fn new(networks: &[String], source: ProxySource) -> Result<Self, String> {
        let parse = |text: &String| match Network::parse(text.trim()) {
            Some(network) if network.prefix_len == 0 => {
                Err(format!("`{text}` would let every client choose its address: list only the proxies"))
            }
            Some(network) => Ok(network),
            None => Err(format!("`{text}` is not an IP address or a network such as \"10.0.5.0/24\"")),
        };
        Ok(Self { networks: networks.iter().map(parse).collect::<Result<_, _>>()?, source })
    }

    fn trusts(&self, address: IpAddr) -> bool {
        self.networks.iter().any(|network| network.contains(address))
    }

    /// Whether a connection from this peer must begin with a header of the PROXY protocol.
    pub(crate) fn sends_proxy_header(&self, peer: IpAddr) -> bool {
        self.source == ProxySource::ProxyProtocol && self.trusts(peer)
    }

    /// Replaces the peer's address and transport with the client's, if the peer is a trusted proxy.
    pub(crate) fn resolve(&self, parts: &mut Parts) {
        if self.networks.is_empty()
            || !parts.extensions.get().is_some_and(|ClientAddress(peer)| self.trusts(peer.ip()))
        {
            return;
        }
        let hops = match self.source {
            ProxySource::XForwardedFor => x_forwarded(&parts.headers),
            ProxySource::Forwarded => list(&parts.headers, "forwarded").map(forwarded).collect(),
            ProxySource::ProxyProtocol => return,
        };
        let is_client = |hop: &&Hop| !hop.address.is_some_and(|address| self.trusts(address));
        let Some(client) = hops.iter().rfind(is_client).or(hops.first()) else { return };
        match client.address {
            Some(address) => drop(parts.extensions.insert(ClientAddress(SocketAddr::new(address, 0)))),
            None => drop(parts.extensions.remove::<ClientAddress>()),
        }
        let is_tls = client.protocol.as_ref().is_some_and(|protocol| protocol.eq_ignore_ascii_case("https"));
        parts.extensions.insert(if is_tls { Security::TlsAtProxy } else { Security::None });
        parts.extensions.insert(Forwarded);
    }
}

/// The entries of all lines of a header. A quoted comma splits too, so an open quote hides no later entry.
fn list<'a>(headers: &'a HeaderMap, name: &str) -> impl Iterator<Item = &'a str> {
    let entries =
        headers.get_all(name).into_iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    entries.map(|entry| std::str::from_utf8(entry).unwrap_or_default().trim())
}

/// The protocol is the last one given: proxies replace that header or pass it on, and rarely add to it.
fn x_forwarded(headers: &HeaderMap) -> Vec<Hop> {
    let protocol = list(headers, "x-forwarded-proto").last();
    let hop = |entry| Hop { address: address(entry), protocol: protocol.map(str::to_owned) };
    list(headers, "x-forwarded-for").map(hop).collect()
}

fn forwarded(entry: &str) -> Hop {
    let field = |wanted: &str| {
        let mut pairs = entry.split(';').filter_map(|pair| pair.trim().split_once('='));
        pairs.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value.trim_matches('"'))
    };
    Hop { address: field("for").and_then(address), protocol: field("proto").map(str::to_owned) }
}

/// With or without brackets and a port.
fn address(text: &str) -> Option<IpAddr> {
    let with_port = text.parse().ok().map(|address: SocketAddr| address.ip());
    with_port.or_else(|| text.trim_matches(['[', ']']).parse().ok()).map(|address| address.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection::Connection;

    /// The client's address, whether it used TLS, and whether it counts as local.
    fn seen(source: ProxySource, peer: &str, headers: &[(&str, &str)]) -> String {
        let proxies = TrustedProxies::new(&["10.0.0.0/8".into(), "127.0.0.1".into()], source).unwrap();
        let mut request = http::Request::get("/").header("host", "localhost:9000");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let (mut parts, ()) = request.body(()).unwrap().into_parts();
        parts.extensions.insert(ClientAddress(SocketAddr::new(peer.parse().unwrap(), 1)));
        proxies.resolve(&mut parts);
        let Connection { client, security } = Connection::of(&parts);
        let client = client.map_or("unknown".into(), |client| client.to_string());
        format!("{client} tls={} private={}", security.is_tls(), crate::connection::is_private(&parts))
    }

    #[test]
    fn the_client_is_the_rightmost_hop_that_is_no_trusted_proxy() {
        let (xff, https) = ("x-forwarded-for", ("x-forwarded-proto", "https"));
        for (peer, headers, expected) in [
            ("10.0.0.1", &[(xff, "1.1.1.1, 2.2.2.2, 10.0.0.2"), https][..], "2.2.2.2 tls=true private=true"),
            (
                "10.0.0.1",
                &[(xff, "1.1.1.1"), (xff, "[2001:db8::1]:7")],
                "2001:db8::1 tls=false private=false",
            ),
            ("10.0.0.1", &[(xff, "1.1.1.1, nonsense")], "unknown tls=false private=false"),
            (
                "10.0.0.1",
                &[(xff, "1.1.1.1"), ("x-forwarded-proto", "https, http")],
                "1.1.1.1 tls=false private=false",
            ),
            (
                "10.0.0.1",
                &[("forwarded", "for=1.1.1.1;proto=https"), https],
                "10.0.0.1 tls=false private=false",
            ),
            ("9.9.9.9", &[(xff, "127.0.0.1"), https], "9.9.9.9 tls=false private=false"),
            ("127.0.0.1", &[(xff, "127.0.0.1")], "127.0.0.1 tls=false private=false"),
            ("127.0.0.2", &[(xff, "1.1.1.1"), https], "127.0.0.2 tls=false private=false"),
            ("127.0.0.1", &[], "127.0.0.1 tls=false private=true"),
        ] {
            assert_eq!(seen(ProxySource::XForwardedFor, peer, headers), expected, "{peer} {headers:?}");
        }
        let forwarded =
            ("forwarded", r#"for="1.1.1.1, For="[2001:db8::1]:7";proto=https, for=10.0.0.2;proto=http"#);
        let headers = [forwarded, (xff, "3.3.3.3")];
        assert_eq!(seen(ProxySource::Forwarded, "10.0.0.1", &headers), "2001:db8::1 tls=true private=true");
        assert_eq!(
            seen(ProxySource::ProxyProtocol, "10.0.0.1", &headers),
            "10.0.0.1 tls=false private=false"
        );
    }

    #[test]
    fn a_list_of_proxies_has_networks_and_not_everybody() {
        for wrong in ["0.0.0.0/0", "::/0", "proxy.example.net", "10.0.0.0/33", ""] {
            assert!(TrustedProxies::new(&[wrong.into()], ProxySource::default()).is_err(), "{wrong}");
        }
    }
}
