//! Mutual TLS between nodes: which certificates are accepted, and what they say about their holders.
//!
//! Every cluster has its own certificate authority (CA), which issues each node a certificate that names the
//! cluster and the node. A node accepts connections from holders of such a certificate, and from callers
//! without one, which reach only open services. A joining node has no certificate yet and identifies the CA
//! by its fingerprint.
//!
//! This module owns no files and issues no certificates: their owner calls
//! [`RpcIdentity::install`](crate::RpcIdentity::install), and again after each renewal. New connections use
//! the latest installed; open ones stay, unless their CA is no longer trusted. During a CA replacement, a
//! node trusts both CAs and presents a certificate from each for one key. TLS 1.3 only, without resumption:
//! connections are long-lived, and each one authenticates the caller again.

mod batched;
mod lease;
pub(crate) mod stream;
mod verify;

use ashlar_runtime::{
    Clock,
    sync::{self, RwLock},
};
use ashlar_types::{ClusterId, NodeId};
use rustls::{
    CipherSuite, ClientConfig, RootCertStore, ServerConfig,
    client::Resumption,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName, UnixTime},
    server::WebPkiClientVerifier,
    time_provider::TimeProvider,
};
use sha2::{Digest, Sha256};
use std::{fmt, sync::Arc, time::Duration};

/// Ends all names in certificates; `.internal` is reserved for such use.
const SUFFIX: &str = "ashlar.internal";
/// What a node that joins asks for: it does not know the cluster's name.
const JOIN_NAME: &str = "join.ashlar.internal";
/// The protocols inside: HTTP/2, and that of payload connections.
const ALPN: &[u8] = b"h2";
const PAYLOAD_ALPN: &[u8] = b"ashlar-payload/1";

/// A name that the certificates of all nodes of a cluster have: what a caller asks for.
pub fn cluster_name(cluster: ClusterId) -> String {
    format!("nodes.{cluster}.{SUFFIX}")
}

/// The name that one node's certificate has besides.
pub fn node_name(cluster: ClusterId, node: NodeId) -> String {
    format!("n{node}.{cluster}.{SUFFIX}")
}

/// SHA-256 of an authority's certificate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint(pub [u8; 32]);

impl Fingerprint {
    pub fn of(authority: &[u8]) -> Self {
        Self(Sha256::digest(authority).into())
    }
}

/// 64 hexadecimal digits.
impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Fingerprint({self})")
    }
}

/// What a node proves itself with. All DER.
#[derive(Clone)]
pub struct Credentials {
    /// Certificate of the cluster's authority.
    pub authority: Vec<u8>,
    /// Certificate of this node.
    pub certificate: Vec<u8>,
    /// Its private key, PKCS #8.
    pub key: Vec<u8>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("authority", &Fingerprint::of(&self.authority))
            .finish_non_exhaustive()
    }
}

#[derive(Debug, thiserror::Error)]
pub enum CredentialError {
    #[error("the node has no identity yet")]
    Unformed,
    #[error("this node does not use TLS for RPC")]
    Plain,
    #[error("the certificate is for {found:?}, not for node {node} of cluster {cluster}")]
    OtherNode { found: Option<(ClusterId, NodeId)>, cluster: ClusterId, node: NodeId },
    #[error("the certificate or its key is invalid")]
    Unusable(#[from] rustls::Error),
    #[error("the CA certificate is invalid")]
    Authority(#[from] rustls::server::VerifierBuilderError),
}

/// What a caller has proven.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Proven {
    /// Nothing can be proven on a plain connection: callers are what they say.
    Plain,
    NoCertificate,
    Node(ClusterId, NodeId),
}

/// The certificates in use; shared by all connections of a node.
#[derive(Debug)]
pub(crate) struct Tls {
    clock: Arc<dyn Clock>,
    provider: Arc<CryptoProvider>,
    configs: RwLock<Configs>,
    leases: lease::Leases,
}

#[derive(Clone, Debug, Default)]
struct Configs {
    client: Option<(Arc<ClientConfig>, ServerName<'static>)>,
    server: Option<Arc<ServerConfig>>,
    /// The trusted CAs, the newest first.
    authorities: Vec<Fingerprint>,
    /// The newest one alone, while there are two.
    newest: Option<Arc<RootCertStore>>,
}

impl Tls {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            provider: Arc::new(provider()),
            configs: RwLock::default(),
            leases: lease::Leases::default(),
        }
    }

