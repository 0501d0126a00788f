//! One file under many keys: the field `x-minio-fanout-list` of a form names them.
//!
//! The file is written once, under the first key, and copied from there, so it may be of any size. The holder of a
//! form for one key must not write others with it, so either the form's policy names the field, or the signer has
//! [`FAN_OUT`] for each key.

use super::{object_lock, post_object::payload};
use crate::{
    access::{Request, RequestTags, Right},
    action::FAN_OUT,
    admit::Wanted,
    answer::{Answer, AnswerBody},
    call::Call,
    error::{ErrorCode, S3Error, S3Result, denied},
    form::{
        Form,
        fan_out_list::{self, Entry, malformed},
    },
    headers::{lock, tagging},
    http_date,
    target::parse_key,
    tenants::pacer,
};
use ashlar_types::{
    EtagCondition, Feature, ObjectKey, ObjectMetadata, ReadCondition, SealWith, WriteCondition,
    limits::USER_METADATA_MAX_LEN,
    service::{CopyObject, CopySource, PutObject, Written},
};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use serde::Serialize;

/// What became of a key.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Outcome {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    etag: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_modified: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// One line of JSON for each key, in the order of the list.
pub(super) async fn handle(
    call: Call<'_>,
    form: Form,
    of_form: ObjectMetadata,
    list: &str,
) -> S3Result<Answer> {
    let (mut targets, is_unsigned) = (Vec::new(), form.has_unsigned_list());
    for entry in fan_out_list::parse(list)? {
        let key = parse_key(&entry.key)?;
        let headers = lock_headers(&entry, &call.headers)?;
        let mut metadata = metadata(entry, &of_form)?;
        let request =
            Request { key: Some(&key), headers: &headers, ..call.request(RequestTags::Are(&metadata.tags)) };
        if is_unsigned {
            check_unsigned(&call, &request, &key)?;
        }
        let rights: Vec<Right> = request.rights().collect();
        let wanted = Wanted { rights: &rights, bucket: call.bucket(), key: &key, version: None };
        call.shared.permit_on_key(&request, &wanted).await?;
        metadata.lock = object_lock::of_headers(&call, &headers)?;
        targets.push((key, metadata));
    }
    let mut targets = targets.into_iter();
    let (first, metadata) = targets.next().ok_or_else(|| malformed("it is empty"))?;
    let seal = call.seal()?;
    let put = PutObject {
        bucket: call.bucket().clone(),
        key: first.clone(),
        metadata,
        condition: WriteCondition::default(),
        append_at: None,
        payload: payload(&call, form.file.body)?,
        seal: seal.clone(),
    };
    let written = call.shared.backend.put_object(put).await?;
    call.log_entry(&first, &written);
    let mut lines = vec![outcome(&first, Ok(&written))];
    for (key, metadata) in targets {
        let copy = copy(&call, &first, &written, key.clone(), metadata, seal.clone());
        call.pace_entry().await;
        if let Some(ticket) = call.body.ticket() {
            pacer::wait_as_for_body(ticket, written.size).await;
        }
        let copied = call.shared.backend.copy_object(copy).await;
        lines.push(match copied.inspect(|copied| call.log_entry(&key, &copied.written)) {
            Ok(copied) => outcome(&key, Ok(&copied.written)),
            Err(error) => outcome(&key, Err(S3Error::from(error))),
        });
    }
    let mut answer = Answer::empty(StatusCode::OK);
    answer.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    answer.body = AnswerBody::Bytes(Bytes::from(lines.concat()));
    Ok(answer)
}

fn check_unsigned(call: &Call<'_>, request: &Request<'_>, key: &ObjectKey) -> S3Result<()> {
    if !request.may_fan_out() {
        let message = format!(
            "Invalid according to Policy: Extra input fields: x-minio-fanout-list. Name the field in the form's policy, \
             or allow {FAN_OUT} by name in a policy of the signer."
        );
        return Err(denied().message(message).element("Key", key.as_str()));
    }
    Ok(call.shared.require(Feature::FanOutAction)?)
}

