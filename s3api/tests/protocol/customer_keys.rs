//! Encryption with keys that clients bring.

use crate::{
    client::{Ask, Client, Reply, Signer, signer},
    memory::START,
    multipart::{PART_LEN, document},
};
use ashlar_s3api::S3Config;
use http::HeaderName;
use std::time::Duration;

/// Two keys and their MD5, as the suite of Ceph has them.
const ONE: [&str; 2] = ["pO3upElrwuEXSoFwCfnZPdSsmt/xWeFa0N9KgDijwVs=", "DWygnHRtgiJ77HCm+1rvHw=="];
const TWO: [&str; 2] = ["6b+WOZ1T3cqZMxgThRcXAQBrS5mXKdDUphvpxptl9/4=", "arxBvwY2V4SiOne6yppVPQ=="];
const OF_OBJECT: &str = "x-amz-server-side-encryption-customer";
const OF_SOURCE: &str = "x-amz-copy-source-server-side-encryption-customer";

fn with<'a>(ask: Ask<'a>, of: &str, [key, md5]: [&str; 2]) -> Ask<'a> {
    let ask = ask.header(&format!("{of}-algorithm"), "AES256").header(&format!("{of}-key"), key);
    ask.header(&format!("{of}-key-md5"), md5)
}

async fn client() -> Client {
    let client = Client::with(S3Config { customer_keys_over_http: true, ..S3Config::default() });
    client.put("/bucket").ok().await;
    client
}

fn shows(reply: &Reply, [_, md5]: [&str; 2]) -> bool {
    let header = |name: &str| reply.header(&format!("{OF_OBJECT}-{name}")).to_owned();
    (header("algorithm"), header("key-md5")) == ("AES256".to_owned(), md5.to_owned())
}

#[tokio::test]
async fn an_object_is_read_with_the_key_that_it_was_written_with() {
    let client = client().await;
    assert!(shows(&with(client.put("/bucket/key"), OF_OBJECT, ONE).body("x").ok().await, ONE));
    let got = with(client.get("/bucket/key"), OF_OBJECT, ONE).ok().await;
    assert_eq!((got.text(), shows(&got, ONE)), ("x", true));
    client.put_object("/bucket/plain", "x").await;
    for (ask, refusal) in [
        (client.get("/bucket/key"), (400, "InvalidRequest")),
        (with(client.get("/bucket/key"), OF_OBJECT, TWO), (403, "AccessDenied")),
        (with(client.get("/bucket/plain"), OF_OBJECT, ONE), (400, "InvalidRequest")),
        (
            client.get("/bucket/key?attributes").header("x-amz-object-attributes", "ETag"),
            (400, "InvalidRequest"),
        ),
    ] {
        assert_eq!(ask.refused().await, (refusal.0, refusal.1.into()));
    }
    assert_eq!(client.head("/bucket/key").send().await.status, 400);
    client.get("/bucket/key?tagging").ok().await;

    let copy = |to| client.put(to).header("x-amz-copy-source", "/bucket/key");
    assert_eq!(copy("/bucket/copy").refused().await, (400, "InvalidRequest".into()));
    assert_eq!(with(copy("/bucket/copy"), OF_SOURCE, TWO).refused().await, (400, "InvalidRequest".into()));
    let copied = with(with(copy("/bucket/copy"), OF_SOURCE, ONE), OF_OBJECT, TWO).ok().await;
    assert!(shows(&copied, TWO));
    assert_eq!(with(client.get("/bucket/copy"), OF_OBJECT, TWO).ok().await.text(), "x");
}

#[tokio::test]
async fn parts_come_with_the_key_of_their_upload() {
    let client = client().await;
    let begun = with(client.post("/bucket/key?uploads"), OF_OBJECT, ONE).ok().await;
    assert!(shows(&begun, ONE));
    let upload = begun.xml().child_text("UploadId").unwrap().to_owned();
    let part =
        || client.put(format!("/bucket/key?partNumber=1&uploadId={upload}")).body(vec![b'a'; PART_LEN]);
    let refused = part().send().await;
    assert_eq!((refused.status.as_u16(), refused.code()), (400, "InvalidRequest".into()));
    assert!(refused.text().contains("The multipart upload initiate requested encryption."));
    assert_eq!(with(part(), OF_OBJECT, TWO).refused().await, (400, "InvalidRequest".into()));
    let etag = with(part(), OF_OBJECT, ONE).ok().await.header("etag").to_owned();
    client.post(format!("/bucket/key?uploadId={upload}")).body(document(&[(1, &etag)])).ok().await;
    assert_eq!(with(client.get("/bucket/key"), OF_OBJECT, ONE).ok().await.text().len(), PART_LEN);
}

