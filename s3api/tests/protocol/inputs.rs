//! What becomes of each header and each parameter that S3's operations know, held against S3's own list of them: none is
//! dropped in silence.
//!
//! `reference/inputs_here.tsv` says it for each, and each is sent to see whether that is true.

use crate::{
    client::{Client, Reply, Signer},
    matrix::{body, selecting},
};
use ashlar_s3api::table::{BodyKind, Operation, Row, TABLE};
use http::Method;
use std::collections::BTreeSet;

const OF_S3: &str = include_str!("../reference/inputs.tsv");
const HERE: &str = include_str!("../reference/inputs_here.tsv");

/// What browsers ask for. S3's list is made of the model of its SDKs, which never do.
const OF_BROWSERS: [&str; 3] = ["PostObject", "PreflightBucket", "PreflightObject"];

/// The lines of a table below its source and its titles, as cells.
fn lines(table: &'static str) -> impl Iterator<Item = Vec<&'static str>> {
    table.lines().skip(2).map(|line| line.split('\t').collect())
}

#[derive(Clone, Copy, Debug)]
struct Input {
    name: &'static str,
    is_parameter: bool,
}

/// The headers and the parameters of an operation.
fn inputs(operation: &str) -> impl Iterator<Item = Input> {
    lines(OF_S3).filter(move |line| line[0] == operation).filter_map(|line| match line[1] {
        "header" | "headers" => Some(Input { name: line[2], is_parameter: false }),
        "querystring" => Some(Input { name: line[2], is_parameter: true }),
        _ => None,
    })
}

fn rows() -> impl Iterator<Item = &'static Row> {
    let extensions = ["ListenNotification", "ListenBucketNotification", "GetObjectLambda", "PutReplica"];
    let of_control = ["ListTagsForResource", "TagResource", "UntagResource"];
    let unlisted = [&OF_BROWSERS[..], &extensions[..], &of_control[..]].concat();
    TABLE.iter().filter(move |row| !unlisted.contains(&row.name))
}

#[test]
fn the_list_has_every_header_and_parameter_of_every_operation() {
    let of_s3: Vec<_> = rows().flat_map(|row| inputs(row.name).map(|input| (row.name, input.name))).collect();
    let of_s3: BTreeSet<_> = of_s3.into_iter().collect();
    let listed: Vec<_> = lines(HERE).map(|line| (line[0], line[1])).collect();
    let here: BTreeSet<_> = listed.iter().copied().collect();
    assert_eq!(listed.len(), here.len(), "a line is there twice");
    assert_eq!(of_s3.difference(&here).collect::<Vec<_>>(), [] as [&(&str, &str); 0], "missing");
    assert_eq!(here.difference(&of_s3).collect::<Vec<_>>(), [] as [&(&str, &str); 0], "too many");
    let operations: BTreeSet<_> = here.iter().map(|(operation, _)| *operation).collect();
    assert_eq!(operations, rows().map(|row| row.name).collect());
}

/// A value that shows whether anybody reads it: most readers refuse a question mark, or tell it again.
fn telling(name: &str) -> &'static str {
    match name {
        "Content-Length" => "1",
        "If-None-Match" | "x-amz-copy-source-if-none-match" => "*",
        "If-Modified-Since" => "Mon, 21 Sep 2026 14:14:10 GMT",
        "If-Unmodified-Since" => "Sun, 06 Nov 1994 08:49:37 GMT",
        "Range" => "bytes=0-0",
        "x-amz-bypass-governance-retention" | "x-amz-confirm-remove-self-bucket-access" => "true",
        "x-amz-checksum-mode" => "ENABLED",
        "x-amz-mfa" => "20899872 301749",
        "x-amz-optional-object-attributes" => "RestoreStatus",
        "x-amz-request-payer" => "requester",
        _ => "?",
    }
}

