//! Ends an upload whose bucket was deleted while its body arrived.
//!
//! A recovered bucket keeps its id, so the commit alone would succeed, even under another name or owner.

use super::Buckets;
use ashlar_types::{
    BodyError, BodyFrame, ObjectError,
    service::{BucketInfo, PutObject},
};
use futures_util::{StreamExt, stream};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// A faster upload is not checked again. Like any request, it keeps the rights that it began with.
const SLOW: Duration = Duration::from_secs(1);

/// Set if the body was failed for this reason.
pub(crate) struct BucketGone(Arc<AtomicBool>);

impl BucketGone {
    pub(crate) fn explain(&self, error: ObjectError) -> ObjectError {
        if self.0.load(Ordering::Relaxed) { ObjectError::NoSuchBucket } else { error }
    }
}

impl Buckets {
    /// Makes a slow body fail at its end, if the bucket no longer has its name and owner.
    pub(crate) fn guard_upload(&self, put: &mut PutObject) -> BucketGone {
        let gone = BucketGone(Arc::default());
        let (buckets, bucket, flag) = (self.clone(), Arc::clone(&put.bucket), Arc::clone(&gone.0));
        let began = self.env.clock.monotonic();
        let end = stream::once(async move {
            let is_slow = buckets.env.clock.monotonic() >= began + SLOW;
            (is_slow && Box::pin(buckets.is_gone(&bucket)).await).then(|| {
                flag.store(true, Ordering::Relaxed);
                Err::<BodyFrame, _>(BodyError::Lost)
            })
        });
        let body = std::mem::replace(&mut put.payload.body, Box::pin(stream::empty()));
        put.payload.body = Box::pin(body.chain(end.filter_map(std::future::ready)));
        gone
    }

    /// `false` if the directory cannot be read: the commit then decides.
    async fn is_gone(&self, bucket: &BucketInfo) -> bool {
        match self.get(&bucket.name).await {
            Ok(now) => now.id != bucket.id || now.owner != bucket.owner,
            Err(error) => error == ObjectError::NoSuchBucket,
        }
    }
}
