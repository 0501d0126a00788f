//! Administration from any machine: signed requests to `/-/admin/METHOD` at the S3 address of a node.

use super::{Refused, keys};
use anyhow::{Context, bail};
use ashlar_member::http_client::{self, Endpoint};
use ashlar_proto::admin::Call;
use ashlar_runtime::{Clock, RealClock};
use ashlar_s3api::auth::sign::{SigV4Signer, SignedPayload};
use bytes::Bytes;
use http::StatusCode;
use http_body_util::Full;
use rustls::ClientConfig;
use serde::Deserialize;
use std::{ffi::OsString, fmt, path::Path, time::Duration};

/// Ashlar takes any region; this is the one that clients name who know none.
const REGION: &str = "us-east-1";
/// To settle a new cluster takes longest.
const ANSWER_LIMIT: Duration = Duration::from_secs(120);
const BUNDLE_VARIABLE: &str = "AWS_CA_BUNDLE";

pub(in crate::cli) struct Remote {
    endpoint: Endpoint,
    signer: SigV4Signer,
}

/// What a node says besides an answer.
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
        let endpoint =
            Endpoint::new(url, variable(BUNDLE_VARIABLE).as_deref().map(Path::new), BUNDLE_VARIABLE)?;
        let keys = keys::find(variable)?;
        Ok(Self { endpoint, signer: SigV4Signer::new(keys.access_key, keys.secret_key, REGION) })
    }

    pub(super) async fn call<C: Call>(&self, request: C) -> anyhow::Result<C::Reply> {
        let document = Bytes::from(serde_json::to_vec(&request)?);
        let payload = SignedPayload::of(&document);
        let mut request =
            self.endpoint.post_json(&format!("/-/admin/{}", C::METHOD)).body(Full::new(document))?;
        self.signer.sign(&mut request, RealClock::new().wall(), &payload)?;
        let (head, body) = self.endpoint.ask(request, ANSWER_LIMIT).await?.into_parts();
        if head.status == StatusCode::OK {
            return serde_json::from_slice(&body).context("the answer is none of an Ashlar node");
        }
        match serde_json::from_slice(&body) {
            Ok(Refusal { code, message }) => Err(Refused { code, message }.into()),
            // Older builds take the path for that of a bucket, and so do other stores.
            Err(_) => bail!(
                "{self} answers {}, as a store that cannot be administered over its S3 port: is it an Ashlar node, and of \
                 a build that can?",
                head.status
            ),
        }
    }
}

/// The certificates of the bundle that other S3 tools are given, else those of the system.
pub(in crate::cli) fn trust(variable: &dyn Fn(&str) -> Option<OsString>) -> anyhow::Result<ClientConfig> {
    http_client::trust(variable(BUNDLE_VARIABLE).as_deref().map(Path::new), BUNDLE_VARIABLE)
}
