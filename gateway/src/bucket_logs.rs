//! Bucket access logs: the requests of this node, on their way to the target buckets.
//!
//! Lines are written at once to one file for each bucket below the data directory. A file is closed after some
//! minutes or megabytes, delivered as an object, and then deleted. Delivery is at least once, also across restarts.
//!
//! ```text
//! BUCKET.ID.FIRST.UNIQUE.open -closed-> BUCKET.ID.FIRST.UNIQUE -delivered-> gone
//! ```

use anyhow::Context;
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
    sync::Arc,
    time::Duration,
};
use tokio::sync::{mpsc, oneshot};

const DIR: &str = "bucket-logs";
const OPEN: &str = ".open";
/// From the first line of a file to its delivery.
const CLOSED_AFTER: Duration = Duration::from_secs(5 * 60);
const LEN_MAX: u64 = 8 << 20;
/// Between two checks for files to close.
const INTERVAL: Duration = Duration::from_secs(10);
/// A file that its target refuses for so long is dropped: the permission may never come.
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
                "the last lines of bucket access logs are lost: the disk did not write them in time"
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
                        tracing::error!(%error, "cannot write bucket access logs, so lines are lost; check the file system of `data_dir`");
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
        tracing::warn!(%error, "cannot close a bucket access log; it will be delivered after the next start");
    }
}

/// A closed log file that waits for delivery.
pub struct ClosedLog {
    path: PathBuf,
    source: BucketName,
    id: BucketId,
    /// The time of its first line.
    pub first: Timestamp,
    unique: String,
}

impl ClosedLog {
    /// All of this node, the oldest first.
    pub fn list(disk: &dyn Disk, data_dir: &Path) -> io::Result<Vec<Self>> {
        let dir = data_dir.join(DIR);
        let names = disk.list_dir(&dir)?;
        let closed = names.iter().filter(|name| !name.ends_with(OPEN)).filter_map(|name| {
            let (source, id, first, unique) = parse(name)?;
            Some(Self { path: dir.join(name), source, id, first, unique })
        });
        let mut logs: Vec<Self> = closed.collect();
        logs.sort_by_key(|log| log.first);
        Ok(logs)
    }

    /// Stores the file as an object in the target bucket, and deletes it.
    #[ashlar_runtime::boxed]
    pub async fn deliver(self, env: &Env, service: &Arc<S3Service>) -> anyhow::Result<()> {
        let Self { path, source, id, first, unique } = self;
        let unreadable = || format!("cannot read {}", path.display());
        let file = env.disk.open(&path, OpenMode::Read).with_context(unreadable)?;
        let mut lines = vec![0; usize::try_from(file.len().with_context(unreadable)?)?];
        file.read_exact_at(&mut lines, 0).with_context(unreadable)?;
        match service
            .deliver(Delivery { source: source.clone(), id, lines: lines.into(), first, unique })
            .await
        {
            Ok(()) | Err(Undelivered::Unwanted) => {}
            Err(error) if env.clock.wall() > first.plus(KEPT) => {
                tracing::warn!(%error, bucket = %source, "cannot deliver an access log for a day; dropping it");
            }
            Err(error) => {
                return Err(error)
                    .with_context(|| format!("cannot deliver an access log of bucket {source}"));
            }
        }
        env.disk
            .unlink(&path)
            .with_context(|| format!("cannot delete {}; it will be delivered again", path.display()))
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
