//! Buckets that have a host of their own.

use crate::{
    client::{Client, Reply},
    memory::{START, USERS},
    multipart::document,
};
use ashlar_s3api::{
    S3Config,
    auth::{
        AuthConfig,
        sign::{SigV2Signer, SigV4Signer, SignedPayload},
    },
};
use ashlar_types::Timestamp;
use bytes::Bytes;
use http::{HeaderValue, Request};
use http_body_util::Full;

const DOMAIN: &str = "s3.test";

#[derive(Clone, Copy, Debug)]
enum Version {
    Two,
    TwoPresigned,
    Four,
}

async fn send(client: &Client, version: Version, method: &str, uri: &str, body: &str) -> Reply {
    let request = Request::builder().method(method).uri(uri).header("content-length", body.len());
    let mut request = request.body(Full::new(Bytes::copy_from_slice(body.as_bytes()))).unwrap();
    let (id, secret, _) = USERS[0];
    let old = SigV2Signer::new(id, secret).with_domains(&[DOMAIN]);
    match version {
        Version::Two => old.sign(&mut request, START).unwrap(),
        Version::TwoPresigned => old.presign(&mut request, Timestamp(START.0 + 60_000)).unwrap(),
        Version::Four => {
            let payload = SignedPayload::of(body.as_bytes());
            SigV4Signer::new(id, secret, "us-east-1").sign(&mut request, START, &payload).unwrap();
        }
    }
    client.send(request).await
}

fn client() -> Client {
    let auth = AuthConfig {
        sigv2: ashlar_s3api::auth::Version2::Everywhere,
        domains: vec![DOMAIN.to_owned()],
        ..AuthConfig::default()
    };
    Client::with(S3Config { auth, ..S3Config::default() })
}

#[tokio::test]
async fn objects_are_put_read_and_listed_by_the_host_of_their_bucket() {
    for version in [Version::Two, Version::TwoPresigned, Version::Four] {
        let client = client();
        let ok = async |method, uri, body| {
            let reply = send(&client, version, method, uri, body).await;
            assert!(reply.status.is_success(), "{version:?} {method} {uri}: {reply:?}");
            reply
        };
        ok("PUT", "http://bucket.s3.test:9000/", "").await;
        ok("PUT", "http://Bucket.S3.Test:9000/bucket/a%20key", "hello").await;
        assert_eq!(ok("GET", "http://bucket.s3.test/bucket/a%20key", "").await.text(), "hello");
        // The same object by path, at the domain and at any other host.
        for uri in ["http://s3.test/bucket/bucket/a%20key", "http://127.0.0.1:9000/bucket/bucket/a%20key"] {
            assert_eq!(ok("GET", uri, "").await.text(), "hello");
        }
        let listed = ok("GET", "http://bucket.s3.test/?list-type=2&prefix=bucket/", "").await;
        assert!(listed.text().contains("<Key>bucket/a key</Key>"), "{}", listed.text());
        assert!(ok("GET", "http://s3.test/", "").await.text().contains("<Name>bucket</Name>"));
        let invalid = send(&client, version, "GET", "http://a_b.s3.test/", "").await;
        assert_eq!((invalid.status.as_u16(), invalid.code().as_str()), (400, "InvalidBucketName"));
    }
}

#[tokio::test]
async fn the_location_of_an_upload_uses_the_addressing_style_of_the_client() {
    let client = client();
    assert!(send(&client, Version::Four, "PUT", "http://s3.test/bucket", "").await.status.is_success());
    for place in ["http://bucket.s3.test:9000/a%20b", "http://s3.test/bucket/a%20b"] {
        let ask = async |method, query: String, body: &str| {
            let reply = send(&client, Version::Four, method, &format!("{place}?{query}"), body).await;
            assert!(reply.status.is_success(), "{method} {place}: {reply:?}");
            reply
        };
        let created = ask("POST", "uploads".into(), "").await.xml();
        let upload = created.child_text("UploadId").unwrap();
        let etag =
            ask("PUT", format!("uploadId={upload}&partNumber=1"), "part").await.header("etag").to_owned();
        let done = ask("POST", format!("uploadId={upload}"), &document(&[(1, &etag)])).await;
        assert_eq!(done.xml().child_text("Location"), Some(place));
    }
}

#[tokio::test]
async fn a_signature_for_one_host_is_not_good_for_the_bucket_of_another() {
    let client = client();
    for bucket in ["http://mine.s3.test/", "http://yours.s3.test/"] {
        assert!(send(&client, Version::Four, "PUT", bucket, "").await.status.is_success());
    }
    let (id, secret, _) = USERS[0];
    let mut request = Request::put("http://mine.s3.test/key").body(Full::new(Bytes::new())).unwrap();
    SigV2Signer::new(id, secret).with_domains(&[DOMAIN]).sign(&mut request, START).unwrap();
    *request.uri_mut() = "http://yours.s3.test/key".parse().unwrap();
    request.headers_mut().insert("host", HeaderValue::from_static("yours.s3.test"));
    let reply = client.send(request).await;
    assert_eq!((reply.status.as_u16(), reply.code().as_str()), (403, "SignatureDoesNotMatch"));
    assert_eq!(client.backend.count(), 0);
}
