//! The policy of a form: what its signer lets others upload
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-HTTPPOSTConstructPolicy.html>).
//!
//! Conditions are held against the fields after `${filename}` was replaced, as S3 does. A field that no condition
//! names is refused, since the signer did not think of it. The exception is a fan-out as minio-go sends it, for which
//! the signer needs a right of its own: see [`super::Form::has_unsigned_list`].

use super::{FANOUT_LIST, Fields};
use crate::{
    error::{ErrorCode, S3Error, S3Result},
    http_date,
};
use ashlar_types::{BucketName, Timestamp};
use base64::{Engine, engine::general_purpose::STANDARD};
use serde::Deserialize;
use serde_json::{Value, json};

/// Fields that need no condition, in lower case: the signature's own.
const FREE: [&str; 5] = ["awsaccesskeyid", "file", "policy", "signature", "x-amz-signature"];

/// Names that need no condition. Checksums can only refuse a file that arrived damaged.
const FREE_PREFIXES: [&str; 2] = ["x-ignore-", "x-amz-checksum-"];

/// Beside an unsigned list, minio-go leaves out the fields that begin with this too.
const ENCRYPTION: &str = "x-amz-server-side-encryption";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PostPolicy {
    expiration: Timestamp,
    conditions: Vec<Condition>,
}

/// How long a file may be, in bytes, both ends included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sizes {
    pub min: u64,
    pub max: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Condition {
    /// `field` is in lower case.
    Field {
        field: String,
        test: Test,
        text: String,
    },
    Size(Sizes),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Test {
    Equals,
    StartsWith,
}

/// Names are case-sensitive, and there is none besides.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    expiration: Option<String>,
    conditions: Option<Vec<Value>>,
}

impl PostPolicy {
    /// Reads the field `policy`: base64 of a JSON document.
    pub fn parse(field: &str) -> S3Result<Self> {
        let document = STANDARD.decode(field).map_err(|_| invalid("Invalid Base64."))?;
        let document: Document =
            serde_json::from_slice(&document).map_err(|error| invalid(&format!("Invalid JSON: {error}")))?;
        let expiration = document.expiration.ok_or_else(|| invalid("Policy is missing expiration."))?;
        let expiration = parse_expiration(&expiration)
            .ok_or_else(|| invalid("Invalid 'expiration' value, expected YYYY-MM-DDTHH:MM:SS.sssZ."))?;
        let conditions = document.conditions.ok_or_else(|| invalid("Policy is missing conditions."))?;
        let conditions = conditions.iter().map(Condition::read).collect::<S3Result<_>>()?;
        Ok(Self { expiration, conditions })
    }

    /// Whether the policy allows a form for `bucket`. What it says about the file's size is returned: that is not known
    /// before the file is read.
    pub fn check(&self, fields: &Fields, bucket: &BucketName, now: Timestamp) -> S3Result<Sizes> {
        if now > self.expiration {
            return Err(denied("Policy expired."));
        }
        let mut sizes = Sizes { min: 0, max: u64::MAX };
        for condition in &self.conditions {
            match condition {
                Condition::Size(Sizes { min, max }) => {
                    sizes = Sizes { min: sizes.min.max(*min), max: sizes.max.min(*max) };
                }
                Condition::Field { field, test, text } => {
                    // The bucket is that of the target, whatever a field says.
                    let value = if field == "bucket" { Some(bucket.as_str()) } else { fields.get(field) };
                    if !value.is_some_and(|value| test.holds(field, value, text)) {
                        let condition = json!([test.name(), format!("${field}"), text]);
                        return Err(denied(&format!("Policy Condition failed: {condition}")));
                    }
                }
            }
        }
        let has_unsigned_list = fields.get(FANOUT_LIST).is_some() && !self.names(FANOUT_LIST);
        let is_free = |name: &str| {
            FREE.contains(&name)
                || FREE_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
                || has_unsigned_list && (name == FANOUT_LIST || name.starts_with(ENCRYPTION))
        };
        let mut names = fields.iter().map(|(name, _)| name).chain(["bucket"]);
        match names.find(|name| !is_free(name) && !self.names(name)) {
            Some(name) => Err(denied(&format!("Extra input fields: {name}"))),
            None => Ok(sizes),
        }
    }

    /// Whether a condition is about this field, whose name is in lower case.
    pub(super) fn names(&self, name: &str) -> bool {
        self.conditions.iter().any(|condition| match condition {
            Condition::Field { field, .. } => field == name,
            Condition::Size(_) => false,
        })
    }
}

impl Condition {
    /// `{field: value}`, `[test, "$field", value]` or `["content-length-range", min, max]`.
    fn read(value: &Value) -> S3Result<Self> {
        if let Value::Object(properties) = value {
            let mut properties = properties.iter();
            let (Some((field, text)), None) = (properties.next(), properties.next()) else {
                return Err(invalid(
                    "Invalid Simple-Condition: Simple-Conditions must have exactly one property specified.",
                ));
            };
            let text =
                text.as_str().ok_or_else(|| invalid("Invalid Simple-Condition: value must be a string."))?;
            return Ok(Self::Field {
                field: field.to_ascii_lowercase(),
                test: Test::Equals,
                text: text.to_owned(),
            });
        }
        let refuse = || invalid(&format!("Invalid Condition: {value}"));
        let [test, first, second] = value.as_array().ok_or_else(refuse)?.as_slice() else {
            return Err(refuse());
        };
        let test = match test.as_str().ok_or_else(refuse)?.to_ascii_lowercase().as_str() {
            "eq" => Test::Equals,
            "starts-with" => Test::StartsWith,
            "content-length-range" => {
                let (min, max) = (size(first).ok_or_else(refuse)?, size(second).ok_or_else(refuse)?);
                return Ok(Self::Size(Sizes { min, max }));
            }
            _ => return Err(refuse()),
        };
        let field = first.as_str().ok_or_else(refuse)?.strip_prefix('$');
        let field = field.ok_or_else(|| denied(&format!("Policy Condition failed: {value}")))?;
        let text = second.as_str().ok_or_else(refuse)?;
        Ok(Self::Field { field: field.to_ascii_lowercase(), test, text: text.to_owned() })
    }
}

impl Test {
    fn name(self) -> &'static str {
        match self {
            Self::Equals => "eq",
            Self::StartsWith => "starts-with",
        }
    }

    fn holds(self, field: &str, value: &str, text: &str) -> bool {
        match self {
            Self::Equals => value == text,
            // S3 reads a type with commas as a list, and each one has to do.
            Self::StartsWith if field == "content-type" => {
                value.split(',').all(|kind| kind.trim_ascii_start().starts_with(text))
            }
            Self::StartsWith => value.starts_with(text),
        }
    }
}

/// A number of bytes; some libraries write it as text.
fn size(value: &Value) -> Option<u64> {
    let text = value.as_str().filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
    value.as_u64().or_else(|| text?.parse().ok())
}

/// `2007-12-01T12:00:00.000Z`, with or without the fraction.
fn parse_expiration(text: &str) -> Option<Timestamp> {
    let is_utc = text.as_bytes().get(10) == Some(&b'T') && text.ends_with('Z');
    is_utc.then(|| http_date::parse_iso(text))?
}

fn invalid(why: &str) -> S3Error {
    S3Error::new(ErrorCode::InvalidPolicyDocument).message(format!("Invalid Policy: {why}"))
}

fn denied(why: &str) -> S3Error {
    S3Error::new(ErrorCode::AccessDenied).message(format!("Invalid according to Policy: {why}"))
}
