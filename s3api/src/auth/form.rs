//! Signatures in the fields of a form: they cover the form's policy, and the policy covers the form
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-authentication-HTTPPOST.html>).

use super::{
    ALGORITHM, AuthConfig, AuthMode, Identity, PayloadMode, Verified,
    claim::{allow_version_2, check_scope, only_one_mechanism},
    credential::Credential,
    credentials, hex, token, version_2,
};
use crate::{
    backend::Identities,
    error::{ErrorCode, S3Error, S3Result},
    form::{Fields, Form, PostPolicy, required},
    http_date,
};
use ashlar_runtime::Clock;
use ashlar_types::{BucketName, Timestamp, service::AccessKey};
use subtle::ConstantTimeEq;

const FIELDS_OF_VERSION_4: [&str; 4] =
    ["x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-signature"];
const FIELDS_OF_VERSION_2: [&str; 2] = ["awsaccesskeyid", "signature"];

/// Authenticates a form for `bucket` by its fields and checks it against its policy: the signer permits
/// storing the result. The policy's size range bounds the file's stream, which fails with
/// `BodyError::TooLarge` or `BodyError::TooSmall`; so the caller must act only after the stream ends, as with
/// any body. A form without policy and signature is anonymous.
///
/// The payload's mode is irrelevant: the body is already decoded. Cancel-safe: nothing is changed.
pub async fn verify_form(
    mut form: Form,
    bucket: &BucketName,
    identities: &dyn Identities,
    clock: &dyn Clock,
    config: &AuthConfig,
) -> S3Result<Verified<Form>> {
    let token =
        token::NAMES.iter().find_map(|name| form.fields.get(name.as_str())).filter(|token| !token.is_empty());
    let identity = match Claim::read(&form.fields, config)? {
        None if token.is_some() => return Err(ErrorCode::InvalidToken.into()),
        None => Identity::anonymous(),
        Some(claim) => {
            let credentials = credentials(identities, &claim.access_key_id, token).await?;
            claim.check_signature(&credentials.key)?;
            let sizes = PostPolicy::parse(&claim.policy)?.check(&form.fields, bucket, clock.wall())?;
            form.file.limit(sizes);
            Identity::of_key(credentials, claim.mode(), claim.signed_at)
        }
    };
    // The target alone says which bucket is meant.
    if form.fields.get("bucket").is_some_and(|named| named != bucket.as_str()) {
        return Err(S3Error::new(ErrorCode::AccessDenied)
            .message("The field 'bucket' names another bucket than the request."));
    }
    Ok(Verified { inner: form, identity, payload: PayloadMode::Unsigned })
}

#[derive(Debug)]
struct Claim {
    /// As sent: the text that is signed.
    policy: String,
    access_key_id: String,
    signed_at: Timestamp,
    proof: Proof,
}

#[derive(Debug)]
enum Proof {
    Version2 { signature: String },
    Version4 { credential: Credential, signature: [u8; 32] },
}

impl Claim {
    fn read(fields: &Fields, config: &AuthConfig) -> S3Result<Option<Self>> {
        let claims = |names: &[&str]| names.iter().any(|name| fields.get(name).is_some());
        let (version_4, version_2) = (claims(&FIELDS_OF_VERSION_4), claims(&FIELDS_OF_VERSION_2));
        if version_4 && version_2 {
            return Err(only_one_mechanism());
        }
        if !version_4 && !version_2 && fields.get("policy").is_none() {
            return Ok(None);
        }
        let policy = required(fields, "policy")?.to_owned();
        if version_4 {
            return Self::read_version_4(fields, policy, config).map(Some);
        }
        let access_key_id = required(fields, "AWSAccessKeyId")?.to_owned();
        let signature = required(fields, "signature")?.to_owned();
        allow_version_2(config, AuthMode::FormV2)?;
        Ok(Some(Self {
            policy,
            access_key_id,
            signed_at: Timestamp(0),
            proof: Proof::Version2 { signature },
        }))
    }

    fn read_version_4(fields: &Fields, policy: String, config: &AuthConfig) -> S3Result<Self> {
        let [algorithm, credential, date, signature] = FIELDS_OF_VERSION_4;
        let refuse = |name: &str, why: &str| {
            S3Error::invalid_argument(name, fields.get(name).unwrap_or_default(), why)
        };
        if required(fields, algorithm)? != ALGORITHM {
            return Err(refuse(algorithm, "X-Amz-Algorithm only supports \"AWS4-HMAC-SHA256\"."));
        }
        let parsed = Credential::parse(required(fields, credential)?).ok_or_else(|| {
            refuse(credential, "expecting \"<YOUR-AKID>/YYYYMMDD/REGION/SERVICE/aws4_request\".")
        })?;
        let timestamp = required(fields, date)?;
        let signed_at = http_date::parse_amz(timestamp).ok_or_else(|| {
            refuse(date, "X-Amz-Date must be in the ISO8601 Long Format \"yyyyMMdd'T'HHmmss'Z'\".")
        })?;
        check_scope(&parsed, timestamp, config, |why| refuse(credential, why))?;
        let signature = hex::decode_32(required(fields, signature)?.as_bytes())
            .ok_or_else(|| S3Error::new(ErrorCode::SignatureDoesNotMatch))?;
        Ok(Self {
            policy,
            access_key_id: parsed.access_key_id.clone(),
            signed_at,
            proof: Proof::Version4 { credential: parsed, signature },
        })
    }

    fn mode(&self) -> AuthMode {
        match self.proof {
            Proof::Version2 { .. } => AuthMode::FormV2,
            Proof::Version4 { .. } => AuthMode::Form,
        }
    }

    fn check_signature(&self, access_key: &AccessKey) -> S3Result<()> {
        let policy = self.policy.as_bytes();
        let holds = match &self.proof {
            Proof::Version2 { signature } => version_2::is_signature(signature, &access_key.secret, policy),
            Proof::Version4 { credential, signature } => {
                credential.signing_key(&access_key.secret).sign(policy).ct_eq(signature).into()
            }
        };
        if holds {
            return Ok(());
        }
        let provided = match &self.proof {
            Proof::Version2 { signature } => signature.clone(),
            Proof::Version4 { signature, .. } => hex::encode(signature),
        };
        Err(S3Error::new(ErrorCode::SignatureDoesNotMatch)
            .element("AWSAccessKeyId", &access_key.id)
            .element("StringToSign", &self.policy)
            .element("SignatureProvided", provided))
    }
}
