//! The Security Token Service on the S3 port: `POST /` with a form
//! (<https://docs.aws.amazon.com/STS/latest/APIReference/Welcome.html>).
//!
//! Owns the wire format. The [`TokenService`] checks logins and issues the credentials. There are no roles: a session has
//! the rights of its caller or login, narrowed by the request's `Policy`.

mod express;
mod form;
mod service;

pub(crate) use express::session_bucket;
pub use service::{Grant, Proof, Session, SessionRequest, TokenService};

use crate::{
    access_log,
    answer::Answer,
    auth::{self, Identity, PayloadMode},
    body,
    connection::{Connection, is_private},
    error::{ErrorCode, S3Error, S3Result, denied},
    http_date,
    incoming::Incoming,
    settings::of_store::StoreSetting,
    shared::Shared,
    target::bucket_of_host,
    xml::XmlWriter,
};
use ashlar_types::identity::CredentialKind;
use bytes::Bytes;
use form::Form;
use http::{Method, header, request::Parts};
use std::sync::Arc;

const NAMESPACE: &str = "https://sts.amazonaws.com/doc/2011-06-15/";
const CLIENT_GRANTS_RESULT: &str = "AssumeRoleWithClientGrantsResult";
/// Room for a web identity token and a policy, both percent-encoded.
const FORM_LEN_MAX: usize = 48 << 10;

pub(crate) fn is_for(parts: &Parts, domains: &[String]) -> bool {
    let content_type = parts.headers.get(header::CONTENT_TYPE).map(http::HeaderValue::as_bytes);
    let has_action = content_type.is_some_and(|kind| kind.starts_with(b"application/x-www-form-urlencoded"))
        || parts.uri.query().is_some_and(|query| query.contains("Action="));
    parts.method == Method::POST
        && parts.uri.path() == "/"
        && has_action
        && matches!(bucket_of_host(&parts.uri, &parts.headers, domains), Ok(None))
}

impl Shared {
    pub(crate) async fn sts(
        &self,
        tokens: &dyn TokenService,
        parts: &Parts,
        body: Incoming,
        request_id: &str,
    ) -> Answer {
        match self.sts_action(tokens, parts, body).await {
            Ok(mut xml) => {
                xml.close().open("ResponseMetadata").element("RequestId", request_id).close();
                Answer::xml(xml)
            }
            Err(error) => {
                access_log::refused(parts, &error);
                let mut xml = XmlWriter::in_namespace("ErrorResponse", NAMESPACE);
                xml.open("Error")
                    .element("Type", if error.status().is_server_error() { "Receiver" } else { "Sender" })
                    .element("Code", error.code.name())
                    .element("Message", &error.message)
                    .close()
                    .element("RequestId", request_id);
                let mut answer = Answer::xml(xml);
                answer.status = error.status();
                answer.headers.extend(error.headers);
                answer
            }
        }
    }

