//! GetObject and HeadObject: one answer, with or without its body.

use super::written;
use crate::{
    access::{Decision, RequestTags},
    answer::{Answer, AnswerBody},
    call::Call,
    conformance::Difference,
    error::{ErrorCode, S3Error, S3Result},
    headers::{checksum, condition, encryption, lock, metadata, plain, text, version},
    http_date,
    settings::lifecycle::Expiring,
    target::Query,
};
use ashlar_types::{
    Checksum, ChecksumKind, ObjectError, OpenWith, RangeRequest, ReadCondition, VersionId, VersionInfo,
    service::{GetObject, ObjectRead, Selection},
};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Want {
    Body,
    HeadersOnly,
}

/// Query parameters that replace headers of the answer.
const OVERRIDES: [(&str, HeaderName); 6] = [
    ("response-content-type", header::CONTENT_TYPE),
    ("response-content-language", header::CONTENT_LANGUAGE),
    ("response-expires", header::EXPIRES),
    ("response-cache-control", header::CACHE_CONTROL),
    ("response-content-disposition", header::CONTENT_DISPOSITION),
    ("response-content-encoding", header::CONTENT_ENCODING),
];

pub(super) async fn handle(call: Call<'_>, want: Want) -> S3Result<Answer> {
    let version = version::asked(&call.query)?;
    let selection = selection(&call)?;
    let overrides = overrides(&call.query)?;
    let condition = condition::of_read(&call.headers, call.shared.env.clock.wall())?;
    let read = match read(&call, version, selection, condition.clone(), want).await {
        Ok(found) if matches!(selection, Selection::Range(_)) => {
            let mut found = judged(&call, found)?;
            if !condition::allows_range(&call.headers, &found.info)? {
                found = read(&call, version, Selection::Whole, condition, want)
                    .await
                    .map_err(|error| refusal(&call, version, error))
                    .and_then(|found| judged(&call, found))?;
                return answer(&call, Selection::Whole, found, overrides, want);
            }
            found
        }
        Ok(found) => judged(&call, found)?,
        Err(ObjectError::InvalidRange) => {
            return out_of_range(&call, version, condition, overrides, want).await;
        }
        Err(error @ ObjectError::InvalidPartNumber { .. }) => {
            let head = read(&call, version, Selection::Whole, condition, Want::HeadersOnly).await;
            let count = head.ok().and_then(|head| head.info.parts_count).unwrap_or(1);
            return Err(refusal(&call, version, error).element("ActualPartCount", count.to_string()));
        }
        Err(error) => return Err(refusal(&call, version, error)),
    };
    answer(&call, selection, read, overrides, want)
}

fn selection(call: &Call<'_>) -> S3Result<Selection> {
    let range = text(&call.headers, "range")?;
    if call.query.has("partNumber") {
        let part = call.part_number()?;
        return if range.is_some() {
            Err(S3Error::new(ErrorCode::InvalidRequest)
                .message("Cannot specify both Range header and partNumber query parameter"))
        } else {
            Ok(Selection::Part(part))
        };
    }
    Ok(range.and_then(RangeRequest::parse).map_or(Selection::Whole, Selection::Range))
}

fn overrides(query: &Query) -> S3Result<Vec<(HeaderName, HeaderValue)>> {
    let mut headers = Vec::new();
    for (parameter, name) in OVERRIDES {
        if let Some(value) = query.filled(parameter) {
            let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| {
                S3Error::invalid_argument(parameter, value, "The value cannot be sent as a header.")
            })?;
            headers.push((name, value));
        }
    }
    Ok(headers)
}

async fn read(
    call: &Call<'_>,
    version: Option<VersionId>,
    selection: Selection,
    condition: ReadCondition,
    want: Want,
) -> Result<ObjectRead, ObjectError> {
    let get = GetObject {
        bucket: call.bucket().clone(),
        key: call.key().clone(),
        version,
        selection,
        condition,
        head: want == Want::HeadersOnly,
        key_of_bytes: OpenWith::Request(call.customer_key()),
    };
    call.shared.backend.get_object(get).await
}

/// Bytes of another version than the one the sender was judged by need another look.
fn judged(call: &Call<'_>, found: ObjectRead) -> S3Result<ObjectRead> {
    call.judge(&found.info).map(|()| found)
}

/// A range past the end: 416 that tells the length, or the whole object if `If-Range` asks for that.
async fn out_of_range(
    call: &Call<'_>,
    version: Option<VersionId>,
    condition: ReadCondition,
    overrides: Vec<(HeaderName, HeaderValue)>,
    want: Want,
) -> S3Result<Answer> {
    let head = read(call, version, Selection::Whole, condition.clone(), Want::HeadersOnly)
        .await
        .map_err(|error| refusal(call, version, error))
        .and_then(|found| judged(call, found))?;
    // The last bytes of an empty object are all of it. Readers of Parquet files rely on that.
    let is_tail =
        head.info.size == 0 && matches!(selection(call)?, Selection::Range(RangeRequest::Last(1..)));
    if is_tail || !condition::allows_range(&call.headers, &head.info)? {
        let whole = read(call, version, Selection::Whole, condition, want)
            .await
            .map_err(|error| refusal(call, version, error))
            .and_then(|found| judged(call, found))?;
        return answer(call, Selection::Whole, whole, overrides, want);
    }
    let size = head.info.size;
    Err(S3Error::new(ErrorCode::InvalidRange)
        .element("RangeRequested", text(&call.headers, "range")?.unwrap_or_default())
        .element("ActualObjectSize", size.to_string())
        .header(header::CONTENT_RANGE, plain(format!("bytes */{size}"))))
}

