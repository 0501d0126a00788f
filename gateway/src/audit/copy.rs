//! A copy of the audit log in a bucket: its new lines become an object each minute, at least once.

use super::unsent::Unsent;
use crate::gateway::Gateway;
use ashlar_member::cluster::upkeep::{AUDIT_BUCKET, NO_BUCKET};
use ashlar_runtime::{Env, RngExt};
use ashlar_s3api::{S3Service, http_date};
use ashlar_types::BucketName;
use std::{
    io,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

const INTERVAL: Duration = Duration::from_secs(60);
/// Bytes of one object, but for its last line.
const PIECE: usize = 8 << 20;
/// Without a bucket, lines beyond this are dropped, the oldest first. A bucket that is named later gets the others.
pub(super) const UNWANTED_MAX: u64 = 2 * PIECE as u64;

/// For as long as the front end is there.
pub async fn keep(env: Env, gateway: Arc<OnceLock<Arc<Gateway>>>, service: Weak<S3Service>) {
    loop {
        env.clock.sleep(INTERVAL).await;
        let Some(service) = service.upgrade() else { return };
        let Some(gateway) = gateway.get() else { continue };
        let unsent = &gateway.audit.unsent;
        let Some(bucket) = gateway.member.upkeep.get(AUDIT_BUCKET).and_then(|setting| target(&setting))
        else {
            if let Err(error) = trim(unsent) {
                tracing::warn!(%error, "old lines for a copy of the audit log are dropped later");
            }
            continue;
        };
        let store = async |lines: Vec<u8>| {
            let (node, time) = (gateway.member.identity.node.0, http_date::format_amz(env.clock.wall()));
            let key = format!("audit/node-{node}/{time}-{:016X}.jsonl", env.rng.u64());
            Ok(service.store(&bucket, &key, lines.into()).await?)
        };
        if let Err(error) = send(unsent, store).await {
            tracing::warn!(%error, %bucket, "the audit log is copied later");
        }
    }
}

fn target(setting: &str) -> Option<BucketName> {
    BucketName::parse(setting).ok().filter(|_| setting != NO_BUCKET)
}

pub(super) async fn send(
    unsent: &Unsent,
    store: impl AsyncFnOnce(Vec<u8>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let lines = unsent.oldest(PIECE)?;
    let len = lines.len();
    if len > 0 {
        store(lines).await?;
        unsent.remove(len)?;
    }
    Ok(())
}

pub(super) fn trim(unsent: &Unsent) -> io::Result<()> {
    if unsent.len()? > UNWANTED_MAX { unsent.remove(unsent.oldest(PIECE)?.len()) } else { Ok(()) }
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
