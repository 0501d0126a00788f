//! Sends admin calls and S3 requests to this node, as one browser's user.

use crate::{
    problem::{Problem, Result},
    reply::Reply,
};
use ashlar_proto::admin::Call;
use ashlar_runtime::{Clock, ClockExt};
use ashlar_s3api::{
    S3Service,
    auth::sign::{SigV4Signer, SignedPayload},
    connection::{ClientAddress, Security},
    pages::{ForPage, PageBody},
    xml::{self, Element},
};
use ashlar_types::ChecksumAlgorithm;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Method, Request, Response, StatusCode, header, request::Builder};
use http_body_util::{BodyExt, Full};
use std::{sync::Arc, time::Duration};

/// A part of a page that takes longer shows an error, and the rest of the page is served.
const READ_TIME_MAX: Duration = Duration::from_secs(8);
const CHANGE_TIME_MAX: Duration = Duration::from_mins(5);
const DOCUMENT_LEN_MAX: usize = 16 << 20;

#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) s3: Arc<S3Service>,
    pub(crate) clock: Arc<dyn Clock>,
    /// `None` before the sign-in.
    pub(crate) signer: Option<SigV4Signer>,
    /// The browser's, for the conditions of policies.
    pub(crate) address: Option<ClientAddress>,
    pub(crate) security: Security,
    /// It works for a GET.
    pub(crate) only_reads: bool,
}

pub(crate) fn full(body: Bytes) -> PageBody {
    Box::pin(Full::new(body).map_err(|never| match never {}))
}

pub(crate) fn parse(document: &[u8]) -> Result<Element> {
    xml::parse(document, &xml::Limits { len_bytes_max: DOCUMENT_LEN_MAX, ..Default::default() })
        .map_err(Problem::invalid)
}

/// Empty if there is no such child.
pub(crate) fn field<'a>(element: &'a Element, path: &str) -> &'a str {
    path.split('/').try_fold(element, |element, name| element.child(name)).map_or("", Element::text)
}

/// Reads the error document of S3, STS, the admin service or a health check.
pub(crate) fn refusal(status: StatusCode, body: &[u8]) -> Problem {
    let [code, message] = match (parse(body), serde_json::from_slice::<serde_json::Value>(body)) {
        (Ok(root), _) => {
            ["Code", "Message"].map(|name| field(root.child("Error").unwrap_or(&root), name).to_owned())
        }
        (_, Ok(json)) => [&json["code"], json.get("reason").unwrap_or(&json["message"])]
            .map(|value| value.as_str().unwrap_or_default().to_owned()),
        _ => [String::new(), String::from_utf8_lossy(body).into_owned()],
    };
    Problem { status, code, message: if message.is_empty() { status.to_string() } else { message } }
}

async fn collect(reply: Reply) -> Result<Response<Bytes>> {
    let (parts, body) = reply.into_parts();
    let body = body.collect().await.map_err(|error| Problem::new(StatusCode::BAD_GATEWAY, error))?;
    Ok(Response::from_parts(parts, body.to_bytes()))
}

