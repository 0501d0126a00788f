//! GetBucketPolicy, PutBucketPolicy, DeleteBucketPolicy and GetBucketPolicyStatus.

use crate::{
    answer::{Answer, AnswerBody},
    call::{Call, Digest},
    conformance::Difference,
    error::{ErrorCode, S3Error, S3Result, denied},
    policy::{Policy, PolicyOf, minio},
    settings::{Ownership, POLICY},
    xml::XmlWriter,
};
use ashlar_types::Feature;
use bytes::Bytes;
use http::{HeaderValue, StatusCode, header};

/// Exactly the text that was put, unless that had spellings of MinIO.
pub(super) fn get(call: &Call<'_>) -> S3Result<Answer> {
    let text = call
        .place()
        .settings
        .document(POLICY)
        .ok_or_else(|| super::bucket_document::absent(call, ErrorCode::NoSuchBucketPolicy))?;
    let mut answer = Answer::empty(StatusCode::OK);
    answer.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    answer.body = AnswerBody::Bytes(Bytes::copy_from_slice(text.as_bytes()));
    Ok(answer)
}

pub(super) async fn put(mut call: Call<'_>) -> S3Result<Answer> {
    let malformed = |why: String| S3Error::new(ErrorCode::MalformedPolicy).message(why);
    let document = call.document(Digest::Optional).await?;
    let text = std::str::from_utf8(&document)
        .map_err(|_| malformed("Policies must be valid JSON and the first byte must be '{'".to_owned()))?;
    // Editors on Windows begin a file with this mark, which JSON does not know.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let of = PolicyOf::Bucket(call.bucket_name().as_str());
    // Its only warnings are about policies of users.
    let (text, _) = minio::normalise(text.to_owned(), of);
    let is_unchecked = call.shared.config.has(Difference::UncheckedPolicies);
    let policy = if is_unchecked {
        Policy::parse(&text, of).map(|policy| (policy, Vec::new()))
    } else {
        Policy::review(&text, of)
    };
    let (policy, warnings) = policy.map_err(|error| malformed(error.to_string()))?;
    if policy.has_foreign_elements()
        && let Err(missing) = call.shared.require(Feature::ForeignPolicyElements)
    {
        let warnings = warnings.join("; ");
        return Err(malformed(format!("{warnings}. Remove that, or upgrade: {missing}")));
    }
    if policy.names_fan_out() {
        call.shared.require(Feature::FanOutAction)?;
    }
    if policy.names_history() {
        call.shared.require(Feature::History)?;
    }
    if crate::policy::names_listening(&text) {
        call.shared.require(Feature::Events)?;
    }
    if !is_unchecked {
        for id in policy.users() {
            if call.shared.backend.user(id).await?.is_none() {
                return Err(malformed(format!("Invalid principal in policy: there is no user {id}")));
            }
        }
    }
    if policy.is_public() && call.place().settings.public_access().block_public_policy {
        return Err(denied());
    }
    call.set_document(POLICY, Some(text)).await?;
    let mut answer = Answer::empty(StatusCode::NO_CONTENT);
    // S3 has no place for warnings. The limits keep the head within what proxies accept.
    for warning in warnings.iter().take(5) {
        let warning: String = warning.escape_default().take(400).collect();
        tracing::warn!(
            bucket = call.bucket_name().as_str(),
            warning,
            "a part of a bucket policy has no effect"
        );
        answer.headers.append("x-ashlar-warning", crate::headers::plain(warning));
    }
    Ok(answer)
}

pub(super) async fn delete(call: Call<'_>) -> S3Result<Answer> {
    if call.place().settings.document(POLICY).is_some() {
        call.set_document(POLICY, None).await?;
    }
    Ok(Answer::empty(StatusCode::NO_CONTENT))
}

/// Whether the policy or the ACL gives something to everybody.
pub(super) fn status(call: &Call<'_>) -> Answer {
    let settings = &call.place().settings;
    let by_policy = matches!(settings.policy(), Some(Ok(policy)) if policy.is_public());
    let by_acl = settings.ownership() != Ownership::BucketOwnerEnforced
        && !settings.public_access().ignore_public_acls
        && settings.acl().is_public();
    let mut xml = XmlWriter::new("PolicyStatus");
    xml.element("IsPublic", by_policy || by_acl);
    Answer::xml(xml)
}
