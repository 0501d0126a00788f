//! One page of a folder, in the present or at a moment. Its cost does not depend on the size of the bucket.

use super::{
    buckets::{framed, real_name},
    history, selection, versions,
};
use crate::{
    client::field,
    format::{iso_time, name, size, word},
    params::{decoded, link},
    problem::{Problem, Result},
    reply::Reply,
    view::{
        self, badge,
        form::{self, Form},
        icon,
    },
    visit::{Visit, object_path},
};
use ashlar_s3api::xml::Element;
use http::{Request, StatusCode};
use maud::{Markup, html};
use std::time::Duration;

const PAGE: usize = 100;
/// A page with fewer rows is filled from further listings for so long.
const FILL_TIME_MAX: Duration = Duration::from_millis(200);

/// Links to the bucket and to each folder of `path`, and then the rest of it.
pub(super) fn crumbs(visit: &Visit, path: &str) -> Markup {
    let top = visit.link("objects", &["bucket", "deleted"]);
    let folders = path
        .split('/')
        .zip(path.match_indices('/'))
        .map(|(folder, (end, _))| (folder, path.split_at(end + 1).0));
    html! {
        nav.crumbs aria-label="Folders" {
            a href=(top) { (real_name(visit)) }
            @for (folder, prefix) in folders { " / " a href=(link(&top, &[("prefix", prefix)])) { (name(folder)) } }
            " / " strong { (name(path.rsplit('/').next().unwrap_or_default())) }
        }
    }
}

/// The words, icons and changes of the buttons for selected entries.
fn actions(visit: &Visit) -> &'static [(&'static str, &'static str, &'static str)] {
    match visit.past() {
        Some(_) => &[("Download as ZIP", "download", "objects-zip"), ("Restore", "undo", "objects-copy")],
        None => &[
            ("Download as ZIP", "download", "objects-zip"),
            ("Copy to", "copy", "objects-copy"),
            ("Rename or move", "edit", "objects-rename"),
            ("Delete", "delete", "objects-delete"),
        ],
    }
}

fn row(visit: &Visit, entry: &Element) -> Markup {
    let (is_folder, is_deleted) = (entry.name() == "CommonPrefixes", entry.name() == "DeleteMarker");
    let (page, parameter, element) =
        if is_folder { ("objects", "prefix", "Prefix") } else { ("object", "key", "Key") };
    let key = decoded(field(entry, element));
    let shown = key.strip_prefix(visit.get("prefix")).filter(|rest| !rest.is_empty()).unwrap_or(&key);
    html! {
        td.select {
            @if !is_deleted { input type="checkbox" name="item" value=(selection::item(&key)) aria-label={ "Select " (shown) }; }
        }
        td.long {
            a.entry.(parameter) href=(link(&visit.link(page, &["bucket", "deleted"]), &[(parameter, &key)])) {
                (icon(if is_folder { "folder" } else { "file" })) (name(shown))
            }
            @if is_deleted { " " (badge("deleted")) }
        }
        td.number data-value=(field(entry, "Size")) { (field(entry, "Size").parse().map(size).unwrap_or_default()) }
        td.extra { (iso_time(field(entry, "LastModified"))) }
        td.buttons {
            @if is_deleted { (versions::undeletion(visit, &key, entry)) }
            @else if !is_folder {
                a.button.quiet href=(visit.download(&key, "")) title="Download" { (icon("download")) span.unseen { "Download" } }
            }
        }
    }
}

fn upload(visit: &Visit) -> Markup {
    let items = html! {
        div.stack id="drop" {
            label.button { (icon("file")) "Upload files" input.unseen type="file" multiple; }
            label.button { (icon("folder")) "Upload a folder" input.unseen type="file" webkitdirectory; }
            (form::tick("Replace existing objects", "replace"))
            (form::command(format!("# The command always replaces.\n{} {}", visit.aws("s3 cp FILE"), visit.uri(visit.get("prefix")))))
        }
    };
    html! { span.main-menu { (view::menu(html! { (icon("upload")) "Upload" }, items)) } }
}

fn progress() -> Markup {
    html! {
        section.card id="uploading" aria-label="Upload" hidden {
            progress aria-label="Upload progress" {}
            (view::toolbar(html! { span role="status" {} " " small id="speed" {} }, html! { button id="cancel" { "Cancel" } button id="dismiss" hidden { "Close" } }))
            div.stack id="failures" role="alert" {}
        }
        script type="module" src="upload.js" {}
    }
}

fn tools(visit: &Visit) -> Markup {
    let command =
        html! { (visit.s3api("put-object")) " --key=" (word(visit.get("prefix"))) (form::typed("name")) "/" };
    let folder = Form::new(visit.link("folder-create", &["bucket", "prefix"]), "Create folder", command)
        .opener("New folder", "folder")
        .fields([form::required("Folder name", "name", "")]);
    let (toggle, words) = match visit.has("deleted") {
        true => ("objects", "Hide deleted objects"),
        false => ("objects?deleted=on", "Show deleted objects"),
    };
    let more = html! {
        a href=(visit.link(toggle, &["bucket", "prefix", "find"])) { (icon("undo")) (words) }
        @if !visit.session.hidden.contains(&"deleted") {
            a href=(visit.link("deleted", &["bucket", "prefix"])) { (icon("delete")) "Recently deleted" }
        }
        (history::time_travel(visit))
        a href=(visit.link("uploads", &["bucket"])) { (icon("upload")) "Unfinished uploads" }
    };
    html! { (folder) (upload(visit)) (view::more(more)) }
}

