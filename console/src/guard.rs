//! Keeps other origins out, including pages on the S3 and website ports of the same host.
//!
//! Cookies ignore ports, so `SameSite` does not stop those, and every server on the host receives the cookie. A request
//! therefore also needs the session's token, which is sent once at sign-in and kept in this origin's storage. The browser
//! must report that a change comes from this origin.

use http::{HeaderMap, HeaderValue, header, request::Parts};
use subtle::ConstantTimeEq;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; media-src 'self'; \
    connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";
/// For the bytes of objects.
pub(crate) const SANDBOX: &str = "sandbox; default-src 'none'; frame-ancestors 'none'";

pub(crate) fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

pub(crate) fn is_same(one: &str, other: &str) -> bool {
    !one.is_empty() && bool::from(one.as_bytes().ct_eq(other.as_bytes()))
}

/// Older browsers send only `Origin`. A change without both comes from no browser.
pub(crate) fn is_same_origin(parts: &Parts) -> bool {
    let host = parts.uri.authority().map_or(text(&parts.headers, "host"), |authority| authority.as_str());
    match (text(&parts.headers, "sec-fetch-site"), text(&parts.headers, "origin")) {
        ("same-origin", _) | ("", "") => true,
        ("", origin) => origin.split_once("://").is_some_and(|(_, origin)| origin == host),
        _ => false,
    }
}

/// Another origin may link to a page, but not load one as a part of its own.
pub(crate) fn is_navigation(parts: &Parts) -> bool {
    text(&parts.headers, "sec-fetch-site") == "none" || text(&parts.headers, "sec-fetch-dest") == "document"
}

/// Empty also if there are two: a page on another port has then set one.
pub(crate) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    let pairs = headers
        .get_all(header::COOKIE)
        .into_iter()
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let mut values =
        pairs.filter_map(|pair| std::str::from_utf8(pair).ok()?.trim().strip_prefix(name)?.strip_prefix('='));
    values.next().filter(|_| values.next().is_none()).unwrap_or_default()
}

pub(crate) fn protect(headers: &mut HeaderMap) {
    for (name, value) in [
        ("content-security-policy", POLICY),
        ("x-content-type-options", "nosniff"),
        ("x-frame-options", "DENY"),
        ("cross-origin-opener-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
        ("referrer-policy", "same-origin"),
        ("cache-control", "no-store"),
    ] {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
}
