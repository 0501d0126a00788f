//! Access logs of buckets: wanted by their owners, allowed by the policy of the target, delivered as S3 does.

use crate::{
    client::{Client, Signer, signer},
    memory::START,
};
use ashlar_s3api::{
    S3Config,
    bucket_log::{BucketLog, LogRecord},
    log_delivery::{Delivery, Undelivered},
};
use ashlar_types::{BucketId, BucketName, Timestamp};
use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use std::{sync::Arc, time::Duration};
use tokio::sync::mpsc::Receiver;

const ENABLED: &str = "<BucketLoggingStatus><LoggingEnabled><TargetBucket>logs</TargetBucket>\
                       <TargetPrefix>web/</TargetPrefix></LoggingEnabled></BucketLoggingStatus>";

async fn client() -> (Client, Receiver<LogRecord>) {
    let (log, records) = BucketLog::new(Arc::from("node"));
    let client = Client::with(S3Config { bucket_log: Some(log), ..S3Config::default() });
    client.put("/bucket").ok().await;
    client.put("/logs").ok().await;
    (client, records)
}

fn policy(service: &str, source: &str) -> String {
    format!(
        r#"{{"Version":"2012-10-17","Statement":[{{"Effect":"Allow","Principal":{{"Service":"{service}"}},
            "Action":"s3:PutObject","Resource":"arn:aws:s3:::logs/web/*",
            "Condition":{{"ArnLike":{{"aws:SourceArn":"arn:aws:s3:::{source}"}}}}}}]}}"#
    )
}

const SERVICE: &str = "logging.s3.amazonaws.com";

fn delivery(source: &str, id: BucketId) -> Delivery {
    let source = BucketName::parse(source).unwrap();
    Delivery { source, id, lines: "lines\n".into(), first: Timestamp(0), unique: "0123456789ABCDEF".into() }
}

#[tokio::test]
async fn a_log_needs_a_target_that_exists() {
    let (client, _records) = client().await;
    let put = || client.put("/bucket?logging").body(ENABLED);
    let invalid = (400, "InvalidTargetBucketForLogging".to_owned());
    // Tools set the log and the target's policy in any order.
    put().ok().await;
    client.put("/logs?policy").body(policy(SERVICE, "buck*")).ok().await;
    assert_eq!(put().signed_by(Signer::Other).refused().await.0, 403);
    let granting = |grants: &str| {
        let grants = format!("<TargetGrants>{grants}</TargetGrants></LoggingEnabled>");
        client.put("/bucket?logging").body(ENABLED.replace("</LoggingEnabled>", &grants))
    };
    let grant = "<Grant><Grantee><ID>other</ID></Grantee><Permission>READ</Permission></Grant>";
    assert_eq!(granting(grant).refused().await, (501, "NotImplemented".into()));
    granting("").ok().await;
    put().ok().await;
    let kept = client.get("/bucket?logging").ok().await;
    assert!(kept.text().contains("<TargetPrefix>web/</TargetPrefix>"), "{}", kept.text());
    client.put("/bucket?logging").body("<BucketLoggingStatus/>").ok().await;
    assert!(!client.get("/bucket?logging").ok().await.text().contains("LoggingEnabled"));
    let absent = ENABLED.replace("logs", "absent");
    assert_eq!(client.put("/bucket?logging").body(absent).refused().await, invalid);
}

