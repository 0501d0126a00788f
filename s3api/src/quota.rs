//! Refuses a body that can never fit its bucket's quota before the client sends it. Every other case is decided at the
//! commit.

use crate::{backend::Backend, error::S3Result};
use ashlar_runtime::sync::lock;
use ashlar_types::{BucketId, ObjectError, limits::INLINE_MAX, service::BucketInfo};
use std::{collections::BTreeMap, sync::Mutex, time::Duration};

/// From this length on, one more metadata read is cheap also for a client that does not wait for `100 Continue`.
const LONG: u64 = 8 << 20;
const REMEMBERED: Duration = Duration::from_secs(1);
const BUCKETS_MAX: usize = 4096;

/// Buckets that had no limit on bytes, each until when that is assumed for small bodies. boto3 sends `Expect` with every PUT.
#[derive(Default)]
pub(crate) struct Unlimited(Mutex<BTreeMap<BucketId, Duration>>);

impl Unlimited {
    /// `waits`: the client sends the body only after `100 Continue`.
    pub(crate) async fn check(
        &self,
        backend: &dyn Backend,
        bucket: &BucketInfo,
        len: Option<u64>,
        waits: bool,
        now: Duration,
    ) -> S3Result<()> {
        let Some(len) = len.filter(|len| waits || *len >= LONG) else { return Ok(()) };
        let (known, id) = (&self.0, bucket.id);
        if len <= INLINE_MAX && lock(known).get(&id).is_some_and(|until| now < *until) {
            return Ok(());
        }
        // If the read fails, the write will report it.
        match backend.byte_quota(bucket).await {
            // A bucket over its quota still takes an overwrite that does not grow.
            Ok(Some((max, held))) if len > max.max(held) => return Err(ObjectError::QuotaExceeded.into()),
            Ok(None) => {
                let mut known = lock(known);
                if known.len() >= BUCKETS_MAX {
                    known.clear();
                }
                known.insert(id, now + REMEMBERED);
            }
            Ok(Some(_)) | Err(_) => {}
        }
        Ok(())
    }
}
