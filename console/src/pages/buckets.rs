//! The lists of present and deleted buckets, and the frame of one bucket's pages.

use super::new_bucket;
use crate::{
    client::field,
    format::{name, number, size, time},
    params::link,
    problem::{Problem, Result},
    reply::Reply,
    view::{
        self,
        form::{self, Form},
        icon,
    },
    visit::Visit,
};
use ashlar_proto::admin as wire;
use ashlar_s3api::http_date::parse_iso;
use ashlar_types::history::BucketRef;
use futures_util::future::join_all;
use http::{Request, StatusCode};
use maud::{Markup, html};

const PAGE: u32 = 50;
const TABS: [(&str, &str); 8] = [
    ("Objects", "objects"),
    ("History", "history"),
    ("Settings", "settings"),
    ("Policy and website", "sharing"),
    ("Lifecycle", "rules?of=lifecycle"),
    ("CORS", "rules?of=cors"),
    ("Events", "rules?of=notification"),
    ("Replication", "replication"),
];

/// The bucket of the request, also if it names an alias. A deleted bucket and a long name are `sthree-ID` there.
pub(super) fn real_name(visit: &Visit) -> String {
    visit.past().map_or_else(|| visit.typed("bucket"), |alias| alias.bucket.to_string())
}

pub(super) fn framed(visit: &Visit, tab: &str, content: &Markup) -> Result<Reply> {
    let bucket = real_name(visit);
    let is_id = matches!(BucketRef::parse(&bucket), Some(BucketRef::Id(_)));
    let tabs = TABS.into_iter().filter(|(_, page)| !is_id || *page == "history");
    let tabs = view::tabs(tabs.map(|(title, page)| (title, link(page, &[("bucket", &bucket)]))), tab);
    view::page(visit, "Buckets", &bucket, html! { (tabs) (content) })
}

/// The admin service has no prefix, so its list starts after the last name that can precede it.
fn before(prefix: &str) -> String {
    let mut name = prefix.to_owned();
    let last = name.pop().and_then(|last| char::from_u32(u32::from(last).checked_sub(1)?));
    name.extend(last.into_iter().flat_map(|last| [last, '~']));
    name
}

/// The buckets of all users for an administrator, and else the user's own.
async fn list(visit: &Visit) -> Result<wire::ListBucketsReply> {
    let (client, prefix) = (&visit.client, visit.typed("find"));
    let (after, limit) = (Some(visit.get("after").to_owned().max(before(&prefix))), Some(PAGE));
    let mut all = client.admin(wire::ListBucketStatsRequest { after: after.clone(), limit }).await;
    if all.as_ref().is_err_and(|problem| problem.status.is_client_error()) {
        all = client.admin(wire::ListBucketsRequest { after, limit }).await;
    }
    let mut found = match all {
        Ok(mut all) => {
            if all.buckets.last().is_some_and(|last| !last.name.starts_with(&prefix)) {
                all.next.clear();
            }
            all.buckets.retain(|bucket| bucket.name.starts_with(&prefix));
            all
        }
        Err(problem) if problem.is_denied() => {
            let fields = [("prefix", &*prefix), ("continuation-token", visit.get("after"))];
            let own = client.get(link(&format!("/?max-buckets={PAGE}"), &fields)).await?;
            let buckets = own.children("Buckets").flat_map(|all| all.elements()).map(|bucket| wire::Bucket {
                name: field(bucket, "Name").to_owned(),
                owner: visit.session.user.clone(),
                created_ms: parse_iso(field(bucket, "CreationDate")).unwrap_or_default().0,
                ..Default::default()
            });
            wire::ListBucketsReply {
                buckets: buckets.collect(),
                next: field(&own, "ContinuationToken").to_owned(),
            }
        }
        Err(problem) => return Err(problem),
    };
    if found.buckets.iter().all(|bucket| bucket.stats.is_none()) {
        let calls = found
            .buckets
            .iter()
            .map(|bucket| client.admin(wire::BucketStatsRequest { bucket: bucket.name.clone() }));
        let stats = join_all(Vec::from_iter(calls)).await;
        found.buckets.iter_mut().zip(stats).for_each(|(bucket, stats)| bucket.stats = stats.ok());
    }
    Ok(found)
}

fn usage(stats: Option<&wire::BucketStatsReply>) -> Markup {
    html! {
        @if let Some(stats) = stats {
            td.number.extra data-value=(stats.objects) { (number(stats.objects)) }
            td.number data-value=(stats.bytes) title={ (number(stats.bytes)) " bytes" } { (size(stats.bytes)) }
            td.extra {
                @if let Some(quota) = stats.quota_bytes { (size(quota)) (view::fill("Quota", stats.bytes, quota)) }
                @if let Some(quota) = stats.quota_objects { (number(quota)) " objects" }
            }
        } @else {
            td.extra {} td.number { small { "not known" } } td.extra {}
        }
    }
}

