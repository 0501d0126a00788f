//! Access logs of buckets, from the requests of this node to the buckets that their owners named.
//!
//! Lines go to files below the data directory at once, each of one bucket. A file is closed after some minutes or megabytes,
//! delivered as an object, and deleted then: what was written down is delivered at least once, over a restart too.
//!
//! ```text
//! BUCKET.ID.FIRST.UNIQUE.open -closed-> BUCKET.ID.FIRST.UNIQUE -delivered-> gone
//! ```

use ashlar_runtime::{Clock, ClockExt, Disk, DiskFile, Env, OpenMode, RngExt};
use ashlar_s3api::{
    S3Service,
    bucket_log::LogRecord,
    log_delivery::{Delivery, Undelivered},
};
use ashlar_types::{BucketId, BucketName, Timestamp};
use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::sync::{mpsc, oneshot};

const DIR: &str = "bucket-logs";
const OPEN: &str = ".open";
/// From the first line of a file to its delivery.
const CLOSED_AFTER: Duration = Duration::from_secs(5 * 60);
const LEN_MAX: u64 = 8 << 20;
/// Between two looks for files that are closed.
const INTERVAL: Duration = Duration::from_secs(10);
/// What its target does not take for so long is given up: nobody may ever allow it.
const KEPT: Duration = Duration::from_secs(24 * 3600);
const END_LIMIT: Duration = Duration::from_secs(5);

/// The task that writes lines down.
pub struct BucketLogWriter(oneshot::Receiver<()>);

impl BucketLogWriter {
    pub fn start(env: &Env, data_dir: &Path, records: mpsc::Receiver<LogRecord>) -> io::Result<Self> {
        let dir = data_dir.join(DIR);
        env.disk.create_dir_all(&dir)?;
        // Of a process that was killed.
        for name in env.disk.list_dir(&dir)?.iter().filter(|name| name.ends_with(OPEN)) {
            env.disk.rename(&dir.join(name), &dir.join(name.trim_end_matches(OPEN)))?;
        }
        let mut files = Files { env: env.clone(), dir, open: BTreeMap::new(), is_failing: false };
        let (end, ended) = oneshot::channel();
        let keeping = env.tasks.spawn("bucket-logs", async move {
            files.keep(records).await;
            // Nobody waits for the end of a node that was dropped.
            let _ = end.send(());
        });
        keeping.detach();
        Ok(Self(ended))
    }

    /// Ready when all lines are written. Nobody may have a `BucketLog` of it any more.
    pub async fn end(self, clock: &dyn Clock) {
        if clock.timeout(END_LIMIT, self.0).await.is_err() {
            tracing::warn!(
                "the last lines of access logs of buckets are lost: the disk took them not in time"
            );
        }
    }
}

struct Files {
    env: Env,
    dir: PathBuf,
    open: BTreeMap<BucketId, Open>,
    is_failing: bool,
}

struct Open {
    file: Box<dyn DiskFile>,
    name: String,
    len: u64,
    since: Duration,
}

impl Files {
    async fn keep(&mut self, mut records: mpsc::Receiver<LogRecord>) {
        loop {
            match self.env.clock.timeout(INTERVAL, records.recv()).await {
                Ok(None) => break,
                Ok(Some(record)) => {
                    let result = self.write(&record);
                    if let Err(error) = &result
                        && !self.is_failing
                    {
                        tracing::error!(%error, "access logs of buckets lose lines: check the file system of `data_dir`");
                    }
                    self.is_failing = result.is_err();
                }
                Err(_) => {}
            }
            let now = self.env.clock.monotonic();
            let is_over = |open: &Open| open.len >= LEN_MAX || now >= open.since + CLOSED_AFTER;
            for (_, open) in self.open.extract_if(.., |_, open| is_over(open)) {
                close(&*self.env.disk, &self.dir, &open.name);
            }
        }
        for open in self.open.values() {
            close(&*self.env.disk, &self.dir, &open.name);
        }
    }

    fn write(&mut self, LogRecord { bucket, id, line }: &LogRecord) -> io::Result<()> {
        if !self.open.contains_key(id) {
            let (first, unique) = (self.env.clock.wall().0, self.env.rng.u64());
            let name = format!("{bucket}.{}.{first:016x}.{unique:016X}", id.0);
            let file = self.env.disk.open(&self.dir.join(format!("{name}{OPEN}")), OpenMode::Create)?;
            let since = self.env.clock.monotonic();
            self.open.insert(*id, Open { file, name, len: 0, since });
        }
        let Some(open) = self.open.get_mut(id) else { return Ok(()) };
        open.file.write_all_at(line.as_bytes(), open.len)?;
        open.len += line.len() as u64;
        Ok(())
    }
}

