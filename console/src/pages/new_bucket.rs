//! Creates a bucket with its first settings.

use super::settings;
use crate::{
    params::link,
    problem::{Problem, Result},
    reply::Reply,
    view::form::{self, Form, typed},
    visit::Visit,
};
use ashlar_member::size::parse_size;
use ashlar_proto::admin as wire;
use http::Request;
use maud::{Markup, html};

pub(super) fn form(visit: &Visit) -> Markup {
    let command = html! {
        (visit.aws("s3api create-bucket --bucket ")) (typed("bucket")) (form::flag("--object-lock-enabled-for-bucket", "lock"))
        @for (field, start, end) in [
            ("versioning", visit.aws("s3api put-bucket-versioning --bucket"), html! { "--versioning-configuration Status=Enabled" }),
            ("encryption", visit.aws("s3api put-bucket-encryption --bucket"), html! { (settings::ENCRYPTION_FLAG) }),
            ("keep", "ashlar bucket history".to_owned(), html! { "--keep " (typed("keep")) }),
            ("quota", "ashlar bucket quota".to_owned(), html! { "--bytes " (typed("quota")) }),
            ("owner", "ashlar bucket set-owner".to_owned(), typed("owner")),
        ] {
            (form::when(field, html! { "\n" (start) " " (typed("bucket")) " " (end) }))
        }
    };
    let of_administrators = [
        form::optional("Keep history for", "keep", "", "such as 7d"),
        form::optional("Quota", "quota", "", "such as 500 GiB"),
        form::optional("Owner", "owner", "", "you"),
    ];
    let fields = [
        form::wide(form::required("Bucket name", "bucket", "")),
        form::tick("Keep older versions of objects", "versioning"),
        form::tick("Encrypt new objects", "encryption"),
        form::tick("Allow Object Lock, which needs versioning and cannot be turned off", "lock"),
    ];
    let is_administrator = !visit.session.hidden.contains(&"overview");
    Form::new("bucket-create", "Create bucket", command)
        .primary()
        .fields(fields.into_iter().chain(of_administrators.into_iter().filter(|_| is_administrator)))
}

/// A setting that fails leaves the bucket without it, and the message says so. The owner changes last, with the rights.
pub(super) async fn create(visit: &Visit) -> Result<Reply> {
    let (client, bucket) = (&visit.client, visit.typed("bucket"));
    let quota = visit
        .has("quota")
        .then(|| parse_size(&visit.typed("quota")))
        .transpose()
        .map_err(Problem::invalid)?;
    if visit.typed("keep") != "off" {
        visit.duration("keep")?;
    }
    // In us-east-1, S3 reports success for a bucket that its owner creates again.
    match client.get(visit.bucket("?location")?).await {
        Err(problem) if problem.code == "NoSuchBucket" => {}
        Err(problem) if problem.code != "AccessDenied" => return Err(problem),
        _ => return Err(Problem::invalid(format!("The bucket {bucket} already exists."))),
    }
    let mut request = Request::put(visit.bucket("")?);
    if visit.has("lock") {
        request = request.header("x-amz-bucket-object-lock-enabled", "true");
    }
    client.send(request, String::new()).await?;
    let mut results = Vec::new();
    if visit.has("versioning") {
        results.push((
            "versioning",
            client.put(visit.bucket("?versioning")?, settings::versioning_document("Enabled")).await,
        ));
    }
    if visit.has("encryption") {
        results.push((
            "encryption",
            client.put(visit.bucket("?encryption")?, settings::encryption_document()).await,
        ));
    }
    if visit.has("keep") {
        let request = wire::KeepHistoryRequest {
            bucket: bucket.clone(),
            keep: Some(visit.typed("keep")),
            ..Default::default()
        };
        results.push(("history", client.admin(request).await.map(drop)));
    }
    if quota.is_some() {
        let request = wire::SetBucketQuotaRequest { bucket: bucket.clone(), bytes: quota, objects: None };
        results.push(("quota", client.admin(request).await.map(drop)));
    }
    if visit.has("owner") {
        let request = wire::SetBucketOwnerRequest { bucket: bucket.clone(), owner: visit.typed("owner") };
        results.push(("owner", client.admin(request).await.map(drop)));
    }
    let failed = results
        .into_iter()
        .filter_map(|(what, result)| Some(format!("its {what} was not set: {}", result.err()?.message)));
    let page = link(if visit.has("owner") { "settings" } else { "objects" }, &[("bucket", &bucket)]);
    visit.done_with(&page, "The bucket was created.", &Vec::from_iter(failed))
}