    /// The response, with its result element still open.
    async fn sts_action(
        &self,
        tokens: &dyn TokenService,
        parts: &Parts,
        body: Incoming,
    ) -> S3Result<XmlWriter> {
        let body = self.sts_body(parts, body).await?;
        let form = Form::parse(parts.uri.query().unwrap_or_default(), &body)?;
        let signer = async || {
            let identity =
                auth::verify_for_sts(parts, &body, &*self.backend, &*self.env.clock, &self.config.auth)
                    .await?;
            access_log::signed_by(parts, &identity);
            S3Result::Ok(identity)
        };
        let with_token = |name| {
            S3Result::Ok(Proof::WebIdentity {
                token: form.token(name)?,
                role: form.role().map(str::to_owned),
            })
        };
        let account = self.backend.store_setting(StoreSetting::AccountId);
        let (response, result, proof) = match form.required("Action")? {
            "GetCallerIdentity" => return Ok(caller_identity(&signer().await?, account.as_deref())),
            "AssumeRole" => {
                let proof =
                    Proof::signed(parts, &signer().await?, CredentialKind::Role { name: form.role_name()? })?;
                ("AssumeRoleResponse", "AssumeRoleResult", proof)
            }
            "GetSessionToken" => {
                let proof = Proof::signed(parts, &signer().await?, CredentialKind::SessionToken)?;
                ("GetSessionTokenResponse", "GetSessionTokenResult", proof)
            }
            "AssumeRoleWithWebIdentity" => {
                let proof = with_token("WebIdentityToken")?;
                ("AssumeRoleWithWebIdentityResponse", "AssumeRoleWithWebIdentityResult", proof)
            }
            "AssumeRoleWithClientGrants" => {
                ("AssumeRoleWithClientGrantsResponse", CLIENT_GRANTS_RESULT, with_token("Token")?)
            }
            "AssumeRoleWithLDAPIdentity" => {
                let (username, password) =
                    (form.required("LDAPUsername")?.into(), form.required("LDAPPassword")?.into());
                (
                    "AssumeRoleWithLDAPIdentityResponse",
                    "AssumeRoleWithLDAPIdentityResult",
                    Proof::Ldap { username, password },
                )
            }
            action => {
                return Err(S3Error::new(ErrorCode::InvalidAction)
                    .message(format!("STS has no action {action:.64} here.")));
            }
        };
        self.check_private(parts)?;
        let role = match &proof {
            Proof::Signed { kind: CredentialKind::Role { .. }, .. } | Proof::WebIdentity { .. } => {
                Some(form.role_name()?)
            }
            Proof::Signed { .. } | Proof::Ldap { .. } => None,
        };
        let request = SessionRequest {
            proof,
            policy: form.policy()?,
            duration: form.duration()?,
            client: Connection::of(parts).client,
        };
        let mut xml = XmlWriter::in_namespace(response, NAMESPACE);
        write_grant(&mut xml, result, role, account.as_deref(), tokens.issue(request).await?);
        Ok(xml)
    }

    async fn sts_body(&self, parts: &Parts, body: Incoming) -> S3Result<Bytes> {
        if http_body::Body::is_end_stream(&body) {
            return Ok(Bytes::new());
        }
        let (clock, idle) = (Arc::clone(&self.env.clock), self.config.body_idle_max);
        let (stream, _) =
            body::decode(body, &parts.headers, PayloadMode::Unsigned, self.lanes.clone(), clock, idle)?;
        body::collect(stream, FORM_LEN_MAX).await
    }

    /// Answers have a secret key, and logins a password or token.
    fn check_private(&self, parts: &Parts) -> S3Result<()> {
        if self.config.sts_over_http || is_private(parts) {
            return Ok(());
        }
        Err(denied()
            .message("Temporary credentials are issued only over HTTPS, unless s3.sts_over_http is set."))
    }
}

/// Opens the element `result`, and writes the grant into it.
fn write_grant(
    xml: &mut XmlWriter,
    result: &'static str,
    role: Option<String>,
    account: Option<&str>,
    grant: Grant,
) {
    let Grant { session, user, web_identity } = grant;
    xml.open(result);
    write_credentials(xml, &session);
    if let Some(role) = role {
        xml.open("AssumedRoleUser")
            .element("Arn", role_arn(account.unwrap_or(&user), &role))
            .element("AssumedRoleId", &user)
            .close();
    }
    if let Some([subject, audience, issuer]) = web_identity {
        let name = match result {
            CLIENT_GRANTS_RESULT => "SubjectFromClientGrantsToken",
            _ => "SubjectFromWebIdentityToken",
        };
        xml.element(name, subject).element("Audience", audience).element("Provider", issuer);
    }
}

fn write_credentials(xml: &mut XmlWriter, session: &Session) {
    xml.open("Credentials")
        .element("AccessKeyId", &session.access_key)
        .element("SecretAccessKey", &session.secret_key)
        .element("SessionToken", &session.token)
        .element("Expiration", http_date::format_iso_seconds(session.expires))
        .close();
}

fn role_arn(user: &str, role: &str) -> String {
    format!("arn:aws:sts::{user}:assumed-role/{role}")
}

/// Every user is an account of its own. Tools that insist on twelve digits get the `account` that the operator has set.
fn caller_identity(identity: &Identity, account: Option<&str>) -> XmlWriter {
    let user = identity.user.id.as_str();
    let account = account.unwrap_or(user);
    let arn = if let CredentialKind::Role { name } = &identity.scope.kind {
        role_arn(account, name)
    } else {
        format!("arn:aws:iam::{account}:user/{user}")
    };
    let mut xml = XmlWriter::in_namespace("GetCallerIdentityResponse", NAMESPACE);
    xml.open("GetCallerIdentityResult")
        .element("Arn", arn)
        .element("UserId", user)
        .element("Account", account);
    xml
}