/// As recorded from S3.
#[tokio::test]
async fn keys_are_whole_and_fit_their_sum() {
    let client = client().await;
    let put = || client.put("/bucket/key");
    let names = ["algorithm", "key", "key-md5"].map(|name| format!("{OF_OBJECT}-{name}"));
    for (values, code, message) in [
        (["KMS", ONE[0], ONE[1]], "InvalidEncryptionAlgorithmError", "Supported value: AES256."),
        (["", ONE[0], ONE[1]], "InvalidArgument", "must provide a valid encryption algorithm."),
        (["AES256", "", ONE[1]], "InvalidArgument", "must provide an appropriate secret key."),
        (["AES256", ONE[0], ""], "InvalidArgument", "MD5 of the secret key."),
        (["AES256", "c2hvcnQ=", ONE[1]], "InvalidArgument", "invalid for the specified algorithm."),
        (["AES256", ONE[0], TWO[1]], "InvalidArgument", "did not match the hash that was provided."),
    ] {
        let given = names.iter().zip(values).filter(|(_, value)| !value.is_empty());
        let refused = given.fold(put(), |ask, (name, value)| ask.header(name, value)).send().await;
        assert_eq!((refused.status.as_u16(), refused.code()), (400, code.into()), "{values:?}");
        assert!(refused.text().contains(message), "{values:?}: {refused:?}");
    }
}

#[tokio::test]
async fn an_object_is_encrypted_by_one_alone() {
    let client = client().await;
    let both =
        with(client.put("/bucket/key"), OF_OBJECT, ONE).header("x-amz-server-side-encryption", "AES256");
    assert_eq!(both.refused().await, (400, "InvalidArgument".into()));
}

#[tokio::test]
async fn a_key_does_not_go_over_a_connection_that_others_read() {
    let client = Client::with_bucket().await;
    let refused = with(client.put("/bucket/key"), OF_OBJECT, ONE).body("x").send().await;
    assert_eq!((refused.status.as_u16(), refused.code()), (400, "InvalidArgument".into()));
    assert!(refused.text().contains("secure connection"));
    assert_eq!(client.get("/bucket/key").refused().await.0, 404);
}

#[tokio::test]
async fn a_presigned_url_signs_the_algorithm_and_its_holder_brings_the_key() {
    let client = client().await;
    with(client.put("/bucket/key"), OF_OBJECT, ONE).body("x").ok().await;
    let all = [("algorithm", "AES256"), ("key", ONE[0]), ("key-md5", ONE[1])];
    for (signed, is_presigned, status) in [(1, true, 200), (0, true, 403), (1, false, 403)] {
        let ask =
            client.get("/bucket/key").signed_by(if is_presigned { Signer::Nobody } else { Signer::Main });
        let ask = all[..signed]
            .iter()
            .fold(ask, |ask, (name, value)| ask.header(&format!("{OF_OBJECT}-{name}"), value));
        let (_, mut request) = ask.request();
        if is_presigned {
            signer(Signer::Main).unwrap().presign(&mut request, START, Duration::from_secs(60)).unwrap();
        }
        for (name, value) in &all[signed..] {
            let name = HeaderName::try_from(format!("{OF_OBJECT}-{name}")).unwrap();
            request.headers_mut().insert(name, value.parse().unwrap());
        }
        assert_eq!(client.send(request).await.status, status, "{signed} {is_presigned}");
    }
}

#[tokio::test]
async fn a_read_needs_no_md5_of_its_key() {
    let client = client().await;
    with(client.put("/bucket/key"), OF_OBJECT, ONE).body("x").ok().await;
    let get = |key: &str| {
        let ask = client.get("/bucket/key").header(&format!("{OF_OBJECT}-algorithm"), "AES256");
        ask.header(&format!("{OF_OBJECT}-key"), key)
    };
    let got = get(ONE[0]).ok().await;
    assert_eq!((got.text(), shows(&got, ONE)), ("x", true));
    assert_eq!(get(TWO[0]).refused().await, (403, "AccessDenied".into()));
    let wrong_md5 = with(client.get("/bucket/key"), OF_OBJECT, [ONE[0], TWO[1]]);
    assert_eq!(wrong_md5.refused().await, (400, "InvalidArgument".into()));
}

#[tokio::test]
async fn checksums_of_an_upload_are_shown_only_with_its_key() {
    let client = client().await;
    let create = with(client.post("/bucket/key?uploads"), OF_OBJECT, ONE);
    let begun = create.header("x-amz-checksum-algorithm", "CRC64NVME").ok().await.xml();
    let upload = format!("/bucket/key?uploadId={}", begun.child_text("UploadId").unwrap());
    let part = with(client.put(format!("{upload}&partNumber=1")), OF_OBJECT, ONE).body("x").ok().await;
    let has_checksum = |reply: Reply| reply.text().contains("<ChecksumCRC64NVME>");
    assert!(!has_checksum(client.get(&upload).ok().await));
    assert!(!has_checksum(with(client.get(&upload), OF_OBJECT, TWO).ok().await));
    assert!(has_checksum(with(client.get(&upload), OF_OBJECT, ONE).ok().await));
    let complete = || client.post(&upload).body(document(&[(1, part.header("etag"))]));
    assert!(!has_checksum(complete().ok().await));
    assert!(has_checksum(with(complete(), OF_OBJECT, ONE).ok().await));
}
