//! Deletes selected objects, all versions of a bucket, or a bucket, and says beforehand whether that can be undone.

use super::selection::{self, Selection, Tally};
use crate::{
    client::field,
    format::span,
    params::{decoded, link},
    problem::{Problem, Result},
    reply::{self, Reply},
    view::form::{self, Form},
    visit::{Visit, object_path},
};
use ashlar_proto::admin as wire;
use futures_util::future::join;
use maud::html;

const AT_ONCE: usize = 1000;
const DOCUMENT_BYTES_MAX: usize = 1 << 20;
const PERMANENT: &str = "This is permanent. It cannot be undone.";
const MAYBE_PERMANENT: &str =
    "This is permanent, unless an administrator has turned on history for the bucket.";

/// Whether a bucket may have history although asking for it has failed.
fn hides_history(problem: &Problem) -> bool {
    problem.is_denied() || problem.status.is_server_error()
}

/// Adds to a form whether its delete is permanent. `by_version`: it deletes versions, so versioning keeps nothing.
pub(super) async fn with_consequence(visit: &Visit, form: Form, by_version: bool) -> Result<Form> {
    let history = visit.client.admin(wire::ShowHistoryRequest { bucket: visit.typed("bucket") });
    let (versioning, history) =
        join(visit.client.parsed_setting(visit.bucket("?versioning")?), history).await;
    let is_versioned =
        versioning.map(|found| field(&found, "Status") == "Enabled").ok().filter(|_| !by_version);
    let is_unknown = history.as_ref().is_err_and(hides_history);
    Ok(match history.map(|history| history.keep_ms) {
        _ if is_versioned == Some(true) => {
            form.about("The bucket keeps older versions, so you can undo this under Show deleted objects.")
        }
        Ok(keep_ms @ 1..) if by_version => form
            .about(format!("History keeps the data for {}, but restores versions only as new objects. The list of versions is gone for good.", span(keep_ms / 1000)))
            .permanent(true),
        Ok(keep_ms @ 1..) => form
            .about(format!("The bucket keeps history, so this can be undone for {}.", span(keep_ms / 1000))),
        _ if is_versioned.is_none() && !by_version => {
            form.about("This is permanent, unless the bucket keeps versions or history.").permanent(true)
        }
        _ if is_unknown => form.about(MAYBE_PERMANENT).permanent(true),
        _ => form.about(PERMANENT).permanent(true),
    })
}

/// Each has a key, and a version or none.
async fn delete_all(visit: &Visit, entries: Vec<(String, String)>, tally: &mut Tally) -> Result<()> {
    // XML has no way to write some characters.
    let is_odd = |sign: char| sign.is_control() || matches!(sign, '\u{fffe}' | '\u{ffff}');
    let (odd, plain): (Vec<_>, Vec<_>) = entries.into_iter().partition(|(key, _)| key.contains(is_odd));
    for (key, version) in odd {
        match visit
            .client
            .delete(link(&object_path(&visit.bucket("")?, &key)?, &[("versionId", &version)]))
            .await
        {
            Ok(()) => tally.add(1),
            Err(problem) => tally.fail(&key, &problem.message),
        }
    }
    let objects = plain.iter().map(|(key, version)| {
        html! { Object { Key { (key) } @if !version.is_empty() { VersionId { (version) } } } }.0
    });
    let objects = Vec::from_iter(objects);
    let longest = objects.iter().map(String::len).max().unwrap_or(1);
    for objects in objects.chunks(DOCUMENT_BYTES_MAX / longest) {
        let document = format!("<Delete><Quiet>true</Quiet>{}</Delete>", objects.concat());
        let result = visit.client.result(http::Request::post(visit.bucket("?delete")?), document).await?;
        tally.add(objects.len().saturating_sub(result.children("Error").count()));
        result.children("Error").for_each(|error| tally.fail(field(error, "Key"), field(error, "Message")));
    }
    Ok(())
}

