//! TLS certificate of the S3 port: loaded from the operator's files and reloaded when they change.
//!
//! The files are checked once a minute and on request. An unusable pair is logged and the previous
//! certificate stays in use, which also covers a pair with only one file replaced so far.

use ashlar_member::{
    config::{CertificateFiles, CertificateFilesError},
    text::{utc_day, with_causes},
};
use ashlar_runtime::{Disk, Env, OpenMode, sync::lock};
use ashlar_s3api::server::{S3Tls, ServerCertificate};
use ashlar_types::Timestamp;
use metrics::gauge;
use std::{
    io,
    path::Path,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

const INTERVAL: Duration = Duration::from_secs(60);
/// Enough time to get a new certificate, even over holidays.
const WARNING: Duration = Duration::from_secs(14 * 24 * 3600);
const WARNING_INTERVAL: Duration = Duration::from_secs(24 * 3600);
const LEN_MAX: u64 = 1 << 20;

/// SHA-256 of both files, so that the key is kept in one place only.
type Digests = [[u8; 32]; 2];

/// Reads the pair; `None` if it equals `known`.
fn read_pair(
    files: &CertificateFiles,
    env: &Env,
    known: Option<Digests>,
) -> Result<Option<(ServerCertificate, Digests)>, CertificateFilesError> {
    let read = |path: &Path| {
        read_small(&*env.disk, path)
            .map_err(|source| CertificateFilesError::Read { path: path.to_owned(), source })
    };
    let (chain, key) = (read(&files.chain)?, read(&files.key)?);
    let digests = [ashlar_hashing::sha256(&chain), ashlar_hashing::sha256(&key)];
    if known == Some(digests) {
        return Ok(None);
    }
    match ServerCertificate::read(&chain, &key, &env.clock) {
        Ok(certificate) => Ok(Some((certificate, digests))),
        Err(source) => Err(CertificateFilesError::Unusable { files: files.clone(), source }),
    }
}

/// When the certificate expires, if the pair can be used.
pub fn expiry(files: &CertificateFiles, env: &Env) -> Result<Timestamp, CertificateFilesError> {
    let read = read_pair(files, env, None)?;
    Ok(read.expect("without known digests every pair is new").0.expires())
}

fn read_small(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open(path, OpenMode::Read)?;
    let len = usize::try_from(file.len()?.min(LEN_MAX)).expect("bounded by 1 MiB");
    let mut bytes = vec![0; len];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

/// Keeps the certificate for new connections in step with the files.
pub struct ServedCertificate {
    env: Env,
    /// Label of metrics.
    node: Arc<str>,
    files: CertificateFiles,
    tls: S3Tls,
    state: Mutex<State>,
}

struct State {
    /// Digests of the pair in use.
    digests: Digests,
    expires: Timestamp,
    /// The last problem with the files that was logged.
    problem: Option<String>,
    /// Monotonic time of the last expiry warning.
    warned: Option<Duration>,
}

impl ServedCertificate {
    pub fn load(env: &Env, node: Arc<str>, files: CertificateFiles) -> Result<Self, CertificateFilesError> {
        let read = read_pair(&files, env, None)?;
        let (certificate, digests) = read.expect("without known digests every pair is new");
        let state = State { digests, expires: certificate.expires(), problem: None, warned: None };
        let served =
            Self { env: env.clone(), node, files, tls: S3Tls::new(certificate), state: Mutex::new(state) };
        served.report_expiry(&mut served.state());
        Ok(served)
    }

    pub fn tls(&self) -> S3Tls {
        self.tls.clone()
    }

    /// Runs until the task is aborted.
    pub async fn run(self: Arc<Self>) {
        loop {
            self.env.clock.sleep(INTERVAL).await;
            self.check_files();
        }
    }

    /// Reloads at the operator's request, and logs any problem again.
    pub fn reload(&self) {
        self.state().problem = None;
        self.check_files();
    }

    fn check_files(&self) {
        let mut state = self.state();
        match read_pair(&self.files, &self.env, Some(state.digests)) {
            Ok(None) => state.problem = None,
            Ok(Some((certificate, digests))) => {
                let expires = certificate.expires();
                self.tls.replace(certificate);
                *state = State { digests, expires, problem: None, warned: None };
                tracing::info!(expires = utc_day(expires.0), "loaded a new certificate for the S3 port");
            }
            Err(error) => {
                let problem = with_causes(&error);
                if state.problem.as_ref() != Some(&problem) {
                    tracing::error!(
                        problem,
                        "cannot reload the certificate of the S3 port; keeping the previous one"
                    );
                    state.problem = Some(problem);
                }
            }
        }
        self.report_expiry(&mut state);
    }

    fn report_expiry(&self, state: &mut State) {
        record_expiry(&self.node, state.expires);
        let now = self.env.clock.monotonic();
        let warned_recently =
            state.warned.is_some_and(|warned| now.saturating_sub(warned) < WARNING_INTERVAL);
        let wall = self.env.clock.wall();
        if warned_recently || wall.plus(WARNING) < state.expires {
            return;
        }
        state.warned = Some(now);
        let (file, expires) = (self.files.chain.display(), utc_day(state.expires.0));
        if wall < state.expires {
            tracing::warn!(
                %file, expires,
                "the certificate of the S3 port expires soon: replace it and its key; no restart is needed"
            );
        } else {
            tracing::error!(
                %file, expires,
                "the certificate of the S3 port has expired, and clients refuse it: replace it and its key"
            );
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

/// `s3_certificate_expiry_timestamp_seconds`: when the certificate that S3 clients are shown expires, in
/// seconds since 1970.
fn record_expiry(node: &Arc<str>, expires: Timestamp) {
    gauge!("s3_certificate_expiry_timestamp_seconds", "node" => Arc::clone(node))
        .set((expires.0 / 1000) as f64);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::self_signed;

    fn served(dir: &Path) -> (Env, ServedCertificate) {
        let env = Env::real();
        let files = self_signed::make(&env, dir).unwrap();
        let served = ServedCertificate::load(&env, Arc::from("n"), files).unwrap();
        (env, served)
    }

    #[test]
    fn new_files_are_taken_up_and_bad_ones_change_nothing() {
        let [dir, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (env, served) = served(dir.path());
        let first = served.state().digests;
        served.check_files();
        assert_eq!(served.state().digests, first);

        // The new certificate is there before its key.
        let next = self_signed::make(&env, other.path()).unwrap();
        std::fs::copy(&next.chain, &served.files.chain).unwrap();
        served.check_files();
        let problem = served.state().problem.clone().unwrap();
        assert!(problem.contains("belong together"), "{problem}");
        assert_eq!(served.state().digests, first);
        std::fs::copy(&next.key, &served.files.key).unwrap();
        served.check_files();
        let second = served.state().digests;
        assert_ne!(second, first);
        assert_eq!(served.state().problem, None);

        std::fs::remove_file(&served.files.key).unwrap();
        served.reload();
        assert!(served.state().problem.clone().unwrap().contains("cannot read"));
        assert_eq!(served.state().digests, second);
    }

    #[test]
    fn an_expiry_is_reported_two_weeks_before() {
        let dir = tempfile::tempdir().unwrap();
        let (env, served) = served(dir.path());
        assert_eq!(served.state().warned, None);
        let mut state = served.state();
        state.expires = env.clock.wall().plus(WARNING / 2);
        served.report_expiry(&mut state);
        assert!(state.warned.is_some());
    }
}