    /// Trusts the authority with this fingerprint, and has no certificate.
    pub(crate) fn pinned(clock: Arc<dyn Clock>, pin: Fingerprint) -> Self {
        let tls = Self::new(clock);
        let verifier = verify::Servers::pinned(pin, &tls.provider);
        let config = tls.client_builder(verifier).with_no_client_auth();
        let name = ServerName::try_from(JOIN_NAME).expect("the name is well-formed");
        let configs = Configs { client: Some((Arc::new(finish(config)), name)), ..Configs::default() };
        *sync::write(&tls.configs) = configs;
        tls
    }

    pub(crate) fn install(
        &self,
        cluster: ClusterId,
        node: NodeId,
        credentials: &Credentials,
        previous: Option<&Credentials>,
    ) -> Result<(), CredentialError> {
        let authority = CertificateDer::from(credentials.authority.clone());
        let mut chain = Vec::new();
        for issued in previous.into_iter().chain([credentials]) {
            let certificate = CertificateDer::from(issued.certificate.clone());
            let found = verify::holder(&certificate);
            if found != Some((cluster, node)) {
                return Err(CredentialError::OtherNode { found, cluster, node });
            }
            chain.push(certificate);
        }
        // The authority goes along for those that know it by its fingerprint only.
        chain.push(authority.clone());
        let key = || PrivateKeyDer::from(PrivatePkcs8KeyDer::from(credentials.key.clone()));
        let (mut roots, mut newest) = (RootCertStore::empty(), None);
        let mut authorities = vec![Fingerprint::of(&authority)];
        roots.add(authority)?;
        if let Some(previous) = previous {
            newest = Some(Arc::new(roots.clone()));
            authorities.push(Fingerprint::of(&previous.authority));
            roots.add(CertificateDer::from(previous.authority.clone()))?;
        }
        let roots = Arc::new(roots);

        let servers = verify::Servers::of(cluster, Arc::clone(&roots), &self.provider)?;
        let client = self.client_builder(servers).with_client_auth_cert(chain.clone(), key())?;
        let clients = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&self.provider))
            .allow_unauthenticated()
            .build()?;
        let mut server = ServerConfig::builder_with_details(Arc::clone(&self.provider), self.time())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_client_cert_verifier(Arc::new(verify::Clients::new(cluster, clients)))
            .with_single_cert(chain, key())?;
        server.alpn_protocols = vec![ALPN.to_vec(), PAYLOAD_ALPN.to_vec()];
        server.send_tls13_tickets = 0;

        let name = ServerName::try_from(cluster_name(cluster)).expect("ids are well-formed in names");
        let (client, server) = (Some((Arc::new(finish(client)), name)), Some(Arc::new(server)));
        let configs = Configs { client, server, authorities: authorities.clone(), newest };
        let before = std::mem::replace(&mut *sync::write(&self.configs), configs);
        if before.authorities.iter().any(|authority| !authorities.contains(authority)) {
            self.leases.keep_only(&authorities);
        }
        Ok(())
    }

    /// Records the CA on which a connection depends, after a handshake with `configs`.
    fn settle(&self, lease: &lease::Lease, configs: &Configs, connection: &rustls::CommonState) {
        let Some(chain) = connection.peer_certificates() else { return };
        let now = unix_time(&*self.clock);
        let is_newest = |roots: &Arc<RootCertStore>| {
            verify::is_issued_by(roots, chain, now, &self.provider.signature_verification_algorithms)
        };
        let authority = if configs.newest.as_ref().is_some_and(is_newest) {
            configs.authorities.first()
        } else {
            configs.authorities.last()
        };
        if let Some(authority) = authority {
            lease.authority.get_or_init(|| *authority);
        }
    }

    fn client_builder(
        &self,
        verifier: verify::Servers,
    ) -> rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert> {
        ClientConfig::builder_with_details(Arc::clone(&self.provider), self.time())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("the provider has suites of TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
    }

    fn time(&self) -> Arc<dyn TimeProvider> {
        Arc::new(Wall(Arc::clone(&self.clock)))
    }

    fn configs(&self) -> Configs {
        sync::read(&self.configs).clone()
    }
}

fn finish(mut config: ClientConfig) -> ClientConfig {
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.resumption = Resumption::disabled();
    config
}

/// AES-128 comes first, because it is a tenth faster than AES-256.
fn provider() -> CryptoProvider {
    let mut provider = ashlar_ciphers::provider();
    provider.cipher_suites.sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    provider
}

/// Certificates are held against this node's wall clock.
#[derive(Debug)]
struct Wall(Arc<dyn Clock>);

impl TimeProvider for Wall {
    fn current_time(&self) -> Option<UnixTime> {
        Some(unix_time(&*self.0))
    }
}

fn unix_time(clock: &dyn Clock) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_millis(clock.wall().0))
}
