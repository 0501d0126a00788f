//! The cluster's certificate authority, node keys and their certificates. All keys are Ed25519: 32 random
//! bytes, drawn from the environment's generator like all randomness.

use super::{BACKDATED, TlsError};
use ashlar_rpc::{Fingerprint, cluster_name, node_name};
use ashlar_runtime::Rng;
use ashlar_types::{ClusterId, NodeId, Timestamp};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ED25519, PublicKeyData, SignatureAlgorithm, SigningKey,
};
use ring::hmac;
use std::{fmt, time::Duration};
use time::OffsetDateTime;

/// Outlasts any machine, so that no operator is forced to replace the authority.
const AUTHORITY_LIFE: Duration = Duration::from_secs(30 * 365 * 24 * 3600);
/// Ends the name of an authority that replaces another. Being in the certificate, the mark survives every restore.
const REPLACEMENT: &str = " (replacement)";
/// What precedes the 32 bytes of a private key in PKCS #8 (RFC 8410, section 7).
const PKCS8_HEAD: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];
/// The DER header of a certificate's signature: algorithm and length. Its 64 bytes follow, and end the certificate.
const SIGNATURE_HEAD: [u8; 10] = [0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 3, 0x41, 0];

/// A private key; never shown.
#[derive(Clone, PartialEq, Eq)]
pub struct NodeKey {
    seed: [u8; 32],
    public: [u8; 32],
}

impl NodeKey {
    pub fn generate(rng: &dyn Rng) -> Result<Self, TlsError> {
        let mut seed = [0; 32];
        rng.fill(&mut seed);
        Self::from_seed(seed)
    }

    pub fn from_seed(seed: [u8; 32]) -> Result<Self, TlsError> {
        let pair = pair(&seed)?;
        let public = pair.der_bytes().try_into().expect("a public key of Ed25519 has 32 bytes");
        Ok(Self { seed, public })
    }

    pub fn seed(&self) -> &[u8; 32] {
        &self.seed
    }

    pub fn public(&self) -> &[u8; 32] {
        &self.public
    }

    pub fn pkcs8(&self) -> Vec<u8> {
        pkcs8(&self.seed)
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeKey").finish_non_exhaustive()
    }
}

fn pkcs8(seed: &[u8; 32]) -> Vec<u8> {
    [&PKCS8_HEAD[..], &seed[..]].concat()
}

fn pair(seed: &[u8; 32]) -> Result<KeyPair, rcgen::Error> {
    KeyPair::from_pkcs8_der_and_sign_algo(&pkcs8(seed).into(), &PKCS_ED25519)
}

/// A certificate with its validity times, so that it need not be parsed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issued {
    /// DER.
    pub certificate: Vec<u8>,
    pub at: Timestamp,
    pub expires: Timestamp,
}

/// Issues the node certificates of one cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authority {
    cluster: ClusterId,
    key: NodeKey,
    certificate: Vec<u8>,
}

impl Authority {
    /// The first authority of a cluster.
    pub fn make(rng: &dyn Rng, cluster: ClusterId, now: Timestamp) -> Result<Self, TlsError> {
        Self::generate(rng, cluster, now, "")
    }

    pub fn make_replacement(rng: &dyn Rng, cluster: ClusterId, now: Timestamp) -> Result<Self, TlsError> {
        Self::generate(rng, cluster, now, REPLACEMENT)
    }

    fn generate(rng: &dyn Rng, cluster: ClusterId, now: Timestamp, mark: &str) -> Result<Self, TlsError> {
        let key = NodeKey::generate(rng)?;
        let mut params = params(cluster, mark);
        params.not_before = time(now, -backdated());
        params.not_after =
            time(now, time::Duration::try_from(AUTHORITY_LIFE).expect("30 years are in range"));
        let certificate = params.self_signed(&pair(&key.seed)?)?.der().to_vec();
        Ok(Self { cluster, key, certificate })
    }

