//! Copies, renames and restores selected objects. The bytes stay in the cluster.

use super::{
    buckets::real_name,
    object_copy::{ObjectCopy, Outcome},
    selection::{self, Entry, Selection, Tally},
};
use crate::{
    format::word,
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

/// The beginning of the selected keys that the destination replaces.
fn stem<'a>(visit: &'a Visit, selection: &'a Selection) -> &'a str {
    if let [one] = &selection.items[..] { one } else { visit.get("prefix") }
}

async fn ask(visit: &Visit, selection: &Selection, verb: &str, action: String) -> Markup {
    let total = selection::total(visit).await;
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
        total,
        form::tick("Replace existing objects", "replace"),
        html! { div.wide data-when="replace" data-permanent { p.notice.bad { "Replacing is permanent, unless the bucket keeps versions or history." } } },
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

/// An object that was replaced meanwhile is not the one that was copied, and stays.
async fn delete_source(visit: &Visit, path: &str, etag: &str) -> Result<()> {
    let deleted = visit.client.send(Request::delete(path).header("if-match", etag), String::new()).await;
    deleted.map(drop).map_err(|problem| {
        Problem::new(problem.status, format!("It was copied, but not deleted: {}", problem.message))
    })
}

fn tally<'a>(visit: &Visit, results: impl Iterator<Item = (&'a Entry, Result<Outcome>)>) -> Result<Tally> {
    let mut tally = Tally::of(visit)?;
    for (Entry { key, .. }, result) in results {
        match result {
            Ok(Outcome::Copied(_)) => tally.add(1),
            Ok(Outcome::NeedsParts) => tally.carry("large", key),
            Ok(Outcome::Partly(unfinished)) => {
                tally.carry("large", key);
                tally.unfinished = Some(unfinished);
            }
            Err(problem) if problem.is_of_keys() || problem.code == "NoSuchBucket" => return Err(problem),
            Err(problem) if problem.status == StatusCode::NOT_FOUND => tally.fail(key, "It does not exist."),
            Err(problem) => tally.fail(key, &problem.message),
        }
    }
    Ok(tally)
}

pub(super) async fn selected(visit: &Visit, verb: &str) -> Result<Reply> {
    let (mut selection, action) =
        (Selection::of(visit)?, visit.link(&format!("objects-{verb}"), &["bucket", "prefix"]));
    if visit.has("ask") {
        return Ok(reply::markup(ask(visit, &selection, verb, action).await));
    }
    // Large objects that an earlier step has met are copied one by one, before the walk continues.
    let entries = match visit.get("large") {
        "" => selection.next(&visit.client, STEP).await?,
        key => vec![Entry { key: key.to_owned(), size: None }],
    };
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
        let (from, replaces) = (object_path(&selection.bucket_path, key)?, visit.has("replace"));
        let copy = ObjectCopy { visit, from: &from, bucket: visit.get("into"), key: &new, replaces };
        // A folder whose content moves to the top of the bucket has no successor.
        let outcome = match new.is_empty() {
            true if *size == Some(0) => Outcome::Copied("*".to_owned()),
            true => {
                return Err(Problem::invalid("The folder's own object has content, and would get no name."));
            }
            false if visit.has("large") => copy.in_parts().await?,
            false => copy.whole().await?,
        };
        if let ("rename", Outcome::Copied(etag)) = (verb, &outcome) {
            delete_source(visit, &from, etag).await?;
        }
        Ok(outcome)
    };
    let transfers = Vec::from_iter(entries.iter().map(|entry| transfer(entry).boxed()));
    let results: Vec<Result<Outcome>> = stream::iter(transfers).buffered(AT_ONCE).collect().await;
    let mut tally = tally(visit, entries.iter().zip(results))?;
    visit.params.all("large").skip(1).for_each(|key| tally.carry("large", key));
    let next =
        if tally.is_carrying() { Some(selection.position(&action)) } else { selection.continued(&action) };
    let folder = if selection.items.len() == 1 {
        to.strip_suffix('/').unwrap_or(&to).trim_end_matches(|sign| sign != '/')
    } else {
        &to
    };
    let page = link("objects", &[("bucket", &visit.typed("into")), ("prefix", folder)]);
    tally.reply(visit, (if verb == "rename" { "Renamed" } else { "Copied" }, "object"), next, &page)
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
