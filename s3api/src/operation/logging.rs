//! GetBucketLogging and PutBucketLogging.

use crate::{
    answer::Answer,
    call::{Call, Digest},
    conformance::Difference,
    error::{ErrorCode, S3Error, S3Result, denied},
    settings::{Document, Logging, RequestPayment},
    xml::XmlWriter,
};
use http::StatusCode;

pub(super) fn get(call: &Call<'_>) -> Answer {
    match call.place().settings.logging() {
        Some(logging) => Answer::document(logging.to_text().into_bytes()),
        None => Answer::xml(XmlWriter::new(Logging::ROOT)),
    }
}

pub(super) async fn put(mut call: Call<'_>) -> S3Result<Answer> {
    let root = call.xml(Digest::Optional).await?;
    let config = &call.shared.config;
    let is_owner = call.identity.user.id == call.bucket().owner;
    let Some(enabled) = root.child("LoggingEnabled") else {
        if config.has(Difference::OnlyOwnerEndsLogging) && !is_owner {
            return Err(denied());
        }
        if call.place().settings.document(Logging::NAME).is_some() {
            call.set_document(Logging::NAME, None).await?;
        }
        return Ok(Answer::empty(StatusCode::OK));
    };
    if !is_owner {
        return Err(denied());
    }
    // SDKs send an empty list of grants as an empty element.
    let has_grants = enabled.child("TargetGrants").is_some_and(|grants| grants.child("Grant").is_some());
    if has_grants && !config.has(Difference::LogGrantsIgnored) {
        return Err(S3Error::new(ErrorCode::NotImplemented)
            .message("Who may read the log is what the target bucket's policy says, not TargetGrants."));
    }
    let logging = Logging::read(&root)?;
    check_target(&call, &logging).await?;
    call.set_document(Logging::NAME, Some(logging.to_text())).await?;
    Ok(Answer::empty(StatusCode::OK))
}

async fn check_target(call: &Call<'_>, logging: &Logging) -> S3Result<()> {
    let config = &call.shared.config;
    let target = call.shared.place(&logging.bucket).await.map_err(|error| {
        if error.code != ErrorCode::NoSuchBucket {
            error
        } else if config.has(Difference::LogTargetCodes) {
            ErrorCode::NoSuchKey.into()
        } else {
            S3Error::new(ErrorCode::InvalidTargetBucketForLogging)
                .message("The target bucket for logging does not exist")
        }
    })?;
    let invalid = |why| Err(S3Error::invalid_argument("TargetBucket", logging.bucket.as_str(), why));
    // The target's policy may come later: lines are delivered once it allows them.
    if config.has(Difference::LogTargetCodes) && !target.takes_logs_of(call.bucket(), &logging.prefix) {
        return Err(denied());
    }
    if target.settings.payment() == RequestPayment::Requester {
        return invalid("Requesters pay for the target bucket.");
    }
    let is_source = target.info.id == call.bucket().id;
    let (logs, encrypts) = (target.settings.logging().is_some(), target.settings.encryption().is_some());
    if config.has(Difference::LogTargetRestricted) && (is_source || logs || encrypts) {
        return invalid("The target bucket is the source, or has a log, or is encrypted.");
    }
    Ok(())
}
