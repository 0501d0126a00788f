//! Administration from any machine: signed requests to `/-/admin/METHOD` at the S3 address of a node.

use super::{Refused, Scheme, Url, keys, not_running};
use anyhow::{anyhow, bail};
use ashlar_member::endpoint::{self, Endpoint};
use ashlar_outbound::Outbound;
use ashlar_runtime::{Clock, Env, RealClock};
use ashlar_s3api::auth::sign::{SigV4Signer, SignedPayload};
use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use http::StatusCode;
use serde::Deserialize;
use serde_json::Value;
use std::{ffi::OsString, fmt, io, path::Path, time::Duration};

/// Ashlar accepts any region; this is the usual default of clients.
const REGION: &str = "us-east-1";
/// Long enough for the slowest call, `cluster bootstrap`.
const ANSWER_LIMIT: Duration = Duration::from_secs(120);
const BUNDLE_VARIABLE: &str = "AWS_CA_BUNDLE";

pub(in crate::cli) struct Remote {
    url: Url,
    endpoint: Box<Endpoint>,
    signer: SigV4Signer,
}

/// The body of an error response.
#[derive(Deserialize)]
struct Refusal {
    code: String,
    message: String,
}

impl fmt::Display for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.endpoint.fmt(f)
    }
}

impl Remote {
    pub(super) fn new(url: &str, variable: &dyn Fn(&str) -> Option<OsString>) -> anyhow::Result<Self> {
        let url = Url::complete(url);
        let endpoint = Endpoint::new(
            &Outbound::direct(&Env::real()),
            &url.text,
            variable(BUNDLE_VARIABLE).as_deref().map(Path::new),
            BUNDLE_VARIABLE,
        )?;
        let keys = keys::find(variable)?;
        Ok(Self {
            url,
            endpoint: Box::new(endpoint),
            signer: SigV4Signer::new(keys.access_key, keys.secret_key, REGION).with_token(keys.token),
        })
    }

    /// Returns the reply in JSON.
    pub(super) fn call<'a>(
        &'a self,
        method: &'a str,
        request: &'a Value,
    ) -> LocalBoxFuture<'a, anyhow::Result<Bytes>> {
        Box::pin(self.post(method, request))
    }

    async fn post(&self, method: &str, request: &Value) -> anyhow::Result<Bytes> {
        let document = Bytes::from(serde_json::to_vec(request)?);
        let payload = SignedPayload::of(&document);
        let mut request = self.endpoint.post_json(&format!("/-/admin/{method}")).body(document)?;
        self.signer.sign(&mut request, RealClock::new().wall(), &payload)?;
        let response = self.endpoint.ask(request, ANSWER_LIMIT).await;
        let (head, body) = response.map_err(|error| self.unreachable(&error))?.into_parts();
        if head.status == StatusCode::OK {
            return Ok(body);
        }
        match serde_json::from_slice(&body) {
            Ok(Refusal { code, message }) => Err(Refused { code, message }.into()),
            // Older builds and other stores read the path as a bucket name.
            Err(_) => bail!(
                "{self} answered {} to an admin request: it is not an Ashlar node, or its build cannot be \
                 administered over the S3 port{}",
                head.status,
                self.scheme_advice()
            ),
        }
    }

    fn unreachable(&self, error: &anyhow::Error) -> anyhow::Error {
        if error.downcast_ref::<io::Error>().is_some_and(|io| io.kind() == io::ErrorKind::ConnectionRefused) {
            return not_running(&format!("{self} refuses connections"));
        }
        anyhow!("{error:#}{}", self.scheme_advice())
    }

    /// What to type if the assumed scheme was the wrong one. Empty if the user gave a scheme.
    fn scheme_advice(&self) -> String {
        match self.url.assumed {
            None => String::new(),
            Some(Scheme::Http) => {
                format!(". If the node serves TLS, use --endpoint {}", self.url.alternative())
            }
            Some(Scheme::Https) => {
                ". Admin commands need TLS to reach another machine. If the node does not \
                                    serve TLS, run the command on the node, without --endpoint"
                    .to_owned()
            }
        }
    }
}

/// Trusts the certificates in `AWS_CA_BUNDLE`, or else the system's.
pub(in crate::cli) fn trust(
    variable: &dyn Fn(&str) -> Option<OsString>,
) -> anyhow::Result<ashlar_outbound::Trust> {
    endpoint::trust(variable(BUNDLE_VARIABLE).as_deref().map(Path::new), BUNDLE_VARIABLE)
}
