//! CopyObject: source, directives, conditions.

use crate::client::{Ask, Client};
use ashlar_runtime::Clock;
use ashlar_s3api::{S3Config, xml};
use bytes::Bytes;
use http::response::Parts;
use http_body_util::BodyExt;
use std::time::Duration;

fn copy<'a>(client: &'a Client, target: &str, source: &str) -> Ask<'a> {
    client.put(target).header("x-amz-copy-source", source)
}

async fn with_source() -> Client {
    let client = Client::with_bucket().await;
    client
        .put("/bucket/source%20key")
        .header("content-type", "text/plain")
        .header("x-amz-meta-a", "1")
        .header("x-amz-tagging", "t=1")
        .body("hello")
        .ok()
        .await;
    client
}

/// Programs in Go write a space so.
#[tokio::test]
async fn a_plus_in_a_source_is_a_space_unless_only_the_key_with_a_plus_is_there() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/a%2Bb", "plus").await;
    let copied = async || {
        client.put("/bucket/copy").header("x-amz-copy-source", "bucket/a+b").ok().await;
        client.get("/bucket/copy").ok().await.text().to_owned()
    };
    assert_eq!(copied().await, "plus");
    client.put_object("/bucket/a%20b", "space").await;
    assert_eq!(copied().await, "space");
}

#[tokio::test]
async fn a_copy_has_bytes_and_metadata_of_its_source() {
    let client = with_source().await;
    client.put("/another").ok().await;
    let done = copy(&client, "/another/copy", "/bucket/source%20key").ok().await;
    let xml = done.xml();
    assert_eq!(xml.name(), "CopyObjectResult");
    assert_eq!(xml.child_text("ETag"), Some("\"5d41402abc4b2a76b9719d911017c592\""));
    assert!(xml.child_text("LastModified").is_some_and(|date| date.ends_with(".000Z")));
    let got = client.get("/another/copy").ok().await;
    assert_eq!((got.text(), got.header("content-type")), ("hello", "text/plain"));
    assert_eq!((got.header("x-amz-meta-a"), got.header("x-amz-tagging-count")), ("1", "1"));
}

#[tokio::test]
async fn directives_replace_metadata_and_tags_apart() {
    let client = with_source().await;
    let source = "bucket/source%20key";
    let replaced = |target: &str| {
        copy(&client, target, source)
            .header("x-amz-metadata-directive", "REPLACE")
            .header("content-type", "image/png")
            .header("x-amz-meta-b", "2")
    };
    replaced("/bucket/metadata").ok().await;
    let got = client.get("/bucket/metadata").ok().await;
    assert_eq!((got.header("content-type"), got.header("x-amz-meta-b")), ("image/png", "2"));
    assert_eq!((got.header("x-amz-meta-a"), got.header("x-amz-tagging-count")), ("", "1"));

    replaced("/bucket/both").header("x-amz-tagging-directive", "REPLACE").ok().await;
    assert_eq!(client.get("/bucket/both").ok().await.header("x-amz-tagging-count"), "");

    let tags = copy(&client, "/bucket/tags", source)
        .header("x-amz-tagging-directive", "REPLACE")
        .header("x-amz-tagging", "x=1&y=2");
    tags.ok().await;
    let got = client.get("/bucket/tags").ok().await;
    assert_eq!((got.header("x-amz-meta-a"), got.header("x-amz-tagging-count")), ("1", "2"));

    let odd = copy(&client, "/bucket/odd", source).header("x-amz-metadata-directive", "MERGE");
    assert_eq!(odd.refused().await, (400, "InvalidArgument".into()));
}

#[tokio::test]
async fn a_copy_onto_itself_has_to_change_something() {
    let client = with_source().await;
    let itself = || copy(&client, "/bucket/source%20key", "bucket/source%20key");
    assert_eq!(itself().refused().await, (400, "InvalidRequest".into()));
    itself().header("x-amz-metadata-directive", "REPLACE").header("x-amz-meta-c", "3").ok().await;
    itself().header("x-amz-storage-class", "STANDARD_IA").ok().await;
    let got = client.get("/bucket/source%20key").ok().await;
    assert_eq!((got.text(), got.header("x-amz-meta-c")), ("hello", "3"));
    assert_eq!(got.header("x-amz-storage-class"), "STANDARD_IA");
}

#[tokio::test]
async fn sources_are_checked_and_conditional() {
    let client = with_source().await;
    let etag = client.head("/bucket/source%20key").ok().await.header("etag").to_owned();
    let onto = |source: &str| copy(&client, "/bucket/copy", source);
    assert_eq!(onto("/absent/key").refused().await, (404, "NoSuchBucket".into()));
    assert_eq!(onto("/bucket/absent").refused().await, (404, "NoSuchKey".into()));
    assert_eq!(onto("").refused().await, (400, "InvalidArgument".into()));
    assert_eq!(onto("bucket/k?versionId=x").refused().await, (400, "InvalidArgument".into()));
    for (name, value, status) in [
        ("x-amz-copy-source-if-match", etag.as_str(), 200),
        ("x-amz-copy-source-if-match", "\"x\"", 412),
        ("x-amz-copy-source-if-none-match", etag.as_str(), 412),
        ("x-amz-copy-source-if-none-match", "\"x\"", 200),
        ("x-amz-copy-source-if-modified-since", "Mon, 21 Sep 2026 14:14:10 GMT", 412),
        ("x-amz-copy-source-if-unmodified-since", "Sat, 29 Oct 1994 19:43:31 GMT", 412),
        ("x-amz-copy-source-if-modified-since", "nonsense", 400),
        ("if-none-match", "*", 412),
    ] {
        let reply = onto("bucket/source%20key").header(name, value).send().await;
        assert_eq!(reply.status, status, "{name}: {value}");
        // The same where the source's head is read first.
        let retagged = onto("bucket/source%20key").header("x-amz-tagging-directive", "REPLACE");
        assert_eq!(retagged.header(name, value).send().await.status, status, "{name}: {value}");
    }
}

