//! One object: its preview, link, tags, versions and shards.

use super::{
    buckets::{framed, s3api},
    listing::crumbs,
    transfer,
};
use crate::{
    client::field,
    format::{counted, iso_time, name, size, span, word},
    guard::text,
    params::{decoded, link},
    problem::{Problem, Result},
    reply::{self, Reply},
    view::{
        self, badge, card,
        form::{self, Form},
        or_problem,
    },
    visit::Visit,
};
use ashlar_proto::admin as wire;
use ashlar_s3api::xml::Element;
use futures_util::future::join3;
use http::{HeaderMap, Request, StatusCode};
use maud::{Markup, Render, html};
use std::time::Duration;

const KEPT: &[&str] = &["bucket", "key", "version"];
/// Drawing checks every shard, so a larger object needs a click.
const DRAWN_BYTES_MAX: u64 = 256 << 20;
const DRAWN_CHUNKS_MAX: usize = 8;
const LINK_LIFE_MAX: Duration = Duration::from_hours(7 * 24);
const FACTS: [(&str, &str); 9] = [
    ("Type", "content-type"),
    ("Modified", "last-modified"),
    ("ETag", "etag"),
    ("Version", "x-amz-version-id"),
    ("Storage class", "x-amz-storage-class"),
    ("Encryption", "x-amz-server-side-encryption"),
    ("Locked until", "x-amz-object-lock-retain-until-date"),
    ("Legal hold", "x-amz-object-lock-legal-hold"),
    ("Replication", "x-amz-replication-status"),
];

fn command(visit: &Visit, operation: &str, key: &str, version: &str) -> String {
    let version = if version.is_empty() { String::new() } else { format!(" --version-id={}", word(version)) };
    format!("{} --key={}{version}", s3api(visit, operation), word(key))
}

/// The button that deletes an entry of a listing of versions.
pub(super) fn deletion(visit: &Visit, key: &str, entry: &Element) -> Markup {
    let version = field(entry, "VersionId");
    let (action, button, question) = match (entry.name(), field(entry, "IsLatest")) {
        ("DeleteMarker", "true") => (
            "object-undelete",
            "Undelete",
            "Remove the delete marker? The version before it becomes current.",
        ),
        _ => (
            "object-delete",
            "Delete version",
            "Delete this version? That is permanent unless the bucket keeps history.",
        ),
    };
    Form::new(
        link(&visit.link(action, &["bucket"]), &[("key", key), ("version", version)]),
        button,
        command(visit, "delete-object", key, version),
    )
    .small(question)
}

fn own_entries<'a>(listed: &'a Element, key: &'a str) -> impl Iterator<Item = &'a Element> {
    listed.elements().iter().filter(move |entry| decoded(field(entry, "Key")) == key)
}

async fn list_versions(visit: &Visit) -> Result<Element> {
    let (key, after) = (visit.get("key"), visit.get("after"));
    let fields = [
        ("prefix", key),
        ("key-marker", if after.is_empty() { "" } else { key }),
        ("version-id-marker", after),
    ];
    visit.client.get(link(&visit.bucket("?versions&max-keys=50&encoding-type=url")?, &fields)).await
}

fn versions(visit: &Visit, listed: &Element) -> Markup {
    let (key, page) = (visit.get("key"), visit.link("object", &["bucket", "key"]));
    let rows = own_entries(listed, key).map(|entry| html! {
        @let id = field(entry, "VersionId");
        td {
            @if entry.name() == "Version" { a href=(link(&page, &[("version", id)])) { (id) } } @else { "Delete marker" }
            @if field(entry, "IsLatest") == "true" { " " (badge("current")) }
        }
        td.number { (field(entry, "Size").parse().map(size).unwrap_or_default()) }
        td { (iso_time(field(entry, "LastModified"))) }
        td { (deletion(visit, key, entry)) }
    });
    html! {
        (view::table("Versions", &["Version", "#Size", "Modified", ""], "There are no versions.", rows))
        @if decoded(field(listed, "NextKeyMarker")) == key { (view::next_page(&page, field(listed, "NextVersionIdMarker"))) }
    }
}

