//! Access log writer: appends the S3 access log to a file or to standard output.
//!
//! A dedicated thread writes, so a slow disk drops lines and never delays a request. The file may be renamed,
//! removed or truncated at any time: before each write it is compared with the file now at its path.

use ashlar_member::{config::AccessLogTarget, start::StartError};
use ashlar_runtime::{Clock, ClockExt, Disk, DiskFile, Env, OpenMode};
use ashlar_s3api::access_log::AccessLines;
use std::{
    io::{self, Write},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::sync::{Notify, oneshot};

/// The time limit for writing the last lines at shutdown; standard output may be a pipe that nobody reads.
const END_LIMIT: Duration = Duration::from_secs(5);

/// The thread that writes the log of one node.
pub struct AccessLogWriter {
    reopen: Arc<Notify>,
    ended: oneshot::Receiver<()>,
}

impl AccessLogWriter {
    /// Fails if the file cannot be opened.
    pub fn start(env: &Env, target: &AccessLogTarget, lines: AccessLines) -> Result<Self, StartError> {
        let mut sink = match target {
            AccessLogTarget::File(path) => {
                let file = LogFile::open(Arc::clone(&env.disk), path.clone());
                Sink::File(file.map_err(|source| StartError::AccessLog { path: path.clone(), source })?)
            }
            AccessLogTarget::StandardOutput => Sink::StandardOutput,
        };
        let reopen = Arc::new(Notify::new());
        let asked = Arc::clone(&reopen);
        let (end, ended) = oneshot::channel();
        let _runs_on = env.tasks.driver("access-log", async move {
            write(&mut sink, lines, &asked).await;
            // The receiver is gone if the node was dropped.
            let _ = end.send(());
        });
        Ok(Self { reopen, ended })
    }

    pub fn reopen(&self) {
        self.reopen.notify_one();
    }

    /// Waits until all lines are written. Every `AccessLog` handle must have been dropped.
    pub async fn end(self, clock: &dyn Clock) {
        if clock.timeout(END_LIMIT, self.ended).await.is_err() {
            tracing::warn!("timed out writing the access log at shutdown; its last lines are lost");
        }
    }
}

async fn write(sink: &mut Sink, mut lines: AccessLines, reopen: &Notify) {
    let mut batch = Vec::new();
    let mut failing = false;
    loop {
        batch.clear();
        let count = tokio::select! {
            biased;
            () = reopen.notified() => 0,
            count = lines.next(&mut batch) => match count {
                0 => return,
                count => count,
            },
        };
        match sink.write(&batch) {
            Ok(()) => failing = false,
            Err(error) => {
                lines.lost(count);
                if !failing {
                    tracing::error!(
                        %error,
                        "cannot write the access log; dropping lines until writes succeed: check its file \
                         system"
                    );
                }
                failing = true;
            }
        }
    }
}

enum Sink {
    File(LogFile),
    StandardOutput,
}

impl Sink {
    /// An empty write still recreates a missing file.
    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::File(file) => file.append(bytes),
            Self::StandardOutput => {
                let mut out = io::stdout().lock();
                out.write_all(bytes)?;
                out.flush()
            }
        }
    }
}

struct LogFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    file: Box<dyn DiskFile>,
    len: u64,
}

impl LogFile {
    fn open(disk: Arc<dyn Disk>, path: PathBuf) -> io::Result<Self> {
        let (file, len) = open(&*disk, &path)?;
        Ok(Self { disk, path, file, len })
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        // If the file at the path has the expected length, it is the same file, or an empty file that
        // replaced an empty one. The next write corrects the second case.
        let named = self.disk.open(&self.path, OpenMode::Read).and_then(|file| file.len());
        if !named.is_ok_and(|len| len == self.len) {
            (self.file, self.len) = open(&*self.disk, &self.path)?;
        }
        self.file.write_all_at(bytes, self.len)?;
        self.len += bytes.len() as u64;
        Ok(())
    }
}

fn open(disk: &dyn Disk, path: &Path) -> io::Result<(Box<dyn DiskFile>, u64)> {
    let file = disk.open(path, OpenMode::Create)?;
    let len = file.len()?;
    Ok((file, len))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::NodeBackend;
    use ashlar_runtime::RealDisk;
    use ashlar_s3api::{S3Config, S3Service, access_log::AccessLog};
    use ashlar_s3api::{
        access_log::AccessLogFormat,
        backend::Health,
        health::{Check, Question},
    };
    use bytes::Bytes;
    use http_body_util::Full;
    use std::fs;

    struct Starting;

    impl Health for Starting {
        fn refusal(&self) -> Option<&'static str> {
            Some("starting")
        }

        fn check(&self, _: Question) -> Check {
            Check::failing("starting")
        }
    }

    #[tokio::test]
    async fn a_log_that_has_ended_is_whole_whoever_renamed_it() {
        let dir = tempfile::tempdir().unwrap();
        let [path, old] = ["access.log", "access.log.1"].map(|name| dir.path().join(name));
        let env = Env::real();
        let (log, lines) = AccessLog::new(AccessLogFormat::Common, Arc::from("n"));
        let writer = AccessLogWriter::start(&env, &AccessLogTarget::File(path.clone()), lines).unwrap();
        // It refuses all requests, and each is logged.
        let backend = Arc::new(NodeBackend::new(Arc::default(), Arc::new(Starting)));
        let config = S3Config { access_log: Some(log), ..S3Config::default() };
        let service = S3Service::new(backend, env.clone(), config);
        for number in 0..200 {
            if number == 100 {
                fs::rename(&path, &old).unwrap();
                writer.reopen();
            }
            drop(service.handle(http::Request::new(Full::<Bytes>::default())).await);
        }
        drop(service);
        writer.end(&*env.clock).await;
        let texts = [old, path].map(|path| fs::read_to_string(path).unwrap());
        assert_eq!(texts.concat().lines().filter(|line| line.contains("\"GET / HTTP/1.1\" ")).count(), 200);
    }

    #[test]
    fn the_log_continues_in_the_file_that_has_its_name() {
        let dir = tempfile::tempdir().unwrap();
        let [path, old] = ["access.log", "access.log.1"].map(|name| dir.path().join(name));
        fs::write(&path, "before\n").unwrap();
        let mut file = LogFile::open(Arc::new(RealDisk), path.clone()).unwrap();
        file.append(b"1\n").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "before\n1\n");

        fs::rename(&path, &old).unwrap();
        file.append(b"2\n").unwrap();
        file.append(b"3\n").unwrap();
        assert_eq!(fs::read_to_string(&old).unwrap(), "before\n1\n");
        assert_eq!(fs::read_to_string(&path).unwrap(), "2\n3\n");

        // As `logrotate` does with `create`, and with `copytruncate`.
        fs::rename(&path, &old).unwrap();
        fs::write(&path, "").unwrap();
        file.append(b"4\n").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "4\n");
        fs::File::options().write(true).open(&path).unwrap().set_len(0).unwrap();
        file.append(b"5\n").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "5\n");

        fs::remove_file(&path).unwrap();
        file.append(b"").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "");
    }
}
