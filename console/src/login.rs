//! Signing in with an access key, LDAP or OpenID Connect. Each way ends with keys that the S3 service has accepted.

use crate::{
    client::{Client, field},
    guard,
    params::{Params, link, query},
    problem::{Problem, Result},
    reply::{self, Reply},
    session::{self, Session},
    view,
};
use ashlar_proto::admin as wire;
use ashlar_runtime::{ClockExt, Rng};
use ashlar_s3api::auth::sign::SigV4Signer;
use async_trait::async_trait;
use futures_util::future::join_all;
use http::{Request, StatusCode};
use maud::html;
use std::{net::IpAddr, time::Duration};

/// The page must not wait for a cluster that has no leader.
const PROVIDERS_TIME_MAX: Duration = Duration::from_secs(1);
/// Pages of the navigation, and the admin method that each needs.
const NEEDED: [(&str, &str); 17] = [
    ("overview", "Status"),
    ("nodes", "Status"),
    ("jobs", "Jobs"),
    ("users", "ListUsers"),
    ("groups", "ListUserGroups"),
    ("policies", "ListPolicies"),
    ("explain", "ExplainPolicy"),
    ("audit", "AuditEntries"),
    ("shards", "Explain"),
    ("top", "Top"),
    ("trace", "Trace"),
    ("request", "RequestDetails"),
    ("remotes", "ListRemotes"),
    ("targets", "ListTargets"),
    ("site", "SiteStatus"),
    ("deleted", "ShowChanges"),
    ("recoverable", "ListDeletedBuckets"),
];

/// The outcome of a sign-in with a key.
#[derive(Clone, Copy, Debug)]
pub enum Attempt<'a> {
    Accepted {
        user: &'a str,
    },
    Wrong {
        code: &'a str,
    },
    /// The cluster could not check the key, so it was no wrong guess.
    Unchecked,
}

/// All that the console gets from its node without a user's keys.
#[async_trait]
pub trait Logins: Send + Sync + 'static {
    async fn providers(&self) -> Vec<wire::Provider>;

    /// With the client and its scopes in the query.
    async fn authorization_url(&self, provider: &str) -> anyhow::Result<String>;

    /// Exchanges a form with an authorization code for an ID token.
    async fn redeem(&self, provider: &str, form: String) -> anyhow::Result<String>;

    /// Counts an attempt with a key. `false`: there were too many.
    fn begin(&self, key: &str, client: Option<IpAddr>) -> bool;

    /// Counts a new session of a verified key, and returns the key's generation. Fails if there were too many.
    async fn admit(&self, key: &str, user: &str) -> anyhow::Result<String>;

    /// It changes when the key's sessions are revoked.
    async fn generation(&self, key: &str) -> anyhow::Result<String>;

    async fn end(&self, key: &str, client: Option<IpAddr>, attempt: Attempt<'_>);

    /// What this node knows of the cluster, but only while it knows no leader of metadata group 0.
    fn outage(&self) -> Option<wire::StatusReply>;
}

pub(crate) struct SignIn<'a> {
    pub(crate) logins: &'a dyn Logins,
    pub(crate) rng: &'a dyn Rng,
    pub(crate) region: &'a str,
    pub(crate) client: &'a Client,
}

fn unusable(error: anyhow::Error) -> Problem {
    Problem::new(StatusCode::BAD_GATEWAY, format!("The identity provider cannot be used: {error:#}"))
}