#[tokio::test]
async fn versions_are_copied_by_id_and_delete_markers_are_not() {
    let client = Client::with_bucket().await;
    client.enable_versioning("Enabled").await;
    let old = client.put_object("/bucket/key", "old").await.header("x-amz-version-id").to_owned();
    client.put_object("/bucket/key", "new").await;
    let done = copy(&client, "/bucket/copy", &format!("bucket/key?versionId={old}")).ok().await;
    assert_eq!(done.header("x-amz-copy-source-version-id"), old);
    assert_eq!(done.header("x-amz-version-id").len(), 32);
    assert_eq!(client.get("/bucket/copy").ok().await.text(), "old");
    // An old version onto its own key brings it back.
    copy(&client, "/bucket/key", &format!("bucket/key?versionId={old}")).ok().await;
    assert_eq!(client.get("/bucket/key").ok().await.text(), "old");
    let marker = client.delete("/bucket/key").ok().await.header("x-amz-version-id").to_owned();
    let of_marker = copy(&client, "/bucket/copy", &format!("bucket/key?versionId={marker}"));
    assert_eq!(of_marker.refused().await, (400, "InvalidRequest".into()));
    assert_eq!(copy(&client, "/bucket/copy", "bucket/key").refused().await, (404, "NoSuchKey".into()));
}

/// The answer to a request, while 25 seconds pass.
async fn answered_in_time(client: &Client, ask: Ask<'_>) -> (Parts, Bytes) {
    let (_, request) = ask.request();
    let answer = async {
        let (head, body) = client.service.handle(request).await.into_parts();
        (head, body.collect().await.unwrap().to_bytes())
    };
    let pass_time = async {
        for _ in 0..25 {
            client.clock.advance(Duration::from_secs(1)).await;
        }
    };
    tokio::join!(answer, pass_time).0
}

#[tokio::test]
async fn a_copy_that_does_not_end_is_given_up() {
    let client = Client::with(S3Config { request_time_max: Duration::from_secs(12), ..S3Config::default() });
    client.put("/bucket").ok().await;
    client.put_object("/bucket/key", "x").await;
    client.backend.copies_wait_for(Box::pin(std::future::pending()));
    let (_, body) = answered_in_time(&client, copy(&client, "/bucket/copy", "bucket/key")).await;
    let refused = xml::parse(&body, &xml::Limits::default()).unwrap();
    assert_eq!(refused.child_text("Code"), Some("RequestTimeout"));
}

/// Clients give up after a minute of silence, and copy again.
#[tokio::test]
async fn a_long_copy_is_answered_by_white_space_until_it_is_done() {
    let client = with_source().await;
    let upload = client.post("/bucket/key?uploads").ok().await.xml();
    let part = format!("/bucket/key?partNumber=1&uploadId={}", upload.child_text("UploadId").unwrap());
    for (seconds, target, source, root) in [
        (9, "/bucket/copy", "source%20key", "CopyObjectResult"),
        (22, "/bucket/copy", "source%20key", "CopyObjectResult"),
        (22, &part, "source%20key", "CopyPartResult"),
        (22, "/bucket/copy", "nothing", "Error"),
    ] {
        client.backend.copies_wait_for(client.clock.sleep(Duration::from_secs(seconds)));
        let (head, body) =
            answered_in_time(&client, copy(&client, target, &format!("bucket/{source}"))).await;
        let is_long = seconds > 10;
        assert_eq!((head.status.as_u16(), head.headers.contains_key("content-length")), (200, !is_long));
        let begins = format!("?>\n{}<{root}", if is_long { "  " } else { "" });
        assert!(std::str::from_utf8(&body).unwrap().contains(&begins), "{body:?}");
        assert_eq!(xml::parse(&body, &xml::Limits::default()).unwrap().name(), root);
    }
    assert_eq!(client.get("/bucket/copy").ok().await.text(), "hello");
}

#[tokio::test]
async fn a_long_copy_has_the_headers_that_are_known_before_it_ends() {
    let client = with_source().await;
    let (source, encryption) = ("bucket/source%20key?versionId=null", "x-amz-server-side-encryption");
    let upload = client.post("/bucket/key?uploads").header(encryption, "AES256").ok().await.xml();
    let part = format!("/bucket/key?partNumber=1&uploadId={}", upload.child_text("UploadId").unwrap());

    client.backend.copies_wait_for(client.clock.sleep(Duration::from_secs(22)));
    let ask = copy(&client, "/bucket/copy", source).header(encryption, "AES256");
    let (head, _) = answered_in_time(&client, ask).await;
    assert!(!head.headers.contains_key("content-length"), "{head:?}");
    assert_eq!(head.headers[encryption], "AES256");
    assert_eq!(head.headers["x-amz-copy-source-version-id"], "null");

    client.backend.copies_wait_for(client.clock.sleep(Duration::from_secs(22)));
    let (head, _) = answered_in_time(&client, copy(&client, &part, source)).await;
    assert_eq!(head.headers[encryption], "AES256");
    assert_eq!(head.headers["x-amz-copy-source-version-id"], "null");
}
