//! The section `outbound` of `node.toml`: a proxy, and client certificates.

use crate::dial::{bare, is_loopback};
use http::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use rustls::{
    SignatureScheme,
    client::ResolvesClientCert,
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    sign::CertifiedKey,
};
use serde::Deserialize;
use std::{
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
};

#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// A proxy for HTTP and HTTPS, as `"http://USER:PASSWORD@HOST:PORT"`; the login is optional. LDAP, Kafka, NATS
    /// and loopback are always direct.
    proxy: Option<String>,
    /// The hosts that are reached directly.
    no_proxy: Hosts,
    /// A server that asks for a certificate gets the first one for its host. Renewed files need no restart.
    client_certificates: Vec<ClientCertificate>,
}

/// Names with their subdomains, addresses and networks, or `*`.
#[derive(Clone, Debug, Default, Deserialize)]
struct Hosts(Vec<String>);

/// A client certificate. Its files are read for each handshake, so a renewal needs no restart.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClientCertificate {
    /// The servers that get it. One that takes certificates as an option would refuse a foreign one.
    hosts: Hosts,
    /// The certificate, as PEM.
    certificate: PathBuf,
    /// Its private key, as PEM.
    key: PathBuf,
}

#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    #[error(
        "write `proxy` as http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, with special characters percent-encoded"
    )]
    Proxy,
    #[error(
        "{0:?} is not a host: write a name such as example.net, an address, a network or *, without a scheme or port"
    )]
    Host(String),
    #[error("cannot use {} for a client certificate: {why}", path.display())]
    File { path: PathBuf, why: String },
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings").field("no_proxy", &self.no_proxy).finish_non_exhaustive()
    }
}

impl Settings {
    /// Checks the values, and reads no file.
    pub fn check(&self) -> Result<(), SettingsError> {
        let is_proxy = |url: Uri| {
            url.scheme_str() == Some("http")
                && url.port().is_some()
                && url.path() == "/"
                && url.query().is_none()
        };
        if self.proxy.as_ref().is_some_and(|url| !url.parse().is_ok_and(is_proxy)) {
            return Err(SettingsError::Proxy);
        }
        self.client_certificates
            .iter()
            .map(|entry| &entry.hosts)
            .chain([&self.no_proxy])
            .try_for_each(Hosts::check)
    }

    /// Checks that each client certificate can be read, and has its key.
    pub fn check_files(&self) -> Result<(), SettingsError> {
        self.client_certificates.iter().try_for_each(|entry| entry.read().map(drop))
    }

    pub(crate) fn proxy_for(&self, url: &Uri) -> Option<Intercept> {
        let (proxy, host) = (self.proxy.as_ref()?, url.host()?);
        if is_loopback(host) || self.no_proxy.contains(host) {
            None
        } else {
            Matcher::builder().all(proxy).build_lossy().intercept(url)
        }
    }

    pub(crate) fn certificate_for(&self, host: &str) -> Option<&ClientCertificate> {
        self.client_certificates.iter().find(|entry| entry.hosts.contains(host))
    }
}

fn network(entry: &str) -> Option<ipnet::IpNet> {
    entry.parse().ok().or_else(|| bare(entry).parse::<std::net::IpAddr>().ok().map(Into::into))
}

fn domain(entry: &str) -> &str {
    entry.trim_start_matches("*.").trim_matches('.')
}

impl Hosts {
    fn check(&self) -> Result<(), SettingsError> {
        let is_name = |name: &str| {
            !name.is_empty()
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
        };
        let wrong =
            self.0.iter().find(|entry| *entry != "*" && network(entry).is_none() && !is_name(domain(entry)));
        wrong.map_or(Ok(()), |entry| Err(SettingsError::Host(entry.clone())))
    }

    fn contains(&self, host: &str) -> bool {
        let dotted = |name: &str| format!(".{}", domain(name).to_ascii_lowercase());
        self.0.iter().any(|entry| match (network(entry), network(host)) {
            _ if entry == "*" => true,
            (Some(network), Some(address)) => network.contains(&address),
            (None, None) => dotted(host).ends_with(&dotted(entry)),
            _ => false,
        })
    }
}

impl ClientCertificate {
    fn read(&self) -> Result<CertifiedKey, SettingsError> {
        let unusable = |path: &Path, why: &dyn fmt::Display| SettingsError::File {
            path: path.to_owned(),
            why: why.to_string(),
        };
        let read = |path: &Path| {
            let bytes = std::fs::read(path).map_err(|error| unusable(path, &error))?;
            Ok(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).to_vec())
        };
        let chain = CertificateDer::pem_slice_iter(&read(&self.certificate)?).collect::<Result<Vec<_>, _>>();
        let chain = chain
            .ok()
            .filter(|chain| !chain.is_empty())
            .ok_or_else(|| unusable(&self.certificate, &"it has no certificate in PEM format"))?;
        let key = PrivateKeyDer::from_pem_slice(&read(&self.key)?)
            .map_err(|_| unusable(&self.key, &"it has no unencrypted key in PEM format"))?;
        let key = ring::sign::any_supported_type(&key).map_err(|error| unusable(&self.key, &error))?;
        let certified = CertifiedKey::new(chain, key);
        // Other errors are about certificates of version 1, which `openssl x509 -req` makes and servers accept.
        if certified.keys_match() == Err(rustls::InconsistentKeys::KeyMismatch.into()) {
            return Err(unusable(&self.key, &"it is the key of another certificate"));
        }
        Ok(certified)
    }
}

impl ResolvesClientCert for ClientCertificate {
    fn resolve(&self, _issuers: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.read()
            .inspect_err(|error| tracing::error!(%error, "connecting without a client certificate"))
            .ok()
            .map(Arc::new)
    }

    fn has_certs(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_match_whole_labels_and_networks() {
        let hosts = Hosts(["*.Example.net", "10.0.0.0/8", "fd00::1"].map(str::to_owned).into());
        for host in ["example.net", "s3.example.NET.", "10.1.2.3", "[fd00::1]"] {
            assert!(hosts.contains(host), "{host}");
        }
        for host in ["badexample.net", "example.net.org", "110.0.0.1", "[fd00::2]"] {
            assert!(!hosts.contains(host), "{host}");
        }
        for entry in ["a,b", "https://a", "a:443", "", "10.0.0.0/33"] {
            assert!(Hosts(vec![entry.into()]).check().is_err(), "{entry}");
        }
    }
}
