//! The parameters of an STS request, from its query and its body.

use crate::{
    error::{ErrorCode, S3Error, S3Result},
    policy::{Policy, PolicyOf, minio},
};
use percent_encoding::percent_decode;
use std::{collections::BTreeMap, time::Duration};

const SECONDS_MIN: u64 = 900;
const SECONDS_MAX: u64 = 43_200;
const SECONDS_DEFAULT: u64 = 3600;
/// Without white space between JSON tokens. It travels in the token, with every request.
const POLICY_LEN_MAX: usize = 2048;
const TOKEN_LEN_MAX: usize = 20_000;

/// No `Debug`: it has passwords.
pub(super) struct Form(BTreeMap<String, String>);

fn invalid(why: impl Into<String>) -> S3Error {
    S3Error::new(ErrorCode::InvalidParameterValue).message(why)
}

impl Form {
    pub(super) fn parse(query: &str, body: &[u8]) -> S3Result<Self> {
        let not_text = |_| invalid("A parameter is not UTF-8.");
        let decode = |text: &str| {
            percent_decode(text.replace('+', " ").as_bytes())
                .decode_utf8()
                .map(String::from)
                .map_err(not_text)
        };
        let body = std::str::from_utf8(body).map_err(not_text)?;
        let mut fields = BTreeMap::new();
        for pair in query.split('&').chain(body.split('&')).filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decode(name)?;
            // Ignoring these would give more rights, or check less, than the client asked for.
            if name.starts_with("PolicyArns.") || name == "SerialNumber" || name == "TokenCode" {
                return Err(invalid(
                    "PolicyArns, SerialNumber and TokenCode are not supported; narrow a session with Policy.",
                ));
            }
            if fields.insert(name, decode(value)?).is_some() {
                return Err(invalid("A parameter is given more than once."));
            }
        }
        Ok(Self(fields))
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(super) fn required(&self, name: &str) -> S3Result<&str> {
        self.get(name).ok_or_else(|| {
            S3Error::new(ErrorCode::MissingParameter).message(format!("{name} is missing or empty."))
        })
    }

    /// The last part of `RoleArn`.
    pub(super) fn role(&self) -> Option<&str> {
        self.get("RoleArn")?.rsplit(['/', ':']).next()
    }

    /// `ROLE/SESSION`, for answers and the audit log. MinIO's clients send neither.
    pub(super) fn role_name(&self) -> S3Result<String> {
        let (role, session) =
            (self.role().unwrap_or("self"), self.get("RoleSessionName").unwrap_or("session"));
        let is_plain =
            |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+=,.@_-".contains(&byte));
        if !(2..=64).contains(&session.len()) || !is_plain(session) {
            return Err(invalid("RoleSessionName must be 2 to 64 letters, digits and +=,.@_-"));
        }
        if role.len() > 128 || !is_plain(role) {
            return Err(invalid("RoleArn must end with a name of at most 128 letters, digits and +=,.@_-"));
        }
        Ok(format!("{role}/{session}"))
    }

    /// Token files often end with a line break.
    pub(super) fn token(&self, name: &str) -> S3Result<String> {
        let token = self.required(name)?.trim_start_matches('\u{feff}').trim();
        if token.len() > TOKEN_LEN_MAX {
            return Err(invalid(format!("{name} has more than {TOKEN_LEN_MAX} characters.")));
        }
        Ok(token.to_owned())
    }

    /// The life of the session. A longer one is shortened, because MinIO's clients ask for the life of their token.
    pub(super) fn duration(&self) -> S3Result<Duration> {
        let seconds = self.get("DurationSeconds").map_or(Some(SECONDS_DEFAULT), |text| text.parse().ok());
        let seconds = seconds.filter(|seconds| *seconds >= SECONDS_MIN);
        let wrong = || invalid(format!("DurationSeconds must be a whole number of at least {SECONDS_MIN}."));
        seconds.map(|seconds| Duration::from_secs(seconds.min(SECONDS_MAX))).ok_or_else(wrong)
    }

    pub(super) fn policy(&self) -> S3Result<Option<String>> {
        // An empty one is refused: a script whose variable was unset would otherwise get all rights.
        let Some(text) = self.0.get("Policy") else { return Ok(None) };
        let (text, _) = minio::normalise(text.trim_start_matches('\u{feff}').to_owned(), PolicyOf::User);
        let malformed = |why: String| S3Error::new(ErrorCode::MalformedPolicyDocument).message(why);
        Policy::accept(&text, PolicyOf::User).map_err(|error| malformed(error.to_string()))?;
        let packed = serde_json::from_str::<serde_json::Value>(&text)
            .map_err(|error| malformed(error.to_string()))?
            .to_string();
        if packed.len() > POLICY_LEN_MAX {
            let why = format!(
                "The policy has {} bytes without white space; the limit is {POLICY_LEN_MAX}.",
                packed.len()
            );
            return Err(S3Error::new(ErrorCode::PackedPolicyTooLarge).message(why));
        }
        Ok(Some(packed))
    }
}
