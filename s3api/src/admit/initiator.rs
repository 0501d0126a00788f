//! Whether a sender began the upload that a request is about.

use crate::{access::Request, error::S3Result, shared::Shared};
use ashlar_types::ObjectError;

impl Shared {
    /// Called only when nothing else authorises the sender, and only looks up the upload if that could change
    /// the decision. Other callers do not learn whether the upload exists.
    pub(super) async fn is_initiator(&self, request: &Request<'_>) -> S3Result<bool> {
        let (Some(bucket), Some(key)) = (request.bucket, request.key) else { return Ok(false) };
        if request.identity.is_anonymous() || !request.operation.row().action.is_the_initiators() {
            return Ok(false);
        }
        let Some(Ok(upload)) = request.query.get("uploadId").map(str::parse) else { return Ok(false) };
        match self.backend.initiator(&bucket.info, key, upload).await {
            Ok(initiator) => Ok(initiator.is_some_and(|initiator| initiator == request.identity.user.id)),
            Err(ObjectError::NoSuchUpload) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}
