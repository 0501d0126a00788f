//! The border from the object service's refusals to S3's.

use super::{ErrorCode, S3Error};
use crate::{headers::plain, http_date};
use ashlar_types::{
    BodyError, ETag, MissingFeature, ObjectError, VersionId, history::HistoryError, limits::PART_MIN_LEN,
};
use base64::{Engine, engine::general_purpose::STANDARD};
use http::{HeaderName, HeaderValue, header};

const DELETE_MARKER: HeaderName = HeaderName::from_static("x-amz-delete-marker");
const VERSION_ID: HeaderName = HeaderName::from_static("x-amz-version-id");

impl From<ObjectError> for S3Error {
    fn from(error: ObjectError) -> Self {
        match error {
            ObjectError::NoSuchBucket => Self::new(ErrorCode::NoSuchBucket),
            ObjectError::BucketAlreadyExists => Self::new(ErrorCode::BucketAlreadyExists),
            ObjectError::BucketNotEmpty => Self::new(ErrorCode::BucketNotEmpty),
            ObjectError::BucketBusy => Self::new(ErrorCode::OperationAborted),
            // As the next request of the same sender is answered.
            ObjectError::NoSuchUser => Self::new(ErrorCode::InvalidAccessKeyId),
            ObjectError::TooManyBuckets => Self::new(ErrorCode::TooManyBuckets),
            ObjectError::QuotaExceeded => Self::new(ErrorCode::QuotaExceeded),
            ObjectError::UserQuotaExceeded(..) => Self::new(ErrorCode::QuotaExceeded)
                .message("The quota of the bucket's owner does not allow the write.")
                .because(error.to_string()),
            ObjectError::NoSuchKey { delete_marker: None } => Self::new(ErrorCode::NoSuchKey),
            ObjectError::NoSuchKey { delete_marker: Some(version_id) } => {
                with_delete_marker(Self::new(ErrorCode::NoSuchKey), version_id)
            }
            ObjectError::NoSuchVersion => Self::new(ErrorCode::NoSuchVersion),
            ObjectError::IsDeleteMarker { version_id, last_modified } => {
                let error = Self::new(ErrorCode::MethodNotAllowed).element("ResourceType", "DeleteMarker");
                let error = with_delete_marker(error, version_id)
                    .header(header::ALLOW, HeaderValue::from_static("DELETE"));
                match last_modified {
                    Some(time) => error.header(header::LAST_MODIFIED, plain(http_date::format_http(time))),
                    None => error,
                }
            }
            ObjectError::KeyMissing => Self::new(ErrorCode::InvalidRequest).message(
                "The object was stored using a form of Server Side Encryption. The correct parameters must be provided to \
                 retrieve the object.",
            ),
            ObjectError::OtherKey => Self::new(ErrorCode::AccessDenied).message(
                "Requests specifying Server Side Encryption with Customer provided keys must provide the correct secret key.",
            ),
            ObjectError::KeyOfNothing => Self::new(ErrorCode::InvalidRequest)
                .message("The encryption parameters are not applicable to this object."),
            ObjectError::NoStoreKey => Self::new(ErrorCode::NotImplemented)
                .message("This store has no keys to encrypt with. Its operator can give it some: see `key_file`."),
            ObjectError::NoNamedKey => Self::new(ErrorCode::KeyNotFound).message(
                "The store has no key of that name. Its operator can make one: see `ashlar key new --name`.",
            ),
            ObjectError::StoreKeyAway => Self::new(ErrorCode::ServiceUnavailable).message(
                "The object is encrypted with a key that this node does not have. Its operator can give it back: see `key_file`.",
            ),
            ObjectError::KeysLocked => Self::new(ErrorCode::ServiceUnavailable).message(
                "The keys of this store are locked since this node has started. Its operator can open them: `ashlar key unlock`.",
            ),
            ObjectError::Locked => Self::new(ErrorCode::AccessDenied)
                .message("Access Denied because object protected by object lock."),
            ObjectError::Archived(class) => Self::new(ErrorCode::InvalidObjectState)
                .message("The operation is not valid for the object's storage class. Restore the object first.")
                .element("StorageClass", class.name()),
            ObjectError::NotArchived => Self::new(ErrorCode::InvalidObjectState)
                .message("Restore is not allowed for the object's current storage class. It can be read as it is."),
            ObjectError::Standby(_) => Self::new(ErrorCode::InvalidBucketState).message(error.to_string()),
            ObjectError::Replication(why) => Self::new(ErrorCode::InvalidBucketState).message(why),
            ObjectError::RestoreInProgress => ErrorCode::RestoreAlreadyInProgress.into(),
            ObjectError::RetentionInPast => {
                Self::new(ErrorCode::InvalidArgument).message("The retain until date must be in the future!")
            }
            ObjectError::NotBeforeFinalized(missing) => missing.into(),
            ObjectError::History(error) => error.into(),
            ObjectError::NoSuchUpload => Self::new(ErrorCode::NoSuchUpload),
            ObjectError::InvalidPart { part_number } => {
                Self::new(ErrorCode::InvalidPart).element("PartNumber", part_number.to_string())
            }
            ObjectError::InvalidPartOrder => Self::new(ErrorCode::InvalidPartOrder),
            ObjectError::EntityTooSmall { part_number } => Self::new(ErrorCode::EntityTooSmall)
                .element("MinSizeAllowed", PART_MIN_LEN.to_string())
                .element("PartNumber", part_number.to_string()),
            ObjectError::EntityTooLarge => Self::new(ErrorCode::EntityTooLarge),
            ObjectError::PreconditionFailed => Self::new(ErrorCode::PreconditionFailed),
            ObjectError::ConditionalConflict => Self::new(ErrorCode::ConditionalRequestConflict),
            ObjectError::InvalidWriteOffset { size } => {
                Self::new(ErrorCode::InvalidWriteOffset).element("ObjectSize", size.to_string())
            }
            ObjectError::NotAppendable(why) => Self::new(ErrorCode::InvalidRequest).message(why),
            ObjectError::BadContentMd5 { expected, calculated } => Self::new(ErrorCode::BadDigest)
                .message("The Content-MD5 you specified did not match what we received.")
                .element("ExpectedDigest", ETag::from_md5(expected).as_str())
                .element("CalculatedDigest", STANDARD.encode(calculated)),
            ObjectError::BadChecksum(algorithm) => Self::new(ErrorCode::BadDigest).message(format!(
                "The {} you specified did not match the calculated checksum.",
                algorithm.name()
            )),
            ObjectError::InvalidChecksum(why) => Self::new(ErrorCode::InvalidRequest).message(why),
            ObjectError::InvalidRange => Self::new(ErrorCode::InvalidRange),
            ObjectError::InvalidPartNumber { part_number } => Self::new(ErrorCode::InvalidPartNumber)
                .element("PartNumberRequested", part_number.to_string()),
            ObjectError::Body(error) => error.into(),
            ObjectError::SlowDown(why) => Self::new(ErrorCode::SlowDown).because(why),
            ObjectError::StoreFull => Self::new(ErrorCode::StorageFull),
            ObjectError::TooFewDrives => Self::new(ErrorCode::ServiceUnavailable)
                .message("Too few drives are available to store the object safely. Please try again later."),
            // The reason stays inside: it is about the cluster, not about the request.
            ObjectError::Unavailable(why) => Self::new(ErrorCode::ServiceUnavailable).because(why),
            // Every SDK retries 500 and 503 alike. 500 is the honest one: 503 says that nothing was done, and here
            // the write may have been.
            ObjectError::Ambiguous(why) => Self::new(ErrorCode::InternalError).because(why).message(
                "The outcome of the request is not known. Read the resource to learn it, or try again.",
            ),
            ObjectError::Unreadable => Self::new(ErrorCode::ServiceUnavailable).because(error.to_string()),
            ObjectError::Internal(why) => Self::new(ErrorCode::InternalError).because(why),
        }
    }
}

