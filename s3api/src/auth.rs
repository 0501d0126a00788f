//! Authentication: who sent a request, proved by AWS Signature Version 4 in the `Authorization` header, in a
//! presigned query (<https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-authenticating-requests.html>) or in the
//! fields of a form, or by the old Version 2 where that is allowed. A request that claims no signature is anonymous.
//!
//! Owns the signature, the clock-skew and expiry rules and the choice of the [`PayloadMode`]. Does not decide what
//! the sender may do, and does not read the body: `body` checks it against the mode.
//! Invariants:
//!  - a [`Verified`] is made by [`verify`] and [`verify_form`] only, so holding one proves that whatever the request
//!    claims about its sender is true;
//!  - the canonical request is a function of the decoded path and query and of every header that means something to
//!    S3, so what is handled is what was signed;
//!  - secrets and what is derived from them appear in no error and no `Debug` output, and are compared in constant
//!    time.

mod anonymous;
mod canonical;
mod chunk;
mod claim;
mod credential;
mod form;
mod header;
mod hex;
mod payload;
mod query;
pub mod sign;
mod token;
mod version_2;

#[cfg(test)]
mod mutation_tests;
#[cfg(test)]
pub(crate) mod tests;
#[cfg(test)]
mod version_2_tests;

pub use anonymous::ANONYMOUS_USER_ID;
pub use chunk::ChunkSigner;
pub use form::verify_form;
pub(crate) use hex::decode_32 as decode_signature;
pub use payload::{PayloadMode, Trailer};
pub(crate) use token::{is_token_name, session_token};

use crate::{
    backend::{Identities, Rejected},
    error::{ErrorCode, S3Error, S3Result},
    policy::Policy,
};
use ashlar_runtime::Clock;
use ashlar_types::{
    Timestamp,
    identity::{Credentials, Scope},
    service::{PolicyDocument, User},
};
use canonical::Repeated;
use claim::Mechanism;
use http::{HeaderMap, HeaderName, request::Parts};
use std::{sync::Arc, time::Duration};
use subtle::ConstantTimeEq;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const AMZ_DATE: HeaderName = HeaderName::from_static("x-amz-date");
const AMZ_CONTENT_SHA256: HeaderName = HeaderName::from_static("x-amz-content-sha256");

/// The service that clients sign for when they use directory buckets.
const EXPRESS: &str = "s3express";

/// The longest life of a presigned request.
pub const PRESIGNED_EXPIRY_MAX: Duration = Duration::from_hours(7 * 24);

/// Settings of authentication.
#[derive(Clone, Debug)]
pub struct AuthConfig {
    pub regions: Regions,
    /// How far a signature's time may be from the server's, either way. S3 says 15 minutes.
    pub clock_skew_max: Duration,
    pub sigv2: Version2,
    /// Hosts below which every bucket has a host of its own, such as `s3.example.com` for `bucket.s3.example.com`.
    /// Without a port. For all other hosts the path names the bucket.
    pub domains: Vec<String>,
    /// The services that a credential scope may name; the first is the usual one.
    pub services: &'static [&'static str],
}

impl Default for AuthConfig {
    fn default() -> Self {
        Self {
            regions: Regions::Any,
            clock_skew_max: Duration::from_mins(15),
            sigv2: Version2::default(),
            domains: Vec::new(),
            services: &[credential::SERVICE, EXPRESS],
        }
    }
}

/// Where Signature Version 2 is good. It is weak: it covers neither the body nor most headers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Version2 {
    Nowhere,
    /// Where boto3 uses it by default.
    #[default]
    UrlsAndForms,
    /// In headers too: for old clients only.
    Everywhere,
}

impl Version2 {
    /// `None`: the configuration says nothing of it.
    pub fn configured(setting: Option<bool>) -> Self {
        match setting {
            None => Self::default(),
            Some(false) => Self::Nowhere,
            Some(true) => Self::Everywhere,
        }
    }

    fn allows(self, mode: AuthMode) -> bool {
        match self {
            Self::Nowhere => false,
            Self::UrlsAndForms => mode != AuthMode::HeaderV2,
            Self::Everywhere => true,
        }
    }
}

