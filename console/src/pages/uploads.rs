//! The unfinished multipart uploads of a bucket.

use super::{buckets::framed, listing::crumbs, selection::Tally};
use crate::{
    client::field,
    format::{iso_time, name, word},
    params::{decoded, link},
    problem::Result,
    reply::{self, Reply},
    view::{
        self,
        form::{self, Form},
    },
    visit::{Visit, object_path},
};
use ashlar_proto::admin as wire;
use ashlar_s3api::xml::Element;
use maud::{Markup, html};

const PERMANENT: &str =
    "The uploaded parts are deleted permanently, and a program that is still uploading fails.";

async fn list(visit: &Visit) -> Result<Element> {
    let markers = [("key-marker", visit.get("after")), ("upload-id-marker", visit.get("id"))];
    visit.client.get(link(&visit.bucket("?uploads&max-uploads=100&encoding-type=url")?, &markers)).await
}

/// `None` after the last page.
fn continued(page: &str, listed: &Element) -> Option<String> {
    let markers =
        [("after", &*decoded(field(listed, "NextKeyMarker"))), ("id", field(listed, "NextUploadIdMarker"))];
    (field(listed, "IsTruncated") == "true").then(|| link(page, &markers))
}

pub(super) async fn page(visit: &Visit) -> Result<Reply> {
    let (listed, action) = (list(visit).await?, visit.link("uploads-abort", &["bucket"]));
    let rows = listed.children("Upload").map(|upload| {
        let (key, id) = (decoded(field(upload, "Key")), field(upload, "UploadId"));
        let command = format!(
            "{} --key={} --upload-id={}",
            visit.s3api("abort-multipart-upload"),
            word(&key),
            word(id)
        );
        let abort = Form::new(link(&action, &[("key", &key), ("upload", id)]), "Abort", command)
            .about(PERMANENT)
            .permanent(true);
        html! {
            td.long { (name(&key)) }
            td.extra { (name(field(upload, "Initiator/DisplayName"))) }
            td.wraps { (iso_time(field(upload, "Initiated"))) }
            td.buttons { (abort) }
        }
    });
    let empty = "There are no unfinished uploads. A lifecycle rule can abort future ones automatically.";
    let content = html! {
        (view::toolbar(crumbs(visit, "Unfinished uploads"), html! { @if listed.child("Upload").is_some() { div.bad { (form::asking(&action, "Abort all", "")) } } }))
        (view::table("Unfinished uploads", &["^Key", "~By", "^Started", ""], empty, rows))
        @if let Some(next) = continued(&visit.link("uploads", &["bucket"]), &listed) { div.actions { a.button href=(next) { "Next page" } } }
    };
    framed(visit, "Objects", &content)
}

async fn ask_for_all(visit: &Visit) -> Markup {
    // As JSON, a key can have any characters, and the AWS CLI does not take it for the name of a file.
    let command = format!(
        "{} --output text --query 'Uploads[].[to_string({{Key: Key, UploadId: UploadId}})]' |\n\
         while read -r upload; do {} --cli-input-json \"$upload\"; done",
        visit.s3api("list-multipart-uploads"),
        visit.s3api("abort-multipart-upload")
    );
    let stats = visit.client.admin(wire::BucketStatsRequest { bucket: visit.typed("bucket") }).await;
    Form::new(visit.link("uploads-abort", &["bucket"]), "Abort all", command)
        .about(PERMANENT)
        .permanent(true)
        .dialog([form::hidden("total", &stats.map_or(0, |stats| stats.uploads).to_string())])
}

/// One upload, or a page of them in each step.
pub(super) async fn abort(visit: &Visit) -> Result<Reply> {
    let (bucket, page) = (visit.bucket("")?, visit.link("uploads", &["bucket"]));
    let target = |key: &str, id: &str| {
        object_path(&bucket, key).map(|path| format!("{path}?uploadId={}", super::selection::item(id)))
    };
    if visit.has("ask") {
        return Ok(reply::markup(ask_for_all(visit).await));
    } else if visit.has("upload") {
        visit.client.delete(target(visit.get("key"), visit.get("upload"))?).await?;
        return visit.done(&page, "The upload was aborted.");
    }
    let (listed, mut tally) = (list(visit).await?, Tally::of(visit)?);
    let uploads =
        listed.children("Upload").map(|upload| (decoded(field(upload, "Key")), field(upload, "UploadId")));
    for (key, id) in Vec::from_iter(uploads) {
        match visit.client.delete(target(&key, id)?).await {
            Ok(()) => tally.add(1),
            Err(problem) => tally.fail(&key, &problem.message),
        }
    }
    tally.reply(
        visit,
        ("Aborted", "upload"),
        continued(&visit.link("uploads-abort", &["bucket"]), &listed),
        &page,
    )
}
