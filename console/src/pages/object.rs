//! One object: its details, preview, link and tags.

use super::{
    buckets::framed,
    history,
    listing::crumbs,
    protection, selection,
    transfer::{self, Media},
    versions,
};
use crate::{
    client::field,
    format::{http_time, name, size, span, word},
    guard::text,
    params::link,
    problem::{Problem, Result},
    reply::{self, Reply},
    view::{
        self, card, card_with,
        form::{self, Form},
        icon,
    },
    visit::Visit,
};
use ashlar_s3api::xml::Element;
use futures_util::future::join4;
use http::{HeaderMap, Request, StatusCode};
use maud::{Markup, html};
use std::time::Duration;

pub(super) const KEPT: &[&str] = &["bucket", "key", "version"];
/// Drawing checks every shard, so a larger object needs a click.
const DRAWN_BYTES_MAX: u64 = 256 << 20;
const LINK_LIFE_MAX: Duration = Duration::from_hours(7 * 24);
const FACTS: [(&str, &str); 6] = [
    ("Type", "content-type"),
    ("ETag", "etag"),
    ("Version", "x-amz-version-id"),
    ("Storage class", "x-amz-storage-class"),
    ("Encryption", "x-amz-server-side-encryption"),
    ("Replication", "x-amz-replication-status"),
];

pub(super) fn command(visit: &Visit, operation: &str, key: &str, version: &str) -> String {
    let version = if version.is_empty() { String::new() } else { format!(" --version-id={}", word(version)) };
    format!("{} --key={}{version}", visit.s3api(operation), word(key))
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
    let is_present = visit.past().is_none();
    let remove = |tag| {
        Form::new(link(&visit.link("object-untag", KEPT), &[("tag", tag)]), "Remove", &command)
            .about("Remove this tag?")
    };
    let rows = tags.iter().map(|[tag, value]| html! {
        td.wraps { (name(tag)) } td.wraps { (name(value)) } td.buttons { @if is_present { (remove(tag)) } }
    });
    let add = Form::new(visit.link("object-tag", KEPT), "Set tag", &command)
        .fields([form::required("Tag name", "tag", ""), form::optional("Tag value", "value", "", "")]);
    let table = view::table(
        "Tags",
        &["Name", "Value", ""],
        "There are no tags. Policies and lifecycle rules can select by them.",
        rows,
    );
    card_with("Tags", html! { @if is_present { (add) } }, table)
}

fn preview(visit: &Visit, headers: &HeaderMap, len: u64) -> Markup {
    let source = visit.download(visit.get("key"), visit.get("version"));
    match transfer::media(headers).map(|(media, _)| media) {
        _ if len == 0 => view::empty("The object is empty."),
        Some(Media::Image) if len <= transfer::IMAGE_BYTES_MAX => {
            html! { img.preview src=(source) alt="The object"; }
        }
        Some(Media::Video) => {
            html! { video.preview src=(source) controls preload="metadata" aria-label="The object" {} }
        }
        Some(Media::Audio) => {
            html! { audio src=(source) controls preload="metadata" aria-label="The object" {} }
        }
        _ if text(headers, "content-type").starts_with("application/pdf") => view::empty(
            "Browsers show no PDF file in the sandbox that protects the console. Download it to read it.",
        ),
        _ => view::later(&visit.link("preview", KEPT)),
    }
}

fn buttons(visit: &Visit) -> Markup {
    let (key, version) = (visit.get("key"), visit.get("version"));
    // The command has no option for a version.
    let presign = html! { @if version.is_empty() { (visit.aws("s3 presign")) " " (visit.uri(key)) " --expires-in SECONDS" } };
    let share = Form::new(visit.link("object-share", KEPT), "Create link", presign)
        .title("Share a link")
        .opener("Share", "link")
        .harmless()
        .fields([form::required("Valid for", "time", "1h")]);
    let of_selection = |action, words, name| {
        let fields = [("prefix", key.trim_end_matches(|sign| sign != '/')), ("item", &*selection::item(key))];
        form::asking(&link(&visit.link(action, &["bucket"]), &fields), words, name)
    };
    // A selection would take such a key for a folder.
    let is_selectable = version.is_empty() && !key.ends_with('/');
    html! {
        a.button.primary href=(visit.download(key, version)) { (icon("download")) "Download" }
        (share)
        @if visit.past().is_some() {
            @if is_selectable { (of_selection("objects-copy", "Restore", "undo")) }
        } @else {
            (view::more(html! {
                @if is_selectable { (of_selection("objects-copy", "Copy to", "copy")) (of_selection("objects-rename", "Rename or move", "edit")) }
                (form::asking(&visit.link("object-delete", KEPT), if version.is_empty() { "Delete" } else { "Delete version" }, "delete"))
            }))
        }
    }
}

fn details(visit: &Visit, headers: &HeaderMap, tags: Markup, can_lock: bool, versions: &Markup) -> Markup {
    let len = text(headers, "content-length").parse().unwrap_or(0);
    let (shards, shown_len) = (visit.link("shards", KEPT), size(len));
    let modified = http_time(text(headers, "last-modified"));
    let metadata = headers
        .keys()
        .filter_map(|header| Some((header.as_str().strip_prefix("x-amz-meta-")?, header.as_str())));
    let known = FACTS.into_iter().chain(metadata).map(|(title, header)| (title, text(headers, header)));
    let drawing = if len <= DRAWN_BYTES_MAX {
        view::later(&shards)
    } else {
        html! { a href=(shards) { "Check all shards" } }
    };
    html! {
        div.columns {
            (card("Details", view::facts([("Size", shown_len.as_str()), ("Modified", modified.as_str())].into_iter().chain(known))))
            (card("Preview", preview(visit, headers, len)))
            (tags)
            @if can_lock { (protection::card(visit, headers)) }
        }
        (versions)
        @if !visit.session.hidden.contains(&"shards") && visit.past().is_none() { (card("Shards", drawing)) }
    }
}

pub(super) async fn page(visit: &Visit) -> Result<Reply> {
    let head = visit.client.send(Request::head(visit.object("")?), String::new());
    let lock = visit.client.parsed_setting(visit.bucket("?object-lock")?);
    let (head, listed, tagged, lock) = join4(head, versions::list(visit), read_tags(visit), lock).await;
    let versions = html! {
        @if visit.past().is_none() { (card("Versions", view::or_problem(listed.map(|found| versions::table(visit, &found))))) }
    };
    let (buttons, details) = match head {
        Ok(head) => {
            let tags = tagged.map_or_else(|problem| card("Tags", problem), |found| tags(visit, &found));
            let is_locked =
                head.headers().keys().any(|header| header.as_str().starts_with("x-amz-object-lock"));
            let can_lock = is_locked || lock.is_ok_and(|lock| lock.child("ObjectLockEnabled").is_some());
            (buttons(visit), details(visit, head.headers(), tags, can_lock, &versions))
        }
        Err(problem) if problem.status == StatusCode::NOT_FOUND => (
            html! {},
            html! { (view::notice("plain", "This object is deleted or does not exist.")) (versions) },
        ),
        Err(problem) => (html! {}, html! { (problem) (versions) }),
    };
    let content = html! {
        (history::banner(visit))
        (view::toolbar(crumbs(visit, visit.get("key")), buttons))
        (details)
    };
    framed(visit, "Objects", &content)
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
        (view::copyable(html! { code.copy { (request.uri().to_string()) } }))
    }))
}

pub(super) async fn change(visit: &Visit, verb: &str) -> Result<Reply> {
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
        _ => Err(Problem::no_such("change")),
    }
}