fn refusal(call: &Call<'_>, version: Option<VersionId>, error: ObjectError) -> S3Error {
    if matches!(error, ObjectError::IsDeleteMarker { .. }) {
        return error.into();
    }
    if let ObjectError::InvalidPartNumber { part_number } = error
        && call.shared.config.has(Difference::AbsentPartCode)
    {
        return S3Error::new(ErrorCode::InvalidPart).element("PartNumber", part_number.to_string());
    }
    if error == ObjectError::OtherKey && call.shared.config.has(Difference::WrongCustomerKeyCode) {
        return ErrorCode::InvalidRequest.into();
    }
    let names_version = error == ObjectError::NoSuchVersion;
    let refusal = call.about_key(error);
    match version {
        Some(id) if names_version => refusal.element("VersionId", id.to_string()),
        _ => refusal,
    }
}

fn answer(
    call: &Call<'_>,
    selection: Selection,
    read: ObjectRead,
    overrides: Vec<(HeaderName, HeaderValue)>,
    want: Want,
) -> S3Result<Answer> {
    let ObjectRead { info, show_version_id, range, not_modified, part, parts: _, body } = read;
    let mut answer = Answer::empty(StatusCode::OK);
    let headers = &mut answer.headers;
    let written = if call.shared.config.has(Difference::PlainMetadata) {
        metadata::Text::Plain
    } else {
        metadata::Text::InWords
    };
    metadata::show(&info.metadata, written, headers);
    if !info.metadata.tags.is_empty() && !may_read_tags(call, &info) {
        headers.remove("x-amz-tagging-count");
    }
    if !info.metadata.lock.is_unset() {
        show_lock(call, &info, headers);
    }
    encryption::show(&info.metadata, headers);
    headers.insert(header::ETAG, plain(info.etag.quoted()));
    headers.insert(header::LAST_MODIFIED, plain(http_date::format_http(info.last_modified)));
    version::show(show_version_id.then_some(info.version_id), headers);
    // `Expiration` acts only on the current version.
    if info.is_latest && call.bucket().past.is_none() {
        written::show_expiration(call, Expiring::of(&info), headers);
    }
    for (name, value) in overrides {
        headers.insert(name, value);
    }
    if not_modified {
        // Of the fields that describe the object only those stay that a cache may update (RFC 9110 section 15.4.5).
        for name in [
            header::CONTENT_TYPE,
            header::CONTENT_ENCODING,
            header::CONTENT_LANGUAGE,
            header::CONTENT_DISPOSITION,
        ] {
            headers.remove(name);
        }
        answer.status = StatusCode::NOT_MODIFIED;
        return Ok(answer);
    }
    headers.insert(header::ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    let partial = match selection {
        Selection::Whole | Selection::Parts => false,
        Selection::Range(_) => true,
        Selection::Part(_) => {
            if let Some(count) = info.parts_count {
                headers.insert("x-amz-mp-parts-count", HeaderValue::from(count));
            }
            // A range of no bytes cannot be written down.
            !range.is_empty()
        }
    };
    if partial {
        let (last, size) = (range.end.saturating_sub(1), info.size);
        headers.insert(header::CONTENT_RANGE, plain(format!("bytes {}-{last}/{size}", range.start)));
        answer.status = StatusCode::PARTIAL_CONTENT;
    }
    let hides_part =
        matches!(selection, Selection::Part(_)) && range.len() != info.size && !shows_parts(call, &info);
    if checksum::wanted(&call.headers) && !hides_part {
        show_checksum(
            selection,
            range.len() == info.size,
            &info,
            part.and_then(|part| part.checksum),
            headers,
        );
    }
    let len = range.len();
    answer.body = match (want, body) {
        (Want::HeadersOnly, _) => AnswerBody::Withheld { len },
        (Want::Body, Some(stream)) => AnswerBody::Stream { stream, len },
        (Want::Body, None) if len == 0 => answer.body,
        (Want::Body, None) => return Err(ObjectError::Internal("a read returned no body").into()),
    };
    Ok(answer)
}

/// S3 keeps the sizes and checksums of parts only for a `COMPOSITE` checksum.
pub(super) fn shows_parts(call: &Call<'_>, info: &VersionInfo) -> bool {
    info.checksum.as_ref().is_some_and(|checksum| checksum.kind == ChecksumKind::Composite)
        || call.shared.config.has(Difference::PartsAlwaysShown)
}

fn may_read_tags(call: &Call<'_>, info: &VersionInfo) -> bool {
    let request = call.request(RequestTags::InHeaders);
    request.decide(request.to_read_tags(), Some(info)) == Decision::Allowed
}

fn show_lock(call: &Call<'_>, info: &VersionInfo, out: &mut HeaderMap) {
    let request = call.request(RequestTags::InHeaders);
    let [retention, hold] =
        request.to_see_locks().map(|right| request.decide(right, Some(info)) == Decision::Allowed);
    if let Some(kept) = info.metadata.lock.retention_at(request.now).filter(|_| retention) {
        lock::show_retention(kept, out);
    }
    if let Some(on) = info.metadata.lock.legal_hold.filter(|_| hold) {
        lock::show_hold(on, out);
    }
}

/// The checksum of exactly the bytes that are answered, where one is known.
fn show_checksum(
    selection: Selection,
    whole: bool,
    info: &VersionInfo,
    part: Option<Checksum>,
    headers: &mut HeaderMap,
) {
    match (selection, part) {
        (Selection::Part(_), Some(part)) => {
            checksum::show_part(&part, headers);
            if let Some(whole) = &info.checksum {
                headers.insert("x-amz-checksum-type", plain(whole.kind.name()));
            }
        }
        _ if !whole => {}
        _ => {
            if let Some(known) = info.checksum.clone().or_else(|| checksum::full_crc64(info)) {
                checksum::show(&known, headers);
            }
        }
    }
}
