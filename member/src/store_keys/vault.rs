//! Vault's transit engine as the keeper of a key file's passphrase
//! (<https://developer.hashicorp.com/vault/api-docs/secret/transit>).
//!
//! The passphrase is 32 random bytes. Vault encrypts them, and the file keeps the result in a line
//! `vault URL MOUNT/KEY CIPHERTEXT`. So Vault never sees a key of the store, and is asked once for each start
//! of a node.

use super::keeper::{Keeper, Secret};
use crate::http_client::Endpoint;
use anyhow::{Context, bail, ensure};
use ashlar_runtime::{Rng, rng::RealRng};
use async_trait::async_trait;
use base64::{Engine, engine::general_purpose::STANDARD};
use http_body_util::Full;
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

pub struct Vault {
    pub key: TransitKey,
    /// `None` if a Vault agent adds the token.
    pub token: Option<Zeroizing<String>>,
    /// `None`: the certificates of the system.
    pub ca_file: Option<PathBuf>,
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

impl Vault {
    /// Returns one field of the response's data.
    async fn ask(&self, operation: &str, document: Value, field: &str) -> anyhow::Result<Zeroizing<String>> {
        let TransitKey { url, path } = &self.key;
        let (mount, name) = path.trim_matches('/').rsplit_once('/').with_context(|| {
            format!("`{path}` is not a Vault key path: write MOUNT/KEY, for example transit/ashlar")
        })?;
        let endpoint =
            Endpoint::new(url, self.ca_file.as_deref(), "`vault.ca_file` (VAULT_CACERT for commands)")?;
        let mut request =
            endpoint.post_json(&format!("/v1/{mount}/{operation}/{name}")).header("x-vault-request", "true");
        if let Some(token) = &self.token {
            request = request.header("x-vault-token", token.trim());
        }
        let request = request
            .body(Full::from(document.to_string()))
            .context("the Vault token or key name contains invalid characters")?;
        let response = endpoint.ask(request, ANSWER_LIMIT).await?;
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
