//! Request headers that ask for an unsupported feature.
//!
//! Ignoring them would mislead the client: one that asks for encryption or a lock relies on it. They are
//! refused before authorisation, most with 501.

use crate::{
    condition_key::reads_header,
    error::{ErrorCode, S3Error, S3Result},
    headers::encryption::{self, is_about_store_keys},
    table::Operation,
};
use ashlar_types::ChecksumAlgorithm;
use http::HeaderMap;

const PREFIXES: &[&str] = &["x-amz-object-annotation"];

const NAMES: &[&str] = &[
    "x-amz-bucket-object-lock-token",
    "x-amz-if-match-initiated-time",
    "x-amz-rename-source",
    "x-minio-extract",
];

/// Headers with the one value that asks for what there is anyway. Tools send some of them with every request.
const BUT_FOR: &[(&str, &str)] = &[("x-amz-bucket-namespace", "global")];

/// Operations whose clients may have a key for the object's bytes. The last two need none.
const BRING_KEYS: &[Operation] = &[
    Operation::PutObject,
    Operation::PostObject,
    Operation::CopyObject,
    Operation::CreateMultipartUpload,
    Operation::UploadPart,
    Operation::UploadPartCopy,
    Operation::GetObject,
    Operation::HeadObject,
    Operation::GetObjectAttributes,
    Operation::CompleteMultipartUpload,
    Operation::ListParts,
];

/// Refuses what cannot be done.
pub(crate) fn refuse(operation: Operation, headers: &HeaderMap) -> S3Result<()> {
    for (name, value) in headers {
        let name = name.as_str();
        if is_about_store_keys(name) && !reads_header(operation, encryption::METHOD) {
            // A completion may repeat how its upload is encrypted, as minio-go does; its handler compares the two.
            if operation == Operation::CompleteMultipartUpload {
                continue;
            }
            let value = String::from_utf8_lossy(value.as_bytes());
            let why = format!("{name} header is not supported for this operation.");
            return Err(S3Error::invalid_argument(name, value, why));
        }
        let unsupported = NAMES.contains(&name)
            || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
            || BUT_FOR.iter().any(|(known, usual)| {
                name == *known && !value.as_bytes().trim_ascii().eq_ignore_ascii_case(usual.as_bytes())
            })
            || is_unknown_checksum(name)
            // Two layers of encryption, and keys of a file system.
            || (name == encryption::METHOD && matches!(value.as_bytes(), b"aws:kms:dsse" | b"aws:fsx"))
            || !is_heeded(operation, name);
        if unsupported {
            return Err(S3Error::new(ErrorCode::NotImplemented).element("Header", name));
        }
    }
    Ok(())
}

/// A checksum that would go unverified.
fn is_unknown_checksum(name: &str) -> bool {
    name.strip_prefix("x-amz-checksum-").is_some_and(|rest| !matches!(rest, "algorithm" | "type" | "mode"))
        && ChecksumAlgorithm::from_header(name).is_none()
}

/// Whether the operation looks at a header that says under which condition it may be done, or to which bytes. Reads may
/// leave out conditions, which only spare them a transfer; a write that leaves one out destroys what it was to guard.
fn is_heeded(operation: Operation, name: &str) -> bool {
    let reads = matches!(operation.row().method, http::Method::GET | http::Method::HEAD);
    match name {
        "if-match" | "if-none-match" => reads || reads_header(operation, name),
        "if-unmodified-since" => reads,
        "x-amz-if-match-size" | "x-amz-if-match-last-modified-time" => operation == Operation::DeleteObject,
        "x-amz-copy-source-range" => operation == Operation::UploadPartCopy,
        "x-amz-write-offset-bytes" => operation == Operation::PutObject,
        "x-amz-bucket-object-lock-enabled" => operation == Operation::CreateBucket,
        name if is_about_store_keys(name) => true,
        name if name.starts_with("x-amz-server-side-encryption-customer-") => BRING_KEYS.contains(&operation),
        name if name.starts_with("x-amz-copy-source-server-side-encryption") => operation.row().copies,
        name if name.starts_with("x-amz-object-lock-") => reads_header(operation, name),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(name: &'static str, value: &'static str) -> Result<(), ErrorCode> {
        let mut headers = HeaderMap::new();
        headers.insert(name, value.parse().unwrap());
        refuse(Operation::PutObject, &headers).map_err(|error| error.code)
    }

    #[test]
    fn promises_that_cannot_be_kept_are_refused() {
        for (name, value) in [
            ("x-amz-server-side-encryption", "aws:kms:dsse"),
            ("x-amz-copy-source-server-side-encryption-customer-algorithm", "AES256"),
            ("x-amz-bucket-object-lock-enabled", "true"),
            ("x-amz-bucket-object-lock-token", "t"),
            ("x-amz-bucket-namespace", "account-regional"),
            ("x-amz-if-match-initiated-time", "Sun, 06 Nov 1994 08:49:37 GMT"),
            ("if-unmodified-since", "Sun, 06 Nov 1994 08:49:37 GMT"),
        ] {
            assert_eq!(verdict(name, value), Err(ErrorCode::NotImplemented), "{name}: {value}");
        }
        for (name, value) in [
            ("x-amz-acl", "private"),
            ("x-amz-server-side-encryption", "AES256"),
            ("x-amz-server-side-encryption", "aws:kms"),
            ("x-amz-object-lock-mode", "COMPLIANCE"),
            ("x-amz-bucket-namespace", "global"),
            ("x-amz-transition-default-minimum-object-size", "all_storage_classes_128K"),
            ("x-amz-website-redirect-location", "/a"),
            ("x-amz-checksum-crc32", "AAAAAA=="),
            ("x-amz-checksum-algorithm", "CRC32"),
            ("x-amz-meta-x-amz-acl", "public-read"),
        ] {
            assert_eq!(verdict(name, value), Ok(()), "{name}: {value}");
        }
    }

    #[test]
    fn conditions_are_looked_at_or_refused() {
        use Operation::{
            AbortMultipartUpload, CompleteMultipartUpload, CopyObject, CreateBucket, DeleteObject,
            DeleteObjects, GetObject, ListObjects, PutObject, PutObjectTagging, UploadPart, UploadPartCopy,
        };
        for (name, heeding, others) in [
            (
                "if-none-match",
                &[PutObject, CopyObject, CompleteMultipartUpload, DeleteObject, GetObject, ListObjects][..],
                &[UploadPart, AbortMultipartUpload, CreateBucket, DeleteObjects, PutObjectTagging][..],
            ),
            ("if-unmodified-since", &[GetObject], &[PutObject, DeleteObject]),
            ("x-amz-if-match-size", &[DeleteObject], &[DeleteObjects, PutObject]),
            ("x-amz-copy-source-range", &[UploadPartCopy], &[CopyObject]),
            ("x-amz-write-offset-bytes", &[PutObject], &[UploadPart]),
        ] {
            let headers = HeaderMap::from_iter([(name.parse().unwrap(), "0".parse().unwrap())]);
            for operation in heeding {
                assert_eq!(refuse(*operation, &headers), Ok(()), "{operation:?}: {name}");
            }
            for operation in others {
                assert!(refuse(*operation, &headers).is_err(), "{operation:?}: {name}");
            }
        }
    }
}
