//! PutBucketVersioning.

use super::mfa;
use crate::{
    answer::Answer,
    call::{Call, Digest},
    error::{ErrorCode, S3Error, S3Result},
    settings::{Document, Lifecycle},
};
use ashlar_types::Versioning;
use http::StatusCode;

pub(super) async fn handle(mut call: Call<'_>) -> S3Result<Answer> {
    let root = call.xml(Digest::Optional).await?;
    let mfa_delete = root.child("MfaDelete").map(|state| state.trimmed());
    let wants_mfa = match mfa_delete {
        None => mfa::is_required(&call),
        Some(mfa::DISABLED) => false,
        Some("Enabled") => true,
        Some(_) => return Err(S3Error::new(ErrorCode::MalformedXML)),
    };
    let versioning = match root.child("Status").map(|status| status.trimmed()) {
        Some("Enabled") => Versioning::Enabled,
        Some("Suspended") => Versioning::Suspended,
        Some(_) => return Err(ErrorCode::MalformedXML.into()),
        None => return Err(ErrorCode::IllegalVersioningConfigurationException.into()),
    };
    if versioning == Versioning::Suspended && call.place().settings.object_lock().is_some() {
        return Err(S3Error::new(ErrorCode::InvalidBucketState).message(
            "An Object Lock configuration is present on this bucket, so the versioning state cannot be changed.",
        ));
    }
    if wants_mfa || mfa::is_required(&call) {
        mfa::check(&call).await?;
    }
    if wants_mfa && call.place().settings.document(Lifecycle::NAME).is_some() {
        return Err(mfa::excludes_lifecycle());
    }
    call.shared.backend.set_versioning(call.bucket(), versioning).await?;
    if wants_mfa != mfa::is_required(&call) {
        call.set_document(mfa::SETTING, mfa_delete.map(str::to_owned)).await?;
    }
    Ok(Answer::empty(StatusCode::OK))
}
