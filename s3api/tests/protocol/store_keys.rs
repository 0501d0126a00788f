//! Encryption with keys of the store.

use crate::{
    client::{Client, Reply},
    multipart,
};

const METHOD: &str = "x-amz-server-side-encryption";
const ARN: &str = "arn:aws:kms:us-east-1:000000000000:key/";
const KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const CONTEXT: &str = "x-amz-server-side-encryption-context";
const BUCKET_KEY: &str = "x-amz-server-side-encryption-bucket-key-enabled";
const AES256: &str = "<ServerSideEncryptionConfiguration xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Rule>\
                      <ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>\
                      </ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";

fn is_encrypted(reply: &Reply) -> bool {
    reply.headers.get(METHOD).is_some_and(|method| method == "AES256")
}

#[tokio::test]
async fn a_writer_can_have_its_object_encrypted() {
    let client = Client::with_bucket().await;
    assert!(!is_encrypted(&client.put_object("/bucket/plain", "x").await));
    assert!(!is_encrypted(&client.get("/bucket/plain").ok().await));
    let put = || client.put("/bucket/key").body("x");
    assert!(is_encrypted(&put().header(METHOD, "AES256").ok().await));
    assert!(is_encrypted(&client.head("/bucket/key").ok().await));
    let read = client.get("/bucket/key").header(METHOD, "AES256");
    assert_eq!(
        read.refused().await,
        (400, "InvalidArgument".into()),
        "as S3 has it: a read says nothing of it"
    );
    let copy = client.put("/bucket/copy").header("x-amz-copy-source", "/bucket/key").ok().await;
    assert!(!is_encrypted(&copy), "a copy is encrypted as its own request says");
    let onto_itself = || client.put("/bucket/plain").header("x-amz-copy-source", "/bucket/plain");
    assert_eq!(onto_itself().refused().await, (400, "InvalidRequest".into()));
    assert!(is_encrypted(&onto_itself().header(METHOD, "AES256").ok().await));
    assert!(is_encrypted(&client.get("/bucket/plain").ok().await));
}

#[tokio::test]
async fn a_bucket_or_the_store_can_have_all_encrypted() {
    let client = Client::with_bucket().await;
    let told = || client.get("/bucket?encryption");
    let absent = (404, "ServerSideEncryptionConfigurationNotFoundError".into());
    assert_eq!(told().refused().await, absent);
    client.put("/bucket?encryption").body(AES256).ok().await;
    let rule = told().ok().await.xml();
    let rule = rule.child("Rule").unwrap();
    let chosen = rule.child("ApplyServerSideEncryptionByDefault").unwrap();
    assert_eq!(chosen.child_text("SSEAlgorithm"), Some("AES256"));
    assert_eq!(rule.child_text("BucketKeyEnabled"), Some("false"));

    assert!(is_encrypted(&client.put_object("/bucket/key", "x").await));
    let upload = multipart::create(&client, "large").await;
    let part = client.put(format!("/bucket/large?partNumber=1&uploadId={upload}")).body("x").ok().await;
    assert!(is_encrypted(&part));
    let parts = multipart::document(&[(1, part.header("etag"))]);
    assert!(is_encrypted(&client.post(format!("/bucket/large?uploadId={upload}")).body(parts).ok().await));

    client.delete("/bucket?encryption").ok().await;
    assert_eq!(told().refused().await, absent);
    assert!(!is_encrypted(&client.put_object("/bucket/key", "x").await));
    client.backend.encrypt_by_default();
    told().ok().await;
    assert!(is_encrypted(&client.put_object("/bucket/key", "x").await));
}

#[tokio::test]
async fn a_writer_can_choose_a_key_by_name() {
    let client = Client::with_bucket().await;
    let put = |name: &'static str, value: &str| {
        client.put("/bucket/key").body("x").header(METHOD, "aws:kms").header(name, value)
    };
    let key_of = |reply: &Reply| {
        assert_eq!(reply.header(METHOD), "aws:kms");
        reply.header(KEY_ID).strip_prefix(ARN).unwrap().to_owned()
    };
    assert_eq!(key_of(&put(KEY_ID, "photos").ok().await), "photos");
    assert_eq!(key_of(&client.head("/bucket/key").ok().await), "photos");
    let said = put(CONTEXT, "eyJiIjoiMiIsICJhIjoiMSJ9").ok().await;
    assert_eq!(said.header(CONTEXT), "eyJhIjoiMSIsImIiOiIyIn0=", "the same texts, in order");
    assert_eq!(key_of(&client.get("/bucket/key").ok().await), "default");
    put(BUCKET_KEY, "true").ok().await;
    assert_eq!(client.get("/bucket/key").ok().await.header(BUCKET_KEY), "true");
    for (name, value) in [(CONTEXT, "e30"), (CONTEXT, "W10="), (BUCKET_KEY, "yes")] {
        assert_eq!(put(name, value).refused().await, (400, "InvalidArgument".into()), "{name}: {value}");
    }
    for method in ["", "AES256"] {
        let put = client.put("/bucket/key").body("x").header(KEY_ID, "photos");
        let put = if method.is_empty() { put } else { put.header(METHOD, method) };
        assert_eq!(put.refused().await, (400, "InvalidArgument".into()), "{method}");
    }
    let read = client.get("/bucket/key").header(KEY_ID, "photos");
    assert_eq!(read.refused().await, (400, "InvalidArgument".into()));
}

