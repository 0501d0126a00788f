//! Copies, renames and restores selected objects. The bytes stay in the cluster.

use super::{
    buckets::real_name,
    selection::{Entry, Selection, Tally},
};
use crate::{
    format::word,
    guard::text,
    params::link,
    problem::{Problem, Result},
    reply::{self, Reply},
    view::form::{self, Form, typed},
    visit::{Visit, bucket_path, object_path},
};
use futures_util::{FutureExt, StreamExt, stream};
use http::{Request, StatusCode};
use maud::{Markup, html};

const STEP: usize = 16;
const AT_ONCE: usize = 8;
/// A copy gets these from its request, not from its source.
const KEPT_HEADERS: [&str; 4] = [
    "x-amz-storage-class",
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-website-redirect-location",
];

/// Both are S3 paths. Returns the ETag of what was copied.
pub(super) async fn copy(visit: &Visit, from: &str, to: &str, replaces: bool) -> Result<String> {
    let head =
        visit.client.send(Request::head(from), String::new()).await.map_err(|problem| {
            match problem.status {
                StatusCode::BAD_REQUEST => {
                    Problem::invalid("It cannot be read without a customer's key. Use an S3 client.")
                }
                _ => problem,
            }
        })?;
    let etag = text(head.headers(), "etag");
    let mut request =
        Request::put(to).header("x-amz-copy-source", from).header("x-amz-copy-source-if-match", etag);
    for name in KEPT_HEADERS.into_iter().filter(|name| head.headers().contains_key(*name)) {
        request = request.header(name, text(head.headers(), name));
    }
    if !replaces {
        request = request.header("if-none-match", "*");
    }
    visit.client.result(request, String::new()).await.map(|_| etag.to_owned()).map_err(|problem| {
        match &*problem.code {
            "PreconditionFailed" if !replaces => Problem::new(
                problem.status,
                "The destination exists. Select Replace existing objects to replace it.",
            ),
            _ => problem,
        }
    })
}

/// The beginning of the selected keys that the destination replaces.
fn stem<'a>(visit: &'a Visit, selection: &'a Selection) -> &'a str {
    if let [one] = &selection.items[..] { one } else { visit.get("prefix") }
}

fn ask(visit: &Visit, selection: &Selection, verb: &str, action: String) -> Markup {
    let (button, about, command) = match (verb, visit.past()) {
        ("rename", _) => (
            "Rename",
            "Each object is copied and then deleted. Older versions, retention and legal holds stay with the old name.",
            "s3 mv",
        ),
        (_, Some(_)) => ("Restore", "The objects are copied from the past, as new ones.", "s3 cp"),
        _ => ("Copy", "The copies keep their metadata and tags.", "s3 cp"),
    };
    let (stem, is_one) = (stem(visit, selection), selection.items.len() == 1);
    let command = html! {
        "# Unlike this form, the command always replaces existing objects."
        @for item in &selection.items {
            "\n" (visit.aws(command)) " " (visit.uri(item)) " s3://" (typed("into")) "/" (form::when("to", typed("to")))
            @if !is_one { (word(item.strip_prefix(stem).unwrap_or(item))) }
            @if item.ends_with('/') { " --recursive" }
        }
    };
    let fields = [
        form::wide(match (is_one, stem.ends_with('/')) {
            (true, false) => form::required("New path", "to", stem),
            (true, true) => form::optional("New path", "to", stem, "the top of the bucket"),
            (false, _) => form::optional("To the folder", "to", stem, "the top of the bucket"),
        }),
        form::required("In the bucket", "into", &real_name(visit)),
        form::tick("Replace existing objects", "replace"),
        html! { div.wide data-when="replace" { p.notice.bad { "Replacing is permanent, unless the bucket keeps versions or history." } } },
    ];
    Form::new(action, button, command)
        .showing(html! { p { (button) " " (selection.described()) ". " (about) } })
        .dialog(fields.into_iter().chain(selection.fields()))
}

