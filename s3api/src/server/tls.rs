//! TLS on the S3 port: the certificate presented to new connections.
//!
//! Reads no files: the caller parses a [`ServerCertificate`] from their text and replaces the one in use.
//! Open connections are unaffected; sessions of the previous certificate are not resumed.

use super::read_ahead::ReadAhead;
use ashlar_runtime::{Clock, sync};
use ashlar_types::Timestamp;
use rustls::{
    CertificateError as Rejected, Error, InconsistentKeys, RootCertStore, ServerConfig,
    client::verify_server_cert_signed_by_trust_anchor,
    crypto::CryptoProvider,
    pki_types::{
        CertificateDer, PrivateKeyDer, UnixTime,
        pem::{self, PemObject},
    },
    server::ParsedCertificate,
    time_provider::TimeProvider,
};
use std::{
    fmt,
    sync::{Arc, RwLock},
    time::Duration,
};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

/// rustls takes one record of at most 16 KiB out of what a read gave it; larger reads save system calls. As much waits
/// encrypted to be written.
const BUFFER_LEN: usize = 64 << 10;
/// Of clients that send less at a time.
const SMALL_BUFFER_LEN: usize = 16 << 10;

/// Why a certificate and a key cannot be used; the text says what to do.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    #[error(
        "no certificate found: provide a PEM file with the server's certificate first, followed by its chain"
    )]
    NoCertificate,
    #[error("the certificates are malformed: recreate the PEM file")]
    Damaged(#[source] pem::Error),
    #[error("no private key found: provide a PEM file with an unencrypted key")]
    NoKey(#[source] pem::Error),
    #[error("the key does not match the first certificate: provide files that belong together")]
    Mismatch,
    #[error(
        "unsupported certificate or key: use an RSA key of 2048 bits or more, ECDSA or Ed25519, and X.509 \
         version 3"
    )]
    Unusable(#[source] Error),
}

/// A certificate with its chain and its key, ready for use.
#[derive(Clone)]
pub struct ServerCertificate {
    config: Arc<ServerConfig>,
    expires: Timestamp,
}

impl ServerCertificate {
    /// Of the text of PEM files. That it has expired is no error: some clients do not care.
    pub fn read(chain: &[u8], key: &[u8], clock: &Arc<dyn Clock>) -> Result<Self, CertificateError> {
        let chain: Vec<CertificateDer<'static>> = CertificateDer::pem_slice_iter(chain)
            .collect::<Result<_, _>>()
            .map_err(CertificateError::Damaged)?;
        let first = chain.first().ok_or(CertificateError::NoCertificate)?;
        let provider = Arc::new(ashlar_ciphers::provider());
        let expires = expiry(first, &provider).map_err(CertificateError::Unusable)?;
        let key = PrivateKeyDer::from_pem_slice(key).map_err(CertificateError::NoKey)?;
        let time = Arc::new(Wall(Arc::clone(clock)));
        let mut config = ServerConfig::builder_with_details(provider, time)
            .with_protocol_versions(&[&rustls::version::TLS13, &rustls::version::TLS12])
            .expect("the provider has suites of both versions")
            .with_no_client_auth()
            .with_single_cert(chain, key)
            .map_err(|error| {
                let mismatch = Error::from(InconsistentKeys::KeyMismatch);
                if error == mismatch { CertificateError::Mismatch } else { CertificateError::Unusable(error) }
            })?;
        // HTTP/1.1 is preferred, because large bodies cost both ends much more CPU over HTTP/2.
        config.alpn_protocols = vec![b"http/1.1".to_vec(), b"h2".to_vec()];
        Ok(Self { config: Arc::new(config), expires })
    }

    pub fn expires(&self) -> Timestamp {
        self.expires
    }
}

impl fmt::Debug for ServerCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerCertificate").field("expires", &self.expires).finish_non_exhaustive()
    }
}