#[tokio::test]
async fn a_bucket_can_choose_a_key_by_name() {
    let client = Client::with_bucket().await;
    let chosen = "<SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>photos</KMSMasterKeyID>";
    let document = AES256
        .replace("<SSEAlgorithm>AES256</SSEAlgorithm>", chosen)
        .replace("</Rule>", "<BucketKeyEnabled>true</BucketKeyEnabled></Rule>");
    client.put("/bucket?encryption").body(document).ok().await;
    let kept = client.get("/bucket?encryption").ok().await;
    let kept = kept.text();
    assert!(kept.contains(chosen) && kept.contains("<BucketKeyEnabled>true<"), "{kept}");
    for (method, id) in [(None, Some("photos")), (Some("aws:kms"), Some("photos")), (Some("AES256"), None)] {
        let put = client.put("/bucket/key").body("x");
        let put = if let Some(method) = method { put.header(METHOD, method) } else { put };
        let reply = put.ok().await;
        assert_eq!(
            reply.headers.get(KEY_ID).map(|id| id.to_str().unwrap().strip_prefix(ARN).unwrap()),
            id,
            "{method:?}"
        );
        assert_eq!(reply.headers.contains_key(BUCKET_KEY), id.is_some());
    }
}

#[tokio::test]
async fn a_completion_may_repeat_the_encryption_of_its_upload_but_not_name_another() {
    let client = Client::with_bucket().await;
    let plain: &[(&str, &str)] = &[];
    let by_store = &[(METHOD, "AES256")][..];
    let photos = &[(METHOD, "aws:kms"), (KEY_ID, "photos"), (CONTEXT, "eyJhIjoiMSJ9")][..];
    let music = &[(METHOD, "aws:kms"), (KEY_ID, "music")][..];
    let other_context = &[(METHOD, "aws:kms"), (CONTEXT, "eyJhIjoiMiJ9")][..];
    for (created, repeated, others) in [
        (plain, plain, vec![by_store, photos]),
        (by_store, by_store, vec![photos]),
        (photos, photos, vec![by_store, music, other_context]),
        (photos, &[(METHOD, "aws:kms"), (KEY_ID, "alias/photos")][..], vec![]),
    ] {
        let post = |target: &str, headers: &[(&str, &str)]| {
            headers.iter().fold(client.post(target), |ask, (name, value)| ask.header(name, value))
        };
        let begun = post("/bucket/key?uploads", created).ok().await;
        let upload = begun.xml().child_text("UploadId").unwrap().to_owned();
        let etag = multipart::part(&client, "key", &upload, 1, "x").await;
        let (target, parts) = (format!("/bucket/key?uploadId={upload}"), multipart::document(&[(1, &etag)]));
        for other in others {
            let refused = post(&target, other).body(parts.clone()).refused().await;
            assert_eq!(refused, (400, "InvalidRequest".into()), "{other:?} after {created:?}");
        }
        for _ in 0..2 {
            let done = post(&target, repeated).body(parts.clone()).ok().await;
            assert_eq!(done.header(METHOD), begun.header(METHOD));
        }
    }
}

#[tokio::test]
async fn what_cannot_be_done_is_refused() {
    let client = Client::with_bucket().await;
    let kms = AES256.replace("AES256", "aws:kms:dsse");
    let key = AES256.replace("</SSEAlgorithm>", "</SSEAlgorithm><KMSMasterKeyID>k</KMSMasterKeyID>");
    for (document, refusal) in [
        (kms, (501, "NotImplemented")),
        (key, (400, "InvalidArgument")),
        (AES256.replace("AES256", "aes"), (400, "MalformedXML")),
        ("<ServerSideEncryptionConfiguration/>".to_owned(), (400, "MalformedXML")),
    ] {
        let refused = client.put("/bucket?encryption").body(document.clone()).refused().await;
        assert_eq!(refused, (refusal.0, refusal.1.into()), "{document}");
    }
}

#[tokio::test]
async fn a_copy_onto_itself_may_change_to_the_default_encryption() {
    let client = Client::with_bucket().await;
    client.put("/bucket/key").header(METHOD, "aws:kms").body("x").ok().await;
    let copy = || client.put("/bucket/key").header("x-amz-copy-source", "/bucket/key");
    assert_eq!(copy().refused().await, (400, "InvalidRequest".into()), "it would only decrypt");
    client.backend.encrypt_by_default();
    copy().ok().await;
    assert!(is_encrypted(&client.head("/bucket/key").ok().await));
    assert_eq!(copy().refused().await, (400, "InvalidRequest".into()), "it would change nothing");
}

#[tokio::test]
async fn a_rule_without_an_algorithm_shows_the_encryption_that_applies() {
    let client = Client::with_bucket().await;
    let put = |rule: &str| {
        let root = "ServerSideEncryptionConfiguration";
        client.put("/bucket?encryption").body(format!("<{root}><Rule>{rule}</Rule></{root}>"))
    };
    let shows = async |part: &str| client.get("/bucket?encryption").ok().await.text().contains(part);
    put("").ok().await;
    assert!(shows("AES256").await && is_encrypted(&client.put_object("/bucket/key", "x").await));
    put("<BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType></BlockedEncryptionTypes>").ok().await;
    assert!(!shows("AES256").await);
    client.backend.encrypt_by_default();
    assert!(shows("AES256").await && shows("SSE-C").await);
}
