//! The certificates that a server may present: those of a CA, or a server's own certificate from the same file.

use rustls::{
    CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature},
    pki_types::{
        CertificateDer, ServerName, UnixTime,
        pem::{self, PemObject},
    },
    server::ParsedCertificate,
};
use std::sync::{Arc, OnceLock};

#[derive(Debug, thiserror::Error)]
pub enum TrustError {
    #[error("it has no certificate in PEM or DER format")]
    Empty,
    #[error("its PEM format is broken: {0}")]
    Pem(pem::Error),
    #[error("it has an invalid certificate: {0}")]
    Certificate(Error),
}

/// Trusted certificates. The default is those of the system, which are read when they are first needed.
#[derive(Clone, Debug, Default)]
pub struct Trust(pub(crate) Arc<Verifier>);

#[derive(Debug, Default)]
pub(crate) struct Verifier {
    listed: Vec<CertificateDer<'static>>,
    roots: OnceLock<RootCertStore>,
}

impl Trust {
    /// Trusts the certificates of a PEM text, or those of the system if it is empty.
    pub fn parse(pem: &str) -> Result<Self, TrustError> {
        if pem.is_empty() {
            return Ok(Self::default());
        }
        let listed: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes())
            .collect::<Result<_, _>>()
            .map_err(TrustError::Pem)?;
        let mut roots = RootCertStore::empty();
        listed
            .iter()
            .try_for_each(|certificate| roots.add(certificate.clone()))
            .map_err(TrustError::Certificate)?;
        if listed.is_empty() {
            Err(TrustError::Empty)
        } else {
            Ok(Self(Arc::new(Verifier { listed, roots: roots.into() })))
        }
    }

    /// The certificates in DER format. Those of the system are not listed.
    pub fn certificates(&self) -> impl Iterator<Item = &[u8]> {
        self.0.listed.iter().map(AsRef::as_ref)
    }
}

fn algorithms() -> WebPkiSupportedAlgorithms {
    ashlar_ciphers::provider().signature_verification_algorithms
}

fn system_roots() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots
}

/// Checks the dates and the name of a certificate that is trusted as it is. A chain check would refuse the usual
/// self-signed one, which is marked as a CA and may have only a common name.
fn verify_listed(leaf: &CertificateDer<'_>, name: &ServerName<'_>, now: UnixTime) -> Result<(), Error> {
    let (_, certificate) =
        x509_parser::parse_x509_certificate(leaf).map_err(|_| CertificateError::BadEncoding)?;
    let (validity, now) = (certificate.validity(), now.as_secs().cast_signed());
    if now < validity.not_before.timestamp() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > validity.not_after.timestamp() {
        return Err(CertificateError::Expired.into());
    }
    let has_common_name = matches!(certificate.subject_alternative_name(), Ok(None))
        && certificate
            .subject()
            .iter_common_name()
            .any(|common| common.as_str().is_ok_and(|common| common.eq_ignore_ascii_case(&name.to_str())));
    if has_common_name { Ok(()) } else { verify_server_name(&ParsedCertificate::try_from(leaf)?, name) }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.listed.iter().any(|listed| listed == leaf) {
            verify_listed(leaf, name, now)?;
        } else {
            let (leaf, roots) = (ParsedCertificate::try_from(leaf)?, self.roots.get_or_init(system_roots));
            verify_server_cert_signed_by_trust_anchor(&leaf, roots, intermediates, now, algorithms().all)?;
            verify_server_name(&leaf, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signed, &algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signed, &algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}