/// What a request did.
#[derive(Debug, PartialEq)]
struct Outcome {
    reply: Reply,
    before: String,
    after: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sent {
    With,
    Without,
}

/// Sends a request of an operation, with an input or without, to a store of its own: all that differs is due to the input.
async fn outcome(row: &Row, input: Input, sent: Sent) -> Outcome {
    let client = Client::new();
    client.put("/bucket").header("x-amz-object-ownership", "ObjectWriter").ok().await;
    let upload = async || {
        let upload = client.post("/bucket/key?uploads").ok().await.xml();
        let upload = format!("uploadId={}", upload.child_text("UploadId").unwrap());
        client.put_object(&format!("/bucket/key?partNumber=1&{upload}"), "body").await;
        upload
    };
    // One upload is completed, so that the object has parts to report; the other stays open.
    let completed = client.post(format!("/bucket/key?{}", upload().await));
    completed.body(body(Operation::CompleteMultipartUpload.row())).ok().await;
    let (target, headers) = selecting(row);
    let mut target = target.replace("uploadId", &upload().await);
    let Input { name, is_parameter } = input;
    if row.name == "RestoreObject" || name == "x-amz-optional-object-attributes" {
        client.backend.archive(ashlar_types::Archived::Restored { until: crate::memory::START });
    }
    if sent == Sent::With && is_parameter {
        target.push_str(&format!("&{name}={}", telling(name).replace('?', "%3F")));
    }
    let mut ask = client.ask(row.method.clone(), target);
    if name == "x-amz-request-payer" {
        // Asked only of those who do not own the bucket.
        let payer = "<RequestPaymentConfiguration><Payer>Requester</Payer></RequestPaymentConfiguration>";
        client.put("/bucket?requestPayment").body(payer).ok().await;
        client.backend.set_policy(r#"{"Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}"#);
        ask = ask.signed_by(Signer::Other);
    }
    for (name, value) in headers.into_iter().chain(usual(row)) {
        ask = ask.header(name, value);
    }
    ask = match row.body {
        BodyKind::None => ask,
        BodyKind::Document { .. } if row.name == "DeleteObjects" => ask.document(body(row)),
        BodyKind::Streaming | BodyKind::Document { .. } | BodyKind::Form => ask.body(body(row)),
    };
    if sent == Sent::With && !is_parameter {
        let name = if name.ends_with('-') { format!("{name}a") } else { name.to_owned() };
        ask = ask.header(&name, telling(&name));
    }
    let before = client.backend.snapshot();
    let reply = ask.send().await;
    Outcome { reply, before, after: client.backend.snapshot() }
}

/// Headers without which the operation does not look at others.
fn usual(row: &Row) -> Vec<(&'static str, &'static str)> {
    match row.name {
        "CopyObject" => vec![("x-amz-metadata-directive", "REPLACE"), ("x-amz-tagging-directive", "REPLACE")],
        "GetObjectAttributes" => vec![("x-amz-object-attributes", "ObjectParts")],
        _ => Vec::new(),
    }
}

#[tokio::test]
async fn nothing_of_a_request_is_dropped_in_silence() {
    for row in rows() {
        for input in inputs(row.name) {
            let listed = lines(HERE).find(|line| line[..2] == [row.name, input.name]).unwrap();
            let with = outcome(row, input, Sent::With).await;
            let without = outcome(row, input, Sent::Without).await;
            match listed[2..] {
                ["done"] => {
                    assert_ne!(with, without, "{} does not read {}", row.name, input.name);
                    assert_ne!(with.reply.status, 501, "{} refuses {}", row.name, input.name);
                }
                ["refused"] => {
                    let what = format!("{} with {}: {:?}", row.name, input.name, with.reply);
                    assert_eq!(with.reply.status, 501, "{what}");
                    assert_eq!(with.before, with.after, "{what}");
                    // An answer to HEAD has no place for names.
                    if row.method != Method::HEAD {
                        let error = with.reply.xml();
                        let named = error.child_text("Header").or_else(|| error.child_text("Parameter"));
                        assert!(named.is_some_and(|named| named.eq_ignore_ascii_case(input.name)), "{what}");
                    }
                }
                ["nothing", reason] => {
                    assert!(!reason.is_empty(), "{listed:?}");
                    assert_eq!(with, without, "{} with {}", row.name, input.name);
                }
                _ => panic!("done, refused, or nothing and a reason: {listed:?}"),
            }
        }
    }
}