impl Client {
    /// Both bodies stream. Any status but 2xx is an error.
    pub(crate) fn stream(
        &self,
        request: Builder,
        body: PageBody,
        payload: SignedPayload,
    ) -> BoxFuture<'_, Result<Reply>> {
        Box::pin(async move {
            let request =
                request.header(header::HOST, "localhost").header(header::USER_AGENT, "ashlar-console");
            let mut request = request.extension(self.security).body(body).map_err(Problem::invalid)?;
            if let Some(address) = self.address {
                request.extensions_mut().insert(address);
            }
            if self.only_reads {
                request.extensions_mut().insert(ForPage);
            }
            if let Some(signer) = &self.signer {
                signer
                    .sign(&mut request, self.clock.wall(), &payload)
                    .map_err(|error| Problem::invalid(error.message))?;
            }
            let reply = self.s3.handle_for_page(request).await;
            if reply.status().is_success() {
                return Ok(reply);
            }
            Err(refusal(reply.status(), collect(reply).await?.body()))
        })
    }

    pub(crate) fn send(&self, mut request: Builder, body: String) -> BoxFuture<'_, Result<Response<Bytes>>> {
        Box::pin(async move {
            if request.method_ref() == Some(&Method::PUT) || body.starts_with("<Delete>") {
                request = request.header(
                    "content-md5",
                    ashlar_hashing::checksum(ChecksumAlgorithm::Md5, body.as_bytes()).to_base64(),
                );
            }
            let (request, payload) =
                (request.header(header::CONTENT_LENGTH, body.len()), SignedPayload::of(body.as_bytes()));
            let (limit, late) = match self.only_reads {
                true => (READ_TIME_MAX, "The cluster has not answered in time."),
                false => (
                    CHANGE_TIME_MAX,
                    "The cluster has not answered in time. The change may still take effect.",
                ),
            };
            let answer = self
                .clock
                .timeout(limit, async {
                    collect(self.stream(request, full(body.into()), payload).await?).await
                })
                .await;
            answer.unwrap_or_else(|_| Err(Problem::new(StatusCode::GATEWAY_TIMEOUT, late)))
        })
    }

    pub(crate) async fn admin<C: Call>(&self, call: C) -> Result<C::Reply> {
        let document = call.to_json().map_err(Problem::invalid)?.to_string();
        let answer = self.send(Request::post(format!("/-/admin/{}", C::METHOD)), document).await?;
        C::reply_from_json(answer.body()).map_err(|error| Problem::new(StatusCode::BAD_GATEWAY, error))
    }

    pub(crate) async fn get(&self, target: String) -> Result<Element> {
        parse(self.send(Request::get(target), String::new()).await?.body())
    }

    /// For a copy or a completion, which may report its failure after the status 200.
    pub(crate) async fn result(&self, request: Builder, document: String) -> Result<Element> {
        let answer = self.send(request, document).await?.into_body();
        let root = parse(&answer)?;
        if root.name() == "Error" { Err(refusal(StatusCode::BAD_GATEWAY, &answer)) } else { Ok(root) }
    }

    /// Has no elements if the setting is not set.
    pub(crate) async fn parsed_setting(&self, target: String) -> Result<Element> {
        let document = self.setting(target).await?.into_body();
        if document.is_empty() { Ok(Element::default()) } else { parse(document.as_bytes()) }
    }

    /// Empty if the setting is not set.
    pub(crate) async fn setting(&self, target: String) -> Result<Response<String>> {
        match self.send(Request::get(target), String::new()).await {
            Err(problem) if problem.status == StatusCode::NOT_FOUND && problem.code != "NoSuchBucket" => {
                Ok(Response::default())
            }
            answer => Ok(answer?.map(|body| String::from_utf8_lossy(&body).into_owned())),
        }
    }

    pub(crate) async fn put(&self, target: String, document: String) -> Result<()> {
        self.send(Request::put(target), document).await.map(drop)
    }

    pub(crate) async fn delete(&self, target: String) -> Result<()> {
        self.send(Request::delete(target), String::new()).await.map(drop)
    }

    /// The result element of an action of STS.
    pub(crate) async fn sts(&self, fields: &[(&str, &str)]) -> Result<Element> {
        let request = Request::post("/").header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        let client = Self { signer: self.signer.clone().map(SigV4Signer::for_sts), ..self.clone() };
        let root = parse(client.send(request, crate::params::query(fields)).await?.body())?;
        root.elements().first().cloned().ok_or_else(|| Problem::invalid("STS has sent no result."))
    }

    /// Adds the cluster's state, which needs no keys, to a failure of the cluster.
    pub(crate) async fn explained(&self, mut problem: Problem) -> Problem {
        let anonymous = Self { signer: None, ..self.clone() };
        if problem.status.is_server_error()
            && let Err(health) = anonymous.send(Request::get("/-/health/cluster"), String::new()).await
        {
            let (own, state) =
                (problem.message.trim_end_matches('.'), health.message.trim().trim_end_matches('.'));
            problem.message = format!(
                "{state}. Run `ashlar status` on a node to see what to do.\nThe request failed with: {own}."
            );
        }
        problem
    }
}
