//! What a request says about its sender and its signature, before any of it is believed.

use super::{
    ALGORITHM, AMZ_CONTENT_SHA256, AuthConfig, AuthMode, Regions, canonical,
    credential::{Credential, SERVICE, TERMINAL},
    header, hex,
    payload::ContentSha256,
    query, version_2,
};
use crate::{
    error::{ErrorCode, S3Error, S3Result},
    http_date,
};
use ashlar_types::Timestamp;
use http::{HeaderName, header as names, request::Parts};
use std::time::Duration;

/// How a request says that it is authenticated.
#[derive(Debug)]
pub(super) enum Mechanism {
    Nothing,
    Version2(version_2::Claim),
    Version4(Box<Claim>),
}

impl Mechanism {
    /// A request that claims two signatures is refused: two readers could believe different ones.
    pub(super) fn read(parts: &Parts, config: &AuthConfig) -> S3Result<Self> {
        let parameters = query::Parameters::read(parts.uri.query().unwrap_or_default())?;
        let (presigned, presigned_v2) = (parameters.is_signed(), parameters.is_signed_by_version_2());
        let mut authorizations = parts.headers.get_all(names::AUTHORIZATION).iter();
        let authorization = authorizations.next();
        let claims = [authorization.is_some(), authorizations.next().is_some(), presigned, presigned_v2];
        if claims.iter().filter(|claimed| **claimed).count() > 1 {
            return Err(only_one_mechanism());
        }
        let claim = match authorization.map(http::HeaderValue::to_str) {
            Some(Ok(text)) if !text.trim_ascii().is_empty() => {
                let text = text.trim_ascii();
                let (scheme, fields) = text.split_once(' ').unwrap_or((text, ""));
                if scheme == version_2::SCHEME {
                    allow_version_2(config, AuthMode::HeaderV2)?;
                    return version_2::Claim::from_header(parts, fields).map(Self::Version2);
                }
                header::read(parts, scheme, fields)?
            }
            Some(Ok(_)) => return Err(S3Error::new(ErrorCode::AccessDenied)),
            Some(Err(_)) => return Err(header::malformed("it is not text")),
            None if presigned => query::read(parts, &parameters)?,
            None if presigned_v2 => {
                allow_version_2(config, AuthMode::PresignedV2)?;
                return version_2::Claim::from_query(&parameters).map(Self::Version2);
            }
            None => return Ok(Self::Nothing),
        };
        claim.check_coverage(parts)?;
        Ok(Self::Version4(Box::new(claim)))
    }
}

pub(super) fn only_one_mechanism() -> S3Error {
    S3Error::invalid_argument(
        "Authorization",
        "",
        "Only one auth mechanism allowed; only the X-Amz-Algorithm query parameter, Signature query string \
         parameter or the Authorization header should be specified",
    )
}

pub(super) fn allow_version_2(config: &AuthConfig, mode: AuthMode) -> S3Result<()> {
    if config.sigv2.allows(mode) {
        return Ok(());
    }
    Err(S3Error::new(ErrorCode::InvalidRequest).message(
        "The authorization mechanism you have provided is not supported. Please use AWS4-HMAC-SHA256.",
    ))
}

/// A signature of version 4.
#[derive(Debug)]
pub(super) struct Claim {
    pub(super) mode: AuthMode,
    pub(super) credential: Credential,
    /// Sorted, each once.
    pub(super) signed_headers: Vec<HeaderName>,
    pub(super) signature: [u8; 32],
    /// When it was signed, and the text of it that the signature covers.
    pub(super) time: Timestamp,
    pub(super) timestamp: String,
    /// Of presigned requests: how long after `time` they are good.
    pub(super) expires: Option<Duration>,
    /// The last line of the canonical request.
    pub(super) payload_line: String,
    pub(super) payload: ContentSha256,
}

/// The holder of a presigned URL brings the key. These have no effect without the algorithm, which must be signed.
const CUSTOMER_KEY: [&str; 2] =
    ["x-amz-server-side-encryption-customer-key", "x-amz-server-side-encryption-customer-key-md5"];

impl Claim {
    pub(super) fn access_key_id(&self) -> &str {
        &self.credential.access_key_id
    }

    /// A header that means something to S3 and is not signed could have been added by anyone who saw the request.
    fn check_coverage(&self, parts: &Parts) -> S3Result<()> {
        // CloudFront adds its request id on the way.
        let is_exempt = |name: &HeaderName| {
            *name == AMZ_CONTENT_SHA256
                || name == "x-amz-cf-id"
                || self.expires.is_some() && CUSTOMER_KEY.contains(&name.as_str())
        };
        let must_be_signed = |name: &HeaderName| name.as_str().starts_with("x-amz-") && !is_exempt(name);
        let mut missing: Vec<&str> = parts
            .headers
            .keys()
            .filter(|name| must_be_signed(name))
            .chain([&names::HOST])
            .filter(|name| {
                self.signed_headers.binary_search_by_key(&name.as_str(), HeaderName::as_str).is_err()
            })
            .map(HeaderName::as_str)
            .collect();
        if missing.is_empty() {
            return Ok(());
        }
        missing.sort_unstable();
        Err(S3Error::new(ErrorCode::AccessDenied)
            .message("There were headers present in the request which were not signed")
            .element("HeadersNotSigned", missing.join(", ")))
    }

    pub(super) fn check_scope(&self, config: &AuthConfig) -> S3Result<()> {
        check_scope(&self.credential, &self.timestamp, config, |why| match self.expires {
            None => header::malformed(why),
            Some(_) => query::malformed(why),
        })
    }

