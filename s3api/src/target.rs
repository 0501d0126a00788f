//! The target of a request: which bucket and key it names and what its query asks.
//!
//! Owns the one place where a request's path and query are decoded; every later reader sees typed names. Path style:
//! `/bucket/key`. Virtual-hosted style: the host is `bucket.domain` for one of the own domains, and the whole path is
//! the key. A key is everything after the slash in front of it, percent-decoded once: `//`, `.` and `..` are characters
//! of it, never steps of a path.

mod control;
mod host;
pub(crate) mod plus;
mod query;

pub(crate) use host::{bucket_of_host, host};
pub use query::Query;

use crate::{
    error::{ErrorCode, S3Error, S3Result},
    table::Level,
};
use ashlar_types::{
    BucketName, KeyError, ObjectKey,
    history::{ALIAS_SUFFIX, Alias},
};
use http::request::Parts;
use std::fmt;

const ALIAS_FORM: &str = "A name that ends in -s3alias shows the past of a bucket, and has the form BUCKET-MOMENT-s3alias. \
    MOMENT is the name of a snapshot, or a time in UTC such as 20270104t1200z or 20270104t120059z.";

/// What a request is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resource {
    Service,
    Bucket(BucketName),
    Object(BucketName, ObjectKey),
    /// A bucket or an object as it was. It has no bucket name, so that nothing can mistake it for the present.
    Past(Box<Alias>, Option<ObjectKey>),
}

/// What stands in the place of a bucket's name.
#[derive(Clone, Debug)]
pub(crate) enum NamedBucket {
    Present(BucketName),
    Past(Box<Alias>),
}

impl NamedBucket {
    pub(crate) fn parse(text: &str) -> S3Result<Self> {
        let invalid = || S3Error::new(ErrorCode::InvalidBucketName).element("BucketName", text);
        match BucketName::parse(text) {
            Ok(name) => Ok(Self::Present(name)),
            Err(_) if text.ends_with(ALIAS_SUFFIX) => Alias::parse(text)
                .map(|alias| Self::Past(Box::new(alias)))
                .ok_or_else(|| invalid().message(ALIAS_FORM)),
            Err(_) => Err(invalid()),
        }
    }
}

impl fmt::Display for NamedBucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Present(name) => name.fmt(f),
            Self::Past(alias) => alias.fmt(f),
        }
    }
}

/// Path and query of one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub resource: Resource,
    pub query: Query,
}

impl Resource {
    /// Reads the path of a request whose host names the bucket, still percent-encoded.
    pub fn parse_in_bucket(bucket: &str, path: &str) -> S3Result<Self> {
        let Some(key) = path.strip_prefix('/') else {
            return Err(invalid_uri());
        };
        Self::of_names(bucket, key)
    }

    /// Reads a path, still percent-encoded.
    pub fn parse(path: &str) -> S3Result<Self> {
        let Some(path) = path.strip_prefix('/') else {
            return Err(invalid_uri());
        };
        if path.is_empty() {
            return Ok(Self::Service);
        }
        let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
        Self::of_names(&decode(bucket)?, key)
    }

    /// `key` is still percent-encoded; without one it is about the bucket.
    fn of_names(bucket: &str, key: &str) -> S3Result<Self> {
        let bucket = NamedBucket::parse(bucket)?;
        let key = if key.is_empty() { None } else { Some(parse_key(&decode(key)?)?) };
        Ok(match (bucket, key) {
            (NamedBucket::Present(bucket), None) => Self::Bucket(bucket),
            (NamedBucket::Present(bucket), Some(key)) => Self::Object(bucket, key),
            (NamedBucket::Past(alias), key) => Self::Past(alias, key),
        })
    }

    pub fn level(&self) -> Level {
        match self {
            Self::Service => Level::Service,
            Self::Bucket(_) | Self::Past(_, None) => Level::Bucket,
            Self::Object(..) | Self::Past(_, Some(_)) => Level::Object,
        }
    }

    pub fn bucket(&self) -> Option<&BucketName> {
        match self {
            Self::Service | Self::Past(..) => None,
            Self::Bucket(bucket) | Self::Object(bucket, _) => Some(bucket),
        }
    }

    pub(crate) fn alias(&self) -> Option<&Alias> {
        if let Self::Past(alias, _) = self { Some(alias) } else { None }
    }

    pub fn key(&self) -> Option<&ObjectKey> {
        match self {
            Self::Service | Self::Bucket(_) => None,
            Self::Object(_, key) => Some(key),
            Self::Past(_, key) => key.as_ref(),
        }
    }
}

