//! A form's fields as the headers of a PutObject that means the same, so that both are read alike.

use super::{Fields, Form};
use crate::{
    documents,
    error::{S3Error, S3Result},
    headers::tagging::Tagged,
    redact,
    settings::tagging,
};
use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use std::borrow::Cow;

/// Fields that are headers of the same name, besides `x-amz-*`.
const HEADERS: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];

/// About the form's signature, which `auth` reads.
const OF_THE_SIGNATURE: [&str; 6] = [
    "x-amz-s3session-token",
    "x-amz-algorithm",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-security-token",
    "x-amz-signature",
];

/// About a transfer or a source that a form does not have: as headers they would change how the file is read.
const REFUSED: [&str; 5] = [
    "x-amz-content-sha256",
    "x-amz-decoded-content-length",
    "x-amz-trailer",
    "x-amz-te",
    "x-amz-write-offset-bytes",
];

/// The headers that a form stands for. Fields with other names stand for none.
pub fn headers(form: &Form) -> S3Result<HeaderMap> {
    of_fields(&form.fields)
}

fn of_fields(fields: &Fields) -> S3Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (field, text) in fields.iter() {
        let (name, value) = match field {
            "acl" => ("x-amz-acl", Cow::Borrowed(text)),
            "tagging" => ("x-amz-tagging", Cow::Owned(tags(text)?)),
            _ => (field, Cow::Borrowed(text)),
        };
        if !(HEADERS.contains(&name) || name.starts_with("x-amz-")) || OF_THE_SIGNATURE.contains(&name) {
            continue;
        }
        let refuse = |why: &str| S3Error::invalid_argument(field, redact::value(field, text), why);
        if REFUSED.contains(&name) || name.starts_with("x-amz-copy-source") {
            return Err(refuse("The field has no meaning in a form."));
        }
        let name =
            HeaderName::try_from(name).map_err(|_| refuse("The field does not stand for a header."))?;
        let value = match HeaderValue::from_bytes(value.as_bytes()) {
            Ok(value) => value,
            // The operation takes it from the field.
            Err(_) if name.as_str().starts_with("x-amz-meta-") => continue,
            Err(_) => return Err(refuse("The value cannot be that of a header.")),
        };
        if headers.insert(name, value).is_some() {
            return Err(refuse("Two fields stand for the same header."));
        }
    }
    Ok(headers)
}

/// A document of tags as `x-amz-tagging` has them, so that policies know them as they know those of a PutObject.
fn tags(document: &str) -> S3Result<String> {
    let root = documents::TAGGING.read(document.as_bytes())?;
    let encode = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
    let tags = tagging::read(&root, Tagged::Object)?;
    let pairs = tags.iter().map(|(key, value)| format!("{}={}", encode(key), encode(value)));
    Ok(pairs.collect::<Vec<_>>().join("&"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(pairs: &[(&str, &str)]) -> S3Result<HeaderMap> {
        let mut fields = Fields::default();
        for (name, value) in pairs {
            fields.add(name, *value).unwrap();
        }
        of_fields(&fields)
    }

    #[test]
    fn fields_stand_for_headers() {
        let headers = of(&[
            ("key", "k"),
            ("acl", "public-read"),
            ("tagging", "<Tagging><TagSet><Tag><Key>a/b</Key><Value>c d</Value></Tag></TagSet></Tagging>"),
            ("Content-Type", "text/plain"),
            ("x-amz-meta-Foo", "b\u{e4}r"),
            ("x-amz-signature", "s"),
            ("x-amz-date", "d"),
            ("policy", "p"),
            ("x-ignore-a", "b"),
            ("host", "h"),
            ("content-length", "9"),
        ])
        .unwrap();
        assert_eq!(headers.len(), 4);
        assert_eq!(headers["x-amz-tagging"], "a%2Fb=c%20d");
        assert_eq!(headers["x-amz-acl"], "public-read");
        assert_eq!(headers["content-type"], "text/plain");
        assert_eq!(headers["x-amz-meta-foo"].as_bytes(), "b\u{e4}r".as_bytes());
    }

    #[test]
    fn fields_that_would_read_the_file_otherwise_are_refused() {
        for pairs in [
            &[("x-amz-copy-source", "/b/k")][..],
            &[("x-amz-copy-source-range", "bytes=0-1")],
            &[("x-amz-trailer", "x-amz-checksum-crc32")],
            &[("x-amz-content-sha256", "UNSIGNED-PAYLOAD")],
            &[("x-amz-write-offset-bytes", "0")],
            &[("x-amz-meta-a b", "c")],
            &[("content-type", "b\r\nc: d")],
            &[("acl", "private"), ("x-amz-acl", "public-read")],
            &[("tagging", "<Tagging><TagSet/></Tagging>"), ("x-amz-tagging", "a=b")],
        ] {
            assert!(of(pairs).is_err(), "{pairs:?}");
        }
    }
}
