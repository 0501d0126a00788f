//! Makes it less likely that `s5cmd sync --delete` empties its target when the source is an unreadable moment.
//!
//! s5cmd takes a failed listing for an empty one. The codes `AccessDenied` and `NoSuchBucket` stop it, but only if they
//! arrive before it has listed its target. It sends the plain `User-Agent` of the AWS SDK for Go.

use super::{ErrorCode, S3Error};
use crate::target::Resource;
use ashlar_types::history::ALIAS_SUFFIX;
use http::{Method, header, request::Parts};

/// Whether the request may be its listing of an alias. A malformed alias has no `resource`.
pub(crate) fn may_list_past(parts: &Parts, resource: Option<&Resource>) -> bool {
    matches!(resource, None | Some(Resource::Past(_, None)))
        && parts.method == Method::GET
        && parts
            .headers
            .get(header::USER_AGENT)
            .is_some_and(|agent| agent.as_bytes().starts_with(b"aws-sdk-go"))
}

/// Turns an error about the alias into one that stops it. The message keeps the real code.
pub(crate) fn stopping(error: S3Error) -> S3Error {
    let is_malformed = error.code == ErrorCode::InvalidBucketName
        && error.elements.iter().any(|(_, name)| name.ends_with(ALIAS_SUFFIX));
    if is_malformed || error.code == ErrorCode::InvalidMoment {
        S3Error { code: ErrorCode::AccessDenied, message: error.to_string(), ..error }
    } else {
        error
    }
}
