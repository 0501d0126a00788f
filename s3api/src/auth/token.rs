//! Where a request carries its session token.
//!
//! A token belongs to one access key and is useless without that key's secret, so it need not be signed.

use super::canonical;
use crate::error::{ErrorCode, S3Error, S3Result};
use http::{HeaderName, request::Parts};
use std::borrow::Cow;

/// Of STS and of S3 Express: names of headers, of form fields, and in any case of query parameters.
pub(super) static NAMES: [HeaderName; 2] =
    [HeaderName::from_static("x-amz-security-token"), HeaderName::from_static("x-amz-s3session-token")];

pub(crate) fn is_token_name(name: &str) -> bool {
    NAMES.iter().any(|known| name.eq_ignore_ascii_case(known.as_str()))
}

/// An empty token is none: clients send one when their variable is set to nothing. Two tokens are refused.
pub(crate) fn session_token(parts: &Parts) -> S3Result<Option<Cow<'_, str>>> {
    let invalid = || S3Error::new(ErrorCode::InvalidToken);
    let mut found = None;
    for value in NAMES.iter().flat_map(|name| parts.headers.get_all(name)) {
        if found.replace(Cow::Borrowed(value.to_str().map_err(|_| invalid())?)).is_some() {
            return Err(invalid());
        }
    }
    for (name, value) in
        parts.uri.query().unwrap_or_default().split('&').filter_map(|pair| pair.split_once('='))
    {
        if is_token_name(name) {
            let value = String::from_utf8(canonical::decode(value)?).map_err(|_| invalid())?;
            if found.replace(Cow::Owned(value)).is_some() {
                return Err(invalid());
            }
        }
    }
    Ok(found.filter(|token| !token.is_empty()))
}
