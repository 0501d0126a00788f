//! POST forms end to end: what a browser sends becomes an object, under the rules of a PUT.

use crate::{
    access::{conditional, policy, statement},
    client::{
        Ask, Client, Reply,
        Signer::{self, Main, Nobody, Other},
        signer, texts,
    },
    matrix::changed,
    memory::START,
};
use ashlar_runtime::ByteBudget;
use ashlar_s3api::S3Config;
use base64::{Engine, engine::general_purpose::STANDARD};

const CRC32_OF_FILE: &str = "jJ82EA==";

/// A form under construction. Its policy allows exactly the fields that it has, with any value.
#[derive(Clone)]
pub(crate) struct Form<'a> {
    client: &'a Client,
    bucket: &'a str,
    signer: Signer,
    fields: Vec<(&'a str, String)>,
    /// Of the policy, besides.
    conditions: Vec<String>,
    expiration: &'a str,
    /// A field that the policy does not know.
    extra: Option<(&'a str, &'a str)>,
}

impl<'a> Form<'a> {
    pub(crate) fn new(client: &'a Client, key: &str) -> Self {
        Self {
            client,
            bucket: "bucket",
            signer: Main,
            fields: vec![("key", key.to_owned())],
            conditions: Vec::new(),
            expiration: "2026-09-22T00:00:00Z",
            extra: None,
        }
    }

    pub(crate) fn signed_by(self, signer: Signer) -> Self {
        Self { signer, ..self }
    }

    pub(crate) fn field(mut self, name: &'a str, value: impl Into<String>) -> Self {
        self.fields.push((name, value.into()));
        self
    }

    fn demand(mut self, condition: &str) -> Self {
        self.conditions.push(condition.to_owned());
        self
    }