/// Regions that a credential scope may name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Regions {
    /// The scope's region means nothing here, so all are accepted.
    Any,
    /// This one, or an alias that clients without a configured region send: `auto`, `us-east-1` or none.
    Only(String),
}

impl Regions {
    fn accept(&self, region: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Only(own) => region == own || matches!(region, "" | "auto" | "us-east-1"),
        }
    }
}

/// How the signature came. `V2` is Signature Version 2, all others are Version 4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthMode {
    /// There was none.
    Anonymous,
    Header,
    Presigned,
    Form,
    HeaderV2,
    PresignedV2,
    FormV2,
}

impl AuthMode {
    /// As policies call it in `s3:authType`.
    pub fn auth_type(self) -> Option<&'static str> {
        match self {
            Self::Anonymous => None,
            Self::Header | Self::HeaderV2 => Some("REST-HEADER"),
            Self::Presigned | Self::PresignedV2 => Some("REST-QUERY-STRING"),
            Self::Form | Self::FormV2 => Some("POST"),
        }
    }

    /// As policies call it in `s3:signatureversion`.
    pub fn signature_version(self) -> Option<&'static str> {
        match self {
            Self::Anonymous => None,
            Self::Header | Self::Presigned | Self::Form => Some("AWS4-HMAC-SHA256"),
            Self::HeaderV2 | Self::PresignedV2 | Self::FormV2 => Some("AWS"),
        }
    }
}

/// Who sent a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub user: User,
    pub access_key_id: String,
    pub mode: AuthMode,
    /// `None`: there is no signature. One that does not say when it was made is of 1970.
    pub signed_at: Option<Timestamp>,
    /// Of the user.
    pub policies: Vec<PolicyDocument>,
    pub scope: Scope,
    /// It was signed for S3 Express.
    pub is_express: bool,
}

impl Identity {
    /// Those of `policies`, then the Denies of `scope.denies`.
    pub(crate) fn parsed_policies<E>(
        &self,
        parse: impl Fn(&PolicyDocument) -> Result<Arc<Policy>, E>,
    ) -> Result<Vec<Arc<Policy>>, E> {
        let denies = self
            .scope
            .denies
            .iter()
            .map(|document| Ok(Arc::new(Policy::clone(&*parse(document)?).without_allows())));
        self.policies.iter().map(&parse).chain(denies).collect()
    }

    pub(crate) fn of_key(
        Credentials { key, scope }: Credentials,
        mode: AuthMode,
        signed_at: Timestamp,
    ) -> Self {
        Self {
            user: key.user,
            access_key_id: key.id,
            mode,
            signed_at: Some(signed_at),
            policies: key.policies,
            scope,
            is_express: false,
        }
    }
}

/// A request whose signature, if it claims one, was verified.
#[derive(Debug)]
pub struct Verified<T> {
    inner: T,
    identity: Identity,
    payload: PayloadMode,
}

impl<T> Verified<T> {
    pub fn request(&self) -> &T {
        &self.inner
    }

    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    pub fn payload(&self) -> &PayloadMode {
        &self.payload
    }

    pub fn into_parts(self) -> (T, Identity, PayloadMode) {
        (self.inner, self.identity, self.payload)
    }
}

