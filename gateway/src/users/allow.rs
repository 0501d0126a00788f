//! The policies that `ashlar bucket allow` generates.

use ashlar_types::BucketName;
use serde_json::json;

/// The name and text of the policy for one bucket. Writers get CreateBucket because rclone and others begin with it.
pub fn bucket_policy(bucket: &BucketName, read: bool, write: bool) -> Option<(String, String)> {
    const READ: &[&str] =
        &["s3:GetObject*", "s3:ListBucket", "s3:ListBucketVersions", "s3:GetBucketVersioning"];
    const WRITE: &[&str] = &[
        "s3:PutObject",
        "s3:PutObjectTagging",
        "s3:DeleteObject",
        "s3:AbortMultipartUpload",
        "s3:ListMultipartUploadParts",
        "s3:ListBucketMultipartUploads",
        "s3:CreateBucket",
    ];
    let (access, actions) = match (read, write) {
        (true, true) => ("readwrite", [READ, WRITE].concat()),
        (true, false) => ("read", READ.to_vec()),
        (false, true) => ("write", WRITE.to_vec()),
        (false, false) => return None,
    };
    let resources = [format!("arn:aws:s3:::{bucket}"), format!("arn:aws:s3:::{bucket}/*")];
    let document = json!({ "Version": "2012-10-17", "Statement": [
        { "Effect": "Allow", "Action": "s3:ListAllMyBuckets", "Resource": "*" },
        { "Effect": "Allow", "Action": ([&["s3:GetBucketLocation"], &actions[..]].concat()), "Resource": resources },
    ]});
    Some((format!("bucket-{bucket}-{access}"), document.to_string()))
}

/// Whether a stored policy is one of these, unchanged.
pub(crate) fn is_generated(name: &str, text: &str) -> bool {
    let Some((bucket, access)) = name.strip_prefix("bucket-").and_then(|rest| rest.rsplit_once('-')) else {
        return false;
    };
    let generated = BucketName::parse(bucket)
        .ok()
        .and_then(|bucket| bucket_policy(&bucket, access != "write", access != "read"));
    generated.is_some_and(|(_, generated)| generated == text)
}
