//! Operations on locks: of a bucket, and the retention and the legal hold of a version.

use super::{document, head::head};
use crate::{
    access::RequestTags,
    answer::Answer,
    call::{Call, Digest},
    error::{ErrorCode, S3Error, S3Result},
    headers::{lock, version},
    http_date,
    settings::{Document, ObjectLock},
    xml::{Element, XmlWriter},
};
use ashlar_types::{
    Bypass, Lock, LockMode, ObjectError, Retention, RetentionPeriod, Versioning,
    service::{ChangeObject, ObjectChange, Selection, Written},
};
use http::{HeaderMap, StatusCode};

/// What protects a new version: what its writer says, or else its bucket.
pub(crate) fn of_new_object(call: &Call<'_>) -> S3Result<Lock> {
    of_headers(call, &call.headers)
}

pub(super) fn of_headers(call: &Call<'_>, headers: &HeaderMap) -> S3Result<Lock> {
    let said = lock::of_object(headers)?;
    match call.place().settings.object_lock() {
        Some(bucket) if said.retention.is_none() => {
            Ok(Lock { period: bucket.period(call.shared.env.clock.wall()), ..said })
        }
        None if !said.is_unset() => Err(not_locked()),
        Some(_) | None => Ok(said),
    }
}

/// Extends the default retention of a completed upload, if `period` has come to lack a leap day since the upload began.
pub(super) async fn complete_years(call: &Call<'_>, period: RetentionPeriod, done: &Written) -> S3Result<()> {
    let of_bucket = call.place().settings.object_lock();
    let Some(retention) = of_bucket.and_then(|lock| lock.corrected(period, done.last_modified)) else {
        return Ok(());
    };
    let change = ChangeObject {
        bucket: call.bucket().clone(),
        key: call.key().clone(),
        version: done.version_id,
        seen: None,
        change: ObjectChange::Retention { retention: Some(retention), bypass: Bypass::Nothing },
    };
    match call.shared.backend.change_object(change).await {
        // Somebody has set a longer one meanwhile.
        Ok(_) | Err(ObjectError::Locked) => Ok(()),
        Err(error) => Err(call.about_key(error)),
    }
}

fn not_locked() -> S3Error {
    S3Error::new(ErrorCode::InvalidRequest).message("Bucket is missing Object Lock Configuration")
}

fn check_locked(call: &Call<'_>) -> S3Result<()> {
    call.place().settings.object_lock().map(drop).ok_or_else(not_locked)
}

/// A bucket whose versions can be locked stays one.
pub(super) async fn put_configuration(mut call: Call<'_>) -> S3Result<Answer> {
    let configuration = ObjectLock::read(&call.xml(Digest::Optional).await?)?;
    call.shared.backend.check_locks()?;
    if call.shared.backend.versioning(call.bucket()).await? != Versioning::Enabled {
        return Err(S3Error::new(ErrorCode::InvalidBucketState)
            .message("Versioning must be 'Enabled' on the bucket to apply a Object Lock configuration"));
    }
    call.set_document(ObjectLock::NAME, Some(configuration.to_text())).await?;
    Ok(Answer::empty(StatusCode::OK))
}

pub(super) fn get_configuration(call: &Call<'_>) -> S3Result<Answer> {
    document::get::<ObjectLock>(call)
}

/// As in S3, a bucket without object lock is refused before the key is looked up.
async fn lock_of_version(call: &Call<'_>) -> S3Result<Lock> {
    version::asked(&call.query)?;
    check_locked(call)?;
    Ok(head(call, Selection::Whole).await?.info.metadata.lock)
}

pub(super) async fn get_retention(call: Call<'_>) -> S3Result<Answer> {
    let retention = lock_of_version(&call)
        .await?
        .retention_at(call.shared.env.clock.wall())
        .ok_or(ErrorCode::NoSuchObjectLockConfiguration)?;
    let mut xml = XmlWriter::new("Retention");
    xml.element("Mode", retention.mode.name())
        .element("RetainUntilDate", http_date::format_iso(retention.until));
    Ok(Answer::xml(xml))
}

pub(super) async fn put_retention(mut call: Call<'_>) -> S3Result<Answer> {
    let retention = retention(&call.xml(Digest::Optional).await?)?;
    // A policy is to see what the document says, whatever the sender's headers do.
    for name in [lock::MODE, lock::UNTIL] {
        call.headers.remove(name);
    }
    if let Some(retention) = retention {
        lock::show_retention(retention, &mut call.headers);
    }
    let bypass = lock::bypass(&call.headers)?;
    change(&call, ObjectChange::Retention { retention, bypass }).await
}

/// Without children it ends the retention.
fn retention(root: &Element) -> S3Result<Option<Retention>> {
    let text = |name: &str| root.child(name).map(Element::trimmed);
    match (text("Mode"), text("RetainUntilDate")) {
        (None, None) => Ok(None),
        (Some(mode), Some(until)) => Ok(Some(Retention {
            mode: LockMode::from_name(mode).ok_or(ErrorCode::MalformedXML)?,
            // A time without a zone is in UTC.
            until: http_date::parse_iso(until)
                .or_else(|| http_date::parse_iso(&format!("{until}Z")))
                .ok_or(ErrorCode::MalformedXML)?,
        })),
        (Some(_), None) | (None, Some(_)) => Err(ErrorCode::MalformedXML.into()),
    }
}

pub(super) async fn get_legal_hold(call: Call<'_>) -> S3Result<Answer> {
    let on = lock_of_version(&call).await?.legal_hold.ok_or(ErrorCode::NoSuchObjectLockConfiguration)?;
    let mut xml = XmlWriter::new("LegalHold");
    xml.element("Status", if on { "ON" } else { "OFF" });
    Ok(Answer::xml(xml))
}

pub(super) async fn put_legal_hold(mut call: Call<'_>) -> S3Result<Answer> {
    let root = call.xml(Digest::Optional).await?;
    let on = match root.child("Status").map(Element::trimmed) {
        Some("ON") => true,
        Some("OFF") => false,
        Some(_) | None => return Err(ErrorCode::MalformedXML.into()),
    };
    lock::show_hold(on, &mut call.headers);
    change(&call, ObjectChange::LegalHold(on)).await
}

/// The headers say by now what the document does: a policy may care, and did not know it when the request was let in.
async fn change(call: &Call<'_>, change: ObjectChange) -> S3Result<Answer> {
    call.judge_again(RequestTags::InHeaders).await?;
    let version = version::asked(&call.query)?;
    check_locked(call)?;
    let change = ChangeObject {
        bucket: call.bucket().clone(),
        key: call.key().clone(),
        version,
        seen: call.permit.judged_by,
        change,
    };
    let changed = call.shared.backend.change_object(change).await.map_err(|error| call.about_key(error))?;
    let mut answer = Answer::empty(StatusCode::OK);
    version::show(changed, &mut answer.headers);
    Ok(answer)
}
