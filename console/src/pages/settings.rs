//! The settings of a bucket that are no lists of rules.

use super::{buckets::framed, limits};
use crate::{
    client::field,
    format::{exact_size, number, size, word},
    problem::{Problem, Result},
    reply::Reply,
    view::{
        self, card, card_with, figure,
        form::{self, Form, typed},
    },
    visit::Visit,
};
use ashlar_member::size::parse_size;
use ashlar_proto::admin as wire;
use ashlar_s3api::xml::Element;
use futures_util::future::join5;
use maud::{Markup, Render, html};

const SAVED: &str = "The setting was saved.";
pub(super) const ENCRYPTION_FLAG: &str = "--server-side-encryption-configuration 'Rules=[{ApplyServerSideEncryptionByDefault={SSEAlgorithm=AES256}}]'";

async fn read(visit: &Visit, query: &str) -> Result<Element> {
    visit.client.parsed_setting(visit.bucket(query)?).await
}

/// `show` gives the buttons and the text of the card.
fn setting<T>(title: &str, found: Result<T>, show: impl FnOnce(&T) -> [Markup; 2]) -> Markup {
    match found.map(|found| show(&found)) {
        Ok([buttons, text]) => card_with(title, buttons, text),
        Err(problem) if problem.is_denied() => {
            card(title, html! { p { small { "You may not see this setting." } } })
        }
        Err(problem) => card(title, problem),
    }
}

fn form(visit: &Visit, action: &str, button: &'static str, command: impl Render) -> Form {
    Form::new(visit.link(action, &["bucket"]), button, command)
}

fn usage(visit: &Visit, stats: &wire::BucketStatsReply) -> Markup {
    let uploads = html! { a href=(visit.link("uploads", &["bucket"])) { (size(stats.upload_bytes)) } };
    html! {
        div.figures {
            (figure("Size", size(stats.bytes), format!("{} bytes", number(stats.bytes))))
            (figure("Objects", number(stats.objects), ""))
            (figure("Older versions", number(stats.noncurrent_versions), ""))
            (figure("Unfinished uploads", number(stats.uploads), uploads))
            @if let Some(bytes) = stats.history_bytes { (figure("History", size(bytes), "")) }
        }
    }
}

fn quota(visit: &Visit, stats: &wire::BucketStatsReply) -> [Markup; 2] {
    let none = || "none".to_owned();
    let fields = [
        form::required(
            "Size, such as 500 GiB, or none",
            "bytes",
            &stats.quota_bytes.map_or_else(none, exact_size),
        ),
        form::required(
            "Number of objects, or none",
            "objects",
            &stats.quota_objects.map_or_else(none, |count| count.to_string()),
        ),
    ];
    let command = html! { "ashlar bucket quota " (stats.bucket) " --bytes " (typed("bytes")) " --objects " (typed("objects")) };
    let text = html! {
        @if let Some(quota) = stats.quota_bytes { p { (size(stats.bytes)) " of " (size(quota)) (view::fill("Size", stats.bytes, quota)) } }
        @if let Some(quota) = stats.quota_objects { p { (number(stats.objects)) " of " (number(quota)) " objects" } }
        @if stats.quota_bytes.or(stats.quota_objects).is_none() { p { "There is none, but the owner may have one." } }
    };
    [
        form(visit, "set-quota", "Save quota", command)
            .title("Quota")
            .opener("Edit quota", "edit")
            .fields(fields),
        text,
    ]
}

fn versioning(visit: &Visit, present: &Element) -> [Markup; 2] {
    let (state, button, next) = match field(present, "Status") {
        "Enabled" => (
            "On: replaced and deleted objects are kept as older versions.",
            "Suspend versioning",
            "Suspended",
        ),
        _ => (
            "Off: replaced and deleted objects are gone unless the bucket keeps history.",
            "Enable versioning",
            "Enabled",
        ),
    };
    let command =
        format!("{} --versioning-configuration Status={next}", visit.s3api("put-bucket-versioning"));
    let about = match next {
        "Enabled" => {
            "Replaced and deleted objects are then kept, and take space until you or a lifecycle rule delete them."
        }
        _ => "Objects written from now on keep no older versions.",
    };
    [
        form(visit, &format!("set-versioning?status={next}"), button, command).about(about).render(),
        html! { p { (state) } },
    ]
}