    /// As it was stored or received.
    pub fn restore(cluster: ClusterId, key: NodeKey, certificate: Vec<u8>) -> Self {
        Self { cluster, key, certificate }
    }

    pub fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    pub fn key(&self) -> &NodeKey {
        &self.key
    }

    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.certificate)
    }

    pub fn is_replacement(&self) -> bool {
        self.certificate.windows(REPLACEMENT.len()).any(|bytes| bytes == REPLACEMENT.as_bytes())
    }

    /// A key that only the holders of this authority's key have. It differs for each purpose.
    pub(super) fn derive(&self, purpose: &str) -> hmac::Key {
        let derived = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.key.seed), purpose.as_bytes());
        hmac::Key::new(hmac::HMAC_SHA256, derived.as_ref())
    }

    /// The form in which a token's secret is stored. After a replacement it depends on the key, which voids all earlier
    /// tokens, and those that a holder of the old key has written to group 0.
    pub fn token_hash(&self, secret: &str) -> [u8; 32] {
        if !self.is_replacement() {
            return ashlar_hashing::sha256(secret.as_bytes());
        }
        let tag = hmac::sign(&self.derive("token"), secret.as_bytes());
        tag.as_ref().try_into().expect("HMAC-SHA-256 has 32 bytes")
    }

    /// Whether this authority signed the certificate for this key. Ed25519 signatures are deterministic, so signing
    /// it again must give the same bytes.
    pub(super) fn has_issued(&self, certificate: &[u8], key: &NodeKey) -> bool {
        let check = || {
            let (rest, signature) = certificate.split_last_chunk::<64>()?;
            let ([0x30, 0x82, high, low], signed) =
                rest.strip_suffix(&SIGNATURE_HEAD)?.split_first_chunk()?
            else {
                return None;
            };
            let is_whole = usize::from(u16::from_be_bytes([*high, *low])) + 4 == certificate.len();
            let has_key = signed.windows(key.public.len()).any(|bytes| bytes == key.public);
            Some(is_whole && has_key && pair(&self.key.seed).ok()?.sign(signed).ok()? == signature)
        };
        check() == Some(true)
    }

    /// A certificate for the holder of a key.
    pub fn issue(
        &self,
        node: NodeId,
        public_key: &[u8; 32],
        now: Timestamp,
        life: Duration,
    ) -> Result<Issued, TlsError> {
        let names = vec![cluster_name(self.cluster), node_name(self.cluster, node)];
        let mut params = CertificateParams::new(names)?;
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, format!("Ashlar node {node}"));
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        params.not_before = time(now, -backdated());
        let lives = time::Duration::try_from(life).map_err(|_| rcgen::Error::Time)?;
        params.not_after = time(now, lives);
        let mark = if self.is_replacement() { REPLACEMENT } else { "" };
        let issuer = Issuer::new(self::params(self.cluster, mark), pair(&self.key.seed)?);
        let certificate = params.signed_by(&PublicKey(*public_key), &issuer)?.der().to_vec();
        let expires = Timestamp(now.0.saturating_add(u64::try_from(life.as_millis()).unwrap_or(u64::MAX)));
        Ok(Issued { certificate, at: now, expires })
    }
}

/// The authority's parameters, which node certificates repeat as their issuer.
fn params(cluster: ClusterId, mark: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, format!("Ashlar cluster {cluster}{mark}"));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

fn backdated() -> time::Duration {
    time::Duration::try_from(BACKDATED).expect("a day is in range")
}

/// Certificate times have a resolution of one second.
fn time(now: Timestamp, shift: time::Duration) -> OffsetDateTime {
    let seconds = i64::try_from(now.0 / 1000).unwrap_or(i64::MAX);
    let now = OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    now.saturating_add(shift)
}

/// The public key of a requesting node. The TLS handshake later proves that it holds the private key.
struct PublicKey([u8; 32]);

impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ED25519
    }
}