impl From<HistoryError> for S3Error {
    fn from(error: HistoryError) -> Self {
        use HistoryError::*;
        let (code, what) = match error {
            Full => (ErrorCode::QuotaExceeded, "The write is not allowed"),
            // Clients would take a 404 for an empty bucket or a missing key, and would retry a 5xx.
            Off | TooOld(_) | Future | Gap(..) | NoSuchSnapshot | BrokenSnapshot => {
                (ErrorCode::InvalidMoment, "That moment cannot be read")
            }
            SnapshotExists | SnapshotName | TooManySnapshots | SnapshotFailed | JobRunning | NoSuchJob
            | NoSuchRequest | TooManyRequests | NoSuchChange | KeyChanged | BucketDeleted | PublicAcl
            | InvalidSchedule => (ErrorCode::InvalidBucketState, "The request is not possible now"),
        };
        Self::new(code).message(format!("{what}: {error}."))
    }
}

impl From<MissingFeature> for S3Error {
    fn from(missing: MissingFeature) -> Self {
        Self::new(ErrorCode::NotImplemented).message(missing.to_string())
    }
}

impl From<BodyError> for S3Error {
    /// Closes the connection, since where the next request would begin is not known; but for a digest, which is
    /// compared after the last byte, and for a size that is not allowed, which says nothing against the framing.
    fn from(error: BodyError) -> Self {
        let (code, message) = match error {
            BodyError::ContentSha256 => return Self::new(ErrorCode::XAmzContentSHA256Mismatch),
            BodyError::TooLarge => return Self::new(ErrorCode::EntityTooLarge),
            BodyError::TooSmall { len, min } => {
                let error = Self::new(ErrorCode::EntityTooSmall).element("ProposedSize", len.to_string());
                return error.element("MinSizeAllowed", min.to_string());
            }
            BodyError::Incomplete => (ErrorCode::IncompleteBody, None),
            BodyError::TooLong => (
                ErrorCode::IncompleteBody,
                Some("The request body has more bytes than the request declared."),
            ),
            BodyError::Malformed => {
                (ErrorCode::IncompleteBody, Some("The chunk framing of the request body is malformed."))
            }
            BodyError::Trailer => (ErrorCode::MalformedTrailerError, None),
            BodyError::Signature => (ErrorCode::SignatureDoesNotMatch, None),
            BodyError::Timeout => (ErrorCode::RequestTimeout, None),
            BodyError::Disconnected => {
                (ErrorCode::IncompleteBody, Some("The connection ended before the request body."))
            }
            BodyError::Lost => (ErrorCode::InternalError, None),
        };
        let error = Self::new(code).closing();
        match message {
            Some(message) => error.message(message),
            None => error,
        }
    }
}

