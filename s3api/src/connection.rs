//! What is known of the connection that a request came by, and how its answer may end.

use crate::target;
use ashlar_types::ObjectError;
use http::{request::Parts, uri::Authority};
use std::net::{IpAddr, SocketAddr};

/// The client's end of the connection, in the extensions of every request that came over one. Only a trusted proxy changes it. An
/// address of IPv4 is one, also where the socket is of IPv6.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientAddress(pub SocketAddr);

/// How the connection is secured; in the extensions of every request that came over one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Security {
    #[default]
    None,
    Tls12,
    Tls13,
    /// A trusted proxy ended TLS, of an unknown version.
    TlsAtProxy,
}

impl Security {
    pub(crate) fn is_tls(self) -> bool {
        self != Self::None
    }

    /// As policies call it in `s3:TlsVersion`.
    pub(crate) fn tls_version(self) -> Option<&'static str> {
        match self {
            Self::None | Self::TlsAtProxy => None,
            Self::Tls12 => Some("1.2"),
            Self::Tls13 => Some("1.3"),
        }
    }
}

/// What is known of the connection that a request came by.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Connection {
    /// Of the peer itself, unless that is a trusted proxy.
    pub(crate) client: Option<IpAddr>,
    pub(crate) security: Security,
}

impl Connection {
    /// As the server marked the request.
    pub(crate) fn of(parts: &Parts) -> Self {
        Self {
            client: parts.extensions.get().map(|ClientAddress(address)| address.ip()),
            security: parts.extensions.get().copied().unwrap_or_default(),
        }
    }
}

/// In the extensions of a request whose client a trusted proxy named.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Forwarded;

/// Whether a request and its answer can carry secrets: they travel over TLS, or do not leave this machine.
///
/// A proxy on this machine connects from loopback too. It shows by its headers, or by the host name that its client used.
pub(crate) fn is_private(parts: &Parts) -> bool {
    const OF_PROXIES: [&str; 5] = ["forwarded", "via", "x-forwarded-for", "x-forwarded-proto", "x-real-ip"];
    let names_loopback = |host: &[u8]| {
        let Ok(authority) = Authority::try_from(host) else { return false };
        let host = authority.host().trim_matches(['[', ']']);
        host.eq_ignore_ascii_case("localhost")
            || host.parse().is_ok_and(|host: IpAddr| host.is_loopback() || host.is_unspecified())
    };
    let Connection { client, security } = Connection::of(parts);
    security.is_tls()
        || client.is_some_and(|client| client.is_loopback())
            && parts.extensions.get::<Forwarded>().is_none()
            && !OF_PROXIES.iter().any(|name| parts.headers.contains_key(*name))
            && target::host(&parts.uri, &parts.headers).is_ok_and(names_loopback)
}

/// Why a response cannot be finished.
#[derive(Debug, thiserror::Error)]
pub enum ResponseError {
    #[error("cannot read the object to its end")]
    Read(#[source] ObjectError),
    #[error("the object ended {missing} bytes early")]
    Short { missing: u64 },
    #[error("the object is longer than announced")]
    Long,
    /// HTTP/2 only; other responses continue.
    #[error("timed out waiting for the client to read the response")]
    NotTaken,
}