fn encryption(visit: &Visit, present: &Element) -> [Markup; 2] {
    let algorithm = field(present, "Rule/ApplyServerSideEncryptionByDefault/SSEAlgorithm");
    let enable = form(
        visit,
        "set-encryption",
        "Enable encryption",
        visit.s3api("put-bucket-encryption") + " " + ENCRYPTION_FLAG,
    );
    let remove = form(
        visit,
        "set-encryption?remove=on",
        "Remove the default",
        visit.s3api("delete-bucket-encryption"),
    );
    let about = "This applies to new objects. Existing ones stay as they are.";
    match algorithm {
        "" => [
            enable.about(about).render(),
            html! { p { "Off: objects are encrypted only if their client asks for it." } },
        ],
        _ => [
            remove.about(about).render(),
            html! { p { "On: new objects are encrypted with " (algorithm) "." } },
        ],
    }
}

fn lock(visit: &Visit, present: &Element) -> [Markup; 2] {
    let [mode, days, years] =
        ["Mode", "Days", "Years"].map(|name| field(present, &format!("Rule/DefaultRetention/{name}")));
    let command = visit.s3api("put-object-lock-configuration")
        + " --object-lock-configuration 'ObjectLockEnabled=Enabled";
    let with_rule =
        html! { (command) ",Rule={DefaultRetention={Mode=" (typed("mode")) ",Days=" (typed("days")) "}}'" };
    let save = form(visit, "set-object-lock", "Lock new objects", with_rule)
        .about("Object Lock cannot be turned off again. In compliance mode nobody can delete a version before its retention ends.")
        .permanent(true);
    let fields = [
        form::choice("Mode", "mode", ["GOVERNANCE", "COMPLIANCE"], mode),
        form::required("Days", "days", days),
    ];
    let text = html! {
        @if present.child("ObjectLockEnabled").is_none() { p { "Off. It can be turned on while versioning is enabled." } }
        @else if mode.is_empty() { p { "On, without a default retention." } }
        @else { p { "New versions are locked for " @if years.is_empty() { (days) " days." } @else { (years) " years." } } }
    };
    let remove = form(visit, "set-object-lock", "Remove the default retention", format!("{command}'"))
        .about("Versions that are locked stay locked.");
    [html! { (save.fields(fields)) @if !mode.is_empty() { (remove) } }, text]
}

pub(super) async fn general(visit: &Visit) -> Result<Reply> {
    let stats = visit.client.admin(wire::BucketStatsRequest { bucket: visit.typed("bucket") });
    let (versions, cipher, locks) =
        (read(visit, "?versioning"), read(visit, "?encryption"), read(visit, "?object-lock"));
    let rates =
        limits::card(visit, ("bucket", visit.get("bucket")), !visit.session.hidden.contains(&"overview"));
    let (stats, versions, cipher, locks, rates) = join5(stats, versions, cipher, locks, rates).await;
    let buttons = html! {
        @for (action, words) in [("bucket-empty", "Empty bucket"), ("bucket-delete", "Delete bucket")] {
            div.bad { (form::asking(&visit.link(action, &["bucket"]), words, "")) }
        }
    };
    let content = html! {
        @if let Ok(stats) = &stats { (usage(visit, stats)) }
        div.columns {
            (setting("Versioning", versions, |found| versioning(visit, found)))
            (setting("Encryption", cipher, |found| encryption(visit, found)))
            (setting("Object Lock", locks, |found| lock(visit, found)))
            @if !stats.as_ref().is_err_and(Problem::is_denied) { (setting("Quota", stats, |found| quota(visit, found))) }
            (rates)
            (card_with("Delete", buttons, html! { p { "Only a bucket without objects and versions can be deleted." } }))
        }
    };
    framed(visit, "Settings", &content)
}

fn removal(visit: &Visit, setting: &str, button: &'static str) -> Form {
    form(visit, &format!("set-{setting}?remove=on"), button, visit.s3api(&format!("delete-bucket-{setting}")))
        .about(format!("Remove the {setting} of this bucket?"))
}

