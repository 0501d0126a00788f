//! Headers that a presigned URL carries in its query.
//!
//! SDKs move `x-amz-*` headers of a presigned request into its query (`x-amz-checksum-crc32`, `x-amz-acl`), where the
//! signature covers them: V4 signs the whole query, V2 signs them as the headers that they stand for. They mean what the
//! header means, so they are read as headers; dropping them silently would ignore what the signer asked for. The one exception is a
//! checksum's value: the JavaScript SDK computes it before there is a body, and S3 ignores it unless it is a signed header.

use crate::{
    error::{S3Error, S3Result},
    redact,
    target::Query,
};
use ashlar_types::ChecksumAlgorithm;
use http::{HeaderMap, HeaderName, HeaderValue};

const SESSION_TOKEN: &str = "x-amz-security-token";

/// Parameters of the signature itself.
const OF_THE_SIGNATURE: &[&str] = &[
    "x-amz-algorithm",
    "x-amz-credential",
    "x-amz-date",
    "x-amz-expires",
    "x-amz-signedheaders",
    "x-amz-signature",
    SESSION_TOKEN,
    "x-amz-s3session-token",
    "x-amz-content-sha256",
];

/// Conditions: a URL that may only create must not overwrite.
const CONDITIONS: &[&str] = &["if-match", "if-none-match"];

/// Headers of an object, which the JavaScript SDK v2 moves into the query too.
const OF_OBJECT: &[&str] = &[
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-md5",
    "content-type",
];

/// The value in a presigned query of a header that the request does not have.
pub(crate) fn signed_value<'a>(query: &'a Query, header: &str) -> Option<&'a str> {
    let may_move =
        header.starts_with("x-amz-") || OF_OBJECT.contains(&header) || CONDITIONS.contains(&header);
    let found = query.iter().find(|(name, _)| name.eq_ignore_ascii_case(header));
    found.filter(|_| may_move && query.has("X-Amz-Signature")).map(|(_, value)| value)
}

/// Whether the query is a presigned one.
pub(crate) fn may_hold(query: &Query) -> bool {
    query.has("X-Amz-Signature") || query.has("Signature")
}

/// Adds what Version 2 signs of a presigned query, or of one that is yet to be signed, to `headers`.
pub(crate) fn merge_signed(headers: &mut HeaderMap, query: &Query) -> S3Result<()> {
    add(headers, query, |name| {
        name == SESSION_TOKEN || name.starts_with("x-amz-") && !OF_THE_SIGNATURE.contains(&name)
    })
}

/// Adds what a presigned query means to `headers`.
pub(crate) fn merge(headers: &mut HeaderMap, query: &Query) -> S3Result<()> {
    let is_checksum = |name: &str| ChecksumAlgorithm::ALL.iter().any(|algorithm| algorithm.header() == name);
    let is_signed = |name: &str| {
        query.get("X-Amz-SignedHeaders").is_some_and(|all| all.split(';').any(|signed| signed == name))
    };
    // Version 2 does not sign these parameters. A header that is sent goes first.
    let is_missing = |name: &&str| query.has("X-Amz-Signature") && !headers.contains_key(*name);
    let missing: Vec<&str> = OF_OBJECT.iter().copied().filter(is_missing).collect();
    add(headers, query, |name| {
        (name.starts_with("x-amz-")
            && (!is_checksum(name) || is_signed(name))
            && !OF_THE_SIGNATURE.contains(&name))
            || missing.contains(&name)
            || CONDITIONS.contains(&name)
    })
}

/// A header that is there in both places must say the same.
fn add(headers: &mut HeaderMap, query: &Query, is_meant: impl Fn(&str) -> bool) -> S3Result<()> {
    for (parameter, text) in query.iter() {
        let name = parameter.to_ascii_lowercase();
        if !is_meant(&name) {
            continue;
        }
        let shown = redact::value(parameter, text);
        let invalid =
            || S3Error::invalid_argument(parameter, shown, "The parameter does not stand for a header.");
        let name = HeaderName::try_from(name).map_err(|_| invalid())?;
        let value = HeaderValue::from_bytes(text.as_bytes()).map_err(|_| invalid())?;
        match headers.get(&name) {
            None => {
                headers.insert(name, value);
            }
            Some(present) if *present == value => {}
            Some(_) => {
                return Err(S3Error::invalid_argument(
                    parameter,
                    shown,
                    "The parameter and the header of the same name differ.",
                ));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_presigned_query_stands_for_headers() {
        let query = Query::parse("X-Amz-Signature=s&X-Amz-Date=d&x-amz-acl=public-read&prefix=p").unwrap();
        let mut headers = HeaderMap::new();
        assert!(may_hold(&query));
        merge(&mut headers, &query).unwrap();
        assert_eq!(headers.len(), 1);
        assert_eq!(headers["x-amz-acl"], "public-read");
        headers.insert("x-amz-acl", "private".parse().unwrap());
        assert!(merge(&mut headers, &query).is_err());
    }

    #[test]
    fn conditions_count_and_the_checksum_of_a_body_that_was_not_there_does_not() {
        let query = "X-Amz-Signature=s&If-None-Match=*&x-amz-checksum-crc32=AAAAAA==&x-amz-sdk-checksum-algorithm=CRC32";
        let query = Query::parse(query).unwrap();
        let mut headers = HeaderMap::new();
        headers.insert("x-amz-checksum-crc32", "sum-of-body".parse().unwrap());
        merge(&mut headers, &query).unwrap();
        assert_eq!(headers["if-none-match"], "*");
        assert_eq!(headers["x-amz-checksum-crc32"], "sum-of-body");
        assert_eq!(headers["x-amz-sdk-checksum-algorithm"], "CRC32");
    }

    #[test]
    fn an_unsigned_query_stands_for_nothing() {
        assert!(!may_hold(&Query::parse("x-amz-copy-source=a&X-Amz-Date=s").unwrap()));
    }
}