fn close(disk: &dyn Disk, dir: &Path, name: &str) {
    if let Err(error) = disk.rename(&dir.join(format!("{name}{OPEN}")), &dir.join(name)) {
        tracing::warn!(%error, "an access log of a bucket is delivered after the next start");
    }
}

/// Delivers what is closed, for as long as the front end is there.
pub async fn deliver(env: Env, data_dir: PathBuf, service: Weak<S3Service>) {
    let dir = data_dir.join(DIR);
    loop {
        let Some(service) = service.upgrade() else { return };
        let names = env.disk.list_dir(&dir).unwrap_or_default();
        for name in names.iter().filter(|name| !name.ends_with(OPEN)) {
            let path = dir.join(name);
            match one(&env, &path, name, &service).await {
                Ok(()) => {
                    if let Err(error) = env.disk.unlink(&path) {
                        tracing::warn!(%error, "an access log of a bucket will be delivered again");
                    }
                }
                Err(error) => tracing::debug!(%error, name, "an access log of a bucket is delivered later"),
            }
        }
        drop(service);
        env.clock.sleep(INTERVAL).await;
    }
}

/// `Ok`: the file has done its work.
async fn one(env: &Env, path: &Path, name: &str, service: &Arc<S3Service>) -> anyhow::Result<()> {
    let Some((source, id, first, unique)) = parse(name) else { return Ok(()) };
    let file = env.disk.open(path, OpenMode::Read)?;
    let mut lines = vec![0; usize::try_from(file.len()?)?];
    file.read_exact_at(&mut lines, 0)?;
    let delivery = Delivery { source, id, lines: lines.into(), first, unique };
    match service.deliver(delivery).await {
        Ok(()) | Err(Undelivered::Unwanted) => Ok(()),
        Err(error) if env.clock.wall() > first.plus(KEPT) => {
            tracing::warn!(%error, name, "an access log of a bucket is given up");
            Ok(())
        }
        Err(error) => Err(error.into()),
    }
}

fn parse(name: &str) -> Option<(BucketName, BucketId, Timestamp, String)> {
    let mut fields = name.rsplitn(4, '.');
    let (unique, first) = (fields.next()?, fields.next()?);
    let id = BucketId(fields.next()?.parse().ok()?);
    let bucket = BucketName::parse(fields.next()?).ok()?;
    Some((bucket, id, Timestamp(u64::from_str_radix(first, 16).ok()?), unique.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_s3api::bucket_log::BucketLog;

    #[tokio::test]
    async fn lines_wait_in_files_that_say_whose_they_are() {
        let dir = tempfile::tempdir().unwrap();
        let env = Env::real();
        std::fs::create_dir(dir.path().join(DIR)).unwrap();
        let killed = dir.path().join(DIR).join("a.b.9.0000000000000007.00000000000000AA");
        std::fs::write(format!("{}{OPEN}", killed.display()), "old\n").unwrap();
        let (log, records) = BucketLog::new(Arc::from("n"));
        let writer = BucketLogWriter::start(&env, dir.path(), records).unwrap();
        for (bucket, id, line) in [("one", 1, "1\n"), ("two", 2, "2\n"), ("one", 1, "3\n")] {
            log.write(LogRecord {
                bucket: BucketName::parse(bucket).unwrap(),
                id: BucketId(id),
                line: line.into(),
            });
        }
        drop(log);
        writer.end(&*env.clock).await;
        let mut found = BTreeMap::new();
        for name in env.disk.list_dir(&dir.path().join(DIR)).unwrap() {
            let (bucket, _, _, unique) = parse(&name).unwrap();
            assert_eq!(unique.len(), 16);
            let text = std::fs::read_to_string(dir.path().join(DIR).join(&name)).unwrap();
            found.insert(bucket.to_string(), text);
        }
        let expected = [("a.b", "old\n"), ("one", "1\n3\n"), ("two", "2\n")];
        assert_eq!(found, expected.map(|(bucket, text)| (bucket.to_owned(), text.to_owned())).into());
    }
}
