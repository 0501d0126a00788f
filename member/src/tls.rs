//! Node certificates: issued when the node forms or joins a cluster, stored in the data directory, and
//! renewed.
//!
//! Every node holds the key of the cluster's certificate authority, so it renews its own certificate, even
//! after a downtime longer than the certificate's lifetime. `docs/decisions/0010-node-to-node-tls.md` gives
//! the reasons. Verification is in `rpc`.

mod authority;
mod file;
mod metrics;
mod replacement;
mod tokens;

pub use authority::{Authority, Issued, NodeKey};
pub use file::{Certificates, Replacement};
pub use replacement::{Claim, Offer, Stage, StepError};
pub(crate) use tokens::Tokens;

use ashlar_rpc::{CredentialError, Credentials, RpcIdentity};
use ashlar_runtime::{
    Env,
    sync::{Mutex, lock},
};
use ashlar_types::{ClusterId, NodeId, Timestamp};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// Lifetime of a node certificate, which bounds the use of a stolen key after its node is secured.
pub const LIFE: Duration = Duration::from_secs(90 * 24 * 3600);
/// How far clocks of nodes may differ for a new certificate to be taken at once.
const BACKDATED: Duration = Duration::from_secs(24 * 3600);
/// Renewal is tried many times a day, so one that has been due this long is failing.
const OVERDUE_AFTER: Duration = Duration::from_secs(24 * 3600);
/// The wall clock may jump, so it is checked periodically.
const CHECK_INTERVAL: Duration = Duration::from_secs(3600);

#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot use {}; check that it exists on a writable file system", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error(
        "{} is missing, but this node belongs to a cluster: restore this file from a backup (never \
         `metadata/`), or empty the node's directories and join it as a new node",
        path.display()
    )]
    Missing { path: PathBuf },
    #[error(
        "{} is damaged: {problem}; restore this file from a backup (never `metadata/`), or empty the \
         node's directories and join it as a new node",
        path.display()
    )]
    Damaged { path: PathBuf, problem: String },
    #[error("{} was written by a newer version (format {found}); start that version", path.display())]
    Newer { path: PathBuf, found: u32 },
    #[error("cannot issue a certificate")]
    Issue(#[from] rcgen::Error),
    #[error(transparent)]
    Credentials(#[from] CredentialError),
}

impl Certificates {
    /// Creates the authority of a new cluster and the certificate of its first node.
    pub fn first(env: &Env, cluster: ClusterId, node: NodeId) -> Result<Self, TlsError> {
        let authority = Authority::make(&*env.rng, cluster, env.clock.wall())?;
        Self::issue(env, node, authority, Replacement::default())
    }

    /// A new key for a node, with a certificate of each CA that it trusts.
    pub fn issue(
        env: &Env,
        node: NodeId,
        authority: Authority,
        mut replacement: Replacement,
    ) -> Result<Self, TlsError> {
        let (key, now) = (NodeKey::generate(&*env.rng)?, env.clock.wall());
        let issued = authority.issue(node, key.public(), now, LIFE)?;
        if let Some((previous, certificate)) = &mut replacement.previous {
            *certificate = previous.issue(node, key.public(), now, LIFE)?.certificate;
        }
        Ok(Self { authority, key, issued, replacement })
    }

    /// The same CAs, with a new key for this node or another one.
    pub fn reissue(&self, env: &Env, node: NodeId) -> Result<Self, TlsError> {
        Self::issue(env, node, self.authority.clone(), self.replacement.clone())
    }

    /// Whether all certificates are undamaged and belong to their keys.
    pub fn is_intact(&self) -> bool {
        let is_intact = |authority: &Authority, certificate: &[u8]| {
            authority.has_issued(authority.certificate(), authority.key())
                && authority.has_issued(certificate, &self.key)
        };
        is_intact(&self.authority, &self.issued.certificate)
            && self
                .replacement
                .previous
                .iter()
                .all(|(previous, certificate)| is_intact(previous, certificate))
    }

    pub fn credentials(&self) -> Credentials {
        Credentials {
            authority: self.authority.certificate().to_vec(),
            certificate: self.issued.certificate.clone(),
            key: self.key.pkcs8(),
        }
    }

    /// Renewal is due after two thirds of the lifetime, which leaves weeks for failures. It is also due if
    /// the certificate is not valid yet, which means that a wrong clock issued it.
    pub fn is_due(&self, now: Timestamp) -> bool {
        now >= self.due() || now.plus(BACKDATED) < self.issued.at
    }

    fn due(&self) -> Timestamp {
        let Issued { at, expires, .. } = &self.issued;
        Timestamp(at.0.saturating_add(expires.0.saturating_sub(at.0) / 3 * 2))
    }

    /// The state reported to other nodes.
    pub fn outlook(&self, now: Timestamp) -> CertExpiry {
        CertExpiry { expires: self.issued.expires, overdue: now >= self.due().plus(OVERDUE_AFTER) }
    }
}

/// The expiry state of a node's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CertExpiry {
    pub expires: Timestamp,
    /// Renewal is failing, and an operator must act before the certificate expires.
    pub overdue: bool,
}

