//! The settings of a bucket that are no lists of rules.

use super::buckets::{framed, s3api};
use crate::{
    client::{field, parse},
    format::{name, number, size, time, word},
    problem::{Problem, Result},
    reply::Reply,
    view::{
        self, card, figure,
        form::{self, Form, typed},
        or_problem,
    },
    visit::Visit,
};
use ashlar_member::size::parse_size;
use ashlar_proto::admin as wire;
use ashlar_s3api::xml::Element;
use futures_util::future::join4;
use maud::{Markup, Render, html};

const SAVED: &str = "The setting was saved.";

async fn read(visit: &Visit, query: &str) -> Result<Element> {
    let document = visit.client.setting(visit.bucket(query)?).await?.into_body();
    if document.is_empty() { Ok(Element::default()) } else { parse(document.as_bytes()) }
}

fn form(visit: &Visit, action: &str, button: &'static str, command: impl Render) -> Form {
    Form::new(visit.link(action, &["bucket"]), button, command)
}

fn usage(visit: &Visit, stats: &wire::BucketStatsReply) -> Markup {
    let exact =
        |bytes| if parse_size(&size(bytes)).ok() == Some(bytes) { size(bytes) } else { format!("{bytes} B") };
    let fields = [
        form::required(
            "Size, such as 500 GiB, or none",
            "bytes",
            &stats.quota_bytes.map_or("none".to_owned(), exact),
        ),
        form::required(
            "Number of objects, or none",
            "objects",
            &stats.quota_objects.map_or("none".to_owned(), |count| count.to_string()),
        ),
    ];
    let command = html! { "ashlar bucket quota " (stats.bucket) " --bytes " (typed("bytes")) " --objects " (typed("objects")) };
    html! {
        div.figures {
            (figure("Size", size(stats.bytes), format!("{} bytes", number(stats.bytes))))
            (figure("Objects", number(stats.objects), ""))
            (figure("Older versions", number(stats.noncurrent_versions), ""))
            (figure("Unfinished uploads", number(stats.uploads), size(stats.upload_bytes)))
        }
        (card("Quota", form(visit, "set-quota", "Save quota", command).fields(fields)))
    }
}

fn versioning(visit: &Visit, present: &Element) -> Markup {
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
        format!("{} --versioning-configuration Status={next}", s3api(visit, "put-bucket-versioning"));
    let mut switch = form(visit, &format!("set-versioning?status={next}"), button, command);
    if next == "Suspended" {
        switch = switch.confirm("Suspend versioning? Objects written from now on keep no older versions.");
    }
    html! { p { (state) } (switch) }
}

fn encryption(visit: &Visit, present: &Element) -> Markup {
    let algorithm = field(present, "Rule/ApplyServerSideEncryptionByDefault/SSEAlgorithm");
    let rules = " --server-side-encryption-configuration 'Rules=[{ApplyServerSideEncryptionByDefault={SSEAlgorithm=AES256}}]'";
    let enable =
        form(visit, "set-encryption", "Enable encryption", s3api(visit, "put-bucket-encryption") + rules);
    let remove = form(
        visit,
        "set-encryption?remove=on",
        "Remove the default",
        s3api(visit, "delete-bucket-encryption"),
    );
    html! {
        @if algorithm.is_empty() { p { "Off: objects are encrypted only if their client asks for it." } (enable) }
        @else { p { "On: new objects are encrypted with " (algorithm) "." } (remove) }
    }
}

fn lock(visit: &Visit, present: &Element) -> Markup {
    let [mode, days, years] =
        ["Mode", "Days", "Years"].map(|name| field(present, &format!("Rule/DefaultRetention/{name}")));
    let command = s3api(visit, "put-object-lock-configuration")
        + " --object-lock-configuration 'ObjectLockEnabled=Enabled";
    let with_rule =
        html! { (command) ",Rule={DefaultRetention={Mode=" (typed("mode")) ",Days=" (typed("days")) "}}'" };
    let save = form(visit, "set-object-lock", "Lock new objects", with_rule).confirm("Object Lock cannot be turned off again. In compliance mode nobody can delete a version before its retention ends. Continue?");
    let fields = [
        form::choice("Mode", "mode", ["GOVERNANCE", "COMPLIANCE"], mode),
        form::required("Days", "days", days),
    ];
    html! {
        @if present.child("ObjectLockEnabled").is_none() { p { "Off. Object Lock needs versioning." } }
        @else if mode.is_empty() { p { "On, without a default retention." } }
        @else { p { "New versions are locked for " @if years.is_empty() { (days) " days." } @else { (years) " years." } } }
        (save.fields(fields))
        @if !mode.is_empty() { (form(visit, "set-object-lock", "Remove the default retention", format!("{command}'"))) }
    }
}

pub(super) async fn general(visit: &Visit) -> Result<Reply> {
    let stats = visit.client.admin(wire::BucketStatsRequest { bucket: visit.typed("bucket") });
    let (stats, versions, cipher, locks) =
        join4(stats, read(visit, "?versioning"), read(visit, "?encryption"), read(visit, "?object-lock"))
            .await;
    let delete = form(visit, "bucket-delete", "Delete bucket", s3api(visit, "delete-bucket"))
        .confirm(format!("Delete the bucket {} and its settings?", visit.get("bucket")));
    let content = html! {
        @if !stats.as_ref().is_err_and(Problem::is_denied) { (or_problem(stats.map(|found| usage(visit, &found)))) }
        div.columns {
            (card("Versioning", or_problem(versions.map(|found| versioning(visit, &found)))))
            (card("Encryption", or_problem(cipher.map(|found| encryption(visit, &found)))))
            (card("Object Lock", or_problem(locks.map(|found| lock(visit, &found)))))
            (card("Delete", html! { p { "Only a bucket without objects and versions can be deleted." } (delete) }))
        }
    };
    framed(visit, "Settings", &content)
}