impl SignIn<'_> {
    /// `next` is the page to open afterwards. The name or access key in `typed` is kept for another try.
    pub(crate) async fn page(&self, next: &str, typed: &Params, problem: Option<Problem>) -> Reply {
        let providers =
            self.client.clock.timeout(PROVIDERS_TIME_MAX, self.logins.providers()).await.unwrap_or_default();
        let form = |[user, secret]: [(&str, &'static str); 2], button: &str| {
            let name = typed.get(user.1);
            html! {
                form.stack method="post" action=(link("login", &[("next", next)])) {
                    label { (user.0) input name=(user.1) value=(name) required autocomplete="username" autocapitalize="none"; }
                    label { (secret.0) input name=(secret.1) type="password" required autofocus[!name.is_empty()] autocomplete="current-password"; }
                    button.primary { (button) }
                }
            }
        };
        let directory = form([("User name", "username"), ("Password", "password")], "Sign in with LDAP");
        let key = form([("Access key", "access_key"), ("Secret key", "secret_key")], "Sign in");
        let offered =
            providers.iter().filter(|provider| provider.oidc.as_ref().is_some_and(|oidc| oidc.console));
        let body = html! {
            main.login {
                h1.brand { img src="icon.svg" alt=""; "Ashlar" }
                noscript { p.notice.warn { "The console needs JavaScript." } }
                @if let Some(problem) = &problem { (problem) }
                @for name in offered.map(|provider| &provider.name) {
                    a.button href=(link("oidc", &[("provider", name), ("next", next)])) { "Continue with " (name) }
                }
                @if providers.iter().any(|provider| provider.ldap.is_some()) { (view::card("Directory account", directory)) }
                (view::card("Sign in with a key", key))
            }
        };
        reply::with_status(
            view::document("Sign in", html! {}, body),
            problem.map_or(StatusCode::OK, |problem| problem.status),
        )
    }

    pub(crate) async fn with_form(&self, form: &Params) -> Result<Session> {
        match form.get("username").trim() {
            "" => self.with_key(form.get("access_key").trim(), form.get("secret_key").trim()).await,
            name => {
                self.with_login(&[
                    ("Action", "AssumeRoleWithLDAPIdentity"),
                    ("LDAPUsername", name),
                    ("LDAPPassword", form.get("password")),
                ])
                .await
            }
        }
    }

    pub(crate) async fn with_key(&self, key: &str, secret: &str) -> Result<Session> {
        let address = self.client.address.map(|address| address.0.ip());
        if !self.logins.begin(key, address) {
            return Err(Problem::new(
                StatusCode::TOO_MANY_REQUESTS,
                "Too many failed attempts; try again in five minutes.",
            ));
        }
        let opening = async {
            let session = self.session(SigV4Signer::new(key, secret, self.region)).await?;
            let generation = self.logins.admit(key, &session.user).await.map_err(Problem::unavailable)?;
            Result::Ok(Session { generation: Some((key.to_owned(), generation)), ..session })
        };
        let session = opening.await;
        let attempt = match &session {
            Ok(session) => Attempt::Accepted { user: &session.user },
            Err(problem) if problem.status.is_client_error() => Attempt::Wrong { code: &problem.code },
            Err(_) => Attempt::Unchecked,
        };
        self.logins.end(key, address, attempt).await;
        let wrong = Problem::new(
            StatusCode::FORBIDDEN,
            "The access key or the secret key is wrong, or the key is disabled.",
        );
        session.map_err(|problem| if problem.status.is_client_error() { wrong } else { problem })
    }

    async fn with_login(&self, fields: &[(&str, &str)]) -> Result<Session> {
        let result = self
            .client
            .sts(&[fields, &[("DurationSeconds", &session::LIFE.as_secs().to_string())]].concat())
            .await?;
        let [key, secret, token] = ["AccessKeyId", "SecretAccessKey", "SessionToken"]
            .map(|name| field(&result, &format!("Credentials/{name}")).to_owned());
        Ok(Session {
            is_temporary: true,
            ..self.session(SigV4Signer::new(key, secret, self.region).with_token(Some(token))).await?
        })
    }

    async fn session(&self, signer: SigV4Signer) -> Result<Session> {
        let client = Client { signer: Some(signer.clone()), only_reads: true, ..self.client.clone() };
        let user = field(&client.sts(&[("Action", "GetCallerIdentity")]).await?, "UserId").to_owned();
        // Rights are checked before the document is read, so a malformed one asks for them without causing work.
        let answers = join_all(
            NEEDED
                .map(|(_, method)| client.send(Request::post(format!("/-/admin/{method}")), "?".to_owned())),
        )
        .await;
        // An outage shows the cluster's health on the strength of these answers.
        if let Some(Err(problem)) = answers
            .first()
            .filter(|answer| answer.as_ref().is_err_and(|problem| problem.status.is_server_error()))
        {
            return Err(problem.clone());
        }
        let hidden: Vec<_> = NEEDED
            .iter()
            .zip(answers)
            .filter(|(_, answer)| answer.as_ref().is_err_and(Problem::is_denied))
            .map(|((page, _), _)| *page)
            .collect();
        Ok(Session {
            user,
            signer,
            is_temporary: false,
            token: session::random(self.rng),
            generation: None,
            may_see_health: (!hidden.contains(&"overview")).into(),
            hidden,
            message: Default::default(),
        })
    }

    /// Returns the provider's address, and what the browser keeps until it returns. Only the browser knows the console's
    /// address behind a proxy, so that is taken from `referer`; the provider accepts only registered ones.
    pub(crate) async fn begin_oidc(&self, params: &Params, referer: &str) -> Result<(String, String)> {
        let page = referer.split('?').next().and_then(|page| page.rsplit_once('/'));
        let (base, _) = page.ok_or_else(|| {
            Problem::invalid("Begin on this page, in a browser that sends the Referer header.")
        })?;
        let (provider, back) = (params.get("provider"), format!("{base}/oidc"));
        let (state, verifier) =
            (session::random(self.rng), session::random(self.rng) + &session::random(self.rng));
        let url = self.logins.authorization_url(provider).await.map_err(unusable)?;
        let fields = [
            ("response_type", "code"),
            ("redirect_uri", &back),
            ("state", &state),
            ("code_challenge", &session::hash(&verifier)),
            ("code_challenge_method", "S256"),
        ];
        let next = Some(params.get("next")).filter(|next| next.len() < 1000).unwrap_or_default();
        Ok((
            link(&url, &fields),
            query(&[
                ("provider", provider),
                ("back", &back),
                ("state", &state),
                ("verifier", &verifier),
                ("next", next),
            ]),
        ))
    }

    pub(crate) async fn end_oidc(&self, params: &Params, kept: &Params) -> Result<Session> {
        if !guard::is_same(kept.get("state"), params.get("state")) {
            return Err(Problem::invalid(
                "This sign-in has expired, or was begun in another browser. Try again.",
            ));
        } else if params.get("code").is_empty() {
            return Err(Problem::new(
                StatusCode::FORBIDDEN,
                format!(
                    "The identity provider has refused: {:.100} {:.300}",
                    params.get("error"),
                    params.get("error_description")
                ),
            ));
        }
        let form = query(&[
            ("grant_type", "authorization_code"),
            ("code", params.get("code")),
            ("redirect_uri", kept.get("back")),
            ("code_verifier", kept.get("verifier")),
        ]);
        let token = self.logins.redeem(kept.get("provider"), form).await.map_err(unusable)?;
        let role = format!("arn:aws:iam::000000000000:role/{}", kept.get("provider"));
        self.with_login(&[
            ("Action", "AssumeRoleWithWebIdentity"),
            ("WebIdentityToken", &token),
            ("RoleArn", &role),
            ("RoleSessionName", "console"),
        ])
        .await
    }
}
