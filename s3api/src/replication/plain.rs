//! A version as the headers and documents of plain S3 requests, for stores other than Ashlar.

use crate::{
    headers::{lock, metadata, plain},
    http_date,
    xml::XmlWriter,
};
use ashlar_types::{ObjectMetadata, Retention, Timestamp, replication::Changeable};
use http::HeaderMap;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

const COMPONENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// For a query.
pub fn encoded(text: &str) -> String {
    utf8_percent_encode(text, COMPONENT).to_string()
}

fn in_force(retention: Option<Retention>, now: Timestamp) -> Option<Retention> {
    retention.filter(|retention| retention.until > now)
}

/// The name of user metadata that another store would take as an instruction. MinIO, Snowball devices and Ashlar
/// unpack an upload that has it.
pub fn instruction(of: &ObjectMetadata) -> Option<&str> {
    let mut set = of.user.iter().filter(|(_, value)| !value.eq_ignore_ascii_case("false"));
    set.find(|(name, _)| name.eq_ignore_ascii_case("snowball-auto-extract")).map(|(name, _)| name.as_str())
}

/// For PutObject and CreateMultipartUpload.
pub fn headers(
    of: &ObjectMetadata,
    class: Option<&str>,
    key_name: Option<&str>,
    now: Timestamp,
) -> HeaderMap {
    let mut out = HeaderMap::new();
    // Other stores know other classes, so only a rule's is sent.
    let (headers, user, storage_class) = (of.headers.clone(), of.user.clone(), class.map(str::to_owned));
    let shown = ObjectMetadata { headers, user, storage_class, ..ObjectMetadata::default() };
    metadata::show(&shown, metadata::Text::InWords, &mut out);
    out.remove("x-amz-missing-meta");
    if !of.tags.is_empty() {
        let tags = of.tags.iter().map(|(key, value)| format!("{}={}", encoded(key), encoded(value)));
        out.insert("x-amz-tagging", plain(tags.collect::<Vec<_>>().join("&")));
    }
    if let Some(retention) = in_force(of.lock.retention_at(now), now) {
        lock::show_retention(retention, &mut out);
    }
    if of.lock.legal_hold == Some(true) {
        lock::show_hold(true, &mut out);
    }
    if of.seal.is_some() {
        let key = key_name.and_then(|name| http::HeaderValue::from_bytes(name.as_bytes()).ok());
        out.insert("x-amz-server-side-encryption", plain(if key.is_some() { "aws:kms" } else { "AES256" }));
        out.extend(
            key.map(|key| {
                (http::HeaderName::from_static("x-amz-server-side-encryption-aws-kms-key-id"), key)
            }),
        );
    }
    out
}

/// The subresources that were ever changed, each with its document.
pub fn changes(of: &Changeable, now: Timestamp) -> Vec<(&'static str, Vec<u8>)> {
    let mut changes = Vec::new();
    if of.changed.tags.0 > 0 {
        let mut xml = XmlWriter::new("Tagging");
        xml.open("TagSet");
        for (key, value) in &of.tags {
            xml.open("Tag").element("Key", key).element("Value", value).close();
        }
        changes.push(("tagging", xml.finish()));
    }
    if of.changed.retention.0 > 0 {
        // An empty document removes the retention.
        let mut xml = XmlWriter::new("Retention");
        if let Some(Retention { mode, until }) = in_force(of.retention, now) {
            xml.element("Mode", mode.name()).element("RetainUntilDate", http_date::format_iso(until));
        }
        changes.push(("retention", xml.finish()));
    }
    if of.changed.legal_hold.0 > 0 {
        let mut xml = XmlWriter::new("LegalHold");
        xml.element("Status", if of.legal_hold == Some(true) { "ON" } else { "OFF" });
        changes.push(("legal-hold", xml.finish()));
    }
    changes
}
