//! A copy of the audit log in a bucket: what is new of it becomes an object, some minutes after it was written.

use super::FILE;
use crate::{cluster::identity::write_durably, running::Running};
use ashlar_runtime::{Disk, Env, OpenMode, RngExt};
use ashlar_s3api::{S3Service, http_date};
use ashlar_types::BucketName;
use std::{
    path::{Path, PathBuf},
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

/// Setting with the name of the bucket.
pub(crate) const BUCKET: &str = "audit-bucket";
/// The value that turns copies off. Any user could make a bucket of this name.
pub(crate) const NO_BUCKET: &str = "none";
const INTERVAL: Duration = Duration::from_secs(60);
/// How much of the file has been copied.
const COPIED: &str = "audit.copied";
const PIECE_MAX: u64 = 8 << 20;

/// For as long as the front end is there.
pub(crate) async fn keep(
    env: Env,
    data_dir: PathBuf,
    running: Arc<OnceLock<Arc<Running>>>,
    service: Weak<S3Service>,
) {
    loop {
        env.clock.sleep(INTERVAL).await;
        let Some(service) = service.upgrade() else { return };
        let wanted =
            running.get().and_then(|running| Some((running.identity.node, running.upkeep.get(BUCKET)?)));
        if let Some((node, bucket)) = wanted
            && let Some(bucket) = target(&bucket)
        {
            let prefix = format!("audit/node-{}/", node.0);
            if let Err(error) = piece(&env, &data_dir, &service, &bucket, &prefix).await {
                tracing::warn!(%error, %bucket, "the audit log is copied later");
            }
        }
    }
}

fn target(setting: &str) -> Option<BucketName> {
    BucketName::parse(setting).ok().filter(|_| setting != NO_BUCKET)
}

fn read_mark(disk: &dyn Disk, path: &Path) -> Option<u64> {
    let file = disk.open(path, OpenMode::Read).ok()?;
    let mut text = vec![0; usize::try_from(file.len().ok()?).ok()?];
    file.read_exact_at(&mut text, 0).ok()?;
    String::from_utf8(text).ok()?.parse().ok()
}

async fn piece(
    env: &Env,
    data_dir: &Path,
    service: &S3Service,
    bucket: &BucketName,
    prefix: &str,
) -> anyhow::Result<()> {
    let Ok(file) = env.disk.open(&data_dir.join(FILE), OpenMode::Read) else { return Ok(()) };
    let mark = data_dir.join(COPIED);
    let copied = read_mark(&*env.disk, &mark).unwrap_or(0);
    let len = file.len()?;
    // A shorter file is another one.
    let from = if copied > len { 0 } else { copied };
    if from == len {
        return Ok(());
    }
    let mut lines = vec![0; usize::try_from((len - from).min(PIECE_MAX))?];
    file.read_exact_at(&mut lines, from)?;
    let whole = lines.iter().rposition(|byte| *byte == b'\n').map_or(0, |newline| newline + 1);
    lines.truncate(whole);
    if lines.is_empty() {
        return Ok(());
    }
    let until = from + lines.len() as u64;
    let time = http_date::format_amz(env.clock.wall());
    let key = format!("{prefix}{time}-{:016X}.jsonl", env.rng.u64());
    service.store(bucket, &key, lines.into()).await?;
    write_durably(&*env.disk, &mark.with_extension("new"), &mark, until.to_string().as_bytes())?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn none_is_no_bucket() {
        assert_eq!(target("none"), None);
        assert_eq!(target("audit").unwrap().as_str(), "audit");
    }
}