impl CertExpiry {
    /// A word for `ashlar status`.
    pub fn state(&self, now: Timestamp) -> &'static str {
        match (now >= self.expires, self.overdue) {
            (true, _) => "expired",
            (false, true) => "overdue",
            (false, false) => "ok",
        }
    }
}

/// Keeps the certificate that new connections use fresh.
pub struct Renewal {
    env: Env,
    data_dir: PathBuf,
    identity: RpcIdentity,
    node: NodeId,
    current: tokio::sync::watch::Sender<Arc<Certificates>>,
    /// Held during a change, so that a renewal cannot undo a step of a replacement.
    changing: Mutex<()>,
}

impl Renewal {
    /// Loads and installs the certificates of a node that has an identity, renewing them if due.
    pub fn begin(
        env: &Env,
        data_dir: &Path,
        identity: &RpcIdentity,
        cluster: ClusterId,
        node: NodeId,
    ) -> Result<Self, TlsError> {
        let loaded = Certificates::load(&*env.disk, data_dir, cluster)?;
        let renewal = Self {
            env: env.clone(),
            data_dir: data_dir.to_owned(),
            identity: identity.clone(),
            node,
            current: tokio::sync::watch::Sender::new(Arc::new(loaded)),
            changing: Mutex::default(),
        };
        if !renewal.renew_if_due()? {
            renewal.install(&renewal.current())?;
        }
        Ok(renewal)
    }

    /// Installs the certificates for new connections, unless this node does not use TLS.
    fn install(&self, certificates: &Certificates) -> Result<(), TlsError> {
        if self.identity.is_secured() {
            let previous = certificates.replacement.previous.as_ref().map(|(authority, certificate)| {
                let (authority, certificate) = (authority.certificate().to_vec(), certificate.clone());
                Credentials { authority, certificate, key: certificates.key.pkcs8() }
            });
            self.identity.install_beside(&certificates.credentials(), previous.as_ref())?;
        }
        Ok(())
    }

    /// Stores and uses what `change` makes of the current certificates. Returns whether it made any.
    pub(crate) fn change<E: From<TlsError>>(
        &self,
        change: impl FnOnce(&Certificates) -> Result<Option<Certificates>, E>,
    ) -> Result<bool, E> {
        let _changing = lock(&self.changing);
        let Some(changed) = change(&self.current())? else { return Ok(false) };
        changed.store(&*self.env.disk, &self.data_dir)?;
        self.install(&changed)?;
        self.current.send_replace(Arc::new(changed));
        Ok(true)
    }

    pub(crate) fn watch(&self) -> tokio::sync::watch::Receiver<Arc<Certificates>> {
        self.current.subscribe()
    }

    pub fn current(&self) -> Arc<Certificates> {
        Arc::clone(&self.current.borrow())
    }

    pub fn outlook(&self) -> CertExpiry {
        self.current().outlook(self.env.clock.wall())
    }

    fn measure(&self) {
        let CertExpiry { expires, overdue } = self.outlook();
        metrics::certificate(self.node, expires, overdue);
    }

    /// Whether it was due.
    pub fn renew_if_due(&self) -> Result<bool, TlsError> {
        let was_due = self.change(|current| {
            current.is_due(self.env.clock.wall()).then(|| current.reissue(&self.env, self.node)).transpose()
        })?;
        if was_due {
            tracing::info!(expires = %self.outlook().expires.0, "certificate renewed");
        }
        Ok(was_due)
    }

