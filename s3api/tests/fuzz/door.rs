//! The doors for bytes of clients.

use super::{archives, chunks, forms, policies, proxies, replicas, requests, signatures};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Door {
    Header,
    Presigned,
    Chunked,
    Form,
    FormPolicy,
    Policy,
    Document,
    Request,
    Tar,
    Replica,
    Proxy,
}

impl Door {
    /// Whether the input was accepted, which is always `true` for a text target. The error names a violated property.
    pub(crate) fn run(self, input: &[u8]) -> Result<bool, String> {
        match self {
            Self::Header => signatures::header(input),
            Self::Presigned => signatures::presigned(input),
            Self::Chunked => chunks::run(input),
            Self::Form => forms::run(input),
            Self::FormPolicy => forms::policy(input),
            Self::Policy => policies::run(input),
            Self::Document | Self::Request => requests::run(input),
            Self::Tar => return archives::run(input),
            Self::Replica => return replicas::run(input),
            Self::Proxy => return proxies::run(input),
        }
        .map(|()| true)
    }
}
