//! Policies about named encryption keys hold under every spelling of a key, and on every way to write with one.

use crate::{
    access::{conditional, policy, statement},
    client::{Ask, Client, Signer::Main, signer},
    forms::Form,
    memory::START,
    multipart,
};
use bytes::Bytes;
use http::{HeaderValue, Request};
use http_body_util::Full;
use std::time::Duration;

const METHOD: &str = "x-amz-server-side-encryption";
const KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const PREFIXES: [&str; 5] = [
    "",
    "alias/",
    "key/",
    "arn:aws:kms:us-east-1:111122223333:key/",
    "arn:aws:kms:eu-west-1:444455556666:alias/",
];

async fn deny(client: &Client, operator: &str, value: &str) {
    let condition = format!(r#"{{"{operator}":{{"s3:{KEY_ID}":"{value}"}}}}"#);
    let denial = conditional(&statement("Deny", "*", "PutObject", "/*"), &condition);
    client.put("/bucket?policy").body(policy(&[denial])).ok().await;
}

fn with_key<'a>(ask: Ask<'a>, id: &str) -> Ask<'a> {
    ask.header(METHOD, "aws:kms").header(KEY_ID, id)
}

async fn status(ask: Ask<'_>) -> u16 {
    ask.send().await.status.as_u16()
}

async fn set_default(client: &Client, id: &str) {
    let document = format!(
        "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
         <SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>{id}</KMSMasterKeyID>\
         </ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"
    );
    client.put("/bucket?encryption").body(document).ok().await;
}

async fn create(client: &Client, id: &str) -> String {
    let created = with_key(client.post("/bucket/key?uploads"), id).ok().await;
    created.xml().child_text("UploadId").unwrap().to_owned()
}

#[tokio::test]
async fn every_operator_matches_a_key_under_all_its_spellings() {
    let client = Client::with_bucket().await;
    for (operator, negated, name) in [
        ("StringEquals", "StringNotEquals", "photos"),
        ("StringEqualsIgnoreCase", "StringNotEqualsIgnoreCase", "PHOTOS"),
        ("StringLike", "StringNotLike", "ph?t*"),
        ("ArnEquals", "ArnNotEquals", "photos"),
        ("ArnLike", "ArnNotLikeIfExists", "phot*"),
        ("ForAnyValue:StringEquals", "ForAllValues:StringNotEquals", "photos"),
    ] {
        for (operator, expected) in [(operator, [403, 200]), (negated, [200, 403])] {
            for of_policy in PREFIXES {
                deny(&client, operator, &format!("{of_policy}{name}")).await;
                for of_request in PREFIXES {
                    let put =
                        |name| status(with_key(client.put("/bucket/key"), &format!("{of_request}{name}")));
                    let answers = [put("photos").await, put("music").await];
                    assert_eq!(answers, expected, "{operator} {of_policy}{name}, request with {of_request}");
                }
            }
        }
    }
}

#[tokio::test]
async fn a_denied_key_is_denied_on_every_route() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/source", "x").await;
    deny(&client, "StringEquals", "photos").await;
    for (id, is_denied) in [("alias/photos", true), ("alias/music", false)] {
        let mut presigned = Request::put(format!("/bucket/key?{METHOD}=aws:kms&{KEY_ID}={id}"))
            .header("content-length", "0")
            .body(Full::new(Bytes::new()))
            .unwrap();
        presigned.headers_mut().insert("host", HeaderValue::from_static("s3.test"));
        signer(Main).unwrap().presign(&mut presigned, START, Duration::from_secs(60)).unwrap();
        let copy = || client.put("/bucket/key").header("x-amz-copy-source", "/bucket/source");
        let form = || Form::new(&client, "key");
        let mut answers = vec![
            client.send(presigned).await.status.as_u16(),
            status(with_key(copy(), id)).await,
            status(with_key(client.post("/bucket/key?uploads"), id)).await,
            status(form().field(METHOD, "aws:kms").field(KEY_ID, id).ask()).await,
        ];
        set_default(&client, id).await;
        for ask in [
            client.put("/bucket/key"),
            client.put("/bucket/key").header(METHOD, "aws:kms"),
            copy(),
            client.post("/bucket/key?uploads"),
            form().ask(),
        ] {
            answers.push(status(ask).await);
        }
        let is_expected = |status: &u16| if is_denied { *status == 403 } else { *status < 300 };
        assert!(answers.iter().all(is_expected), "{id}: {answers:?}");
        client.put("/bucket/key").header(METHOD, "AES256").ok().await;
        client.delete("/bucket?encryption").ok().await;
    }
    deny(&client, "StringEquals", "alias/default").await;
    assert_eq!(status(client.put("/bucket/key").header(METHOD, "aws:kms")).await, 403);
}

#[tokio::test]
async fn parts_and_appends_are_judged_by_the_key_of_what_they_add_to() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/source", "x").await;
    with_key(client.put("/bucket/log"), "alias/photos").body("x").ok().await;
    let upload = create(&client, "alias/photos").await;
    let etag = multipart::part(&client, "key", &upload, 1, "x").await;
    let part = || client.put(format!("/bucket/key?partNumber=2&uploadId={upload}"));
    let complete =
        || client.post(format!("/bucket/key?uploadId={upload}")).body(multipart::document(&[(1, &etag)]));
    let append = || client.put("/bucket/log").header("x-amz-write-offset-bytes", "1").body("y");
    for (operator, is_denied) in [("StringEquals", true), ("StringNotEquals", false)] {
        deny(&client, operator, "photos").await;
        let copy = part().header("x-amz-copy-source", "/bucket/source");
        for (number, ask) in [part(), copy, complete(), complete(), append()].into_iter().enumerate() {
            assert_eq!(status(ask).await, if is_denied { 403 } else { 200 }, "{operator}, request {number}");
        }
    }
}
