//! The steps of every request: transport, origin, session, token, and then its page.

use crate::{
    assets,
    client::Client,
    guard,
    login::{Logins, SignIn},
    pages,
    params::{FIELDS_MAX, Params, link},
    problem::{Problem, Result},
    reply::{self, Reply},
    session::{self, Session, Sessions},
    view,
    visit::Visit,
};
use ashlar_runtime::{ByteBudget, ClockExt, Env, sync::lock};
use ashlar_s3api::{
    ResponseBody, S3Service,
    connection::Security,
    document_memory::{Charge, DocumentMemory},
    pages::{PageBody, Pages},
};
use async_trait::async_trait;
use http::{Method, Request, StatusCode, request::Parts};
use http_body_util::BodyExt;
use maud::{Render, html};
use std::{
    fmt,
    future::poll_fn,
    sync::{Arc, Mutex},
    time::Duration,
};

const LOGIN_LEN_MAX: usize = 16 << 10;
/// The list of 10,000 parts fits.
const FORM_LEN_MAX: usize = 2 << 20;
/// For forms, and as much for pages. It is apart from the S3 port's, because their requests are charged there meanwhile.
const DOCUMENT_BYTES: u64 = 4 << 20;
const FORM_TIME_MAX: Duration = Duration::from_secs(30);
/// A finished page is in memory while it waits to be charged.
const PAGE_WAIT_MAX: Duration = Duration::from_millis(100);
const OUTAGE_CHECK_TIME: Duration = Duration::from_millis(100);
const OIDC_TIME_MAX: Duration = Duration::from_mins(10);
const NOT_PRIVATE: &str = "The console needs HTTPS, except at localhost on the node itself. Set `console.tls_cert` and \
    `console.tls_key`, or list the proxy in `s3.trusted_proxies` and let it send `X-Forwarded-For` and `X-Forwarded-Proto`.";

pub struct Settings {
    pub region: String,
    /// The address in shared links.
    pub s3_url: String,
    /// Is part of the cookie's name, because the nodes of one host share their cookies.
    pub port: u16,
}

pub struct Console {
    env: Env,
    s3: Arc<S3Service>,
    logins: Box<dyn Logins>,
    settings: Settings,
    sessions: Sessions,
    forms: Arc<DocumentMemory>,
    pages: Arc<DocumentMemory>,
    archives: Arc<DocumentMemory>,
    /// The code of a link that signs in once, with its access key and secret key.
    invitation: Mutex<Option<[String; 3]>>,
}

impl fmt::Debug for Console {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Console").finish_non_exhaustive()
    }
}

#[async_trait]
impl Pages for Console {
    async fn answer(&self, request: Request<PageBody>, is_private: bool) -> Reply {
        let ((parts, body), began) = (request.into_parts(), self.env.clock.monotonic());
        let reply = self.route(&parts, body, is_private).await.unwrap_or_else(|problem| {
            let page = html! { main.login { h1 { "Ashlar" } (problem) } };
            reply::with_status(
                if is_scripted(&parts) {
                    reply::markup(problem.render())
                } else {
                    view::document("Error", html! {}, page)
                },
                problem.status,
            )
        });
        let mut reply = reply::with(
            reply,
            "server-timing",
            &format!("total;dur={}", (self.env.clock.monotonic() - began).as_millis()),
        );
        guard::protect(reply.headers_mut());
        reply
    }
}

/// A script asks for a part of a page, or for a change.
fn is_scripted(parts: &Parts) -> bool {
    parts.headers.contains_key("x-token") && !is_from_frame(parts)
}

fn is_from_frame(parts: &Parts) -> bool {
    parts.headers.contains_key("x-page")
}

fn has_proof(parts: &Parts, session: &Session) -> bool {
    let asked = || Params::parse(parts.uri.query().unwrap_or_default());
    let is_ticket = |asked: Params, key, version| {
        guard::is_same(
            &session.ticket(asked.get("bucket"), asked.get(key), asked.get(version)),
            asked.get("ticket"),
        )
    };
    match name_of(parts) {
        "download" => is_ticket(asked(), "key", "version"),
        "zip" => is_ticket(asked(), "", "selection"),
        _ => guard::is_same(&session.token, guard::text(&parts.headers, "x-token")),
    }
}

