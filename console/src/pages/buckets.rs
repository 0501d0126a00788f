//! The list of buckets, and the frame of one bucket's pages.

use crate::{
    client::field,
    format::{iso_time, number, size, word},
    params::link,
    problem::{Problem, Result},
    reply::Reply,
    view::{
        self, card,
        form::{self, Form},
    },
    visit::Visit,
};
use ashlar_proto::admin as wire;
use futures_util::future::join_all;
use maud::{Markup, html};

const TABS: [(&str, &str); 7] = [
    ("Objects", "objects"),
    ("Settings", "settings"),
    ("Policy and website", "sharing"),
    ("Lifecycle", "rules?of=lifecycle"),
    ("CORS", "rules?of=cors"),
    ("Events", "rules?of=notification"),
    ("Replication", "replication"),
];

pub(super) fn framed(visit: &Visit, tab: &str, content: &Markup) -> Result<Reply> {
    let tabs = view::tabs(TABS.map(|(title, page)| (title, visit.link(page, &["bucket"]))), tab);
    view::page(visit, "Buckets", visit.get("bucket"), html! { (tabs) (content) })
}

/// The beginning of a command of the AWS CLI about this bucket.
pub(super) fn s3api(visit: &Visit, operation: &str) -> String {
    format!("aws s3api {operation} --bucket {}", word(visit.get("bucket")))
}

fn usage(stats: &Result<wire::BucketStatsReply>) -> Markup {
    html! {
        @match stats {
            Ok(stats) => {
                td.number { (number(stats.objects)) }
                td.number title={ (number(stats.bytes)) " bytes" } { (size(stats.bytes)) }
                td {
                    @if let Some(quota) = stats.quota_bytes { (size(quota)) (view::fill("Quota", stats.bytes, quota)) }
                    @if let Some(quota) = stats.quota_objects { (number(quota)) " objects" }
                }
            }
            Err(problem) if problem.is_denied() => { td colspan="3" { small { "Needs admin rights" } } }
            Err(problem) => { td.long colspan="3" { (problem) } }
        }
    }
}

pub(super) async fn page(visit: &Visit) -> Result<Reply> {
    let listed = visit
        .client
        .get(link(
            "/?max-buckets=50",
            &[("prefix", &visit.typed("find")), ("continuation-token", visit.get("after"))],
        ))
        .await;
    let list = match listed {
        Err(problem) if problem.is_denied() && !problem.is_of_keys() => {
            view::notice("plain", "You may not list buckets, but you can open one by its name.")
        }
        listed => {
            let listed = listed?;
            let buckets = listed.child("Buckets").map_or(&[][..], |all| all.elements());
            let calls: Vec<_> = buckets
                .iter()
                .map(|bucket| {
                    visit.client.admin(wire::BucketStatsRequest { bucket: field(bucket, "Name").to_owned() })
                })
                .collect();
            let stats = join_all(calls).await;
            let rows = buckets.iter().zip(&stats).map(|(bucket, stats)| {
                html! {
                    @let name = field(bucket, "Name");
                    td { a href=(link("objects", &[("bucket", name)])) { (name) } }
                    (usage(stats))
                    td { (iso_time(field(bucket, "CreationDate"))) }
                }
            });
            let table = view::table(
                "Buckets",
                &["Name", "#Objects", "#Size", "Quota", "Created"],
                "No buckets were found. Create one below.",
                rows,
            );
            html! {
                (form::search("buckets", "Name begins with", visit.get("find")))
                (table)
                (view::next_page(&visit.link("buckets", &["find"]), field(&listed, "ContinuationToken")))
            }
        }
    };
    let create =
        Form::new("bucket-create", "Create bucket", html! { "aws s3 mb s3://" (form::typed("bucket")) });
    let open = html! {
        form.stack action="objects" { (form::required("Bucket", "bucket", "")) div.actions { button { "Open" } } }
    };
    let create = card("New bucket", create.fields([form::required("Bucket name", "bucket", "")]));
    let content = html! { (list) div.columns { (create) (card("A bucket that is shared with you", open)) } };
    view::page(visit, "Buckets", "Buckets", content)
}

pub(super) async fn change(visit: &Visit, verb: &str) -> Result<Reply> {
    let bucket = visit.typed("bucket");
    match verb {
        // In us-east-1, S3 reports success for a bucket that its owner creates again.
        "create" if visit.client.get(visit.bucket("?location")?).await.is_ok() => {
            Err(Problem::invalid(format!("The bucket {bucket} already exists.")))
        }
        "create" => {
            visit.client.put(visit.bucket("")?, String::new()).await?;
            visit.done(&link("objects", &[("bucket", &bucket)]), "The bucket was created.")
        }
        "delete" => {
            visit.client.delete(visit.bucket("")?).await?;
            visit.done("buckets", format!("The bucket {bucket} was deleted."))
        }
        _ => Err(Problem::no_such("change")),
    }
}
