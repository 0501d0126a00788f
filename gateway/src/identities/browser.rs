//! Browser sign-in: OpenID Connect's authorization code flow, and a limit on guessed keys.

use super::{
    Identities,
    issuer::JSON,
    login::{WRONG_OF_ADDRESS_MAX, WRONG_OF_NAME_MAX},
    provider::console_client,
    sessions::LOGGED_FAILURES_MAX,
    store::Read,
    token::fingerprint,
};
use anyhow::{Context, anyhow};
use ashlar_catalog::rights::Secret;
use ashlar_proto::admin as wire;
use ashlar_s3api::replication::plain::encoded;
use base64::{Engine, engine::general_purpose::STANDARD};
use http::{Method, Request, header};
use serde_json::{Value, json};
use std::net::IpAddr;

/// The console as a client of one provider.
struct Client {
    id: String,
    secret: Secret,
    oidc: wire::OidcProvider,
    ca: String,
}

/// The limit of a key is for each address, because access keys are public in presigned URLs.
fn subjects(key: &str, client: Option<IpAddr>) -> [(String, u32); 2] {
    [
        (format!("key from {client:?}"), WRONG_OF_ADDRESS_MAX),
        (format!("key from {client:?}: {key}"), WRONG_OF_NAME_MAX),
    ]
}

impl Identities {
    async fn client(&self, provider: &str) -> anyhow::Result<Client> {
        let all = self.configured().await.map_err(|error| anyhow!(error.message))?;
        let found =
            all.into_iter().find(|(stored, _)| stored.name == provider).and_then(|(stored, config)| {
                let oidc = config.oidc.filter(|oidc| oidc.console)?;
                Some(Client {
                    id: console_client(&oidc)?.clone(),
                    secret: stored.secret,
                    oidc,
                    ca: config.ca,
                })
            });
        found.context("it is not configured for the console")
    }

    /// With the client and its scopes in the query.
    #[ashlar_runtime::boxed]
    pub async fn authorization_url(&self, provider: &str) -> anyhow::Result<String> {
        let Client { id, oidc, ca, .. } = self.client(provider).await?;
        let url = self.issuer(&oidc, &ca).discover("authorization_endpoint").await?;
        let scope = encoded(format!("openid profile email {}", oidc.scopes.join(" ")).trim());
        Ok(format!(
            "{url}{}client_id={}&scope={scope}",
            if url.contains('?') { '&' } else { '?' },
            encoded(&id)
        ))
    }

    /// Sends a form with an authorization code to the provider. Returns the ID token, which is not verified yet.
    #[ashlar_runtime::boxed]
    pub async fn redeem(&self, provider: &str, mut form: String) -> anyhow::Result<String> {
        let Client { id, secret, oidc, ca } = self.client(provider).await?;
        let mut request = Request::builder()
            .method(Method::POST)
            .header(header::ACCEPT, JSON)
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        if secret.0.is_empty() {
            form += &format!("&client_id={}", encoded(&id));
        } else {
            request = request.header(
                header::AUTHORIZATION,
                format!("Basic {}", STANDARD.encode(format!("{}:{}", encoded(&id), encoded(&secret.0)))),
            );
        }
        let issuer = self.issuer(&oidc, &ca);
        let url = issuer.discover("token_endpoint").await?;
        let response = issuer.send(request.uri(url), form.into()).await?;
        let answer: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        let refusal = || {
            format!(
                "it answered {} without an ID token: {:.200}",
                response.status(),
                answer["error"].as_str().unwrap_or("no reason")
            )
        };
        answer["id_token"].as_str().map(str::to_owned).with_context(refusal)
    }

    /// Counts an attempt to sign in with a key. `false`: there were too many.
    pub fn begin_sign_in(&self, key: &str, client: Option<IpAddr>) -> bool {
        subjects(key, client)
            .iter()
            .all(|(subject, max)| self.attempts.begin(subject, *max, self.member.env.clock.monotonic()))
    }

    /// Takes back an attempt that was no wrong guess, because it has succeeded or the key could not be checked.
    pub fn refund_sign_in(&self, key: &str, client: Option<IpAddr>) {
        subjects(key, client).iter().for_each(|(subject, _)| self.attempts.refund(subject));
    }

    /// Counts a sign-in like any other session, and returns the key's generation.
    #[ashlar_runtime::boxed]
    pub async fn admit_sign_in(&self, key: &str, user: &str) -> anyhow::Result<String> {
        self.count_new("sessions", user).map_err(|error| anyhow!(error.message))?;
        // Otherwise the cluster's first token would look like a revocation of all sessions.
        if self.are_enabled() && self.session_secret(Read::Local).await?.is_none() {
            self.secret_for_sealing().await.map_err(|error| anyhow!(error.message))?;
        }
        self.generation(key).await
    }

    /// A text that changes with everything that revokes the key's session tokens.
    #[ashlar_runtime::boxed]
    pub async fn generation(&self, key: &str) -> anyhow::Result<String> {
        let key = self
            .read_key(key, Read::Local)
            .await?
            .map(|key| (key.rights.user.id, key.rights.state.sessions_from));
        Ok(format!("{key:?} {:?}", self.session_secret(Read::Local).await?.as_ref().map(fingerprint)))
    }

    /// With the user, or the code of the error. A wrong key is not logged: it may be a secret in the wrong field.
    #[ashlar_runtime::boxed]
    pub async fn end_sign_in(&self, key: &str, client: Option<IpAddr>, result: Result<&str, &str>) {
        match result {
            Ok(user) => {
                self.refund_sign_in(key, client);
                self.log(user, json!({ "ConsoleSignIn": { "client": client, "access_key": key } })).await;
            }
            Err(code)
                if self.attempts.begin(
                    "failed logins",
                    LOGGED_FAILURES_MAX,
                    self.member.env.clock.monotonic(),
                ) =>
            {
                self.log("anonymous", json!({ "LoginFailed": { "client": client, "code": code } })).await;
            }
            Err(_) => {}
        }
    }
}