fn with_delete_marker(error: S3Error, version_id: VersionId) -> S3Error {
    let version_id = HeaderValue::try_from(version_id.to_string())
        .expect("a version id is made of letters, digits, '-' and '_'");
    error.header(DELETE_MARKER, HeaderValue::from_static("true")).header(VERSION_ID, version_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_types::ChecksumAlgorithm;
    use http::StatusCode;

    #[test]
    fn delete_markers_are_shown_in_headers() {
        for (error, status) in [
            (ObjectError::NoSuchKey { delete_marker: Some(VersionId::Null) }, StatusCode::NOT_FOUND),
            (
                ObjectError::IsDeleteMarker { version_id: VersionId::Null, last_modified: None },
                StatusCode::METHOD_NOT_ALLOWED,
            ),
        ] {
            let error = S3Error::from(error);
            assert_eq!(error.status(), status);
            assert!(error.headers.contains(&(DELETE_MARKER, HeaderValue::from_static("true"))));
            assert!(error.headers.contains(&(VERSION_ID, HeaderValue::from_static("null"))));
        }
        assert!(S3Error::from(ObjectError::NoSuchKey { delete_marker: None }).headers.is_empty());
    }

    #[test]
    fn a_body_that_failed_before_its_end_closes_the_connection() {
        for (error, code) in [
            (BodyError::Incomplete, ErrorCode::IncompleteBody),
            (BodyError::TooLong, ErrorCode::IncompleteBody),
            (BodyError::Malformed, ErrorCode::IncompleteBody),
            (BodyError::Trailer, ErrorCode::MalformedTrailerError),
            (BodyError::Signature, ErrorCode::SignatureDoesNotMatch),
            (BodyError::Timeout, ErrorCode::RequestTimeout),
            (BodyError::Disconnected, ErrorCode::IncompleteBody),
            (BodyError::Lost, ErrorCode::InternalError),
        ] {
            let error = S3Error::from(ObjectError::Body(error));
            assert_eq!(error.code, code);
            assert!(error.close, "{error}");
        }
        for (error, code) in [
            (BodyError::ContentSha256, ErrorCode::XAmzContentSHA256Mismatch),
            (BodyError::TooLarge, ErrorCode::EntityTooLarge),
            (BodyError::TooSmall { len: 1, min: 2 }, ErrorCode::EntityTooSmall),
        ] {
            let error = S3Error::from(ObjectError::Body(error));
            assert_eq!((error.code, error.close), (code, false));
        }
    }

    #[test]
    fn checksum_failures_are_bad_digests() {
        for error in [
            ObjectError::BadContentMd5 { expected: [0; 16], calculated: [1; 16] },
            ObjectError::BadChecksum(ChecksumAlgorithm::Crc32c),
        ] {
            assert_eq!(S3Error::from(error).code, ErrorCode::BadDigest);
        }
    }

    #[test]
    fn cluster_internals_are_not_revealed() {
        for error in [
            ObjectError::SlowDown("canary"),
            ObjectError::Unavailable("canary"),
            ObjectError::Ambiguous("canary"),
            ObjectError::Internal("canary"),
        ] {
            let error = S3Error::from(error);
            assert!(error.status().is_server_error());
            assert!(!String::from_utf8_lossy(&error.to_xml("/", "", "")).contains("canary"));
        }
    }
}