    pub(super) fn check_time(&self, now: Timestamp, config: &AuthConfig) -> S3Result<()> {
        let Some(expires) = self.expires else {
            return check_skew(self.time, &self.timestamp, now, config);
        };
        if self.time > now.plus(config.clock_skew_max) {
            return Err(S3Error::new(ErrorCode::AccessDenied)
                .message("Request is not valid yet")
                .element("X-Amz-Date", &self.timestamp)
                .element("ServerTime", http_date::format_iso(now)));
        }
        check_expiry(self.time.plus(expires), now)
            .map_err(|error| error.element("X-Amz-Expires", expires.as_secs().to_string()))
    }

    pub(super) fn signed<'a>(&'a self, parts: &'a Parts) -> canonical::Signed<'a> {
        canonical::Signed {
            method: &parts.method,
            uri: &parts.uri,
            headers: &parts.headers,
            signed_headers: &self.signed_headers,
            payload: &self.payload_line,
        }
    }

    pub(super) fn string_to_sign(&self, parts: &Parts, repeated: canonical::Repeated) -> S3Result<String> {
        let digest = canonical::digest_with(&self.signed(parts), repeated)?;
        Ok(string_to_sign(&self.timestamp, &self.credential.scope(), &digest))
    }
}

/// Whether a credential is one for S3 and for the day of `timestamp`.
pub(super) fn check_scope(
    credential: &Credential,
    timestamp: &str,
    config: &AuthConfig,
    malformed: impl Fn(&str) -> S3Error,
) -> S3Result<()> {
    let Credential { date, region, service, terminal, .. } = credential;
    if !timestamp.starts_with(date.as_str()) || date.len() != 8 {
        return Err(malformed(&format!(
            "Invalid credential date \"{date}\". This date is not the same as X-Amz-Date: \"{timestamp}\"."
        )));
    }
    if !config.services.contains(&service.as_str()) {
        let own = config.services.first().unwrap_or(&SERVICE);
        return Err(malformed(&format!(
            "incorrect service \"{service}\". This endpoint belongs to \"{own}\"."
        )));
    }
    if terminal != TERMINAL {
        return Err(malformed(&format!(
            "incorrect terminal \"{terminal}\". This endpoint uses \"aws4_request\"."
        )));
    }
    match &config.regions {
        regions if regions.accept(region) => Ok(()),
        Regions::Only(own) => {
            Err(malformed(&format!("the region '{region}' is wrong; expecting '{own}'"))
                .element("Region", own))
        }
        Regions::Any => Ok(()),
    }
}

/// Whether a request was signed about now. `timestamp` is the text of `time`.
pub(super) fn check_skew(
    time: Timestamp,
    timestamp: &str,
    now: Timestamp,
    config: &AuthConfig,
) -> S3Result<()> {
    let skew_max = config.clock_skew_max;
    if time > now.plus(skew_max) || time.plus(skew_max) < now {
        return Err(S3Error::new(ErrorCode::RequestTimeTooSkewed)
            .element("RequestTime", timestamp)
            .element("ServerTime", http_date::format_iso(now))
            .element("MaxAllowedSkewMilliseconds", skew_max.as_millis().to_string()));
    }
    Ok(())
}

pub(super) fn check_expiry(end: Timestamp, now: Timestamp) -> S3Result<()> {
    if end < now {
        return Err(S3Error::new(ErrorCode::AccessDenied)
            .message("Request has expired")
            .element("Expires", http_date::format_iso(end))
            .element("ServerTime", http_date::format_iso(now)));
    }
    Ok(())
}

pub(super) fn string_to_sign(timestamp: &str, scope: &str, canonical_digest: &[u8; 32]) -> String {
    [ALGORITHM, timestamp, scope, &hex::encode(canonical_digest)].join("\n")
}

/// `host;x-amz-date`, in any order. `None`: not names in lower case, or one twice.
pub(super) fn parse_signed_headers(text: &str) -> Option<Vec<HeaderName>> {
    let parse = |name: &str| {
        let name = (!name.bytes().any(|byte| byte.is_ascii_uppercase())).then_some(name)?;
        HeaderName::from_bytes(name.as_bytes()).ok()
    };
    let mut names: Vec<HeaderName> = text.split(';').map(parse).collect::<Option<_>>()?;
    names.sort_unstable_by(|a, b| a.as_str().cmp(b.as_str()));
    names.is_sorted_by(|a, b| a != b).then_some(names)
}

pub(super) fn parse_content_sha256(text: &str) -> S3Result<ContentSha256> {
    ContentSha256::parse(text).ok_or_else(|| {
        S3Error::invalid_argument(
            AMZ_CONTENT_SHA256.as_str(),
            text,
            "x-amz-content-sha256 must be UNSIGNED-PAYLOAD, STREAMING-UNSIGNED-PAYLOAD-TRAILER, \
             STREAMING-AWS4-HMAC-SHA256-PAYLOAD, STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER or a valid sha256 value.",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signed_headers_are_sorted_and_unique() {
        let names = parse_signed_headers("x-amz-date;host").unwrap();
        assert_eq!(names, ["host", "x-amz-date"].map(HeaderName::from_static));
        for text in ["", "host;", "host;host", "Host", "host;a b", "host,range"] {
            assert_eq!(parse_signed_headers(text), None, "{text}");
        }
    }
}
