//! Copies the audit log to a bucket: new lines become an object, at least once.

use super::{AuditLog, unsent::Unsent};
use anyhow::Context;
use ashlar_member::{
    cluster::upkeep::{AUDIT_BUCKET, NO_BUCKET},
    member::Member,
};
use ashlar_runtime::RngExt;
use ashlar_s3api::{S3Service, http_date};
use ashlar_types::{BucketName, service::PAIR_ID};
use std::{io, sync::Arc};

/// Bytes of one object, plus its last line.
const PIECE: usize = 8 << 20;
/// Without a bucket, lines beyond this are dropped, the oldest first. A bucket that is named later gets the others.
pub(super) const UNWANTED_MAX: u64 = 2 * PIECE as u64;

impl AuditLog {
    /// Stores the oldest unsent lines as one object, if an audit bucket is set. Returns their bytes.
    #[ashlar_runtime::boxed]
    pub async fn copy_to_bucket(
        &self,
        (member, buckets): (&Member, &crate::buckets::Buckets),
        service: &Arc<S3Service>,
    ) -> anyhow::Result<u64> {
        let Some(bucket) = audit_bucket(member) else {
            trim(&self.unsent).context("cannot drop old lines from `audit.unsent`")?;
            return Ok(0);
        };
        let mut copied = 0;
        let store = async |lines: Vec<u8>| {
            let (node, time) = (member.identity.node.0, http_date::format_amz(member.env.clock.wall()));
            // The nodes of the site that created a paired bucket have the same numbers.
            let (pair, own) = (
                buckets.documents(&bucket).await.unwrap_or_default().remove(PAIR_ID),
                format!("{}/", member.map.borrow().cluster),
            );
            let site = if pair.is_some_and(|id| !id.starts_with(&own)) { &own } else { "" };
            let key = format!("audit/{site}node-{node}/{time}-{:016X}.jsonl", member.env.rng.u64());
            copied = lines.len() as u64;
            Ok(service.store(&bucket, &key, lines.into()).await?)
        };
        send(&self.unsent, store)
            .await
            .with_context(|| format!("cannot copy the audit log to bucket {bucket}"))?;
        Ok(copied)
    }

    /// Bytes that wait to be copied; 0 without an audit bucket.
    pub fn unsent_bytes(&self, member: &Member) -> u64 {
        audit_bucket(member).and_then(|_| self.unsent.len().ok()).unwrap_or(0)
    }
}

fn audit_bucket(member: &Member) -> Option<BucketName> {
    target(&member.upkeep.get(AUDIT_BUCKET)?)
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
