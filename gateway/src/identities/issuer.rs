//! Requests to an OpenID Connect provider: its discovery document, its keys and its token endpoint.

use super::provider::{TIME_MAX, key_set};
use anyhow::Context;
use ashlar_outbound::{Error, Outbound, Trust};
use ashlar_proto::admin as wire;
use bytes::Bytes;
use http::{Request, Response, StatusCode, header, request::Builder};
use serde_json::Value;

pub(super) const JSON: &str = "application/json";
/// The media types of a key set. Kubernetes serves only the first, and some providers only the second.
const KEY_SET: &str = "application/jwk-set+json, application/json";
const ANSWER_LEN_MAX: usize = 1 << 20;

pub(super) struct Issuer<'a> {
    pub(super) oidc: &'a wire::OidcProvider,
    pub(super) ca: &'a str,
    pub(super) outbound: &'a Outbound,
}

pub(super) fn is_same_issuer(one: &str, other: &str) -> bool {
    one.trim_end_matches('/') == other.trim_end_matches('/')
}

impl Issuer<'_> {
    #[ashlar_runtime::boxed]
    pub(super) async fn send(&self, request: Builder, body: Bytes) -> anyhow::Result<Response<Bytes>> {
        let request = request.body(body)?;
        let (url, http) = (request.uri().clone(), self.outbound.http(Trust::parse(self.ca)?));
        http.fetch(request, TIME_MAX, ANSWER_LEN_MAX).await.map_err(|error| {
            let hint =
                if matches!(error, Error::Untrusted) { "; give it or its CA with --ca-file" } else { "" };
            anyhow::anyhow!("{url}: {error}{hint}")
        })
    }

    async fn get(&self, url: &str, accept: &str) -> anyhow::Result<Bytes> {
        let response = self.send(Request::get(url).header(header::ACCEPT, accept), Bytes::new()).await?;
        let status = response.status();
        anyhow::ensure!(
            ![StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&status),
            "{url} answered {status}: let the nodes read it, or give the keys with --keys-file"
        );
        anyhow::ensure!(status.is_success(), "{url} answered {status}");
        Ok(response.into_body())
    }

    /// A URL from the provider's discovery document.
    pub(super) async fn discover(&self, name: &str) -> anyhow::Result<String> {
        let issuer = &self.oidc.issuer;
        let at = match &*self.oidc.discovery_url {
            "" => format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/')),
            url => url.to_owned(),
        };
        let document: Value = serde_json::from_slice(&self.get(&at, JSON).await?)
            .with_context(|| format!("{at} is not JSON"))?;
        let own = document["issuer"].as_str().with_context(|| format!("{at} is not a discovery document"))?;
        // AD FS has a second issuer for access tokens. Keycloak without a fixed host name uses that of the request.
        anyhow::ensure!(
            is_same_issuer(own, issuer)
                || document["access_token_issuer"].as_str().is_some_and(|own| is_same_issuer(own, issuer))
                || at.split_once("/.well-known/").is_some_and(|(base, _)| is_same_issuer(own, base)),
            "it calls itself `{own:.200}`: configure that as the issuer, with --discovery-url {at}"
        );
        let url = document[name].as_str().with_context(|| format!("its discovery document has no {name}"))?;
        anyhow::ensure!(
            url.starts_with("https://") || at.starts_with("http://"),
            "its {name} does not use https"
        );
        Ok(url.to_owned())
    }

    pub(super) async fn keys(&self) -> anyhow::Result<Vec<Value>> {
        let fetch = async |url: String| {
            key_set(&self.get(&url, KEY_SET).await?).with_context(|| format!("{url} has no keys"))
        };
        if !self.oidc.keys.is_empty() {
            key_set(self.oidc.keys.as_bytes()).context("its key file has no keys")
        } else if !self.oidc.keys_url.is_empty() {
            fetch(self.oidc.keys_url.clone()).await
        } else {
            fetch(self.discover("jwks_uri").await?)
                .await
                .context("cannot read its jwks_uri, which --keys-url can replace")
        }
    }
}