fn first_page(session: &Session) -> &'static str {
    if session.hidden.contains(&"overview") { "buckets" } else { "overview" }
}

fn name_of(parts: &Parts) -> &str {
    parts.uri.path().strip_prefix('/').unwrap_or_default()
}

/// To the sign-in, and from there back to the page.
fn signed_out(parts: &Parts) -> Reply {
    if is_scripted(parts) {
        let notice = html! { p.notice.bad { "Your session has ended. " a href="login" { "Sign in again" } } };
        return reply::with_status(reply::markup(notice), StatusCode::UNAUTHORIZED);
    }
    let next = parts.uri.path_and_query().map_or("", |target| target.as_str().trim_start_matches('/'));
    let login = link("login", &[("next", next)]);
    if is_from_frame(parts) { reply::navigate(&login) } else { reply::redirect(&login) }
}

impl Console {
    pub fn new(env: Env, s3: Arc<S3Service>, logins: Box<dyn Logins>, settings: Settings) -> Self {
        let [forms, pages, archives] = [DOCUMENT_BYTES, DOCUMENT_BYTES, 4 * pages::zip::INDEX_BYTES_MAX]
            .map(|bytes| DocumentMemory::new(ByteBudget::new(bytes), Arc::clone(&env.clock)));
        Self {
            env,
            s3,
            logins,
            settings,
            forms,
            pages,
            archives,
            sessions: Sessions::default(),
            invitation: Mutex::default(),
        }
    }

    /// The relative address of a link that signs in once with these keys.
    pub fn invite(&self, access_key: &str, secret_key: &str) -> String {
        let code = session::random(&*self.env.rng);
        *lock(&self.invitation) = Some([&code, access_key, secret_key].map(str::to_owned));
        link("login", &[("once", &code)])
    }

