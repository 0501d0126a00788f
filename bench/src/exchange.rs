//! The requests of one client, each sent once, with their failures in the words of the report.

use ashlar_runtime::Env;
pub(crate) use ashlar_s3client::between;
use ashlar_s3client::{Client, Error};
pub use ashlar_s3client::{Endpoint, Signer};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method};
use std::{io, sync::Arc, time::Duration};

/// No store is silent for as long on a request that it will answer.
const SILENCE_MAX: Duration = Duration::from_secs(300);

/// Why a request failed, in the words by which it is counted: `503 SlowDown`, `connection refused`, `other bytes than written`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Failure(pub(crate) String);

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self(match error {
            Error::Connect(ashlar_outbound::Error::Connect(error))
                if error.kind() == io::ErrorKind::ConnectionRefused =>
            {
                "connection refused".to_owned()
            }
            Error::Connect(error) => format!("no connection: {error}"),
            Error::Broken => "broken connection".to_owned(),
            Error::Refused { status, code, .. } => {
                format!("{} {code}", status.as_u16()).trim_end().to_owned()
            }
            Error::Invalid(why) | Error::Source(why) => why,
            Error::Region(_) | Error::Timeout | Error::Malformed => error.to_string(),
        })
    }
}

/// What is done with the body of an answer.
pub(crate) enum Wanted {
    Len,
    Bytes,
    /// It has to be this one.
    Same(Bytes),
}

pub(crate) struct Answer {
    pub(crate) len: u64,
    /// Where it was wanted.
    pub(crate) bytes: Bytes,
    pub(crate) etag: String,
}

pub(crate) struct Exchange(Client);

impl Exchange {
    pub(crate) fn new(env: &Env, endpoint: Endpoint, signer: Arc<dyn Signer>) -> Self {
        Self(Client::new(&ashlar_outbound::Outbound::direct(env), endpoint, signer, SILENCE_MAX))
    }

    pub(crate) async fn send(
        &mut self,
        method: Method,
        path: &str,
        headers: &[(&'static str, String)],
        body: Bytes,
        wanted: Wanted,
    ) -> Result<Answer, Failure> {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.insert(
                *name,
                HeaderValue::from_bytes(value.as_bytes()).map_err(|error| Failure(error.to_string()))?,
            );
        }
        let mut reply = self.0.send(method, path, map, body.into()).await?;
        let (mut len, mut kept) = (0_usize, Vec::new());
        while let Some(data) = reply.next().await? {
            match &wanted {
                Wanted::Len => {}
                Wanted::Bytes => kept.extend_from_slice(&data),
                Wanted::Same(written) => {
                    if written.get(len..len + data.len()) != Some(&data) {
                        return Err(Failure("other bytes than written".to_owned()));
                    }
                }
            }
            len += data.len();
        }
        if matches!(&wanted, Wanted::Same(written) if written.len() != len) {
            return Err(Failure("fewer bytes than written".to_owned()));
        }
        Ok(Answer {
            len: len as u64,
            bytes: kept.into(),
            etag: reply.header("etag").unwrap_or_default().to_owned(),
        })
    }
}