async fn read_tags(visit: &Visit) -> Result<Vec<[String; 2]>> {
    let found = visit.client.get(visit.object("?tagging")?).await?;
    Ok(found
        .children("TagSet")
        .flat_map(Element::elements)
        .map(|tag| ["Key", "Value"].map(|name| field(tag, name).to_owned()))
        .collect())
}

fn tags(visit: &Visit, tags: &[[String; 2]]) -> Markup {
    let command = command(visit, "put-object-tagging", visit.get("key"), visit.get("version"))
        + " --tagging file://tags.json";
    let remove = |tag| {
        Form::new(link(&visit.link("object-untag", KEPT), &[("tag", tag)]), "Remove", &command)
            .small("Remove this tag?")
    };
    let rows = tags
        .iter()
        .map(|[tag, value]| html! { td { (name(tag)) } td { (name(value)) } td { (remove(tag)) } });
    let add = Form::new(visit.link("object-tag", KEPT), "Set tag", &command)
        .fields([form::required("Tag name", "tag", ""), form::optional("Tag value", "value", "", "")]);
    html! { (view::table("Tags", &["Name", "Value", ""], "There are no tags.", rows)) (add) }
}

fn details(visit: &Visit, headers: &HeaderMap, tags: Markup) -> Markup {
    let (key, len) = (visit.get("key"), text(headers, "content-length").parse().unwrap_or(0));
    let (download, shards, shown_len) =
        (visit.download(visit.get("key"), visit.get("version")), visit.link("shards", KEPT), size(len));
    let metadata = headers
        .keys()
        .filter_map(|header| Some((header.as_str().strip_prefix("x-amz-meta-")?, header.as_str())));
    let known = FACTS.into_iter().chain(metadata).map(|(title, header)| (title, text(headers, header)));
    let delete =
        Form::new(visit.link("object-delete", KEPT), "Delete", command(visit, "delete-object", key, ""));
    let facts = html! {
        (view::facts([("Size", shown_len.as_str())].into_iter().chain(known)))
        div.actions {
            a.button.primary href=(download) { "Download" }
            @if !visit.has("version") { (delete.small("Delete this object? You can undo that if versioning or history is on.")) }
        }
    };
    let preview = match transfer::image_type(headers) {
        _ if len == 0 => html! { p.empty { "The object is empty." } },
        Some(_) if len <= transfer::IMAGE_BYTES_MAX => html! { img.preview src=(download) alt="The object"; },
        _ => view::later(&visit.link("preview", KEPT)),
    };
    let presign = format!(
        "aws s3 presign {} --expires-in SECONDS",
        word(&format!("s3://{}/{key}", visit.get("bucket")))
    );
    let share = Form::new(visit.link("object-share", KEPT), "Create link", presign).fields([form::required(
        "Valid for",
        "time",
        "1h",
    )]);
    let drawing = if len <= DRAWN_BYTES_MAX {
        view::later(&shards)
    } else {
        html! { a href=(shards) { "Check all shards" } }
    };
    html! {
        div.columns { (card("Details", facts)) (card("Preview", preview)) (card("Share", share)) (card("Tags", tags)) }
        @if !visit.session.hidden.contains(&"shards") { (card("Shards", drawing)) }
    }
}

pub(super) async fn page(visit: &Visit) -> Result<Reply> {
    let head = visit.client.send(Request::head(visit.object("")?), String::new());
    let (head, listed, tagged) = join3(head, list_versions(visit), read_tags(visit)).await;
    let details = match head {
        Ok(head) => details(visit, head.headers(), or_problem(tagged.map(|found| tags(visit, &found)))),
        Err(problem) if problem.status == StatusCode::NOT_FOUND => {
            view::notice("plain", "This object is deleted or does not exist.")
        }
        Err(problem) => problem.render(),
    };
    let versions = card("Versions", or_problem(listed.map(|found| versions(visit, &found))));
    framed(visit, "Objects", &html! { (crumbs(visit, visit.get("key"))) (details) (versions) })
}

