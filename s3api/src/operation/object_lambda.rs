//! Object Lambda as MinIO has it: a registered webhook gets a presigned URL of the object, and its response is the
//! answer to the GET.

use crate::{
    answer::{Answer, AnswerBody},
    auth::sign::SigV4Signer,
    call::Call,
    error::{ErrorCode, S3Error, S3Result, denied},
    headers::{metadata::go_case, text},
    redact,
};
use ashlar_runtime::RngExt;
use ashlar_types::ReadStream;
use http::{HeaderName, Response, StatusCode, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;
use std::{collections::BTreeMap, time::Duration};

const URL_LIFE: Duration = Duration::from_mins(10);
const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');
/// Headers that a function may set besides `x-amz-*`. The others frame the response, or act on the whole site.
const FORWARDED: [HeaderName; 10] = [
    header::ACCEPT_RANGES,
    header::CACHE_CONTROL,
    header::CONTENT_DISPOSITION,
    header::CONTENT_ENCODING,
    header::CONTENT_LANGUAGE,
    header::CONTENT_RANGE,
    header::CONTENT_TYPE,
    header::ETAG,
    header::EXPIRES,
    header::LAST_MODIFIED,
];

pub(super) async fn handle(call: Call<'_>) -> S3Result<Answer> {
    let (events, arn) = (call.shared.events()?, call.query.get("lambdaArn").unwrap_or_default());
    let targets = events.targets().await?;
    let target = targets.iter().find(|target| target.url.is_some() && target.has_arn(arn));
    let target = target
        .ok_or_else(|| S3Error::invalid_argument("lambdaArn", arn, "No webhook target has this ARN."))?;
    if target.events_only {
        return Err(denied().message("This webhook is only for events."));
    }
    let [route, token] = [(); 2].map(|()| format!("{:032x}", call.shared.env.rng.u128()));
    let document = json!({
        "protocolVersion": "1.00",
        "getObjectContext": { "inputS3Url": input_url(&call).await?, "outputRoute": route, "outputToken": token },
        "userRequest": user_request(&call),
        "userIdentity": {
            "type": "IAMUser",
            "principalId": call.identity.user.id,
            "accessKeyId": call.identity.access_key_id,
        },
    });
    let response = events.call(&target.name, document.to_string().into()).await.map_err(|error| {
        tracing::warn!(target_name = target.name, error, "an Object Lambda webhook does not answer");
        S3Error::new(ErrorCode::ServiceUnavailable).message("The function does not answer.")
    })?;
    answer(response, &route, &token)
}

fn path(call: &Call<'_>) -> String {
    format!("/{}/{}", call.bucket_name(), utf8_percent_encode(call.key().as_str(), IN_PATH))
}

fn query<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let encode = |text| utf8_percent_encode(text, IN_QUERY);
    let pairs: Vec<String> =
        pairs.map(|(name, value)| format!("{}={}", encode(name), encode(value))).collect();
    if pairs.is_empty() { String::new() } else { format!("?{}", pairs.join("&")) }
}

/// Signed as the caller. Its host is this node's: the request's `Host` would let a client choose what the function fetches.
async fn input_url(call: &Call<'_>) -> S3Result<String> {
    let (shared, id, token) = (call.shared, &call.identity.access_key_id, call.session_token());
    let credentials = shared.backend.credentials(id, token.as_deref()).await;
    let secret = credentials.map_err(|rejected| crate::auth::refusal(rejected, id))?.key.secret;
    let version = call.query.get("versionId").map(|version| ("versionId", version));
    let pairs = version.into_iter().chain(token.as_deref().map(|token| ("X-Amz-Security-Token", token)));
    let url = format!("{}{}{}", shared.config.own_url.trim_end_matches('/'), path(call), query(pairs));
    let mut request = http::Request::get(url).body(()).map_err(|_| ErrorCode::InvalidURI)?;
    SigV4Signer::new(id, secret, &shared.config.region).presign(
        &mut request,
        shared.env.clock.wall(),
        URL_LIFE,
    )?;
    Ok(request.uri().to_string())
}

/// Without signatures, tokens and keys. The client writes the whole query, but browsers and proxies add headers.
fn user_request(call: &Call<'_>) -> serde_json::Value {
    let is_public = |name: &str| {
        let name = name.to_ascii_lowercase();
        !["authorization", "cookie", "signature", "token", "customer-key"]
            .iter()
            .any(|secret| name.contains(secret))
    };
    let mut headers = BTreeMap::<_, Vec<_>>::new();
    for (name, value) in call.headers.iter().filter(|(name, _)| redact::is_shown_header(name.as_str())) {
        headers.entry(go_case(name.as_str())).or_default().push(String::from_utf8_lossy(value.as_bytes()));
    }
    json!({ "url": path(call) + &query(call.query.iter().filter(|(name, _)| is_public(name))), "headers": headers })
}

fn answer(response: Response<ReadStream>, route: &str, token: &str) -> S3Result<Answer> {
    let (head, body) = response.into_parts();
    let said = |name| text(&head.headers, name).ok().flatten();
    if said("x-amz-request-route") != Some(route) || said("x-amz-request-token") != Some(token) {
        return Err(if head.status.is_success() {
            S3Error::new(ErrorCode::InvalidToken)
                .message("The function did not return the request's route and token.")
        } else {
            ErrorCode::LambdaFunctionStatusError.into()
        });
    }
    let status = said("x-amz-fwd-status").map_or(Some(head.status), |status| status.parse().ok());
    let status = status.filter(|status| matches!(status.as_u16(), 200 | 206 | 400..600));
    let mut answer = Answer::empty(status.ok_or(ErrorCode::LambdaFunctionStatusError)?);
    if !matches!(answer.status, StatusCode::OK | StatusCode::PARTIAL_CONTENT) {
        let default = ErrorCode::LambdaFunctionStatusError;
        let mut xml = crate::xml::XmlWriter::without_namespace("Error");
        xml.element("Code", said("x-amz-fwd-error-code").unwrap_or(default.name()));
        xml.element("Message", said("x-amz-fwd-error-message").unwrap_or(default.default_message()));
        return Ok(Answer { status: answer.status, ..Answer::xml(xml) });
    }
    for (name, value) in &head.headers {
        let name =
            name.as_str().strip_prefix("x-amz-fwd-header-").and_then(|name| HeaderName::try_from(name).ok());
        if let Some(name) =
            name.filter(|name| FORWARDED.contains(name) || name.as_str().starts_with("x-amz-"))
        {
            answer.headers.append(name, value.clone());
        }
    }
    answer.body = match said("content-length").and_then(|len| len.parse().ok()) {
        Some(len) => AnswerBody::Stream { stream: body, len },
        None => AnswerBody::Open(body),
    };
    Ok(answer)
}
