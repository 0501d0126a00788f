//! Vault's transit engine as the keeper of a key file's passphrase
//! (<https://developer.hashicorp.com/vault/api-docs/secret/transit>).
//!
//! The passphrase is 32 random bytes. Vault encrypts them, and the file keeps the result in a line
//! `vault URL MOUNT/KEY CIPHERTEXT`. So Vault never sees a key of the store, and is needed only to start a node.

use super::keeper::{Keeper, Secret};
use crate::endpoint::Endpoint;
use anyhow::{Context, bail, ensure};
use ashlar_runtime::{Rng, rng::RealRng};
use async_trait::async_trait;
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{Response, StatusCode, Uri, header::LOCATION};

use serde_json::{Value, json};
use std::{io, path::PathBuf, time::Duration};
use zeroize::Zeroizing;

const ANSWER_LIMIT: Duration = Duration::from_secs(10);

/// A key of a transit engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransitKey {
    pub url: String,
    /// `MOUNT/KEY`, after a namespace if there is one.
    pub path: String,
}

impl TransitKey {
    /// Makes the namespace a part of the path, so that the key file records it. `path` may already begin with it.
    pub fn in_namespace(url: String, namespace: &str, path: &str) -> Self {
        let (prefix, path) = (format!("{}/", namespace.trim().trim_matches('/')), path.trim_matches('/'));
        let is_complete = matches!(&*prefix, "/" | "root/")
            || path.strip_prefix(&prefix).is_some_and(|rest| rest.contains('/'));
        Self { url, path: if is_complete { path.to_owned() } else { prefix + path } }
    }
}

pub struct Vault {
    pub key: TransitKey,
    /// `None` if a Vault agent adds the token.
    pub token: Option<Zeroizing<String>>,
    /// `None`: the certificates of the system.
    pub ca_file: Option<PathBuf>,
    pub outbound: ashlar_outbound::Outbound,
}

/// The Vault key that a file names, and the encrypted passphrase.
pub(super) fn receipt(file: &str) -> Option<(TransitKey, &str)> {
    file.lines().find_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["vault", url, path, ciphertext] => {
            Some((TransitKey { url: url.into(), path: path.into() }, ciphertext))
        }
        _ => None,
    })
}

/// The scheme and host of a standby's redirect.
fn active_server(standby: &str, location: &str) -> anyhow::Result<String> {
    let uri: Uri = location.parse().unwrap_or_default();
    let Some((scheme, host)) = uri.scheme_str().zip(uri.authority()) else {
        bail!("Vault at {standby} redirects to {location:?}, which is not a URL; check its `api_addr`");
    };
    ensure!(
        scheme == "https" || standby.starts_with("http:"),
        "Vault at {standby} redirects to {host} without TLS; check its `api_addr`"
    );
    Ok(format!("{scheme}://{host}"))
}

impl Vault {
    async fn post(
        &self,
        url: &str,
        target: &str,
        document: &Value,
    ) -> anyhow::Result<(Endpoint, Response<Bytes>)> {
        let endpoint = Endpoint::new(
            &self.outbound,
            url,
            self.ca_file.as_deref(),
            "`vault.ca_file` (VAULT_CACERT for commands)",
        )?;
        let mut request = endpoint.post_json(target).header("x-vault-request", "true");
        if let Some(token) = &self.token {
            request = request.header("x-vault-token", token.trim().as_bytes());
        }
        let request = request
            .body(Bytes::from(document.to_string()))
            .context("the Vault token or key name contains invalid characters")?;
        let response = endpoint.ask(request, ANSWER_LIMIT).await?;
        Ok((endpoint, response))
    }

    /// Returns one field of the response's data.
    async fn ask(&self, operation: &str, document: Value, field: &str) -> anyhow::Result<Zeroizing<String>> {
        let TransitKey { url, path } = &self.key;
        let (mount, name) = path.trim_matches('/').rsplit_once('/').with_context(|| {
            format!("`{path}` is not a Vault key path: write MOUNT/KEY, for example transit/ashlar")
        })?;
        let target = format!("/v1/{mount}/{operation}/{name}");
        let (mut endpoint, mut response) = self.post(url, &target, &document).await?;
        // A standby that does not forward requests redirects to the active server.
        if response.status() == StatusCode::TEMPORARY_REDIRECT {
            let location = response.headers().get(LOCATION).and_then(|value| value.to_str().ok());
            let active = active_server(&endpoint.to_string(), location.unwrap_or_default())?;
            (endpoint, response) = self.post(&active, &target, &document).await?;
        }
        let mut answer: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        let value = answer.pointer_mut(&format!("/data/{field}")).map(Value::take);
        if let Some(Value::String(value)) = value.filter(|_| response.status().is_success()) {
            return Ok(Zeroizing::new(value));
        }
        let errors = answer["errors"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let errors = errors.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ");
        let hint = if self.token.is_none() {
            " (no token was sent: see `vault.token_file`, or VAULT_TOKEN for commands)"
        } else {
            ""
        };
        bail!(
            "Vault at {endpoint} answered {mount}/{operation}/{name} with {}: {errors}{hint}",
            response.status()
        )
    }

    async fn decrypt(&self, ciphertext: &str) -> anyhow::Result<Secret> {
        let passphrase = self.ask("decrypt", json!({ "ciphertext": ciphertext }), "plaintext").await?;
        Ok(Secret {
            passphrase,
            receipt: Some(format!("vault {} {} {ciphertext}", self.key.url.trim(), self.key.path)),
        })
    }

    async fn generate(&self) -> anyhow::Result<Secret> {
        let mut random = Zeroizing::new([0; 32]);
        RealRng.fill(&mut *random);
        let passphrase = Zeroizing::new(STANDARD.encode(random.as_slice()));
        let ciphertext =
            self.ask("encrypt", json!({ "plaintext": passphrase.as_str() }), "ciphertext").await?;
        // Test decryption before the only readable copy of the keys is replaced.
        let secret = self.decrypt(&ciphertext).await?;
        ensure!(
            secret.passphrase == passphrase,
            "Vault did not decrypt the passphrase to its original value"
        );
        Ok(secret)
    }
}

#[async_trait]
impl Keeper for Vault {
    async fn recall(&self, file: &str) -> io::Result<Secret> {
        let (_, ciphertext) = receipt(file).ok_or(io::ErrorKind::InvalidData)?;
        self.decrypt(ciphertext).await.map_err(io::Error::other)
    }

    async fn choose(&self) -> io::Result<Secret> {
        self.generate().await.map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_keeps_tls() {
        let active = |location| active_server("https://v1:8200", location).map_err(|error| error.to_string());
        assert_eq!(active("https://v2:8200/v1/transit/decrypt/k").unwrap(), "https://v2:8200");
        assert!(active("http://127.0.0.1:8200/v1").unwrap_err().contains("without TLS"));
        assert!(active("").unwrap_err().contains("api_addr"));
    }

    #[test]
    fn a_namespace_is_put_before_the_path_once() {
        let path = |namespace, path| TransitKey::in_namespace(String::new(), namespace, path).path;
        assert_eq!(path("", "transit/k"), "transit/k");
        assert_eq!(path("root", "transit/k"), "transit/k");
        assert_eq!(path("/org/team/", "transit/k"), "org/team/transit/k");
        assert_eq!(path("team", "team/transit/k"), "team/transit/k");
        assert_eq!(path("team", "team/k"), "team/team/k", "a mount with the name of its namespace");
    }
}