pub(super) async fn shards(visit: &Visit) -> Result<Reply> {
    let [bucket, key, version] = ["bucket", "key", "version"].map(|name| visit.get(name).to_owned());
    let found = visit.client.admin(wire::ExplainRequest { bucket, key, version }).await?;
    let mut chunks: Vec<_> = found.chunks.iter().enumerate().collect();
    chunks.sort_by_key(|(_, chunk)| chunk.margin);
    let content = html! {
        @if chunks.is_empty() { p { "This object is small, so it is stored in the replicas of metadata group " (found.group) "." } }
        @else if found.margin < 0 { p.notice.bad { "Too few shards are available to read this object." } }
        @else if found.margin == 0 { p.notice.warn { "The loss of one more " (found.domain) " can make it unreadable." } }
        @else { p { "This object survives the loss of " (counted(found.margin, &found.domain)) "." } }
        @for (index, chunk) in chunks.iter().take(DRAWN_CHUNKS_MAX) {
            small { "Chunk " (index + 1) " of " (chunks.len()) ": " (size(chunk.len)) ", " (chunk.k) "+" (chunk.m) }
            div.tiles {
                @for slot in &chunk.slots {
                    a.tile.(view::tone(&slot.state)) href={ "drive?drive=" (slot.drive) } {
                        span { strong { @if slot.slot < chunk.k { "Data" } @else { "Parity" } } " " (slot.state) }
                        small { "Node " (slot.node) ", drive " (slot.drive) }
                    }
                }
            }
        }
        @if chunks.len() > DRAWN_CHUNKS_MAX { p { "These are the weakest chunks. " code { "ashlar explain" } " lists all." } }
    };
    if visit.is_scripted {
        Ok(reply::markup(content))
    } else {
        framed(visit, "Objects", &html! { (crumbs(visit, visit.get("key"))) (content) })
    }
}

fn share(visit: &Visit) -> Result<Reply> {
    let life = Duration::from_millis(visit.duration("time")?);
    if life.as_secs() == 0 || life > LINK_LIFE_MAX {
        return Err(Problem::invalid("A link can be valid for 1 second to 7 days."));
    }
    let mut request = Request::get(format!("{}{}", visit.s3_url.trim_end_matches('/'), visit.object("")?))
        .body(())
        .map_err(Problem::invalid)?;
    visit
        .session
        .signer
        .presign(&mut request, visit.client.clock.wall(), life)
        .map_err(|error| Problem::invalid(error.message))?;
    Ok(reply::markup(html! {
        p {
            "Anybody with this link can download the object for " (span(life.as_secs()))
            @if visit.session.is_temporary { ", or until the keys of your login expire" } "."
        }
        code.copy { (request.uri().to_string()) }
    }))
}

pub(super) async fn change(visit: &Visit, verb: &str) -> Result<Reply> {
    let (key, page) = (visit.get("key"), visit.link("object", &["bucket", "key"]));
    match verb {
        "share" => share(visit),
        "tag" | "untag" => {
            let mut tags = read_tags(visit).await?;
            tags.retain(|[tag, _]| tag != visit.get("tag"));
            tags.extend((verb == "tag").then(|| ["tag", "value"].map(|name| visit.get(name).to_owned())));
            let document = html! { Tagging { TagSet { @for [tag, value] in tags { Tag { Key { (tag) } Value { (value) } } } } } };
            visit.client.put(visit.object("?tagging")?, document.0).await?;
            visit.done(&visit.link("object", KEPT), "The tags were saved.")
        }
        "undelete" => {
            // The version `null` may have become an object since the page was loaded.
            let listed = list_versions(visit).await?;
            if !own_entries(&listed, key).next().is_some_and(|entry| {
                entry.name() == "DeleteMarker" && field(entry, "VersionId") == visit.get("version")
            }) {
                return Err(Problem::new(
                    StatusCode::CONFLICT,
                    "The object has changed since this page was loaded. Reload it.",
                ));
            }
            visit.client.delete(visit.object("")?).await?;
            visit.done(&page, "The delete marker was removed.")
        }
        "delete" => {
            visit.client.delete(visit.object("")?).await?;
            let folder = link(
                &visit.link("objects", &["bucket"]),
                &[("prefix", key.trim_end_matches(|sign| sign != '/'))],
            );
            if visit.has("version") {
                visit.done(&page, "The version was deleted.")
            } else {
                visit.done(&folder, "The object was deleted.")
            }
        }
        _ => Err(Problem::no_such("change")),
    }
}
