//! Requests that claim no signature. What they may do is decided by `access`.

use super::{AuthMode, Identity, canonical};
use crate::error::{ErrorCode, S3Error, S3Result};
use ashlar_types::service::User;
use http::{Method, request::Parts};

/// The user id that S3 assigns to unauthenticated requests.
pub const ANONYMOUS_USER_ID: &str = "65a011a29cdf8ec533ec3d1ccaae921c";

impl Identity {
    pub fn anonymous() -> Self {
        let user =
            User { id: ANONYMOUS_USER_ID.to_owned(), display_name: String::new(), email: String::new() };
        Self {
            user,
            access_key_id: String::new(),
            mode: AuthMode::Anonymous,
            signed_at: None,
            policies: Vec::new(),
            scope: Default::default(),
            is_express: false,
        }
    }

    pub fn is_anonymous(&self) -> bool {
        self.mode == AuthMode::Anonymous
    }
}

/// Anonymous readers may not override response headers: a link to a public image could become a web page.
pub(super) fn refuse_response_headers(parts: &Parts) -> S3Result<()> {
    if !matches!(parts.method, Method::GET | Method::HEAD) {
        return Ok(());
    }
    for pair in parts.uri.query().unwrap_or_default().split('&') {
        let (name, _) = pair.split_once('=').unwrap_or((pair, ""));
        if canonical::decode(name)?.starts_with(b"response-") {
            return Err(S3Error::new(ErrorCode::InvalidRequest)
                .message("Request specific response headers cannot be used for anonymous GET requests."));
        }
    }
    Ok(())
}
