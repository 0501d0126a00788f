//! What is known of the connection that a request came by, and how its answer may end.

use ashlar_types::ObjectError;
use http::request::Parts;
use std::net::{IpAddr, SocketAddr};

/// The client's end of the connection, in the extensions of every request that came over one. No header changes it. An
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
}

impl Security {
    pub(crate) fn is_tls(self) -> bool {
        self != Self::None
    }

    /// As policies call it in `s3:TlsVersion`.
    pub(crate) fn tls_version(self) -> Option<&'static str> {
        match self {
            Self::None => None,
            Self::Tls12 => Some("1.2"),
            Self::Tls13 => Some("1.3"),
        }
    }
}

/// What is known of the connection that a request came by.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Connection {
    /// Of the peer itself; nothing that a header says.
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

/// Why a response cannot be finished.
#[derive(Debug, thiserror::Error)]
pub enum ResponseError {
    #[error("cannot read the object to its end")]
    Read(#[source] ObjectError),
    #[error("the object ended {missing} bytes early")]
    Short { missing: u64 },
    #[error("the object is longer than announced")]
    Long,
    /// Of HTTP/2, where other responses go on.
    #[error("timed out waiting for the client to read the response")]
    NotTaken,
}