/// The entries to show, and where the next page begins. With deleted objects, a page of S3 can hold many versions of one key.
async fn entries(visit: &Visit) -> Result<(Vec<Element>, String)> {
    let with_deleted = visit.has("deleted");
    let (kind, marker) =
        if with_deleted { ("versions", "key-marker") } else { ("list-type=2", "continuation-token") };
    let target = visit.bucket(&format!("?{kind}&delimiter=%2F&encoding-type=url"))?;
    let (prefix, end) =
        ([visit.get("prefix"), visit.get("find")].concat(), visit.client.clock.monotonic() + FILL_TIME_MAX);
    let (mut entries, mut after, mut at_once) = (Vec::<Element>::new(), visit.get("after").to_owned(), PAGE);
    loop {
        let count = at_once.min(PAGE - entries.len()).to_string();
        let listed = visit
            .client
            .get(link(&target, &[("prefix", &prefix), (marker, &after), ("max-keys", &count)]))
            .await?;
        let is_shown = |entry: &&Element| match entry.name() {
            "CommonPrefixes" => true,
            // A folder's own object is no entry, unless it can be undeleted.
            "Contents" | "Version" if decoded(field(entry, "Key")).ends_with('/') => false,
            name => name == "Contents" || field(entry, "IsLatest") == "true",
        };
        let before = entries.len();
        entries.extend(listed.elements().iter().filter(is_shown).cloned());
        // A key marker alone skips the key's other versions, so short pages waste less among busy keys.
        at_once = if with_deleted { (4 * (entries.len() - before)).clamp(4, PAGE) } else { PAGE };
        after = match with_deleted {
            true => decoded(field(&listed, "NextKeyMarker")),
            false => field(&listed, "NextContinuationToken").to_owned(),
        };
        if after.is_empty() || entries.len() >= PAGE || visit.client.clock.monotonic() > end {
            entries.sort_by_key(|entry| entry.name() != "CommonPrefixes");
            return Ok((entries, after));
        }
    }
}

pub(super) async fn page(visit: &Visit) -> Result<Reply> {
    let (past, folder) = (history::banner(visit), visit.link("objects", &["bucket", "prefix", "deleted"]));
    let (entries, next) = match entries(visit).await {
        Err(problem) if problem.code == "AccessDenied" => {
            let text = "You may not list these objects. That needs a policy of yours or of the bucket, also for an administrator.";
            return framed(visit, "Objects", &html! { (past) (view::empty(text)) })
                .map(|page| crate::reply::with_status(page, StatusCode::FORBIDDEN));
        }
        Err(problem) if problem.code == "InvalidMoment" => {
            return framed(visit, "Objects", &html! { (problem) (past) });
        }
        found => found?,
    };
    let empty = match (next.is_empty(), visit.has("find"), visit.past()) {
        (false, ..) => "There are none so far. The listing continues on the next page.",
        (_, true, _) => "No name in this folder begins with that. Clear the search to see all.",
        (.., Some(_)) => "There were no objects here at that moment.",
        _ => "There are no objects here. Drop files or folders on this page, or choose Upload.",
    };
    let is_present = visit.past().is_none();
    let buttons = html! { (form::search(&folder, "Name begins with", visit.get("find"))) @if is_present { (tools(visit)) } };
    let rows = entries.iter().map(|entry| row(visit, entry));
    let content = html! {
        (past)
        (view::toolbar(crumbs(visit, visit.get("prefix")), buttons))
        @if visit.has("deleted") { p.notice { "Deleted objects are shown. " a href=(visit.link("objects", &["bucket", "prefix"])) { "Hide them" } } }
        @if is_present { (progress()) }
        div.stack id="listing" {
            form.actions.selection method="post" {
                strong.start role="status" {}
                (form::hidden("ask", "on"))
                @for (words, name, action) in actions(visit) {
                    button formaction=(visit.link(action, &["bucket", "prefix"])) { (icon(name)) (words) }
                }
            }
            (view::table("Objects", &["*", "^Name", "^#Size", "^~Modified", ""], empty, rows))
            (view::next_page(&visit.link(&folder, &["find"]), &next))
        }
    };
    framed(visit, "Objects", &content)
}

/// A folder is an empty object whose key ends with a slash.
pub(super) async fn create_folder(visit: &Visit) -> Result<Reply> {
    let name = visit.typed("name");
    let key = match name.trim_matches('/') {
        "" => return Err(Problem::invalid("Give the folder a name.")),
        name => format!("{}{name}/", visit.get("prefix")),
    };
    let request = Request::put(object_path(&visit.bucket("")?, &key)?).header("if-none-match", "*");
    match visit.client.send(request, String::new()).await {
        Err(problem) if problem.status == StatusCode::PRECONDITION_FAILED => {
            Err(Problem::invalid("This folder already exists."))
        }
        result => result.and_then(|_| {
            visit.done(
                &link(&visit.link("objects", &["bucket"]), &[("prefix", &key)]),
                "The folder was created.",
            )
        }),
    }
}
