//! CreateSession of S3 Express: short credentials that SDKs fetch before they use a bucket whose name ends in `--x-s3`.
//!
//! The session has the caller's rights, narrowed to that bucket. The bucket need not exist: with a custom endpoint, SDKs
//! use a session for CreateBucket too.

use super::{Proof, SessionRequest, TokenService, write_credentials};
use crate::{
    access_log,
    answer::Answer,
    auth,
    connection::Connection,
    error::{ErrorCode, S3Error, S3Result, denied},
    headers::{encryption, text},
    shared::Shared,
    target::{Resource, Target},
    xml::XmlWriter,
};
use ashlar_types::{BucketName, identity::CredentialKind};
use http::{Method, request::Parts};
use std::time::Duration;

const LIFE: Duration = Duration::from_mins(5);
const MODE: &str = "x-amz-create-session-mode";

/// The bucket of a CreateSession request.
pub(crate) fn session_bucket(parts: &Parts, domains: &[String]) -> Option<BucketName> {
    let Target { resource: Resource::Bucket(bucket), query } = Target::parse(parts, domains).ok()? else {
        return None;
    };
    (parts.method == Method::GET && query.has("session") && bucket.is_directory()).then_some(bucket)
}

impl Shared {
    pub(crate) async fn create_session(
        &self,
        tokens: &dyn TokenService,
        parts: &Parts,
        bucket: &BucketName,
    ) -> S3Result<Answer> {
        let verified = auth::verify(parts, (), &*self.backend, &*self.env.clock, &self.config.auth).await?;
        access_log::signed_by(parts, verified.identity());
        if verified.identity().mode != auth::AuthMode::Header {
            return Err(denied());
        }
        self.check_private(parts)?;
        if let Some(name) = parts.headers.keys().find(|name| encryption::is_about_store_keys(name.as_str())) {
            let why = "A session cannot choose the encryption: set it on the bucket or on each request.";
            return Err(S3Error::new(ErrorCode::NotImplemented)
                .message(why)
                .element("Header", name.as_str()));
        }
        let actions = match text(&parts.headers, MODE)? {
            None | Some("ReadWrite") => &["s3:*"][..],
            Some("ReadOnly") => &["s3:Get*", "s3:List*"],
            Some(other) => {
                return Err(S3Error::invalid_argument(MODE, other, "The mode is ReadOnly or ReadWrite."));
            }
        };
        let resources = [format!("arn:aws:s3:::{bucket}"), format!("arn:aws:s3:::{bucket}/*")];
        let policy = serde_json::json!({ "Statement": { "Effect": "Allow", "Action": actions, "Resource": resources } });
        let request = SessionRequest {
            proof: Proof::signed(parts, verified.identity(), CredentialKind::Express)?,
            policy: Some(policy.to_string()),
            duration: LIFE,
            client: Connection::of(parts).client,
        };
        let mut xml = XmlWriter::new("CreateSessionResult");
        write_credentials(&mut xml, &tokens.issue(request).await?.session);
        Ok(Answer::xml(xml))
    }
}
