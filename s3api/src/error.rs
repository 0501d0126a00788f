//! Errors as S3 clients see them: code, status, message, further elements, headers.
//!
//! Owns the code table ([`ErrorCode`]) and the border between the object service's refusals and S3's. Does not write
//! responses: `answer` makes the document of an [`S3Error`], the service status and headers.
//! Invariant: nothing that a caller may not know (secrets, the expected signature, the inside of the cluster) is ever
//! put into a message or element.

mod code;
mod object;
pub(crate) mod s5cmd;

pub use code::ErrorCode;

use ashlar_types::ObjectError;
use http::{HeaderName, HeaderValue, StatusCode, header};
use std::fmt;

/// A refusal of one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3Error {
    pub code: ErrorCode,
    pub message: String,
    /// Elements between `Message` and `Resource`, such as `BucketName` or `ArgumentName`.
    pub elements: Vec<(&'static str, String)>,
    /// Headers of the answer besides those that every answer has.
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// The connection cannot be used for another request: the end of this one's body is unknown or unwanted.
    pub close: bool,
    /// The cause, for operators. It is never sent to the client.
    pub reason: Option<Box<str>>,
}

pub type S3Result<T> = Result<T, S3Error>;

impl S3Error {
    /// With the default message of the code.
    pub fn new(code: ErrorCode) -> Self {
        let mut error = Self {
            code,
            message: code.default_message().to_owned(),
            elements: Vec::new(),
            headers: Vec::new(),
            close: false,
            reason: None,
        };
        if error.status() == StatusCode::SERVICE_UNAVAILABLE {
            error.headers.push((header::RETRY_AFTER, HeaderValue::from_static("1")));
            // What the SDKs of AWS read, in milliseconds.
            error
                .headers
                .push((HeaderName::from_static("x-amz-retry-after"), HeaderValue::from_static("1000")));
        }
        error
    }

    #[must_use]
    pub fn message(mut self, message: impl Into<String>) -> Self {
        self.message = message.into();
        self
    }

    /// Records the cause for operators.
    #[must_use]
    pub fn because(mut self, reason: impl Into<Box<str>>) -> Self {
        self.reason = Some(reason.into());
        self
    }

    /// Adds an element to the XML of the answer.
    #[must_use]
    pub fn element(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.elements.push((name, value.into()));
        self
    }

    /// Adds a header to the answer.
    #[must_use]
    pub fn header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.push((name, value));
        self
    }

    /// Ends the connection after the answer.
    #[must_use]
    pub fn closing(mut self) -> Self {
        self.close = true;
        self
    }

    /// `InvalidArgument` with the elements that S3 adds to it.
    pub fn invalid_argument(
        name: impl Into<String>,
        value: impl Into<String>,
        message: impl Into<String>,
    ) -> Self {
        Self::new(ErrorCode::InvalidArgument)
            .message(message)
            .element("ArgumentName", name)
            .element("ArgumentValue", value)
    }

    pub fn status(&self) -> StatusCode {
        self.code.status()
    }
}

/// The refusal of whatever is not allowed.
pub(crate) fn denied() -> S3Error {
    S3Error::new(ErrorCode::AccessDenied)
}

/// The refusal that hides from a sender whether a key exists.
pub(crate) fn hidden() -> S3Error {
    denied().because("the key or version does not exist, and only a sender with s3:ListBucket gets 404")
}

/// Errors that only arise where a key is there, or is not.
pub(crate) fn tells_of_keys(error: &ObjectError) -> bool {
    matches!(
        error,
        ObjectError::NoSuchKey { .. } | ObjectError::NoSuchVersion | ObjectError::IsDeleteMarker { .. }
    )
}

impl fmt::Display for S3Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code.name(), self.message)
    }
}

impl std::error::Error for S3Error {}

impl From<ErrorCode> for S3Error {
    fn from(code: ErrorCode) -> Self {
        Self::new(code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_503_asks_to_retry() {
        for code in ErrorCode::ALL {
            let error = S3Error::new(*code);
            let asks = error.headers.iter().any(|(name, _)| name == header::RETRY_AFTER);
            assert_eq!(asks, error.status() == StatusCode::SERVICE_UNAVAILABLE, "{}", code.name());
        }
    }

    #[test]
    fn an_invalid_argument_names_the_argument() {
        let error = S3Error::invalid_argument("max-keys", "x", "not a number");
        assert_eq!(
            error.elements,
            [("ArgumentName", "max-keys".to_owned()), ("ArgumentValue", "x".to_owned())]
        );
    }
}
