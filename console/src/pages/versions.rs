//! The versions of one object: restoring, undeleting and deleting them.

use super::{
    delete::with_consequence,
    object::{KEPT, command},
    object_copy::{ObjectCopy, Outcome},
    selection::Tally,
};
use crate::{
    client::field,
    format::{iso_time, name, size, word},
    params::{decoded, link},
    problem::{Problem, Result},
    reply::{self, Reply},
    view::{
        self, badge,
        form::{self, Form},
    },
    visit::Visit,
};
use ashlar_s3api::xml::Element;
use http::StatusCode;
use maud::{Markup, html};

fn action(visit: &Visit, verb: &str, key: &str, entry: &Element) -> String {
    link(
        &visit.link(&format!("object-{verb}"), &["bucket"]),
        &[("key", key), ("version", field(entry, "VersionId"))],
    )
}

/// The button that removes a current delete marker.
pub(super) fn undeletion(visit: &Visit, key: &str, marker: &Element) -> Markup {
    form::asking(&action(visit, "undelete", key, marker), "Undelete", "undo")
}

fn own_entries<'a>(listed: &'a Element, key: &'a str) -> impl Iterator<Item = &'a Element> {
    listed.elements().iter().filter(move |entry| decoded(field(entry, "Key")) == key)
}

pub(super) async fn list(visit: &Visit) -> Result<Element> {
    let (key, after) = (visit.get("key"), visit.get("after"));
    let fields = [
        ("prefix", key),
        ("key-marker", if after.is_empty() { "" } else { key }),
        ("version-id-marker", after),
    ];
    visit.client.get(link(&visit.bucket("?versions&max-keys=50&encoding-type=url")?, &fields)).await
}

pub(super) fn table(visit: &Visit, listed: &Element) -> Markup {
    let (key, page) = (visit.get("key"), visit.link("object", &["bucket", "key"]));
    let rows = own_entries(listed, key).map(|entry| html! {
        @let (id, is_object, is_latest) = (field(entry, "VersionId"), entry.name() == "Version", field(entry, "IsLatest") == "true");
        td.wraps {
            @if is_object { a href=(link(&page, &[("version", id)])) { (iso_time(field(entry, "LastModified"))) } }
            @else { (iso_time(field(entry, "LastModified"))) " " (badge("deleted")) }
            @if is_latest { " " (badge("current")) }
        }
        td.number { (field(entry, "Size").parse().map(size).unwrap_or_default()) }
        td.extra { small { (id) } }
        td.buttons {
            @if is_latest && !is_object { (undeletion(visit, key, entry)) } @else {
                (view::more(html! {
                    @if is_object && !is_latest { (form::asking(&action(visit, "restore", key, entry), "Restore this version", "undo")) }
                    div.bad { (form::asking(&action(visit, "delete", key, entry), "Delete version", "delete")) }
                }))
            }
        }
    });
    html! {
        (view::table("Versions", &["Modified", "#Size", "~Version", ""], "There are no versions.", rows))
        @if decoded(field(listed, "NextKeyMarker")) == key { (view::next_page(&page, field(listed, "NextVersionIdMarker"))) }
    }
}

async fn ask(visit: &Visit, verb: &str) -> Result<Form> {
    let (key, version, action) =
        (visit.get("key"), visit.get("version"), visit.link(&format!("object-{verb}"), KEPT));
    let delete = command(visit, "delete-object", key, version);
    Ok(match verb {
        "undelete" => Form::new(action, "Undelete", delete)
            .showing(html! { p { "Undelete " strong { (name(key)) } "? The version before the delete becomes current." } }),
        "restore" => {
            let source = word(&format!("{}/{key}?versionId={version}", visit.get("bucket")));
            let form = Form::new(
                action,
                "Restore",
                format!("{} --copy-source={source}", command(visit, "copy-object", key, "")),
            )
            .about("A copy of this version becomes the current one.");
            match visit.client.parsed_setting(visit.bucket("?versioning")?).await {
                Ok(found) if field(&found, "Status") == "Enabled" => form.about("All other versions stay."),
                _ => form
                    .about("While versioning is suspended, that permanently replaces the version `null`.")
                    .permanent(true),
            }
        }
        _ => {
            let question = html! { p { "Delete " @if !version.is_empty() { "this version of " } strong { (name(key)) } "?" } };
            with_consequence(
                visit,
                Form::new(action, "Delete", delete).showing(question),
                !version.is_empty(),
            )
            .await?
        }
    })
}

async fn restore(visit: &Visit, page: &str) -> Result<Reply> {
    let (from, bucket, key) = (visit.object("")?, visit.get("bucket"), visit.get("key"));
    let (copy, mut tally) =
        (ObjectCopy { visit, from: &from, bucket, key, replaces: true }, Tally::of(visit)?);
    match if visit.has("large") { copy.in_parts().await? } else { copy.whole().await? } {
        Outcome::Copied(_) => return visit.done(page, "The version was restored."),
        Outcome::NeedsParts => {}
        Outcome::Partly(unfinished) => tally.unfinished = Some(unfinished),
    }
    let next = visit.link("object-restore?large=on", KEPT);
    tally.reply(visit, ("Restored", "version"), Some(next), page)
}

pub(super) async fn change(visit: &Visit, verb: &str) -> Result<Reply> {
    let (key, page) = (visit.get("key"), visit.link("object", &["bucket", "key"]));
    match verb {
        _ if visit.has("ask") => {
            Ok(reply::markup(ask(visit, verb).await?.dialog([form::hidden("total", "1")])))
        }
        "restore" => restore(visit, &page).await,
        "undelete" => {
            // The version `null` may have become an object since the page was loaded.
            let listed = list(visit).await?;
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