/// What takes the place of the stem.
fn destination(stem: &str, typed: &str) -> String {
    let is_folder = |text: &str| text.is_empty() || text.ends_with('/');
    match (is_folder(stem), is_folder(typed)) {
        (true, false) => format!("{typed}/"),
        (false, true) => format!("{typed}{}", stem.rsplit('/').next().unwrap_or_default()),
        _ => typed.to_owned(),
    }
}

pub(super) async fn selected(visit: &Visit, verb: &str) -> Result<Reply> {
    let (mut selection, action) =
        (Selection::of(visit)?, visit.link(&format!("objects-{verb}"), &["bucket", "prefix"]));
    if visit.has("ask") {
        return Ok(reply::markup(ask(visit, &selection, verb, action)));
    }
    let (entries, mut tally) = (selection.next(&visit.client, STEP).await?, Tally::of(visit)?);
    let (stem, into) = (stem(visit, &selection), bucket_path(visit.get("into"))?);
    let to = destination(stem, visit.get("to"));
    if to.starts_with('/') && !stem.starts_with('/') {
        return Err(Problem::invalid("Write the path without a slash at its beginning."));
    }
    // Such a copy would replace a source, or be met again by the walk.
    let is_selected = |key: &str| {
        into == selection.bucket_path
            && (selection.items.iter().any(|item| item == key)
                || selection.folders().any(|folder| key.starts_with(folder)))
    };
    if into == selection.bucket_path && to == stem || is_selected(&to) {
        return Err(Problem::invalid("Choose a destination that is neither the source nor inside it."));
    }
    let transfer = async |Entry { key, size }: &Entry| {
        let new = [&to, key.strip_prefix(stem).ok_or_else(|| Problem::invalid("It is not in this folder."))?]
            .concat();
        if is_selected(&new) {
            return Err(Problem::invalid("Its new name is part of the selection."));
        }
        let from = object_path(&selection.bucket_path, key)?;
        // A folder whose content moves to the top of the bucket has no successor.
        let etag = match new.is_empty() {
            true if *size == Some(0) => "*".to_owned(),
            true => {
                return Err(Problem::invalid("The folder's own object has content, and would get no name."));
            }
            false => copy(visit, &from, &object_path(&into, &new)?, visit.has("replace")).await?,
        };
        if verb == "rename" {
            // An object that was replaced meanwhile is not the one that was copied.
            let deleted =
                visit.client.send(Request::delete(&from).header("if-match", etag), String::new()).await;
            deleted.map_err(|problem| {
                Problem::new(problem.status, format!("It was copied, but not deleted: {}", problem.message))
            })?;
        }
        Ok(())
    };
    let transfers = Vec::from_iter(entries.iter().map(|entry| transfer(entry).boxed()));
    let results: Vec<Result<()>> = stream::iter(transfers).buffered(AT_ONCE).collect().await;
    for (entry, result) in entries.iter().zip(results) {
        match result {
            Ok(()) => tally.add(1),
            Err(problem) if problem.is_of_keys() || problem.code == "NoSuchBucket" => return Err(problem),
            Err(problem) if problem.status == StatusCode::NOT_FOUND => {
                tally.fail(&entry.key, "It does not exist.")
            }
            Err(problem) => tally.fail(&entry.key, &problem.message),
        }
    }
    let folder = if selection.items.len() == 1 {
        to.strip_suffix('/').unwrap_or(&to).trim_end_matches(|sign| sign != '/')
    } else {
        &to
    };
    let page = link("objects", &[("bucket", &visit.typed("into")), ("prefix", folder)]);
    tally.reply(
        visit,
        (if verb == "rename" { "Renamed" } else { "Copied" }, "object"),
        selection.continued(&action),
        &page,
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_folder_stays_a_folder_and_an_object_keeps_its_name_in_one() {
        let cases = [("a/", "b"), ("a/", ""), ("", "b"), ("a/k", "b/"), ("a/k", ""), ("a/k", "b")];
        assert_eq!(
            cases.map(|(stem, typed)| super::destination(stem, typed)),
            ["b/", "", "b/", "b/k", "k", "b"]
        );
    }
}