#[tokio::test]
async fn each_request_is_a_line_and_lines_become_an_object() {
    let (client, mut records) = client().await;
    client.put_object("/bucket/before", "x").await;
    client.put("/logs?policy").body(policy(SERVICE, "bucket")).ok().await;
    client.put("/bucket?logging").body(ENABLED).ok().await;
    client.put("/bucket/a%20b").header("user-agent", "a \"tool\"").body("hello").ok().await;
    client.get("/bucket/absent").refused().await;
    client.get("/bucket/a%20b").signed_by(Signer::Nobody).refused().await;
    let mut id = BucketId(0);
    let mut next = || {
        let record = records.try_recv().expect("a line for each request");
        assert_eq!(record.bucket.as_str(), "bucket");
        id = record.id;
        record.line
    };
    let put = next();
    for part in
        [" bucket [", " REST.PUT.OBJECT a%20b \"PUT /bucket/a%20b HTTP/", " 200 - ", " SigV4 - AuthHeader "]
    {
        assert!(put.contains(part), "{part} in {put}");
    }
    assert!(put.contains(r#""a \"tool\"""#) && put.ends_with(" - -\n"), "{put}");
    assert!(next().contains(" 404 NoSuchKey "));
    let denied = next();
    assert!(denied.contains(" 403 AccessDenied ") && denied.contains("] - - "), "{denied}");

    client.service.deliver(delivery("bucket", id)).await.unwrap();
    let listed = client.get("/logs?prefix=web/").ok().await;
    let key = listed.xml().child("Contents").unwrap().child_text("Key").unwrap().to_owned();
    assert!(key.ends_with("-0123456789ABCDEF"), "{key}");
    assert_eq!(client.get(format!("/logs/{key}")).ok().await.text(), "lines\n");

    client.delete("/logs?policy").ok().await;
    let refused = client.service.deliver(delivery("bucket", id)).await;
    assert!(matches!(refused, Err(Undelivered::Refused(_))), "{refused:?}");
    client.put("/bucket?logging").body("<BucketLoggingStatus/>").ok().await;
    for unwanted in ["bucket", "absent"] {
        let delivered = client.service.deliver(delivery(unwanted, id)).await;
        assert!(matches!(delivered, Err(Undelivered::Unwanted)), "{unwanted}: {delivered:?}");
    }
}

#[tokio::test]
async fn a_new_bucket_of_the_same_name_gets_no_lines_of_the_old_one() {
    let (client, mut records) = client().await;
    client.put("/logs?policy").body(policy(SERVICE, "bucket")).ok().await;
    client.put("/bucket?logging").body(ENABLED).ok().await;
    client.get("/bucket/secret-name").refused().await;
    client.delete("/bucket").ok().await;
    client.put("/bucket").ok().await;
    client.put("/bucket?logging").body(ENABLED).ok().await;
    let delivered = client.service.deliver(delivery("bucket", records.try_recv().unwrap().id)).await;
    assert!(matches!(delivered, Err(Undelivered::Unwanted)), "{delivered:?}");
}

#[tokio::test]
async fn secrets_in_urls_reach_neither_the_log_nor_an_error() {
    const KEY: &str = "x-amz-server-side-encryption-customer-key";
    let (client, mut records) = client().await;
    client.put("/logs?policy").body(policy(SERVICE, "bucket")).ok().await;
    client.put("/bucket?logging").body(ENABLED).ok().await;
    let query = format!("versionId=null&{KEY}=canary&x-amz-meta-note=canary&token=canary");
    let mut request = Request::get(format!("/bucket/key?{query}"))
        .header("host", "s3.test")
        .header("referer", format!("https://ann:canary@example.com/page?{query}#canary"))
        .body(Full::new(Bytes::new()))
        .unwrap();
    signer(Signer::Main).unwrap().presign(&mut request, START, Duration::from_secs(60)).unwrap();
    client.send(request).await;
    let line = records.try_recv().unwrap().line;
    assert!(!line.contains("canary"), "{line}");
    for kept in [
        &format!("/bucket/key?versionId=null&{KEY}=XXX&"),
        "X-Amz-Signature=XXX",
        "https://example.com/page?",
    ] {
        assert!(line.contains(kept), "{kept} in {line}");
    }

    for ask in [
        client.get(format!("/bucket/key?{KEY}=canary&{KEY}=canary")),
        client.put("/bucket/key").header("x-amz-copy-source", format!("/bucket/source?{KEY}=canary")),
    ] {
        let reply = ask.send().await;
        assert!(reply.status.is_client_error() && !reply.text().contains("canary"), "{reply:?}");
    }
}