fn table(visit: &Visit, found: &wire::ListBucketsReply) -> Markup {
    let has_stats = found.buckets.iter().any(|bucket| bucket.stats.is_some());
    let rows = found.buckets.iter().map(|bucket| html! {
        td.long { a.entry href=(link("objects", &[("bucket", &bucket.name)])) { (icon("bucket")) (bucket.name) } }
        td.wraps { (name(&bucket.owner)) }
        @if has_stats { (usage(bucket.stats.as_ref())) }
        td.extra { (time(bucket.created_ms)) }
    });
    let headings: &[&str] = match has_stats {
        true => &["^Name", "^Owner", "^#~Objects", "^#Size", "~Quota", "^~Created"],
        false => &["^Name", "^Owner", "^~Created"],
    };
    let empty = match visit.has("find") {
        true => "No name begins with that. Clear the search to see all buckets.",
        false => "There are no buckets yet. Choose Create bucket, and then upload files to it.",
    };
    html! { (view::table("Buckets", headings, empty, rows)) (view::next_page(&visit.link("buckets", &["find"]), &found.next)) }
}

pub(super) async fn page(visit: &Visit) -> Result<Reply> {
    let list = match list(visit).await {
        Err(problem) if problem.is_denied() && !problem.is_of_keys() => {
            view::empty("You may not list buckets. Choose Open by name for one that is shared with you.")
        }
        found => table(visit, &found?),
    };
    let open = Form::new("bucket-open", "Open", "")
        .title("Open a bucket")
        .opener("Open by name", "")
        .about("Buckets that other users share with you are not in your list.")
        .fields([form::required("Bucket name", "bucket", "")]);
    let buttons = html! {
        @if !visit.session.hidden.contains(&"recoverable") { a.button href="recoverable" { (icon("undo")) "Deleted buckets" } }
        (open)
        (new_bucket::form(visit))
    };
    let search = form::search("buckets", "Name begins with", visit.get("find"));
    view::page(visit, "Buckets", "Buckets", html! { (view::toolbar(search, buttons)) (list) })
}

pub(super) async fn recoverable(visit: &Visit) -> Result<Reply> {
    let after = Some(visit.get("after").to_owned()).filter(|after| !after.is_empty());
    let found = visit.client.admin(wire::ListDeletedBucketsRequest { after, limit: None }).await?;
    let rows = found.buckets.iter().map(|bucket| {
        let command = html! {
            "ashlar bucket recover " (bucket.bucket) (form::flag("--as", "name")) (form::flag("--owner", "owner"))
        };
        let recover = Form::new(link("bucket-recover", &[("bucket", &bucket.bucket)]), "Recover", command)
            .title(format!("Recover {}", bucket.name))
            .opener("Recover", "undo")
            .about("The bucket comes back empty, with its history. Then undelete its objects.")
            .fields([form::required("Bucket name", "name", &bucket.name), form::required("Owner", "owner", &bucket.owner)]);
        html! {
            td.long { a href=(link("history", &[("bucket", &bucket.bucket)])) { (bucket.name) } br; small { (name(&bucket.owner)) } }
            td.wraps { (time(bucket.deleted_ms)) }
            td.extra {
                @match (bucket.recoverable_until_ms, bucket.snapshots) {
                    (Some(until), _) => (time(until)),
                    (None, Some(_)) => "while it has snapshots",
                    (None, None) => "not known",
                }
            }
            td.number.extra { (bucket.history_bytes.map(size).unwrap_or_default()) }
            td.buttons { (recover) }
        }
    });
    let empty = "There are none. A deleted bucket can be recovered if it kept history or has snapshots.";
    let table = view::table(
        "Deleted buckets",
        &["Name", "Deleted", "~Recoverable until", "#~History", ""],
        empty,
        rows,
    );
    view::page(
        visit,
        "Buckets",
        "Deleted buckets",
        html! { (table) (view::next_page("recoverable", &found.next)) },
    )
}

pub(super) async fn change(visit: &Visit, verb: &str) -> Result<Reply> {
    let bucket = visit.typed("bucket");
    match verb {
        // A user who may not list the objects may still have other rights in the bucket.
        "open" => match visit.client.send(Request::head(visit.bucket("")?), String::new()).await {
            Err(problem) if problem.status == StatusCode::NOT_FOUND => {
                Err(Problem::new(problem.status, format!("There is no bucket `{bucket}`. Check the name.")))
            }
            _ => Ok(crate::reply::navigate(&link("objects", &[("bucket", &bucket)]))),
        },
        "recover" => {
            let request =
                wire::RecoverBucketRequest { bucket, name: visit.typed("name"), owner: visit.typed("owner") };
            let done = visit.client.admin(request).await?;
            let message = "The bucket was recovered. It is empty until you undelete its objects.";
            visit.done_with(&link("deleted", &[("bucket", &done.name)]), message, &done.warnings)
        }
        _ => Err(Problem::no_such("change")),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_search_starts_just_before_its_prefix() {
        let start = super::before("pho");
        assert!("phnzzz" < start.as_str() && start.as_str() < "pho");
        assert_eq!(super::before(""), "");
    }
}