pub(super) async fn selected(visit: &Visit) -> Result<Reply> {
    let (mut selection, action) =
        (Selection::of(visit)?, visit.link("objects-delete", &["bucket", "prefix"]));
    if visit.has("ask") {
        let commands =
            selection.commands(|item, flag| format!("{} {}{flag}", visit.aws("s3 rm"), visit.uri(item)));
        let form = Form::new(action, "Delete", commands)
            .showing(html! { p { "Delete " (selection.described()) "?" } (selection.names()) });
        let (form, total) = join(with_consequence(visit, form, false), selection::total(visit)).await;
        return Ok(reply::markup(form?.dialog(selection.fields().chain([total]))));
    }
    let (entries, mut tally) = (selection.next(&visit.client, AT_ONCE).await?, Tally::of(visit)?);
    delete_all(visit, entries.into_iter().map(|entry| (entry.key, String::new())).collect(), &mut tally)
        .await?;
    tally.reply(
        visit,
        ("Deleted", "object"),
        selection.continued(&action),
        &visit.link("objects", &["bucket", "prefix"]),
    )
}

pub(super) async fn empty_bucket(visit: &Visit) -> Result<Reply> {
    let (bucket, action) = (visit.typed("bucket"), visit.link("bucket-empty", &["bucket"]));
    if visit.has("ask") {
        let command = format!(
            "# Deletes up to 500 versions. Repeat it until the bucket is empty.\n{} --max-keys 500 --output json \
             --query '{{Objects: [Versions, DeleteMarkers][].{{Key: Key, VersionId: VersionId}}}}' | {} --delete file:///dev/stdin",
            visit.s3api("list-object-versions"),
            visit.s3api("delete-objects")
        );
        let stats = visit.client.admin(wire::BucketStatsRequest { bucket: bucket.clone() }).await;
        let total = stats.map_or(0, |stats| stats.objects + stats.noncurrent_versions + stats.delete_markers);
        let form = Form::new(action, "Empty bucket", command)
            .about(format!("Delete all objects of {bucket}, with all their versions?"));
        let field = form::wide(form::required("Type the name of the bucket", "name", ""));
        return Ok(reply::markup(
            with_consequence(visit, form, true)
                .await?
                .dialog([field, form::hidden("total", &total.to_string())]),
        ));
    } else if visit.typed("name") != bucket {
        return Err(Problem::invalid(format!("Type `{bucket}` to confirm.")));
    }
    let markers = [("key-marker", visit.get("key")), ("version-id-marker", visit.get("version"))];
    let listed = visit.client.get(link(&visit.bucket("?versions&encoding-type=url")?, &markers)).await?;
    let entries = listed.children("Version").chain(listed.children("DeleteMarker"));
    let entries = entries.map(|entry| (decoded(field(entry, "Key")), field(entry, "VersionId").to_owned()));
    let (entries, mut tally) = (Vec::from_iter(entries), Tally::of(visit)?);
    delete_all(visit, entries, &mut tally).await?;
    let (key, version) = (decoded(field(&listed, "NextKeyMarker")), field(&listed, "NextVersionIdMarker"));
    let next = (!key.is_empty()).then(|| link(&action, &[("key", &key), ("version", version)]));
    tally.reply(visit, ("Deleted", "version"), next, &visit.link("settings", &["bucket"]))
}

pub(super) async fn bucket(visit: &Visit) -> Result<Reply> {
    let bucket = visit.typed("bucket");
    if !visit.has("ask") {
        visit.client.delete(visit.bucket("")?).await?;
        return visit.done("buckets", format!("The bucket {bucket} was deleted."));
    }
    let form =
        Form::new(visit.link("bucket-delete", &["bucket"]), "Delete bucket", visit.s3api("delete-bucket"))
            .about(format!(
                "Delete the bucket {bucket} and its settings? It must be empty: use Empty bucket first."
            ));
    let form = match visit.client.admin(wire::ShowHistoryRequest { bucket }).await {
        Ok(history) if history.keep_ms > 0 => form.about(format!(
            "It keeps history, so it can be recovered under Deleted buckets for {}.",
            span(history.keep_ms / 1000)
        )),
        Ok(history) if !history.snapshots.is_empty() => {
            form.about("It can be recovered under Deleted buckets for as long as it has snapshots.")
        }
        Err(problem) if hides_history(&problem) => form.about(MAYBE_PERMANENT).permanent(true),
        _ => form.about(PERMANENT).permanent(true),
    };
    Ok(reply::markup(form.dialog([])))
}
