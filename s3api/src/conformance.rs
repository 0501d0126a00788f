//! Every difference of `ashlar dev --s3-profile conformance`, which answers as ceph/s3-tests expects.
//!
//! Only this file reads the switch; other code asks for one named [`Difference`]. Tests hold the list to the code and to
//! the table in `docs/s3-compatibility.md`. `ashlar server` cannot have the profile: some differences weaken access rules.

use crate::{auth::Version2, config::S3Config, settings::Ownership};

macro_rules! differences {
    ($($name:ident: $case:literal, $usual:literal, $in_profile:literal;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Difference {
            $(
                #[doc = concat!($case, ". Usually: ", $usual, ". In the profile: ", $in_profile, ".")]
                $name,
            )*
        }

        #[cfg(test)]
        const TABLE: &[[&str; 4]] = &[$([stringify!($name), $case, $usual, $in_profile]),*];
    };
}

// The case, what a store does without the profile, and what it does with it. Access rules come first.
differences! {
    AclsInForce:
        "a bucket whose owner chose no ownership",
        "`BucketOwnerEnforced`: ACLs are refused",
        "`ObjectWriter`: ACLs are in force";
    WritersOverwrite:
        "the `WRITE` grant of a bucket's ACL",
        "replaces and deletes the writer's own objects",
        "replaces and deletes all objects";
    SignatureV2InHeaders:
        "Signature Version 2 in a header",
        "refused, unless `s3.sigv2 = true`",
        "accepted";
    UncheckedPolicies:
        "a bucket policy that could not be enforced, or names an unknown user",
        "`MalformedPolicy`",
        "accepted";
    NoDefaultOwnership:
        "GetBucketOwnershipControls where the owner chose none",
        "the default",
        "404";
    GroupGrantsFirst:
        "the order of grants in an ACL",
        "the owner's first",
        "those of groups first";
    EncryptionOnParts:
        "SSE-S3 and SSE-KMS headers on UploadPart",
        "`InvalidArgument`",
        "ignored";
    CompleteNeedsCustomerKey:
        "CompleteMultipartUpload of an SSE-C upload without its key",
        "accepted",
        "`InvalidRequest`";
    WrongCustomerKeyCode:
        "a read with a wrong SSE-C key",
        "403 `AccessDenied`",
        "400 `InvalidRequest`";
    PartChecksumsOptional:
        "CompleteMultipartUpload of a `COMPOSITE` checksum without the parts' checksums",
        "`InvalidRequest`",
        "the stored checksums are used";
    MalformedChecksumCode:
        "a checksum header that is malformed",
        "`InvalidRequest`",
        "`BadDigest`";
    PartCountInAttributes:
        "a `COMPOSITE` checksum in GetObjectAttributes",
        "without the number of parts",
        "with it";
    AbsentPartCode:
        "a read of a `partNumber` that the object does not have",
        "416 `InvalidPartNumber`",
        "400 `InvalidPart`";
    CopyRangeCode:
        "UploadPartCopy of a range beyond its source",
        "400 `InvalidArgument`, or `InvalidRequest` if it also begins there",
        "416 `InvalidRange`";
    PlainMetadata:
        "user metadata beyond ASCII in a response",
        "encoded by RFC 2047",
        "the bytes that were put";
    DeleteMarkerFalse:
        "`NoSuchKey` where there is no delete marker",
        "no `x-amz-delete-marker`",
        "`x-amz-delete-marker: false`";
    PlainListPrefix:
        "`Prefix` of ListObjects with `encoding-type=url`",
        "encoded",
        "not encoded";
    StartAfterWithToken:
        "`StartAfter` of ListObjectsV2 with a continuation token",
        "left out",
        "returned";
    FilterWithoutAnd:
        "a lifecycle filter with several parts outside `And`",
        "`MalformedXML`",
        "accepted";
    SmallTransitions:
        "transitions of objects below 128 KiB",
        "left out, unless the rule names sizes",
        "done";
    OnlyOwnerEndsLogging:
        "PutBucketLogging that ends the log",
        "by anybody with `s3:PutBucketLogging`",
        "by the owner only";
    LogGrantsIgnored:
        "grants in `TargetGrants` of PutBucketLogging",
        "501 `NotImplemented`",
        "ignored";
    LogTargetCodes:
        "a log target that is missing, or whose policy refuses logs",
        "`InvalidTargetBucketForLogging`; accepted",
        "`NoSuchKey`, `AccessDenied`";
    LogTargetRestricted:
        "a log target that is the source, is logged itself or has default encryption",
        "accepted",
        "`InvalidArgument`";
    AbsentKeyMatches:
        "a delete with `If-Match` of a key that does not exist",
        "404 `NoSuchKey`",
        "succeeds";
    KeyIdAsWritten:
        "the id of an SSE-KMS key in a response",
        "its ARN",
        "as the client wrote it";
    PartsAlwaysShown:
        "sizes and checksums of the parts of an object without a `COMPOSITE` checksum",
        "not shown",
        "shown";
    NoPartsCode:
        "CompleteMultipartUpload without parts",
        "`InvalidRequest`",
        "`MalformedXML`";
    EmptyToken:
        "an empty `continuation-token`",
        "`InvalidArgument`",
        "ignored";
    PreflightWithoutMethod:
        "a CORS preflight with `Origin` alone",
        "403",
        "400";
}

impl S3Config {
    /// Whether the profile's behaviour applies. The argument says which, so that none goes unlisted.
    pub(crate) fn has(&self, _: Difference) -> bool {
        self.conformance
    }

    /// With the differences that are values of other settings.
    pub(crate) fn with_profile(mut self) -> Self {
        if self.has(Difference::AclsInForce) {
            self.ownership = Ownership::ObjectWriter;
        }
        if self.has(Difference::SignatureV2InHeaders) {
            self.auth.sigv2 = Version2::Everywhere;
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        fs,
        path::{Path, PathBuf},
    };

    fn sources(folder: &Path, found: &mut Vec<(PathBuf, String)>) {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                sources(&path, found);
            } else {
                found.push((path.clone(), fs::read_to_string(path).unwrap()));
            }
        }
    }

    #[test]
    fn the_manual_lists_exactly_these_differences() {
        let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/s3-compatibility.md");
        let page = fs::read_to_string(page).unwrap();
        let (_, section) = page.split_once("\n### The conformance profile\n").unwrap();
        let table = section.lines().skip_while(|line| !line.starts_with("|---")).skip(1);
        let documented: Vec<&str> = table.take_while(|line| line.starts_with('|')).collect();
        let listed: Vec<String> =
            TABLE.iter().map(|[_, row @ ..]| format!("| {} |", row.join(" | "))).collect();
        assert_eq!(documented, listed);
    }

    #[test]
    fn each_difference_is_used_and_nothing_else_reads_the_switch() {
        let mut files = Vec::new();
        sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &mut files);
        for [name, ..] in TABLE {
            let used = format!("has(Difference::{name})");
            assert!(files.iter().any(|(_, text)| text.contains(&used)), "{name} changes nothing");
        }
        for (path, text) in &files {
            assert!(path.ends_with("src/conformance.rs") || !text.contains(".conformance"), "{path:?}");
        }
    }
}