    /// As it is sent, with a file of the bytes `file`.
    fn text(self) -> String {
        let mut fields = self.fields;
        if let Some(signer) = signer(self.signer) {
            fields.extend(signer.form_fields(START));
            let any = fields.iter().map(|(name, _)| format!(r#"["starts-with","${name}",""]"#));
            let conditions =
                [any.collect(), self.conditions, vec![format!(r#"{{"bucket":"{}"}}"#, self.bucket)]];
            let (expiration, conditions) = (self.expiration, conditions.concat().join(","));
            let policy = format!(r#"{{"expiration":"{expiration}","conditions":[{conditions}]}}"#);
            let policy = STANDARD.encode(policy);
            fields.push(("x-amz-signature", signer.sign_policy(&policy, START)));
            fields.push(("policy", policy));
        }
        fields.extend(self.extra.map(|(name, value)| (name, value.to_owned())));
        let part = |(name, value): (&str, String)| {
            format!("--b-b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
        };
        let fields: String = fields.into_iter().map(part).collect();
        format!(
            "{fields}--b-b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a b.txt\"\r\n\r\nfile\r\n\
             --b-b--\r\n"
        )
    }

    pub(crate) fn ask(self) -> Ask<'a> {
        let (client, bucket) = (self.client, self.bucket);
        ask(client, bucket, self.text())
    }
}

fn ask<'a>(client: &'a Client, bucket: &str, text: String) -> Ask<'a> {
    let of_form = ("content-type", "multipart/form-data; boundary=b-b");
    client.post(format!("/{bucket}")).signed_by(Nobody).header(of_form.0, of_form.1).body(text)
}

pub(crate) fn tagging(key: &str, value: &str) -> String {
    format!("<Tagging><TagSet><Tag><Key>{key}</Key><Value>{value}</Value></Tag></TagSet></Tagging>")
}

#[tokio::test]
async fn a_signed_form_becomes_an_object_with_what_its_fields_say() {
    let client = Client::with_bucket().await;
    let form = Form::new(&client, "user/${filename}")
        .field("acl", "private")
        .field("Content-Type", "text/plain")
        .field("x-amz-meta-a", "1")
        .field("tagging", tagging("a b", "c/d"))
        .field("x-amz-checksum-crc32", CRC32_OF_FILE);
    let done = form.ask().ok().await;
    assert_eq!((done.status.as_u16(), done.body.len()), (204, 0));
    assert_eq!(done.header("location"), "http://s3.test/bucket/user/a%20b.txt");
    let got = client.get("/bucket/user/a%20b.txt").header("x-amz-checksum-mode", "ENABLED").ok().await;
    assert_eq!((got.text(), got.header("etag")), ("file", done.header("etag")));
    assert_eq!((got.header("content-type"), got.header("x-amz-meta-a")), ("text/plain", "1"));
    assert_eq!(got.header("x-amz-checksum-crc32"), CRC32_OF_FILE);
    let tags = client.get("/bucket/user/a%20b.txt?tagging").ok().await.xml();
    let tags = tags.child("TagSet").unwrap();
    assert_eq!(
        (texts(tags, "Tag", "Key"), texts(tags, "Tag", "Value")),
        (vec!["a b".into()], vec!["c/d".into()])
    );
}

#[tokio::test]
async fn a_form_says_how_it_wants_to_be_answered() {
    let client = Client::with_bucket().await;
    let send = async |name: &'static str, value: &str| {
        Form::new(&client, "a b").field(name, value).ask().send().await
    };
    for (value, status) in [("200", 200), ("201", 201), ("204", 204), ("500", 204), ("", 204)] {
        let reply = send("success_action_status", value).await;
        assert_eq!(reply.status, status, "{value}");
        assert_eq!(reply.header("location"), "http://s3.test/bucket/a%20b");
        if status == 201 {
            let xml = reply.xml();
            let texts = ["Location", "Bucket", "Key", "ETag"].map(|name| xml.child_text(name).unwrap());
            assert_eq!(texts, ["http://s3.test/bucket/a%20b", "bucket", "a b", reply.header("etag")]);
        }
    }
    let away = send("success_action_redirect", "https://a.example/done?x=1").await;
    let etag = away.header("etag").trim_matches('"');
    let location = format!("https://a.example/done?x=1&bucket=bucket&key=a%20b&etag=%22{etag}%22");
    assert_eq!((away.status.as_u16(), away.header("location")), (303, location.as_str()));
    let away = send("success_action_redirect", "https://a.example/grüße").await;
    assert!(away.headers["location"].as_bytes().starts_with("https://a.example/grüße?".as_bytes()));
    assert_eq!(send("success_action_redirect", "javascript:alert(1)").await.status, 204);
}

#[tokio::test]
async fn a_form_that_its_policy_does_not_allow_stores_nothing() {
    let client = Client::with_bucket().await;
    let form = || Form::new(&client, "key");
    for (what, form, status, code) in [
        ("another key", form().demand(r#"["eq","$key","other"]"#), 403, "AccessDenied"),
        ("another prefix", form().demand(r#"["starts-with","$key","user/"]"#), 403, "AccessDenied"),
        ("a field that is missing", form().demand(r#"{"x-amz-meta-a":"1"}"#), 403, "AccessDenied"),
        ("a field too many", Form { extra: Some(("x-amz-meta-a", "1")), ..form() }, 403, "AccessDenied"),
        ("another bucket", form().demand(r#"{"bucket":"another"}"#), 403, "AccessDenied"),
        ("too late", Form { expiration: "2026-09-21T00:00:00Z", ..form() }, 403, "AccessDenied"),
        ("too large", form().demand(r#"["content-length-range",0,3]"#), 400, "EntityTooLarge"),
        ("too small", form().demand(r#"["content-length-range",5,9]"#), 400, "EntityTooSmall"),
        ("other bytes", form().field("x-amz-checksum-crc32", "AAAAAA=="), 400, "BadDigest"),
    ] {
        assert_eq!(form.ask().refused().await, (status, code.to_owned()), "{what}");
    }
    let text = form().text();
    for name in ["x-amz-signature", "policy"] {
        let value = format!("name=\"{name}\"\r\n\r\n");
        let forged = changed(&text, text.find(&value).unwrap() + value.len() + 9);
        let refused = ask(&client, "bucket", forged).refused().await;
        assert_eq!(refused, (403, "SignatureDoesNotMatch".into()), "{name}");
    }
    let cut = text.strip_suffix("--b-b--\r\n").unwrap().to_owned();
    assert_eq!(ask(&client, "bucket", cut).refused().await, (400, "IncompleteBody".into()));
    assert_eq!(client.backend.count(), 0);
    form().ask().ok().await;
}

#[tokio::test]
async fn what_the_head_of_a_form_asks_for_is_not_dropped() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/key", "kept").await;
    for (name, value) in [("if-none-match", "*"), ("x-amz-server-side-encryption", "aws:kms:dsse")] {
        let refused = Form::new(&client, "key").ask().header(name, value).refused().await;
        assert_eq!(refused, (501, "NotImplemented".to_owned()), "{name}");
    }
    assert_eq!(client.get("/bucket/key").ok().await.text(), "kept");
}

/// Whatever a PUT would be refused, or allowed, so is the form that says the same.
#[tokio::test]
async fn a_form_may_do_what_a_put_of_the_same_user_may() {
    let client = Client::new();
    client.put("/bucket").header("x-amz-object-ownership", "ObjectWriter").ok().await;
    client.put("/enforced").ok().await;
    let block = "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>";
    client.put("/bucket?publicAccessBlock").body(block).ok().await;
    let when = |effect: &str, who: &str, key: &str, value: &str| {
        let condition = format!(r#"{{"StringEquals":{{"s3:{key}":"{value}"}}}}"#);
        conditional(&statement(effect, who, "PutObject", "/*"), &condition)
    };
    let statements = [
        statement("Allow", "*", "PutObject", "/drop/*"),
        statement("Deny", "*", "PutObject", "/secret/*"),
        when("Allow", "other", "RequestObjectTag/level", "open"),
        statement("Allow", "other", "PutObjectTagging", "/*"),
        when("Deny", "*", "RequestObjectTag/level", "secret"),
        when("Deny", "*", "x-amz-storage-class", "GLACIER"),
    ];
    client.put("/bucket?policy").body(policy(&statements)).ok().await;

    let both = async |who: Signer, bucket: &str, key: &str, name: &'static str, value: &str| {
        let mut put = client.put(format!("/{bucket}/{key}")).signed_by(who).body("file");
        let mut form = Form { bucket, signer: who, ..Form::new(&client, key) };
        if !name.is_empty() {
            put = put.header(name, value);
            form = match value.split_once('=') {
                Some((key, value)) if name == "x-amz-tagging" => form.field("tagging", tagging(key, value)),
                _ => form.field(name, value),
            };
        }
        let outcome = |reply: Reply| if reply.status.is_success() { "stored".into() } else { reply.code() };
        [outcome(put.send().await), outcome(form.ask().send().await)]
    };
    let (long, large) = ("k".repeat(1025), "v".repeat(2048));
    let before = client.backend.snapshot();
    for (who, bucket, key, name, value, expected) in [
        (Main, "absent", "key", "", "", "NoSuchBucket"),
        (Other, "bucket", "key", "", "", "AccessDenied"),
        (Nobody, "bucket", "key", "", "", "AccessDenied"),
        (Main, "bucket", "secret/key", "", "", "AccessDenied"),
        (Main, "bucket", &long, "", "", "KeyTooLongError"),
        (Main, "bucket", "key", "x-amz-tagging", "level=secret", "AccessDenied"),
        (Other, "bucket", "key", "x-amz-tagging", "level=other", "AccessDenied"),
        (Main, "bucket", "key", "x-amz-tagging", "=v", "InvalidTag"),
        (Main, "bucket", "key", "x-amz-storage-class", "GLACIER", "AccessDenied"),
        (Main, "bucket", "key", "x-amz-storage-class", "COLD", "InvalidStorageClass"),
        (Main, "bucket", "key", "x-amz-acl", "public-read", "AccessDenied"),
        (Main, "enforced", "key", "x-amz-acl", "public-read", "AccessControlListNotSupported"),
        (Main, "bucket", "key", "x-amz-expected-bucket-owner", "other", "AccessDenied"),
        (Main, "bucket", "key", "x-amz-server-side-encryption", "aws:kms:dsse", "NotImplemented"),
        (Main, "bucket", "key", "x-amz-meta-a", &large, "MetadataTooLarge"),
        (Main, "bucket", "key", "x-amz-checksum-crc32", "AAAAAA==", "BadDigest"),
    ] {
        let outcomes = both(who, bucket, key, name, value).await;
        assert_eq!(outcomes, [expected; 2], "{who:?} {bucket}/{key} {name}: {value}");
    }
    assert_eq!(client.backend.snapshot(), before);
    for (who, key, name, value) in [
        (Main, "key", "", ""),
        (Nobody, "drop/key", "", ""),
        (Other, "key", "x-amz-tagging", "level=open"),
        (Main, "key", "x-amz-storage-class", "STANDARD_IA"),
    ] {
        assert_eq!(
            both(who, "bucket", key, name, value).await,
            ["stored"; 2],
            "{who:?} {key} {name}: {value}"
        );
    }
    let before = client.backend.snapshot();
    client.backend.fill();
    assert_eq!(both(Main, "bucket", "key", "", "").await, ["QuotaExceeded"; 2]);
    client.backend.set_policy(r#"{"Statement":{"Effect":"Allow","Action":"s3:GetObject","Resource":"*"}}"#);
    assert_eq!(both(Main, "bucket", "key", "", "").await, ["AccessDenied"; 2]);
    assert_eq!(client.backend.snapshot(), before);
}

#[tokio::test]
async fn one_file_is_stored_under_every_key_of_a_list() {
    let client = Client::with_bucket().await;
    let denials = [
        statement("Deny", "*", "PutObject", "/secret/*"),
        conditional(
            &statement("Deny", "*", "PutObject", "/*"),
            r#"{"StringEquals":{"s3:RequestObjectTag/level":"secret"}}"#,
        ),
    ];
    client.put("/bucket?policy").body(policy(&denials)).ok().await;
    let form = |list: &str| {
        Form::new(&client, "${filename}")
            .field("x-amz-meta-of", "form")
            .field("x-minio-fanout-list", list)
            .ask()
    };
    for (list, status, code) in [
        ("", 400, "MalformedPOSTRequest"),
        ("[]", 400, "MalformedPOSTRequest"),
        (r#"{"key":"a"}{"key":"#, 400, "MalformedPOSTRequest"),
        (r#"{"key":"a","retainUntil":"2030"}"#, 400, "InvalidArgument"),
        (r#"{"key":"a"}{"key":"secret/b"}"#, 403, "AccessDenied"),
        (r#"{"key":"a"}{"key":"b","tags":{"level":"secret"}}"#, 403, "AccessDenied"),
        (r#"{"key":"a"}{"key":"b","tags":{"":"v"}}"#, 400, "InvalidTag"),
    ] {
        assert_eq!(form(list).refused().await, (status, code.to_owned()), "{list}");
    }
    assert_eq!(client.backend.count(), 0);

    let list = r#"{"key":"a"}
        {"key":"b","contentType":"image/png","tags":{"level":"open"}}
        {"key":"c","metadata":{"X-Amz-Meta-Of":"entry"}}"#;
    let done = form(list).ok().await;
    let lines: Vec<serde_json::Value> =
        done.text().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines.iter().map(|line| line["key"].as_str().unwrap()).collect::<Vec<_>>(), ["a", "b", "c"]);
    assert!(
        lines.iter().all(|line| line["error"].is_null() && line["etag"] == lines[0]["etag"]),
        "{lines:?}"
    );
    for (key, content_type, tags, of) in [
        ("a", "binary/octet-stream", "", "form"),
        ("b", "image/png", "1", "form"),
        ("c", "binary/octet-stream", "", "entry"),
    ] {
        let got = client.get(format!("/bucket/{key}")).ok().await;
        assert_eq!((got.text(), got.header("content-type")), ("file", content_type), "{key}");
        assert_eq!((got.header("x-amz-tagging-count"), got.header("x-amz-meta-of")), (tags, of), "{key}");
    }
    assert_eq!(client.backend.count(), 3, "the form's own key is none of the list");

    let list = r#"{"key":"d","contentDisposition":"inline; filename=grüße","metadata":{"of":"grüße"}}"#;
    form(list).ok().await;
    assert_eq!(client.backend.count(), 4, "values need not be ASCII");
}

/// minio-go sends a placeholder as the form's key, and a policy that does not name the list.
#[tokio::test]
async fn an_unsigned_list_needs_its_action_by_name_in_a_policy_of_the_signer() {
    let client = Client::with_bucket().await;
    let send = |list: &'static str| {
        Form { extra: Some(("x-minio-fanout-list", list)), ..Form::new(&client, "18f6f74f") }.ask()
    };
    let of_user = |effect: &str, field: &str, action: &str, keys: &str| {
        format!(r#"{{"Effect":"{effect}","{field}":"s3:{action}","Resource":"arn:aws:s3:::bucket/{keys}"}}"#)
    };
    let allow = |action: &str, keys: &str| of_user("Allow", "Action", action, keys);
    let (list, denied) = (r#"{"key":"fan/a"}{"key":"fan/b"}"#, (403, "AccessDenied".to_owned()));
    let by_bucket = policy(&[
        statement("Allow", "main", "PutObjectFanOut", "/*"),
        statement("Deny", "*", "PutObjectFanOut", "/fan/closed"),
    ]);
    client.put("/bucket?policy").body(by_bucket).ok().await;
    let of_owner = send(list).send().await;
    assert!(of_owner.status == 403 && of_owner.text().contains("s3:PutObjectFanOut"), "{of_owner:?}");
    let (put, named) = (allow("PutObject", "fan/*"), allow("PutObjectFanOut", "fan/*"));
    for statements in [
        vec![allow("*", "*")],
        vec![allow("PutObject*", "*")],
        vec![put.clone(), allow("PutObjectFanOu?", "*")],
        vec![of_user("Allow", "NotAction", "GetObject", "*")],
        vec![named.clone()],
        vec![named.clone(), allow("PutObject", "fan/a")],
        vec![put.clone(), allow("PutObjectFanOut", "fan/a")],
        vec![put.clone(), named.clone(), of_user("Deny", "Action", "*FanOut", "fan/b")],
    ] {
        client.backend.set_policy(&policy(&statements));
        assert_eq!(send(list).refused().await, denied, "{statements:?}");
    }
    client.backend.set_policy(&policy(&[put, named]));
    assert_eq!(send(r#"{"key":"fan/a"}{"key":"fan/closed"}"#).refused().await, denied);
    assert_eq!(client.backend.count(), 0);
    send(list).ok().await;
    assert_eq!(client.backend.count(), 2);
}

#[tokio::test]
async fn a_long_document_may_overdraw_the_budget_and_releases_it() {
    let documents = ByteBudget::new(1 << 20);
    let client = Client::with(S3Config { documents: documents.clone(), ..S3Config::default() });
    client.put("/bucket").ok().await;
    client.put_object("/bucket/a", "kept").await;
    let delete = |spaces: usize| {
        let list = format!("<Delete>{}<Object><Key>a</Key></Object></Delete>", " ".repeat(spaces));
        client.post("/bucket?delete").document(list)
    };
    let fan_out = || Form::new(&client, "b").field("x-minio-fanout-list", r#"{"key":"b"}"#).ask();
    let taken = documents.try_reserve(900 << 10).unwrap();
    delete(100 << 10).ok().await;
    assert_eq!(client.backend.count(), 0);
    drop(taken);
    fan_out().ok().await;
    assert_eq!(client.backend.count(), 1);
    assert_eq!(documents.available(), documents.limit(), "all of it came back");
}

/// The form is judged when its fields were read, and its bucket may have been remade by then.
#[tokio::test]
async fn the_expected_owner_is_that_of_the_bucket_that_the_file_goes_to() {
    let open = policy(&[statement("Allow", "*", "PutObject", "/*")]);
    for (expected, outcome) in [("main", "AccessDenied"), ("", "")] {
        let client = Client::with_bucket().await;
        let mut form = Form::new(&client, "new").ask();
        if !expected.is_empty() {
            form = form.header("x-amz-expected-bucket-owner", expected);
        }
        let remade = async {
            client.remake_bucket().await;
            client.put("/bucket?policy").signed_by(Other).body(open.clone()).ok().await;
            client.backend.snapshot()
        };
        let (reply, theirs) = client.send_late(form.request().1, remade).await;
        assert_eq!(reply.code(), outcome);
        assert_eq!(client.backend.snapshot() == theirs, !expected.is_empty());
    }
}