fn website(visit: &Visit, present: &Element) -> [Markup; 2] {
    let command = html! {
        (visit.aws("s3 website s3://")) (word(visit.get("bucket")))
        (form::flag("--index-document", "index")) (form::flag("--error-document", "error"))
    };
    let mut save =
        form(visit, "set-website", "Save website", command).title("Website").opener("Edit website", "edit");
    if ["RoutingRules", "RedirectAllRequestsTo"].iter().any(|name| present.child(name).is_some()) {
        save = save.about("This website has redirects, which saving here removes.");
    }
    let fields = [
        form::required("Index document", "index", field(present, "IndexDocument/Suffix")),
        form::optional("Error document", "error", field(present, "ErrorDocument/Key"), "none"),
    ];
    let is_set = !present.elements().is_empty();
    let text = html! { p { (if is_set { "On. " } else { "Off. " }) "A website serves only the objects that anybody may read." } };
    [html! { (save.fields(fields)) @if is_set { (removal(visit, "website", "Remove website")) } }, text]
}

pub(super) async fn sharing(visit: &Visit) -> Result<Reply> {
    let (policy, site) =
        (visit.client.setting(visit.bucket("?policy")?).await, read(visit, "?website").await);
    let save = form(
        visit,
        "set-policy",
        "Save policy",
        visit.s3api("put-bucket-policy") + " --policy file://policy.json",
    );
    let policy = setting("Bucket policy", policy, |present| {
        let (text, check) = (present.body(), visit.link("policy-check", &["bucket"]));
        let edit = save.title("Bucket policy").opener("Edit policy", "edit").fields([form::editor(
            "Policy as JSON",
            text,
            Some(&check),
        )]);
        match text.is_empty() {
            true => [
                edit,
                view::empty("There is none. Add one to share this bucket with other users, or with anybody."),
            ],
            false => [html! { (edit) (removal(visit, "policy", "Remove policy")) }, html! { pre { (text) } }],
        }
    });
    framed(
        visit,
        "Policy and website",
        &html! { (policy) (setting("Website", site, |found| website(visit, found))) },
    )
}

pub(super) fn versioning_document(status: &str) -> String {
    html! { VersioningConfiguration { Status { (status) } } }.0
}

pub(super) fn encryption_document() -> String {
    html! { ServerSideEncryptionConfiguration { Rule { ApplyServerSideEncryptionByDefault { SSEAlgorithm { "AES256" } } } } }.0
}

fn document(visit: &Visit, setting: &str) -> Result<String> {
    let days: u32 = visit.number("days")?;
    let xml = match setting {
        "policy" => return Ok(visit.typed("document")),
        "versioning" => return Ok(versioning_document(visit.get("status"))),
        "encryption" => return Ok(encryption_document()),
        "object-lock" => html! {
            ObjectLockConfiguration {
                ObjectLockEnabled { "Enabled" }
                @if visit.has("mode") { Rule { DefaultRetention { Mode { (visit.get("mode")) } Days { (days) } } } }
            }
        },
        "website" => html! {
            WebsiteConfiguration {
                IndexDocument { Suffix { (visit.typed("index")) } }
                @if visit.has("error") { ErrorDocument { Key { (visit.typed("error")) } } }
            }
        },
        _ => return Err(Problem::no_such("setting")),
    };
    Ok(xml.into_string())
}

pub(super) async fn change(visit: &Visit, setting: &str) -> Result<Reply> {
    let (client, bucket) = (&visit.client, visit.typed("bucket"));
    if setting == "quota" {
        let is_set = |name| !["", "none"].contains(&visit.typed(name).to_lowercase().as_str());
        let bytes = is_set("bytes")
            .then(|| parse_size(&visit.typed("bytes")))
            .transpose()
            .map_err(Problem::invalid)?;
        let objects = is_set("objects").then(|| visit.number("objects")).transpose()?;
        client.admin(wire::SetBucketQuotaRequest { bucket, bytes, objects }).await?;
    } else {
        let (document, target) = (document(visit, setting)?, visit.bucket(&format!("?{setting}"))?);
        if visit.has("remove") { client.delete(target).await } else { client.put(target, document).await }?;
    }
    visit.done(
        &visit
            .link(if matches!(setting, "policy" | "website") { "sharing" } else { "settings" }, &["bucket"]),
        SAVED,
    )
}
