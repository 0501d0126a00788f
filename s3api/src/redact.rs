//! Allow-lists of the query parameters and headers that a log or an error may repeat.
//!
//! A presigned URL can carry any header as a parameter, a client's encryption key among them. So a value is shown only if
//! its parameter is known to hold no secret.

use crate::table::SUBRESOURCES;

const HIDDEN: &str = "XXX";
/// Longer than any name that S3 knows.
const NAME_LEN_MAX: usize = 64;

/// Besides the subresources.
const SHOWN: &[&str] = &[
    "Expires",
    "X-Amz-Algorithm",
    "X-Amz-Credential",
    "X-Amz-Date",
    "X-Amz-Expires",
    "X-Amz-SignedHeaders",
    "bucket-region",
    "continuation-token",
    "delimiter",
    "encoding-type",
    "events",
    "fetch-owner",
    "key-marker",
    "lambdaArn",
    "marker",
    "max-buckets",
    "max-keys",
    "max-parts",
    "max-uploads",
    "metadata",
    "part-number-marker",
    "ping",
    "prefix",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "start-after",
    "suffix",
    "tagKeys",
    "upload-id-marker",
    "version-id-marker",
    "x-id",
];

/// Headers that hold no secret. Browsers and proxies add others, such as the console's cookie.
const SHOWN_HEADERS: &[&str] = &[
    "accept",
    "accept-encoding",
    "accept-language",
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-length",
    "content-md5",
    "content-type",
    "date",
    "expect",
    "host",
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-unmodified-since",
    "range",
    "transfer-encoding",
    "user-agent",
    "x-amz-acl",
    "x-amz-content-sha256",
    "x-amz-copy-source",
    "x-amz-date",
    "x-amz-decoded-content-length",
    "x-amz-sdk-checksum-algorithm",
    "x-amz-storage-class",
    "x-amz-tagging",
    "x-amz-trailer",
];
const SHOWN_HEADER_PREFIXES: &[&str] = &["amz-sdk-", "x-amz-checksum-", "x-amz-meta-"];

pub(crate) fn is_shown_header(name: &str) -> bool {
    SHOWN_HEADERS.contains(&name) || SHOWN_HEADER_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// A line `name:value` of a text to sign, with a placeholder unless the header is known to hold no secret.
pub(crate) fn header_line(line: &str) -> String {
    let name = line.split_once(':').map_or("", |(name, _)| name);
    if is_shown_header(name) { line.to_owned() } else { format!("{name}:{HIDDEN}") }
}

pub(crate) fn query(query: &str) -> String {
    query.split('&').map(parameter).collect::<Vec<_>>().join("&")
}

fn is_shown(name: &str) -> bool {
    SHOWN.contains(&name) || SUBRESOURCES.contains(&name)
}

/// The value of a parameter, or a placeholder.
pub(crate) fn value<'a>(name: &str, value: &'a str) -> &'a str {
    if is_shown(name) { value } else { HIDDEN }
}

/// A URL or a request target, without credentials, fragment and the values of other parameters.
pub(crate) fn url(url: &str) -> String {
    let url = url.split_once('#').map_or(url, |(url, _)| url);
    let (address, query) = url.split_once('?').map_or((url, None), |(address, query)| (address, Some(query)));
    let mut shown = without_credentials(address);
    if let Some(query) = query {
        shown.push('?');
        shown.push_str(&self::query(query));
    }
    shown
}

/// A URL without its `USER:PASSWORD@`.
pub fn without_credentials(address: &str) -> String {
    match address.split_once("://") {
        Some((scheme, rest)) if !scheme.contains('/') => {
            let authority = rest.split_once('/').map_or(rest, |(authority, _)| authority);
            format!("{scheme}://{}", &rest[authority.rfind('@').map_or(0, |at| at + 1)..])
        }
        Some(_) | None => address.to_owned(),
    }
}

fn parameter(pair: &str) -> String {
    // What stands before the `=` may be a secret too: a URL that was encoded twice, or Base64 with its padding.
    let is_name = |name: &str| {
        name.len() <= NAME_LEN_MAX
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
    };
    match pair.split_once('=') {
        Some((name, _)) if is_shown(name) => pair.to_owned(),
        None if pair.is_empty() || is_shown(pair) => pair.to_owned(),
        Some((name, value)) if is_name(name) && !value.trim_matches('=').is_empty() => {
            format!("{name}={HIDDEN}")
        }
        Some(_) | None => HIDDEN.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::TABLE;

    #[test]
    fn only_known_parameters_keep_their_values() {
        for (sent, shown) in [
            ("/b/k", "/b/k"),
            ("/b/http://a@b?acl&versionId=7", "/b/http://a@b?acl&versionId=7"),
            ("/b?prefix=a%2Fb&X-Amz-Signature=s&token=s", "/b?prefix=a%2Fb&X-Amz-Signature=XXX&token=XXX"),
            ("/b?x-amz-server-side-encryption-customer-ke%79=s", "/b?XXX"),
            ("/b?x-amz-server-side-encryption-customer-key%3Ds", "/b?XXX"),
            ("/b?c2VjcmV0Cg==&c2VjcmV0IQo=&secret", "/b?XXX&XXX&XXX"),
            ("https://ann:s@example.com/a@b?code=s#token=s", "https://example.com/a@b?code=XXX"),
        ] {
            assert_eq!(url(sent), shown);
        }
    }

    #[test]
    fn the_parameters_of_all_operations_are_shown() {
        for name in TABLE.iter().flat_map(|row| row.parameters) {
            assert!(is_shown(name), "add {name} to the list, unless it can hold a secret");
        }
    }
}
