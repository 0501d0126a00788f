//! What answers a write: headers, and where the object is now.

use crate::{
    call::Call,
    headers::{checksum, plain, version},
    http_date,
    settings::lifecycle::{Expiring, encoded_id, expiry::Calendar},
    target::bucket_of_host,
};
use ashlar_types::{
    ETag, ObjectChecksum, ReadCondition, Timestamp, VersionId, VersionInfo,
    service::{GetObject, Selection, Written},
};
use http::{HeaderMap, Uri, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

const ENCODED_IN_PATH: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');

/// What the client checks and keeps of a write.
pub(super) fn show(
    etag: &ETag,
    version_id: Option<VersionId>,
    object_checksum: Option<&ObjectChecksum>,
    out: &mut HeaderMap,
) {
    out.insert(header::ETAG, plain(etag.quoted()));
    version::show_written(version_id, out);
    if let Some(object_checksum) = object_checksum {
        checksum::show(object_checksum, out);
    }
}

/// When a lifecycle rule will expire the object, if one does.
pub(super) fn show_expiration(call: &Call<'_>, object: Expiring<'_>, out: &mut HeaderMap) {
    let lifecycle = call.place().settings.lifecycle();
    if let Some(expiration) = lifecycle.and_then(|lifecycle| lifecycle.expiration(object)) {
        out.insert("x-amz-expiration", plain(expiration));
    }
}

/// The same for what was just written.
pub(super) fn show_new_expiration(
    call: &Call<'_>,
    tags: &[(String, String)],
    written: &Written,
    out: &mut HeaderMap,
) {
    let Written { size, last_modified, .. } = *written;
    show_expiration(call, Expiring { key: call.key(), tags, size, last_modified }, out);
}

/// The same where the object's tags are known to the store alone. They are looked up only for buckets with rules, and an
/// object that was replaced since is nothing to speak of.
pub(super) async fn show_stored_expiration(call: &Call<'_>, written: &Written, out: &mut HeaderMap) {
    if call.place().settings.lifecycle().is_none() {
        return;
    }
    if let Some(stored) = stored(call, written).await {
        show_expiration(call, Expiring::of(&stored), out);
    }
}

/// When the upload is given up if it is not completed, if a rule says so.
pub(super) fn show_end_of_upload(call: &Call<'_>, initiated: Timestamp, headers: &mut HeaderMap) {
    let lifecycle = call.place().settings.lifecycle();
    if let Some((at, rule)) =
        lifecycle.and_then(|rules| rules.end_of_upload(Calendar::REAL, call.key(), initiated))
    {
        headers.insert("x-amz-abort-date", plain(http_date::format_http(at)));
        headers.insert("x-amz-abort-rule-id", plain(encoded_id(rule)));
    }
}

/// The version that a write has just made, as it is stored. `None`: it was replaced since.
pub(super) async fn stored(call: &Call<'_>, written: &Written) -> Option<VersionInfo> {
    let head = GetObject {
        bucket: call.bucket().clone(),
        key: call.key().clone(),
        version: written.version_id,
        selection: Selection::Whole,
        condition: ReadCondition::default(),
        head: true,
        key_of_bytes: Default::default(),
    };
    let read = call.shared.backend.get_object(head).await.ok()?;
    let is_same = (&read.info.etag, read.info.last_modified) == (&written.etag, written.last_modified);
    is_same.then_some(read.info)
}

/// The URL of the object, in the style that the client used.
pub(super) fn location(call: &Call<'_>) -> String {
    let scheme = if call.connection.security.is_tls() { "https" } else { "http" };
    let host = call.headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let key = utf8_percent_encode(call.key().as_str(), ENCODED_IN_PATH);
    match bucket_of_host(&Uri::default(), &call.headers, &call.shared.config.auth.domains) {
        Ok(Some(_)) => format!("{scheme}://{host}/{key}"),
        _ => format!("{scheme}://{host}/{}/{key}", call.bucket_name()),
    }
}