/// The library tells the end of a certificate's life only to those who ask at a time after it.
fn expiry(certificate: &CertificateDer<'_>, provider: &CryptoProvider) -> Result<Timestamp, Error> {
    let parsed = ParsedCertificate::try_from(certificate)?;
    let end_of_time = UnixTime::since_unix_epoch(Duration::from_secs(u64::MAX));
    let algorithms = provider.signature_verification_algorithms.all;
    match verify_server_cert_signed_by_trust_anchor(
        &parsed,
        &RootCertStore::empty(),
        &[],
        end_of_time,
        algorithms,
    ) {
        Err(Error::InvalidCertificate(Rejected::ExpiredContext { not_after, .. })) => {
            Ok(Timestamp(not_after.as_secs().saturating_mul(1000)))
        }
        Err(error) => Err(error),
        Ok(()) => Err(Error::General("the certificate never expires".to_owned())),
    }
}

/// The certificate in use; clones share it.
#[derive(Clone, Debug)]
pub struct S3Tls(Arc<RwLock<ServerCertificate>>);

impl S3Tls {
    pub fn new(certificate: ServerCertificate) -> Self {
        Self(Arc::new(RwLock::new(certificate)))
    }

    /// New connections are shown this one from now on.
    pub fn replace(&self, certificate: ServerCertificate) {
        *sync::write(&self.0) = certificate;
    }

    /// The caller sets the deadline.
    pub(super) async fn accept<S>(&self, stream: S) -> std::io::Result<TlsStream<ReadAhead<S>>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let config = Arc::clone(&sync::read(&self.0).config);
        let stream = ReadAhead::new(stream, SMALL_BUFFER_LEN, BUFFER_LEN);
        TlsAcceptor::from(config)
            .accept_with(stream, |connection| connection.set_buffer_limit(Some(BUFFER_LEN)))
            .await
    }
}

/// Session ages are measured with the environment's clock.
#[derive(Debug)]
struct Wall(Arc<dyn Clock>);

impl TimeProvider for Wall {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(Duration::from_millis(self.0.wall().0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::RealClock;
    use base64::{Engine, engine::general_purpose::STANDARD};
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};

    fn pem(label: &str, der: &[u8]) -> String {
        format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(der))
    }

    fn pair() -> (String, String) {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params.not_after = date_time_ymd(2031, 2, 3);
        let certificate = params.self_signed(&key).unwrap();
        (pem("CERTIFICATE", certificate.der()), pem("PRIVATE KEY", &key.serialize_der()))
    }

    fn read(chain: &str, key: &str) -> Result<ServerCertificate, CertificateError> {
        let clock: Arc<dyn Clock> = Arc::new(RealClock::new());
        ServerCertificate::read(chain.as_bytes(), key.as_bytes(), &clock)
    }

    #[test]
    fn a_pair_reports_its_expiry_and_hides_its_key() {
        let (chain, key) = pair();
        let certificate = read(&chain, &key).unwrap();
        let expected = date_time_ymd(2031, 2, 3).unix_timestamp();
        assert_eq!(certificate.expires().0 / 1000, u64::try_from(expected).unwrap());
        assert_eq!(
            format!("{certificate:?}").matches(char::is_alphabetic).count(),
            "ServerCertificateexpiresTimestamp".len()
        );
    }

    #[test]
    fn what_does_not_fit_is_refused_with_its_reason() {
        let ((chain, key), (other, _)) = (pair(), pair());
        assert!(matches!(read(&other, &key), Err(CertificateError::Mismatch)));
        assert!(matches!(read("", &key), Err(CertificateError::NoCertificate)));
        assert!(matches!(read(&key, &key), Err(CertificateError::NoCertificate)));
        assert!(matches!(read(&chain[..chain.len() / 2], &key), Err(CertificateError::Damaged(_))));
        assert!(matches!(read(&chain, &chain), Err(CertificateError::NoKey(_))));
        let encrypted = key.replace("PRIVATE", "ENCRYPTED PRIVATE");
        assert!(matches!(read(&chain, &encrypted), Err(CertificateError::NoKey(_))));
        let garbled = pem("CERTIFICATE", b"no certificate");
        assert!(matches!(read(&garbled, &key), Err(CertificateError::Unusable(_))));
    }
}
