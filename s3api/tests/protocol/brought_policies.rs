//! Policies that were written for AWS or MinIO: what is accepted, and how uploads and bucket listings are judged.

use crate::{
    access::{conditional, policy, statement},
    client::{Client, Signer::Other},
    multipart,
};
use ashlar_s3api::policy::{Policy, PolicyOf, minio::normalise};
use serde_json::{Value, json};

fn review(statements: &[String]) -> Result<Vec<String>, String> {
    let text = format!(r#"{{"Version":"2012-10-17","Id":"","Statement":[{}]}}"#, statements.join(","));
    Policy::review(&text, PolicyOf::User).map(|(_, warnings)| warnings).map_err(|error| error.to_string())
}

#[test]
fn only_what_cannot_widen_access_is_a_warning_and_all_problems_are_named() {
    let of = |effect: &str, rest: &str| format!(r#"{{"Effect":"{effect}",{rest}}}"#);
    let idle = [
        (r#""Action":"kms:Decrypt","Resource":"arn:aws:kms:us-east-1:1:key/a""#, "kms:Decrypt"),
        (r#""Action":["s3:GetObject","s3:Describe*"],"Resource":"*""#, "s3:Describe*"),
        (r#""Action":"s3:ListBucket","Resource":"arn:aws:s3:::b/*""#, "s3:ListBucket"),
        (
            r#""Action":"s3:*","Resource":"*","Condition":{"StringEquals":{"aws:SourceVpc":"v"}}"#,
            "aws:SourceVpc",
        ),
    ];
    let warnings = review(&idle.map(|(rest, _)| of("Allow", rest))).unwrap().join("\n");
    let errors = review(&idle.map(|(rest, _)| of("Deny", rest))).unwrap_err();
    for (rest, named) in idle {
        assert!(warnings.contains(named) && errors.contains(named), "{named}: {warnings}\n{errors}");
        assert!(review(&[of("Deny", rest)]).is_err(), "{rest}");
    }
    for wider in [
        r#""NotAction":"s3:DeleteObjcet","Resource":"*""#,
        r#""Action":"s3:*","Resource":"*","Condition":{"StringNotEquals":{"aws:SourceVpc":"v"}}"#,
    ] {
        assert!(review(&[of("Allow", wider)]).is_err(), "{wider}");
    }
}

#[tokio::test]
async fn parts_are_judged_by_what_their_upload_was_begun_with() {
    for (key, header, value) in [
        ("s3:x-amz-server-side-encryption", "x-amz-server-side-encryption", "AES256"),
        ("s3:x-amz-acl", "x-amz-acl", "bucket-owner-full-control"),
        ("s3:x-amz-storage-class", "x-amz-storage-class", "STANDARD_IA"),
        ("s3:x-amz-storage-class", "x-amz-storage-class", "STANDARD"),
        ("s3:object-lock-legal-hold", "x-amz-object-lock-legal-hold", "ON"),
    ] {
        let client = Client::new();
        client.put("/bucket").header("x-amz-bucket-object-lock-enabled", "true").ok().await;
        let id = |reply: crate::client::Reply| reply.xml().child_text("UploadId").unwrap().to_owned();
        let before = id(client.post("/bucket/key?uploads").ok().await);
        let deny = |condition: String| conditional(&statement("Deny", "*", "PutObject", "/*"), &condition);
        let denials = [
            deny(format!(r#"{{"StringNotEquals":{{"{key}":"{value}"}}}}"#)),
            deny(format!(r#"{{"Null":{{"{key}":"true"}}}}"#)),
        ];
        client.put("/bucket?policy").body(policy(&denials)).ok().await;
        assert_eq!(client.post("/bucket/key?uploads").send().await.status, 403, "{key}");
        let upload = id(client.post("/bucket/key?uploads").header(header, value).ok().await);
        let etag = multipart::part(&client, "key", &upload, 1, "x").await;
        client
            .post(format!("/bucket/key?uploadId={upload}"))
            .body(multipart::document(&[(1, &etag)]))
            .ok()
            .await;
        // These two headers change nothing about an upload.
        let is_same = matches!(value, "STANDARD" | "bucket-owner-full-control");
        let part = client.put(format!("/bucket/key?partNumber=1&uploadId={before}")).send().await;
        assert_eq!(part.status, if is_same { 200 } else { 403 }, "{key}");
    }
}

#[tokio::test]
async fn usable_buckets_are_listed_and_can_be_created_again() {
    let client = Client::new();
    for name in ["aaa", "bbb", "ccc", "ddd"] {
        client.put(format!("/{name}")).ok().await;
    }
    client.backend.set_policy(
        r#"{"Statement":[{"Effect":"Allow","Action":["s3:ListAllMyBuckets","s3:CreateBucket"],"Resource":"*"},
        {"Effect":"Allow","Action":"s3:ListBucket","Resource":"arn:aws:s3:::???","Condition":{"StringLike":{"s3:prefix":"a/*"}}},
        {"Effect":"Deny","Action":"s3:ListBucket","Resource":["arn:aws:s3:::aaa","arn:aws:s3:::bbb"]}]}"#,
    );
    let listed = async |query: &str| {
        let xml = client.get(format!("/?{query}")).signed_by(Other).ok().await.xml();
        let names =
            xml.child("Buckets").unwrap().children("Bucket").map(|bucket| bucket.child_text("Name").unwrap());
        (names.collect::<Vec<_>>().join(" "), xml.child_text("ContinuationToken").map(str::to_owned))
    };
    let created =
        async |name: &str| client.put(format!("/{name}")).signed_by(Other).send().await.status.as_u16();
    assert_eq!((listed("").await.0.as_str(), created("ccc").await), ("", 409));
    client.backend.list_usable_buckets();
    assert_eq!(
        (listed("").await.0.as_str(), created("ccc").await, created("aaa").await),
        ("ccc ddd", 200, 409)
    );
    let (first, next) = listed("max-buckets=1").await;
    let second = listed(&format!("max-buckets=1&continuation-token={}", next.unwrap())).await;
    assert_eq!((first.as_str(), second), ("ccc", ("ddd".to_owned(), None)));
}

#[tokio::test]
async fn a_new_deny_must_name_a_principal() {
    let client = Client::with_bucket().await;
    let of = |effect: &str, principal: &str| {
        let rest = r#""Action":"s3:GetObject","Resource":"arn:aws:s3:::bucket/*""#;
        policy(&[format!(r#"{{"Effect":"{effect}",{principal},{rest}}}"#)])
    };
    for principal in [r#""Principal":{"AWS":[]}"#, r#""Principal":{}"#, r#""NotPrincipal":{"AWS":[]}"#] {
        let deny = of("Deny", principal);
        assert!(Policy::parse(&deny, PolicyOf::Bucket("bucket")).is_ok(), "a stored one still loads");
        assert_eq!(client.put("/bucket?policy").body(deny).refused().await, (400, "MalformedPolicy".into()));
    }
    let allowed = client.put("/bucket?policy").body(of("Allow", r#""Principal":{"AWS":[]}"#)).ok().await;
    assert!(allowed.header("x-ashlar-warning").contains("empty list of principals"));
}

/// The statements that are stored for a user's policy.
fn stored(statements: Value) -> Result<Value, String> {
    let given = json!({"ID": "a", "Version": "2012-10-17", "Statement": statements});
    let (text, _) = normalise(given.to_string(), PolicyOf::User);
    Policy::accept(&text, PolicyOf::User).map_err(|error| error.to_string())?;
    Ok(serde_json::from_str::<Value>(&text).unwrap()["Statement"].take())
}

#[test]
fn an_empty_list_of_a_policy_from_minio_is_absent() {
    let plain = json!({"Sid": "Read all", "Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["*"]});
    let mut exported = plain.clone();
    exported["NotResource"] = json!([]);
    exported["NotAction"] = json!([]);
    assert_eq!(stored(json!([exported])), Ok(json!([plain])));
    for nothing in [
        json!({"Effect": "Allow", "Action": ["s3:GetObject"], "NotResource": []}),
        json!({"Effect": "Allow", "Action": ["s3:GetObject", "admin:Heal"], "Resource": []}),
        json!({"Effect": "Allow", "NotAction": [], "Resource": ["*"]}),
    ] {
        assert!(stored(json!([nothing])).unwrap_err().contains("Missing required field"), "{nothing}");
    }
    for unchanged in [
        r#"{ "Statement": {"Effect": "Allow", "Action": "admin:*", "Resource": "*"} }"#,
        r#"{"Statement": {"Effect": "Deny", "Effect": "Allow", "Action": "*", "Resource": "*", "NotResource": []}}"#,
    ] {
        assert_eq!(normalise(unchanged.to_owned(), PolicyOf::User).0, unchanged);
    }
}

#[test]
fn admin_actions_of_minio_give_nothing_and_deny_everything() {
    for given in [
        json!({"Effect": "Allow", "Action": ["admin:*"]}),
        json!({"Effect": "Allow", "Action": ["admin:CreateUser"], "Resource": ["arn:aws:s3:::*"]}),
        json!({"Effect": "Allow", "Action": ["admin:ServerInfo"], "Resource": ["*"]}),
        json!({"Effect": "Allow", "Action": ["kms:*"]}),
    ] {
        let text = json!({"Statement": stored(json!([given])).unwrap()}).to_string();
        assert!(!Policy::parse(&text, PolicyOf::User).unwrap().names_administration(), "{text}");
    }
    let all = json!({"Effect": "Deny", "Action": ["admin:*"], "Resource": ["*"]});
    assert_eq!(stored(json!([{"Effect": "Deny", "Action": ["admin:CreateUser"]}])), Ok(json!([all])));
    assert_eq!(
        stored(json!([{"Effect": "Deny", "Action": ["admin:Heal", "s3:PutObject"], "Resource": "*"}])),
        Ok(json!([{"Effect": "Deny", "Action": ["s3:PutObject"], "Resource": "*"}, all]))
    );
}

#[tokio::test]
async fn a_bucket_policy_from_minio_is_stored_without_its_empty_lists() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/key", "x").await;
    let exported = json!({"Version": "2012-10-17", "Statement": [{
        "Sid": "Public read", "Effect": "Allow", "Principal": {"AWS": ["*"]},
        "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::bucket/*"], "NotResource": [],
    }]});
    client.put("/bucket?policy").body(exported.to_string()).ok().await;
    client.get("/bucket/key").signed_by(Other).ok().await;
    assert!(!client.get("/bucket?policy").ok().await.text().contains("NotResource"));
}