/// The form's headers with the entry's retention, so that policies judge it as that of a PutObject.
fn lock_headers(entry: &Entry, of_form: &HeaderMap) -> S3Result<HeaderMap> {
    let mut headers = of_form.clone();
    for (name, value) in [(lock::MODE, &entry.retention), (lock::UNTIL, &entry.retain_until)] {
        if let Some(value) = value {
            headers.insert(
                name,
                HeaderValue::from_str(value).map_err(|_| malformed("a retention is not valid"))?,
            );
        }
    }
    Ok(headers)
}

/// What the entry says, and for the rest what the form does.
fn metadata(entry: Entry, of_form: &ObjectMetadata) -> S3Result<ObjectMetadata> {
    let mut metadata = of_form.clone();
    let headers = &mut metadata.headers;
    for (slot, value) in [
        (&mut headers.content_type, entry.content_type),
        (&mut headers.content_encoding, entry.content_encoding),
        (&mut headers.content_disposition, entry.content_disposition),
        (&mut headers.content_language, entry.content_language),
        (&mut headers.cache_control, entry.cache_control),
    ] {
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            HeaderValue::from_bytes(value.as_bytes())
                .map_err(|_| malformed("a value cannot be that of a header"))?;
            *slot = Some(value);
        }
    }
    if let Some(user) = entry.metadata {
        metadata.user = user
            .into_iter()
            .map(|(name, value)| {
                let name = name.to_ascii_lowercase();
                let name = name.strip_prefix("x-amz-meta-").unwrap_or(&name).to_owned();
                let sendable = http::HeaderName::try_from(format!("x-amz-meta-{name}")).is_ok()
                    && HeaderValue::from_bytes(value.as_bytes()).is_ok();
                if sendable { Ok((name, value)) } else { Err(malformed("metadata that no header can carry")) }
            })
            .collect::<S3Result<_>>()?;
        let len: usize = metadata.user.iter().map(|(name, value)| name.len() + value.len()).sum();
        if len > USER_METADATA_MAX_LEN {
            return Err(ErrorCode::MetadataTooLarge.into());
        }
    }
    if let Some(tags) = entry.tags {
        metadata.tags.clear();
        for (key, value) in tags {
            tagging::add(&mut metadata.tags, key, value, tagging::Tagged::Object)?;
        }
    }
    Ok(metadata)
}

/// Copies exactly the bytes just written, even if the first key is overwritten meanwhile.
fn copy(
    call: &Call<'_>,
    first: &ObjectKey,
    written: &Written,
    key: ObjectKey,
    metadata: ObjectMetadata,
    seal: SealWith,
) -> CopyObject {
    let if_match = Some(EtagCondition::OneOf(vec![written.etag.clone()]));
    CopyObject {
        source: CopySource {
            bucket: call.bucket().clone(),
            key: first.clone(),
            version: written.version_id,
            condition: ReadCondition { if_match, ..ReadCondition::default() },
            customer_key: call.customer_key(),
        },
        bucket: call.bucket().clone(),
        key,
        owner: metadata.owner.clone(),
        acl: metadata.acl.clone(),
        lock: metadata.lock,
        replace_metadata: Some(metadata),
        condition: WriteCondition::default(),
        checksum: None,
        seal,
    }
}

fn outcome(key: &ObjectKey, written: Result<&Written, S3Error>) -> String {
    let key = key.to_string();
    let outcome = match written {
        Ok(written) => Outcome {
            key,
            etag: Some(written.etag.to_string()),
            version_id: written.version_id.map(|id| id.to_string()),
            last_modified: Some(http_date::format_iso_seconds(written.last_modified)),
            error: None,
        },
        Err(error) => Outcome { key, error: Some(error.to_string()), ..Outcome::default() },
    };
    serde_json::to_string(&outcome).expect("texts are JSON") + "\n"
}