    /// Runs until the task is aborted.
    pub async fn run(self: Arc<Self>) {
        loop {
            self.measure();
            self.env.clock.sleep(CHECK_INTERVAL).await;
            if let Err(error) = self.renew_if_due() {
                tracing::error!(
                    error = %crate::text::with_causes(&error),
                    "cannot renew the node certificate; retrying in an hour"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::{Clock, clock::Sleep};
    use std::{
        os::unix::fs::PermissionsExt,
        sync::atomic::{AtomicU64, Ordering},
    };

    const CLUSTER: ClusterId = ClusterId(7);
    const NODE: NodeId = NodeId(3);
    const DAY: u64 = 24 * 3600 * 1000;
    const START: u64 = 1_700_000_000_000;

    /// A wall clock that is set by hand.
    #[derive(Debug)]
    struct Hand(AtomicU64);

    impl Clock for Hand {
        fn monotonic(&self) -> Duration {
            Duration::ZERO
        }

        fn wall(&self) -> Timestamp {
            Timestamp(self.0.load(Ordering::Relaxed))
        }

        fn sleep(&self, _: Duration) -> Sleep {
            Box::pin(std::future::pending())
        }
    }

    fn env() -> (Env, Arc<Hand>) {
        let clock = Arc::new(Hand(AtomicU64::new(START)));
        (Env { clock: Arc::clone(&clock) as Arc<dyn Clock>, ..Env::real() }, clock)
    }

    fn begin(env: &Env, dir: &Path) -> Renewal {
        let identity = RpcIdentity::secured(env);
        identity.set(CLUSTER, NODE).unwrap();
        Renewal::begin(env, dir, &identity, CLUSTER, NODE).unwrap()
    }

    #[test]
    fn certificates_come_back_for_their_owner_only_and_damage_is_refused() {
        let (env, _) = env();
        let dir = tempfile::tempdir().unwrap();
        let load = || Certificates::load(&*env.disk, dir.path(), CLUSTER);
        assert!(matches!(load(), Err(TlsError::Missing { .. })));
        let first = Certificates::first(&env, CLUSTER, NODE).unwrap();
        first.store(&*env.disk, dir.path()).unwrap();
        assert_eq!(load().unwrap(), first);
        let path = dir.path().join("tls.json");
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);

        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, text.replace("\"format_version\": 1", "\"format_version\": 3")).unwrap();
        assert!(matches!(load(), Err(TlsError::Newer { found: 3, .. })));
        for damaged in
            [text.replace("\"node_key\": \"", "\"node_key\": \"!"), text[..text.len() / 2].to_owned()]
        {
            std::fs::write(&path, damaged).unwrap();
            assert!(matches!(load(), Err(TlsError::Damaged { .. })));
        }
    }

    #[test]
    fn a_certificate_is_renewed_at_two_thirds_of_its_life_and_the_authority_stays() {
        let (env, clock) = env();
        let dir = tempfile::tempdir().unwrap();
        let first = Certificates::first(&env, CLUSTER, NODE).unwrap();
        first.store(&*env.disk, dir.path()).unwrap();
        let renewal = begin(&env, dir.path());
        assert_eq!(*renewal.current(), first);

        clock.0.store(START + 59 * DAY, Ordering::Relaxed);
        assert!(!renewal.renew_if_due().unwrap());
        clock.0.store(START + 61 * DAY - 1, Ordering::Relaxed);
        assert_eq!(renewal.outlook(), CertExpiry { expires: Timestamp(START + 90 * DAY), overdue: false });
        clock.0.store(START + 61 * DAY, Ordering::Relaxed);
        assert!(renewal.outlook().overdue);
        assert!(renewal.renew_if_due().unwrap());
        let second = renewal.current();
        assert_eq!(second.authority, first.authority);
        assert_ne!(second.key, first.key);
        let expires = Timestamp(START + 151 * DAY);
        assert_eq!(renewal.outlook(), CertExpiry { expires, overdue: false });
        assert!(!renewal.renew_if_due().unwrap());
        assert_eq!(*begin(&env, dir.path()).current(), *second, "what was renewed is what is loaded");
    }

    #[test]
    fn a_node_that_was_off_for_longer_than_its_certificate_lives_comes_back() {
        let (env, clock) = env();
        let dir = tempfile::tempdir().unwrap();
        Certificates::first(&env, CLUSTER, NODE).unwrap().store(&*env.disk, dir.path()).unwrap();
        clock.0.store(START + 400 * DAY, Ordering::Relaxed);
        let renewal = begin(&env, dir.path());
        assert_eq!(renewal.current().issued.at, Timestamp(START + 400 * DAY));
        // A certificate that a wrong clock dated far in the future is renewed too.
        clock.0.store(START + 2 * DAY, Ordering::Relaxed);
        assert!(renewal.renew_if_due().unwrap());
        assert_eq!(renewal.current().issued.at, Timestamp(START + 2 * DAY));
    }

    #[test]
    fn keys_are_not_shown() {
        let (env, _) = env();
        let first = Certificates::first(&env, CLUSTER, NODE).unwrap();
        let shown = format!("{first:?} {:?}", first.credentials());
        let seed = format!("{:?}", first.key.seed());
        assert!(!shown.contains(&seed[1..20]), "{shown}");
    }

    #[test]
    fn any_damage_to_a_certificate_or_key_is_noticed() {
        let intact = Certificates::first(&Env::real(), CLUSTER, NODE).unwrap();
        assert!(intact.is_intact());
        let flips = |bytes: &[u8]| {
            let flip = |at: usize| [&bytes[..at], &[bytes[at] ^ 1], &bytes[at + 1..]].concat();
            (0..bytes.len()).map(flip).collect::<Vec<_>>()
        };
        let with_authority = |key: &NodeKey, certificate| Certificates {
            authority: Authority::restore(CLUSTER, key.clone(), certificate),
            ..intact.clone()
        };
        for certificate in flips(intact.authority.certificate()) {
            assert!(!with_authority(intact.authority.key(), certificate).is_intact());
        }
        for certificate in flips(&intact.issued.certificate) {
            let issued = Issued { certificate, ..intact.issued.clone() };
            assert!(!Certificates { issued, ..intact.clone() }.is_intact());
        }
        let other = NodeKey::from_seed([1; 32]).unwrap();
        assert!(!with_authority(&other, intact.authority.certificate().to_vec()).is_intact());
        assert!(!Certificates { key: other, ..intact.clone() }.is_intact());
    }
}
