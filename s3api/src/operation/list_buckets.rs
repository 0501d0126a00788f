//! ListBuckets: the buckets that the caller owns or can use, by name. And ListDirectoryBuckets, which differs from it only
//! in the service that it is signed for.

use super::{head_bucket, people};
use crate::{
    access::RequestTags,
    answer::Answer,
    backend::BucketPage,
    call::Call,
    error::{S3Error, S3Result},
    headers::number,
    http_date,
    xml::XmlWriter,
};
use ashlar_types::service::BucketInfo;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};

const MAX_BUCKETS: usize = 10_000;
/// Buckets that are read at a time, once a first page had too few.
const SCANNED: usize = 1000;

pub(super) async fn handle(call: Call<'_>) -> S3Result<Answer> {
    let query = &call.query;
    let is_express = call.identity.is_express;
    let parameter = if is_express { "max-directory-buckets" } else { "max-buckets" };
    let max = match query.filled(parameter) {
        None => MAX_BUCKETS,
        Some(value) => match number::<usize>(parameter, value)? {
            max @ 1..=MAX_BUCKETS => max,
            _ => {
                return Err(S3Error::invalid_argument(
                    parameter,
                    value,
                    format!("{parameter} is between 1 and 10000"),
                ));
            }
        },
    };
    let after = match query.filled("continuation-token") {
        None => String::new(),
        Some(token) => {
            URL_SAFE_NO_PAD.decode(token).ok().and_then(|name| String::from_utf8(name).ok()).ok_or_else(
                || {
                    S3Error::invalid_argument(
                        "continuation-token",
                        token,
                        "The continuation token provided is incorrect",
                    )
                },
            )?
        }
    };
    let prefix = query.filled("prefix").unwrap_or_default();
    let region = query.filled("bucket-region");

    let owner = &call.identity.user.id;
    let is_wanted = |bucket: &BucketInfo| {
        region.is_none_or(|region| region == call.shared.region_of(bucket))
            && (!is_express || bucket.name.is_directory())
    };
    // One more than the page shows whether another follows.
    let buckets = find(&call, BucketPage { owner, prefix, after: &after, limit: max + 1 }, is_wanted).await?;
    let mut rest = buckets.iter();

    let mut xml =
        XmlWriter::new(if is_express { "ListDirectoryBucketsOutput" } else { "ListAllMyBucketsResult" });
    people::ask(&call, [].into_iter()).await?.write(&mut xml, "Owner", owner);
    xml.open("Buckets");
    let mut last = None;
    for bucket in rest.by_ref().take(max) {
        xml.open("Bucket")
            .element("Name", &bucket.name)
            .element("CreationDate", http_date::format_iso_seconds(bucket.created))
            .element("BucketRegion", call.shared.region_of(bucket))
            .element("BucketArn", head_bucket::arn(&bucket.name))
            .close();
        last = Some(bucket);
    }
    xml.close();
    if let (Some(last), Some(_)) = (last, rest.next()) {
        xml.element("ContinuationToken", URL_SAFE_NO_PAD.encode(last.name.as_str()));
    }
    xml.optional("Prefix", query.filled("prefix"));
    Ok(Answer::xml(xml))
}

/// At least a page of the wanted buckets, if there are so many. Only a user with policies can use those of others.
async fn find(
    call: &Call<'_>,
    page: BucketPage<'_>,
    is_wanted: impl Fn(&BucketInfo) -> bool,
) -> S3Result<Vec<BucketInfo>> {
    let (backend, request) = (&call.shared.backend, call.request(RequestTags::InHeaders));
    let of_all = backend.lists_usable_buckets() && !call.policies.is_empty();
    let (mut found, mut after, mut limit) = (Vec::new(), page.after.to_owned(), page.limit.min(MAX_BUCKETS));
    loop {
        let read = if of_all {
            backend.list_all_buckets(page.prefix, &after, limit).await?
        } else {
            backend.list_buckets(BucketPage { after: &after, limit, ..page }).await?
        };
        let next = read.last().filter(|_| read.len() == limit).map(|last| last.name.to_string());
        let is_listed = |bucket: &BucketInfo| bucket.owner == page.owner || request.can_use(&bucket.name);
        found.extend(read.into_iter().filter(|bucket| is_wanted(bucket) && is_listed(bucket)));
        match next {
            Some(next) if found.len() < page.limit => (after, limit) = (next, SCANNED),
            Some(_) | None => return Ok(found),
        }
    }
}