    fn cookie<'a>(&self, parts: &'a Parts, kind: &str) -> &'a str {
        guard::cookie(&parts.headers, &format!("ashlar-{kind}-{}", self.settings.port))
    }

    /// Without a path, a cookie gets the folder of the address in the browser, whatever prefix a proxy has removed.
    fn with_cookie(
        &self,
        reply: Reply,
        client: &Client,
        (kind, value): (&str, &str),
        life: Duration,
    ) -> Reply {
        let secure = if client.security == Security::None { "" } else { "; Secure" };
        reply::with(
            reply,
            "set-cookie",
            &format!(
                "ashlar-{kind}-{}={value}; Max-Age={}; HttpOnly; SameSite=Lax{secure}",
                self.settings.port,
                life.as_secs()
            ),
        )
    }

    /// The fields of the query and the form.
    async fn params(
        &self,
        parts: &Parts,
        mut body: PageBody,
        len_max: usize,
        charge: &mut Charge,
    ) -> Result<Params> {
        let too_large = || Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "The form is too large.");
        let mut text = format!("{}&", parts.uri.query().unwrap_or_default()).into_bytes();
        let reading = async {
            while let Some(frame) =
                poll_fn(|context| body.as_mut().poll_frame(context).map_err(Problem::invalid)).await
            {
                text.extend_from_slice(&frame?.into_data().unwrap_or_default());
                if text.len() > len_max {
                    return Err(too_large());
                }
                charge.grow_to(text.len()).await.map_err(|_| Problem::busy())?;
            }
            Ok(())
        };
        self.env.clock.timeout(FORM_TIME_MAX, reading).await.map_err(Problem::invalid)??;
        if text.split(|byte| *byte == b'&').count() > FIELDS_MAX {
            return Err(too_large());
        }
        Ok(Params::parse(&String::from_utf8_lossy(&text)))
    }

    async fn route(&self, parts: &Parts, body: PageBody, is_private: bool) -> Result<Reply> {
        let (name, only_reads) = (name_of(parts), [Method::GET, Method::HEAD].contains(&parts.method));
        if let Some(asset) = assets::find(name) {
            return Ok(asset);
        } else if !is_private {
            return Err(Problem::new(StatusCode::FORBIDDEN, NOT_PRIVATE));
        } else if !(guard::is_same_origin(parts) || only_reads && guard::is_navigation(parts)) {
            return Err(Problem::new(StatusCode::FORBIDDEN, "Requests from other sites are refused."));
        } else if name.contains('/') {
            return Err(Problem::no_such("page. A proxy must remove its path prefix"));
        }
        let client = Client {
            s3: Arc::clone(&self.s3),
            clock: Arc::clone(&self.env.clock),
            signer: None,
            address: parts.extensions.get().copied(),
            security: parts.extensions.get().copied().unwrap_or_default(),
            only_reads,
        };
        if matches!(name, "login" | "oidc") {
            return Ok(Box::pin(self.sign_in(
                parts,
                &client,
                self.params(parts, body, LOGIN_LEN_MAX, &mut self.forms.charge("")).await?,
            ))
            .await);
        }
        let (cookie, now) = (self.cookie(parts, "session"), self.env.clock.monotonic());
        let Some(session) = self.sessions.get(cookie, now, false) else { return Ok(signed_out(parts)) };
        if !has_proof(parts, &session) {
            return match name {
                _ if !only_reads => Err(Problem::new(
                    StatusCode::FORBIDDEN,
                    "This page is from an earlier session. Reload it.",
                )),
                _ if parts.headers.contains_key("x-token") => Ok(signed_out(parts)),
                // A link from another session leads to the page that has a current one.
                "download" => {
                    Ok(reply::redirect(&format!("object?{}", parts.uri.query().unwrap_or_default())))
                }
                _ => Ok(view::frame(html! {})),
            };
        }
        self.sessions.get(cookie, now, !(only_reads && is_scripted(parts)));
        let outage = self.logins.outage().filter(|_| only_reads);
        if let Some((key, known)) = session.generation.as_ref().filter(|_| name != "logout") {
            // For a minute of an outage, this node's copy of the keys still answers.
            let wait = if outage.is_some() { OUTAGE_CHECK_TIME } else { FORM_TIME_MAX };
            let generation = self.env.clock.timeout(wait, self.logins.generation(key)).await;
            match generation.unwrap_or_else(|late| Err(anyhow::anyhow!("{late}"))) {
                Ok(generation) if generation == *known => {}
                Ok(_) => {
                    self.sessions.end(cookie);
                    return Ok(signed_out(parts));
                }
                Err(_) if outage.is_some() => {}
                Err(error) => return Err(client.explained(Problem::unavailable(error)).await),
            }
        }
        if let Some(status) = outage {
            return pages::outage::page(&self.visit(parts, client, session), &status, is_from_frame(parts));
        }
        Box::pin(self.serve(parts, body, Client { signer: Some(session.signer.clone()), ..client }, session))
            .await
    }

    fn visit(&self, parts: &Parts, client: Client, session: Arc<Session>) -> Visit {
        let (params, s3_url) =
            (Params::parse(parts.uri.query().unwrap_or_default()), self.settings.s3_url.clone());
        Visit {
            client,
            session,
            params,
            is_scripted: is_scripted(parts),
            s3_url,
            region: self.settings.region.clone(),
        }
    }

    async fn serve(
        &self,
        parts: &Parts,
        body: PageBody,
        client: Client,
        session: Arc<Session>,
    ) -> Result<Reply> {
        let (name, mut charge) = (name_of(parts), self.forms.charge(&session.user));
        let mut visit = self.visit(parts, client, session);
        let result = match (visit.client.only_reads, name) {
            (true, "") => Ok(reply::navigate(first_page(&visit.session))),
            (true, "download") => pages::transfer::download(&visit, &parts.headers).await,
            (true, _) => pages::show(&visit, name).await,
            (false, "logout") => {
                self.sessions.end(self.cookie(parts, "session"));
                Ok(self.with_cookie(reply::navigate("login"), &visit.client, ("session", ""), Duration::ZERO))
            }
            (false, "upload") => pages::transfer::upload(&visit, &parts.headers, body).await,
            (false, _) => {
                visit.params = self.params(parts, body, FORM_LEN_MAX, &mut charge).await?;
                if name == "zip" {
                    pages::zip::download(&visit, self.archives.charge(&visit.session.user)).await
                } else {
                    pages::change(&visit, name).await
                }
            }
        };
        let problem = match result {
            Ok(reply) if matches!(name, "download" | "zip") => return Ok(reply),
            Ok(reply) => return self.charged(reply, &visit.session.user).await,
            Err(problem) if problem.is_of_keys() => {
                self.sessions.end(self.cookie(parts, "session"));
                return Ok(signed_out(parts));
            }
            Err(problem) => visit.client.explained(problem).await,
        };
        if visit.is_scripted || name == "zip" {
            return Err(problem);
        }
        let title =
            if problem.is_denied() { "You may not see this page" } else { "This page cannot be shown" };
        let content = html! { (problem) div.actions { a.button href="buckets" { "Show the buckets" } } };
        let content = if visit.has("bucket") { content } else { problem.render() };
        Ok(reply::with_status(view::page(&visit, "", title, content)?, problem.status))
    }

    /// A long page counts against its user until the browser has read it.
    async fn charged(&self, reply: Reply, user: &str) -> Result<Reply> {
        let (head, body) = reply.into_parts();
        let page = body.collect().await.map_err(Problem::invalid)?.to_bytes();
        let charged = self.env.clock.timeout(PAGE_WAIT_MAX, self.pages.charge(user).end_list(page)).await;
        let Ok(Ok(page)) = charged else { return Err(Problem::busy()) };
        Ok(Reply::from_parts(head, ResponseBody::unrecorded(page)))
    }

    async fn sign_in(&self, parts: &Parts, client: &Client, params: Params) -> Reply {
        let sign_in =
            SignIn { logins: &*self.logins, rng: &*self.env.rng, region: &self.settings.region, client };
        let (kept, mut next) = (Params::parse(self.cookie(parts, "oidc")), params.get("next"));
        let result = match name_of(parts) {
            "login" if !client.only_reads => sign_in.with_form(&params).await,
            "login" if params.get("once").is_empty() => {
                let cookie = self.cookie(parts, "session");
                let has_ended = !cookie.is_empty()
                    && self.sessions.get(cookie, self.env.clock.monotonic(), false).is_none();
                return sign_in
                    .page(
                        next,
                        &params,
                        has_ended.then(|| Problem::new(StatusCode::OK, "Your session has ended.")),
                    )
                    .await;
            }
            "login" => {
                let invitation =
                    lock(&self.invitation).take_if(|[code, ..]| guard::is_same(code, params.get("once")));
                match invitation {
                    Some([_, key, secret]) => sign_in.with_key(&key, &secret).await,
                    None => Err(Problem::new(
                        StatusCode::FORBIDDEN,
                        "This link works only once. Sign in with the keys that were printed with it.",
                    )),
                }
            }
            _ if params.get("state").is_empty() => {
                let referer =
                    if guard::is_same_origin(parts) { guard::text(&parts.headers, "referer") } else { "" };
                match sign_in.begin_oidc(&params, referer).await {
                    Ok((url, kept)) => {
                        return self.with_cookie(
                            reply::redirect(&url),
                            client,
                            ("oidc", &kept),
                            OIDC_TIME_MAX,
                        );
                    }
                    Err(problem) => Err(problem),
                }
            }
            _ => {
                next = kept.get("next");
                sign_in.end_oidc(&params, &kept).await
            }
        };
        match result {
            Err(problem) => sign_in.page(next, &params, Some(client.explained(problem).await)).await,
            Ok(session) => {
                let cookie = session::random(&*self.env.rng);
                self.sessions.end(self.cookie(parts, "session"));
                let is_page = !next.is_empty()
                    && next.chars().take_while(|sign| *sign != '?').all(|sign| sign.is_ascii_lowercase());
                let next = format!("./{}", if is_page { next } else { first_page(&session) });
                let frame =
                    view::frame(html! { meta name="token" content=(session.token) data-next=(next); });
                self.sessions.add(&cookie, session, self.env.clock.monotonic());
                self.with_cookie(frame, client, ("session", &cookie), session::LIFE)
            }
        }
    }
}