fn removal(visit: &Visit, setting: &str, button: &'static str) -> Form {
    form(
        visit,
        &format!("set-{setting}?remove=on"),
        button,
        s3api(visit, &format!("delete-bucket-{setting}")),
    )
    .confirm(format!("Remove the {setting} of this bucket?"))
}

fn website(visit: &Visit, present: &Element) -> Markup {
    let command = html! {
        "aws s3 website s3://" (word(visit.get("bucket")))
        (form::flag("--index-document", "index")) (form::flag("--error-document", "error"))
    };
    let mut save = form(visit, "set-website", "Save website", command);
    if ["RoutingRules", "RedirectAllRequestsTo"].iter().any(|name| present.child(name).is_some()) {
        save = save.confirm("This website has redirects, which saving here removes. Continue?");
    }
    let fields = [
        form::required("Index document", "index", field(present, "IndexDocument/Suffix")),
        form::optional("Error document", "error", field(present, "ErrorDocument/Key"), "none"),
    ];
    html! {
        p { "A website serves only the objects that anybody may read." }
        (save.fields(fields))
        @if !present.elements().is_empty() { (removal(visit, "website", "Remove website")) }
    }
}

pub(super) async fn sharing(visit: &Visit) -> Result<Reply> {
    let (policy, site) =
        (visit.client.setting(visit.bucket("?policy")?).await, read(visit, "?website").await);
    let save = form(
        visit,
        "set-policy",
        "Save policy",
        s3api(visit, "put-bucket-policy") + " --policy file://policy.json",
    );
    let policy = policy.map(|present| html! {
        (save.fields([form::editor("Policy as JSON", present.body(), Some(&visit.link("policy-check", &["bucket"])))]))
        @if !present.body().is_empty() { (removal(visit, "policy", "Remove policy")) }
    });
    let site = card("Website", or_problem(site.map(|found| website(visit, &found))));
    framed(visit, "Policy and website", &html! { (card("Bucket policy", or_problem(policy))) (site) })
}

fn destination(state: &wire::ReplicationState) -> Markup {
    html! {
        @if let Some(point) = state.recovery_point_ms {
            p {
                "The destination has everything written "
                @if let Some(since) = state.since_ms { "after " (time(since)) " and " }
                "before " strong { (time(point)) } "."
            }
            @if !state.verified { p { "The destination has not verified this." } }
            @for what in &state.left_out { p { "Left out: " (what) "." } }
            @if state.skipped > 0 { p { "Left out: " (number(state.skipped)) " skipped versions." } }
        } @else { p { "There is no recovery point yet." } }
        div.figures {
            (figure("Pending", number(state.pending), size(state.pending_bytes)))
            (figure("Sent", number(state.sent), size(state.sent_bytes)))
            (figure("Failed", number(state.failed), "retried automatically"))
        }
        @if !state.error.is_empty() { (view::notice("bad", &state.error)) }
        @for failure in state.failures.iter().chain(&state.skipped_versions) { p.notice.bad { (name(&failure.key)) ": " (failure.detail) } }
    }
}

pub(super) async fn replication(visit: &Visit) -> Result<Reply> {
    let is_set = !read(visit, "?replication").await?.elements().is_empty();
    let (bucket, mut content) =
        (visit.typed("bucket"), html! { p.empty { "This bucket is not replicated." } });
    let add = form(
        visit,
        "set-replication",
        "Replicate",
        html! { "ashlar bucket replicate " (bucket) " --to " (typed("to")) },
    )
    .confirm("Copy all present and future objects of this bucket to the destination?");
    let remove = form(
        visit,
        "set-replication?remove=on",
        "Stop replication",
        format!("ashlar bucket replication remove {bucket}"),
    )
    .confirm("Stop replicating? The destinations keep what they have.");
    if is_set {
        let states = visit.client.admin(wire::ReplicationStatusRequest { bucket }).await.map(|found| {
            html! {
                (view::missing(&found.warnings))
                @for state in &found.destinations { (card(&format!("To {}", state.to), destination(state))) }
            }
        });
        content = html! { (view::live("replication", or_problem(states))) (remove) };
    }
    let add = card(
        "New destination",
        add.fields([form::required("REMOTE/BUCKET, or a bucket of this cluster", "to", "")]),
    );
    framed(visit, "Replication", &html! { (content) (add) })
}

fn document(visit: &Visit, setting: &str) -> Result<String> {
    let days: u32 = visit.number("days")?;
    let xml = match setting {
        "policy" => return Ok(visit.typed("document")),
        "versioning" => html! { VersioningConfiguration { Status { (visit.get("status")) } } },
        "encryption" => html! {
            ServerSideEncryptionConfiguration { Rule { ApplyServerSideEncryptionByDefault { SSEAlgorithm { "AES256" } } } }
        },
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
    if setting == "replication" {
        let updated = match visit.has("remove") {
            true => client.admin(wire::RemoveReplicationRequest { bucket, force: false }).await?,
            false => {
                client
                    .admin(wire::ReplicateBucketRequest { deletes: None, bucket, to: visit.typed("to") })
                    .await?
            }
        };
        return visit.updated(&visit.link("replication", &["bucket"]), SAVED, updated);
    } else if setting == "quota" {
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