/// Authenticates a request by its head alone; the body is untouched. `inner` is what the caller made of the request.
///
/// Cancel-safe: nothing is changed.
pub async fn verify<T>(
    parts: &Parts,
    inner: T,
    identities: &dyn Identities,
    clock: &dyn Clock,
    config: &AuthConfig,
) -> Result<Verified<T>, S3Error> {
    let now = clock.wall();
    let (mechanism, token) = (Mechanism::read(parts, config)?, session_token(parts)?);
    let (identity, payload) = match mechanism {
        Mechanism::Nothing if token.is_some() => return Err(ErrorCode::InvalidToken.into()),
        Mechanism::Nothing => {
            anonymous::refuse_response_headers(parts)?;
            (Identity::anonymous(), PayloadMode::unsigned(&parts.headers)?)
        }
        Mechanism::Version2(claim) => {
            claim.check_time(now, config)?;
            let credentials = credentials(identities, &claim.access_key_id, token.as_deref()).await?;
            claim.check_signature(parts, &credentials.key, config)?;
            (
                Identity::of_key(credentials, claim.mode, claim.signed_at()),
                PayloadMode::unsigned(&parts.headers)?,
            )
        }
        Mechanism::Version4(claim) => {
            claim.check_scope(config)?;
            claim.check_time(now, config)?;
            let credentials = credentials(identities, claim.access_key_id(), token.as_deref()).await?;
            let key = claim.credential.signing_key(&credentials.key.secret);
            let string_to_sign = claim.string_to_sign(parts, Repeated::Sorted)?;
            let mut signature = key.sign(string_to_sign.as_bytes());
            if !bool::from(signature.ct_eq(&claim.signature)) {
                signature = key.sign(claim.string_to_sign(parts, Repeated::AsSent)?.as_bytes());
            }
            if !bool::from(signature.ct_eq(&claim.signature)) {
                let error = S3Error::new(ErrorCode::SignatureDoesNotMatch)
                    .element("AWSAccessKeyId", credentials.key.id)
                    .element("StringToSign", string_to_sign)
                    .element("SignatureProvided", hex::encode(&claim.signature));
                return Err(match canonical::text(&claim.signed(parts)) {
                    Some(text) => error.element("CanonicalRequest", text),
                    None => error,
                });
            }
            let (scope, mode, signed_at) = (claim.credential.scope(), claim.mode, claim.time);
            let is_express = claim.credential.service == EXPRESS;
            let payload =
                claim.payload.into_mode(|| ChunkSigner::new(key, claim.timestamp, scope, signature));
            (Identity { is_express, ..Identity::of_key(credentials, mode, signed_at) }, payload)
        }
    };
    Ok(Verified { inner, identity, payload })
}

/// Authenticates a request to STS. Its signature covers the body, without a header that says so.
pub(crate) async fn verify_for_sts(
    parts: &Parts,
    body: &[u8],
    identities: &dyn Identities,
    clock: &dyn Clock,
    config: &AuthConfig,
) -> S3Result<Identity> {
    let mut parts = parts.clone();
    parts
        .headers
        .insert(AMZ_CONTENT_SHA256, crate::headers::plain(hex::encode(&ashlar_hashing::sha256(body))));
    let config = AuthConfig { services: &["sts"], sigv2: Version2::Nowhere, ..config.clone() };
    let identity = verify(&parts, (), identities, clock, &config).await?.identity;
    if identity.mode == AuthMode::Header {
        return Ok(identity);
    }
    Err(S3Error::new(ErrorCode::AccessDenied)
        .message("This action needs Signature Version 4 in the Authorization header."))
}

async fn credentials(identities: &dyn Identities, id: &str, token: Option<&str>) -> S3Result<Credentials> {
    identities.credentials(id, token).await.map_err(|rejected| refusal(rejected, id))
}

/// The answer to a request with this access key.
pub fn refusal(rejected: Rejected, id: &str) -> S3Error {
    let invalid_key = S3Error::new(ErrorCode::InvalidAccessKeyId).element("AWSAccessKeyId", id);
    match rejected {
        Rejected::NoSuchKey => invalid_key,
        Rejected::Unusable(why) => invalid_key.message(why),
        Rejected::InvalidToken => ErrorCode::InvalidToken.into(),
        Rejected::EndedToken(why) => S3Error::new(ErrorCode::ExpiredToken).message(why),
        Rejected::Failed(error) => error.into(),
    }
}

/// The one value of a header; more than one could be read differently by two readers.
fn single<'a>(headers: &'a HeaderMap, name: &HeaderName) -> S3Result<Option<&'a str>> {
    let refuse = |why: &str| S3Error::invalid_argument(name.as_str(), "", why);
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else {
        return Ok(None);
    };
    if values.next().is_some() {
        return Err(refuse("The header is there more than once."));
    }
    value.to_str().map(|value| Some(value.trim_ascii())).map_err(|_| refuse("The header is not text."))
}
