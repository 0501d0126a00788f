//! The bytes of objects: downloads, previews and uploads. They stream through the node.

use crate::{
    client::{field, full},
    guard,
    params::link,
    problem::{Problem, Result},
    reply::{self, Reply},
    visit::Visit,
};
use ashlar_s3api::{auth::sign::SignedPayload, pages::PageBody, replication::plain::encoded};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{HeaderMap, Request, StatusCode, request::Builder};
use maud::html;

pub(super) const IMAGE_BYTES_MAX: u64 = 32 << 20;
const TEXT_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Copy)]
pub(super) enum Media {
    Image,
    Video,
    Audio,
}

/// The elements that show these run no script of theirs.
const MEDIA: [(Media, &[&str]); 3] = [
    (Media::Image, &["image/png", "image/jpeg", "image/gif", "image/webp", "image/avif", "image/svg+xml"]),
    (Media::Video, &["video/mp4", "video/webm", "video/ogg", "video/quicktime"]),
    (
        Media::Audio,
        &["audio/mpeg", "audio/mp4", "audio/ogg", "audio/wav", "audio/x-wav", "audio/flac", "audio/webm"],
    ),
];

/// With the type, without its parameters.
pub(super) fn media(headers: &HeaderMap) -> Option<(Media, &'static str)> {
    let mut known =
        MEDIA.into_iter().flat_map(|(media, types)| types.iter().map(move |known| (media, *known)));
    known.find(|(_, known)| guard::text(headers, "content-type").starts_with(known))
}

fn with_headers(request: Builder, from: &HeaderMap, names: &[&'static str]) -> Builder {
    names
        .iter()
        .filter_map(|name| Some((*name, from.get(*name)?)))
        .fold(request, |request, (name, value)| request.header(name, value))
}

/// Always an attachment in a sandbox. Only media keep their type.
pub(crate) async fn download(visit: &Visit, headers: &HeaderMap) -> Result<Reply> {
    let request = with_headers(Request::get(visit.object("")?), headers, &["range", "if-range"]);
    let mut reply = visit.client.stream(request, full(Bytes::new()), SignedPayload::Unsigned).await?;
    let stored = std::mem::take(reply.headers_mut());
    for name in ["content-length", "content-range", "accept-ranges", "etag"]
        .into_iter()
        .filter(|name| stored.contains_key(*name))
    {
        reply = reply::with(reply, name, guard::text(&stored, name));
    }
    let file = encoded(visit.get("key").rsplit('/').next().unwrap_or_default());
    let reply = reply::with(reply, "content-disposition", &format!("attachment; filename*=UTF-8''{file}"));
    let reply = reply::with(
        reply,
        "content-type",
        media(&stored).map_or("application/octet-stream", |(_, known)| known),
    );
    Ok(reply::with(reply, "content-security-policy", guard::SANDBOX))
}

pub(super) async fn text(visit: &Visit) -> Result<Reply> {
    let request = Request::get(visit.object("")?).header("range", format!("bytes=0-{TEXT_BYTES_MAX}"));
    let bytes = visit.client.send(request, String::new()).await?.into_body();
    // The range may end within a character.
    let is_text =
        !bytes.contains(&0) && !std::str::from_utf8(&bytes).is_err_and(|error| error.error_len().is_some());
    Ok(reply::markup(html! {
        @if is_text {
            pre.preview tabindex="0" { (String::from_utf8_lossy(&bytes)) }
            @if bytes.len() > TEXT_BYTES_MAX { small { "Only the first 64 KiB are shown." } }
        } @else {
            p.empty { "Only UTF-8 text, video, audio and images up to 32 MiB have a preview. Download it instead." }
        }
    }))
}

fn unless_present(visit: &Visit, request: Builder) -> Builder {
    if visit.has("replace") { request } else { request.header("if-none-match", "*") }
}

fn with_type(visit: &Visit, request: Builder) -> Builder {
    if visit.has("type") { request.header("content-type", visit.get("type").as_bytes()) } else { request }
}

fn upload_target(visit: &Visit) -> Result<String> {
    Ok(link(&visit.object("")?, &[("uploadId", visit.get("upload")), ("partNumber", visit.get("part"))]))
}

/// A whole object or a part, which is checked against the browser's SHA-256. Answers with its ETag.
pub(crate) async fn upload(visit: &Visit, headers: &HeaderMap, body: PageBody) -> Result<Reply> {
    let digest = STANDARD.decode(visit.get("sha256")).ok().and_then(|digest| digest.try_into().ok());
    let payload =
        SignedPayload::Sha256(digest.ok_or_else(|| Problem::invalid("The upload has no SHA-256."))?);
    let mut request = with_headers(Request::put(upload_target(visit)?), headers, &["content-length"]);
    if !visit.has("upload") {
        request = with_type(visit, unless_present(visit, request));
    }
    let stored = visit.client.stream(request, body, payload).await?;
    Ok(reply::bytes("text/plain", guard::text(stored.headers(), "etag").to_owned()))
}

/// The document that completes an upload whose parts are numbered from 1. Each has its ETag, and any further elements.
pub(super) fn completion<'a>(parts: impl Iterator<Item = (&'a str, maud::Markup)>) -> String {
    let parts = html! { @for (index, (etag, more)) in parts.enumerate() { Part { PartNumber { (index + 1) } ETag { (etag) } (more) } } };
    html! { CompleteMultipartUpload { (parts) } }.0
}

/// Answers `begin` with the id of the upload.
pub(super) async fn multipart(visit: &Visit, verb: &str) -> Result<Reply> {
    let (request, document) = match (verb, visit.has("upload")) {
        ("begin", _) => {
            // The condition on completion decides; this check only avoids a useless large upload.
            if !visit.has("replace")
                && visit.client.send(Request::head(visit.object("")?), String::new()).await.is_ok()
            {
                return Err(Problem::new(StatusCode::PRECONDITION_FAILED, "The object already exists."));
            }
            (with_type(visit, Request::post(visit.object("?uploads")?)), String::new())
        }
        ("complete", true) => (
            unless_present(visit, Request::post(upload_target(visit)?)),
            completion(visit.params.all("etag").map(|etag| (etag, html! {}))),
        ),
        ("abort", true) => {
            return visit.client.delete(upload_target(visit)?).await.map(|()| reply::bytes("text/plain", ""));
        }
        _ => return Err(Problem::no_such("change")),
    };
    let root = visit.client.result(request, document).await?;
    Ok(reply::bytes("text/plain", field(&root, "UploadId").to_owned()))
}