impl Target {
    /// `domains`: hosts below which buckets have hosts of their own. Any other host means path style.
    pub fn parse(parts: &Parts, domains: &[String]) -> S3Result<Self> {
        if let Some(target) = control::target(parts) {
            return target;
        }
        let path = parts.uri.path();
        Ok(Self {
            resource: match bucket_of_host(&parts.uri, &parts.headers, domains)? {
                Some(bucket) => Resource::parse_in_bucket(&bucket, path)?,
                None => Resource::parse(path)?,
            },
            query: Query::parse(parts.uri.query().unwrap_or_default())?,
        })
    }
}

/// A key from decoded text of a path, header or document.
pub(crate) fn parse_key(key: &str) -> S3Result<ObjectKey> {
    ObjectKey::parse(key).map_err(|error| match error {
        KeyError::Empty => {
            S3Error::new(ErrorCode::UserKeyMustBeSpecified).message("A key must be specified.")
        }
        KeyError::TooLong => S3Error::new(ErrorCode::KeyTooLongError)
            .element("Size", key.len().to_string())
            .element("MaxSizeAllowed", ashlar_types::limits::KEY_MAX_LEN.to_string()),
    })
}

/// Percent-decodes once. A `%` without two hex digits, or bytes that are not UTF-8, are refused rather than guessed
/// at: the signature and the handler must mean the same name.
pub(crate) fn decode(text: &str) -> S3Result<String> {
    let mut digits = text.bytes();
    while let Some(byte) = digits.next() {
        let hex = |digit: Option<u8>| digit.is_some_and(|digit| digit.is_ascii_hexdigit());
        if byte == b'%' && !(hex(digits.next()) && hex(digits.next())) {
            return Err(invalid_uri());
        }
    }
    percent_encoding::percent_decode_str(text)
        .decode_utf8()
        .map(std::borrow::Cow::into_owned)
        .map_err(|_| invalid_uri())
}

fn invalid_uri() -> S3Error {
    S3Error::new(ErrorCode::InvalidURI)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(path: &str) -> (String, String) {
        match Resource::parse(path) {
            Ok(Resource::Object(bucket, key)) => (bucket.to_string(), key.to_string()),
            other => panic!("{path}: {other:?}"),
        }
    }

    #[test]
    fn a_path_names_service_bucket_or_object() {
        assert_eq!(Resource::parse("/"), Ok(Resource::Service));
        for path in ["/bucket", "/bucket/"] {
            assert_eq!(Resource::parse(path).map(|r| r.level()), Ok(Level::Bucket), "{path}");
        }
        assert_eq!(object("/bucket/key"), ("bucket".into(), "key".into()));
    }

    #[test]
    fn a_key_is_literal_and_decoded_once() {
        for (path, key) in [
            ("/bucket//", "/"),
            ("/bucket//a//b/", "/a//b/"),
            ("/bucket/../../etc/passwd", "../../etc/passwd"),
            ("/bucket/.", "."),
            ("/bucket/a%2Fb", "a/b"),
            ("/bucket/a%252Fb", "a%2Fb"),
            ("/bucket/a+b%20c", "a+b c"),
            ("/bucket/%00%F0%9F%98%80", "\0\u{1F600}"),
        ] {
            assert_eq!(object(path), ("bucket".to_owned(), key.to_owned()), "{path}");
        }
    }

    #[test]
    fn the_whole_path_is_the_key_where_the_host_names_the_bucket() {
        let parse = |path| Resource::parse_in_bucket("bucket", path);
        assert_eq!(parse("/").map(|resource| resource.level()), Ok(Level::Bucket));
        for (path, key) in [("/key", "key"), ("/bucket/key", "bucket/key"), ("//a%2Fb/", "/a/b/")] {
            assert_eq!(parse(path).unwrap().key().map(|key| key.as_str()), Some(key), "{path}");
        }
        assert_eq!(parse("*").map_err(|e| e.code), Err(ErrorCode::InvalidURI));
        let invalid = Resource::parse_in_bucket("a_b", "/key");
        assert_eq!(invalid.map_err(|e| e.code), Err(ErrorCode::InvalidBucketName));
    }

    #[test]
    fn malformed_targets_are_refused() {
        let long = format!("/bucket/{}", "k".repeat(1025));
        for (path, code) in [
            ("*", ErrorCode::InvalidURI),
            ("/bucket/%", ErrorCode::InvalidURI),
            ("/bucket/%4", ErrorCode::InvalidURI),
            ("/bucket/%zz", ErrorCode::InvalidURI),
            ("/bucket/%FF", ErrorCode::InvalidURI),
            ("//key", ErrorCode::InvalidBucketName),
            ("/Bucket", ErrorCode::InvalidBucketName),
            ("/a%2Fb/key", ErrorCode::InvalidBucketName),
            ("/../key", ErrorCode::InvalidBucketName),
            (&long, ErrorCode::KeyTooLongError),
        ] {
            assert_eq!(Resource::parse(path).map_err(|e| e.code), Err(code), "{path}");
        }
        assert!(Resource::parse(&long[..long.len() - 1]).is_ok());
    }
}
