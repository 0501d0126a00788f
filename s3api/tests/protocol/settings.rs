//! What an owner sets for a bucket, and what it does: CORS, tags, lifecycle, request payment.

use crate::{
    client::{
        Client, Reply,
        Signer::{Nobody, Other},
        texts,
    },
    multipart,
};
use http::Method;

const CORS: &str = "<CORSConfiguration>\
    <CORSRule><AllowedOrigin>https://app.example</AllowedOrigin><AllowedMethod>PUT</AllowedMethod>\
    <AllowedMethod>GET</AllowedMethod><AllowedHeader>content-type</AllowedHeader><AllowedHeader>x-amz-*</AllowedHeader>\
    <ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>3000</MaxAgeSeconds></CORSRule>\
    <CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>";

const LIFECYCLE: &str = "<LifecycleConfiguration>\
    <Rule><ID>logs</ID><Filter><Prefix>logs/</Prefix></Filter><Status>Enabled</Status>\
    <Expiration><Days>1</Days></Expiration></Rule>\
    <Rule><ID>old</ID><Filter><Tag><Key>old</Key><Value>yes</Value></Tag></Filter><Status>Enabled</Status>\
    <Expiration><Date>2026-12-01T00:00:00Z</Date></Expiration></Rule>\
    <Rule><ID>off</ID><Filter/><Status>Disabled</Status><Expiration><Days>1</Days></Expiration></Rule>\
    </LifecycleConfiguration>";

const TAGS: &str = "<Tagging><TagSet><Tag><Key>team</Key><Value>a</Value></Tag></TagSet></Tagging>";
const OWNERSHIP: &str =
    "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>";
const BLOCK: &str = "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls>\
                     </PublicAccessBlockConfiguration>";

/// Each document of a bucket: a good one, the answer where there is none, and what is refused.
#[tokio::test]
async fn documents_are_kept_as_they_were_put_and_bad_ones_change_nothing() {
    let client = Client::with_bucket().await;
    for (name, good, absent, bad) in [
        (
            "cors",
            CORS,
            "NoSuchCORSConfiguration",
            vec![
                ("<CORSConfiguration/>".to_owned(), "MalformedXML"),
                (CORS.replace("<AllowedMethod>GET</AllowedMethod>", ""), "MalformedXML"),
                (CORS.replace(">PUT<", ">PATCH<"), "InvalidRequest"),
                (CORS.replace(">*<", ">*.*<"), "InvalidRequest"),
            ],
        ),
        (
            "lifecycle",
            LIFECYCLE,
            "NoSuchLifecycleConfiguration",
            vec![
                ("<LifecycleConfiguration/>".to_owned(), "MalformedXML"),
                (LIFECYCLE.replace("<Filter/>", ""), "MalformedXML"),
                (LIFECYCLE.replace("Enabled", "enabled"), "MalformedXML"),
                (LIFECYCLE.replace(">old</ID>", ">logs</ID>"), "InvalidArgument"),
                (LIFECYCLE.replace(">1<", ">0<"), "InvalidArgument"),
                (LIFECYCLE.replace("T00:", "T01:"), "InvalidArgument"),
            ],
        ),
        (
            "tagging",
            TAGS,
            "NoSuchTagSet",
            vec![
                (TAGS.replace("team", "aws:team"), "InvalidTag"),
                (TAGS.replace("<Value>a</Value>", ""), "MalformedXML"),
                (TAGS.replace("team", ""), "InvalidTag"),
            ],
        ),
        (
            "ownershipControls",
            OWNERSHIP,
            "OwnershipControlsNotFoundError",
            vec![(OWNERSHIP.replace("ObjectWriter", "Nobody"), "MalformedXML")],
        ),
        (
            "publicAccessBlock",
            BLOCK,
            "NoSuchPublicAccessBlockConfiguration",
            vec![(BLOCK.replace("true", "perhaps"), "MalformedXML")],
        ),
    ] {
        let target = format!("/bucket?{name}");
        let refuse_all = async || {
            let of_all =
                [(good.replace('>', ""), "MalformedXML"), (String::new(), "MissingRequestBodyError")];
            for (text, code) in bad.iter().chain(&of_all) {
                let refused = client.put(&target).body(text.clone()).refused().await;
                assert_eq!(refused, (400, (*code).to_owned()), "{text}");
            }
            let damaged = client.put(&target).header("content-md5", "rL0Y20xC+Fzt72VPzMSk2A==").body(good);
            assert_eq!(damaged.refused().await, (400, "BadDigest".into()), "{name}");
            let stranger = client.put(&target).signed_by(Other).body(good);
            assert_eq!(stranger.refused().await, (403, "AccessDenied".into()), "{name}");
        };
        refuse_all().await;
        if name == "ownershipControls" {
            // Every new bucket has them.
            let controls = client.get(&target).ok().await.xml();
            let rule = controls.child("Rule").unwrap();
            assert_eq!(rule.child_text("ObjectOwnership"), Some("BucketOwnerEnforced"));
        } else {
            assert_eq!(client.get(&target).refused().await, (404, absent.to_owned()));
        }
        client.put(&target).body(good).ok().await;
        let kept = client.get(&target).ok().await.text().to_owned();
        refuse_all().await;
        assert_eq!(client.get(&target).ok().await.text(), kept);
        client.put(&target).body(kept.clone()).ok().await;
        assert_eq!(client.get(&target).ok().await.text(), kept, "what was answered can be put again");
        for _ in 0..2 {
            assert_eq!(client.delete(&target).ok().await.status, 204);
        }
        assert_eq!(client.get(&target).refused().await, (404, absent.to_owned()));
    }
    let payer = async || {
        client.get("/bucket?requestPayment").ok().await.xml().child_text("Payer").unwrap().to_owned()
    };
    assert_eq!(payer().await, "BucketOwner");
    let requester = "<RequestPaymentConfiguration><Payer>Requester</Payer></RequestPaymentConfiguration>";
    client.put("/bucket?requestPayment").body(requester).ok().await;
    assert_eq!(payer().await, "Requester");
}

/// What a browser learns: who may see the answer, by which methods, and what of it.
fn shown(reply: &Reply) -> [&str; 3] {
    ["access-control-allow-origin", "access-control-allow-methods", "access-control-expose-headers"]
        .map(|name| reply.header(name))
}

#[tokio::test]
async fn a_preflight_is_answered_by_the_first_rule_that_fits() {
    let client = Client::with_bucket().await;
    let ask = |target: &str, origin: &str, method: &str, headers: &str| {
        let mut ask = client.ask(Method::OPTIONS, target).signed_by(Nobody);
        for (name, value) in [
            ("origin", origin),
            ("access-control-request-method", method),
            ("access-control-request-headers", headers),
        ] {
            if !value.is_empty() {
                ask = ask.header(name, value);
            }
        }
        ask
    };
    let app = "https://app.example";
    let forbidden = (403, "AccessForbidden".to_owned());
    assert_eq!(ask("/bucket/key", app, "GET", "").refused().await, forbidden, "nothing is set");
    client.put("/bucket?cors").body(CORS).ok().await;
    for target in ["/bucket", "/bucket/absent", "/bucket/key?partNumber=1&uploadId=x"] {
        let put = ask(target, app, "PUT", "Content-Type, X-Amz-Meta-A").ok().await;
        assert_eq!(shown(&put), [app, "PUT, GET", "ETag"], "{target}");
        assert_eq!(put.header("access-control-allow-headers"), "content-type, x-amz-meta-a");
        assert_eq!(put.header("access-control-max-age"), "3000");
        assert_eq!(put.header("access-control-allow-credentials"), "true");
        assert!(put.header("vary").starts_with("Origin"));
        let get = ask(target, "https://other.example", "GET", "").ok().await;
        assert_eq!(shown(&get), ["*", "GET", ""], "{target}");
        assert_eq!(get.header("access-control-allow-credentials"), "");
        for (origin, method, headers) in [
            ("https://other.example", "PUT", ""),
            ("http://app.example", "PUT", ""),
            (app, "DELETE", ""),
            (app, "PUT", "content-type, authorization"),
            ("https://other.example", "GET", "x-amz-date"),
        ] {
            let refused = ask(target, origin, method, headers).refused().await;
            assert_eq!(refused, forbidden, "{origin} {method} {headers}");
        }
        assert_eq!(ask(target, app, "", "").refused().await, forbidden);
        assert_eq!(ask(target, "", "GET", "").refused().await.0, 400);
    }
}

#[tokio::test]
async fn answers_say_which_pages_may_read_them() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/key", "x").await;
    client.put("/bucket?cors").body(CORS).ok().await;
    let (app, other) = ("https://app.example", "https://other.example");
    for (who, origin, expected) in [
        ("owner", app, [app, "PUT, GET", "ETag"]),
        ("owner", other, ["*", "GET", ""]),
        // A page has to be able to read why it was refused.
        ("stranger", app, [app, "PUT, GET", "ETag"]),
    ] {
        let mut get = client.get("/bucket/key").header("origin", origin);
        if who == "stranger" {
            get = get.signed_by(Other);
        }
        let reply = get.send().await;
        assert_eq!(reply.status, if who == "owner" { 200 } else { 403 });
        assert_eq!(shown(&reply), expected, "{who} {origin}");
    }
    let put = client.put("/bucket/key").header("origin", other).ok().await;
    assert_eq!(shown(&put), ["", "", ""], "stored, but not for that page to know");
    assert_eq!(shown(&client.get("/bucket/key").ok().await), ["", "", ""], "no page asked");
}

#[tokio::test]
async fn tags_of_objects_come_in_headers_and_documents() {
    let client = Client::with_bucket().await;
    let tags = async |target: &str| {
        let xml = client.get(format!("{target}?tagging")).ok().await.xml();
        let set = xml.child("TagSet").unwrap();
        let pairs = texts(set, "Tag", "Key").into_iter().zip(texts(set, "Tag", "Value"));
        pairs.map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(" ")
    };
    let document = |count: usize| {
        let tags: String = (0..count).map(|n| format!("<Tag><Key>k{n}</Key><Value/></Tag>")).collect();
        format!("<Tagging><TagSet>{tags}</TagSet></Tagging>")
    };
    client.put("/bucket/key").header("x-amz-tagging", "b=2&a=1+1").body("x").ok().await;
    assert_eq!(tags("/bucket/key").await, "a=1 1 b=2");
    for (text, code) in [
        (document(11), "InvalidTag"),
        (TAGS.replace("team", &"k".repeat(129)), "InvalidTag"),
        (TAGS.replace(">a<", &format!(">{}<", "v".repeat(257))), "InvalidTag"),
        (TAGS.replace("TagSet", "Tags"), "MalformedXML"),
    ] {
        let refused = client.put("/bucket/key?tagging").body(text.clone()).refused().await;
        assert_eq!(refused, (400, code.to_owned()), "{text}");
    }
    let many = (0..11).map(|n| format!("k{n}=")).collect::<Vec<_>>().join("&");
    let put = client.put("/bucket/key").header("x-amz-tagging", many).body("y");
    assert_eq!(put.refused().await, (400, "InvalidTag".into()));
    assert_eq!(
        (tags("/bucket/key").await.as_str(), client.get("/bucket/key").ok().await.text()),
        ("a=1 1 b=2", "x")
    );

    for (target, directive, expected) in
        [("/bucket/same", "COPY", "a=1 1 b=2"), ("/bucket/other", "REPLACE", "c=3")]
    {
        let copy = client.put(target).header("x-amz-copy-source", "/bucket/key");
        copy.header("x-amz-tagging-directive", directive).header("x-amz-tagging", "c=3").ok().await;
        assert_eq!(tags(target).await, expected, "{directive}");
    }
    client.put("/bucket/key?tagging").body(document(10)).ok().await;
    assert_eq!(client.head("/bucket/key").ok().await.header("x-amz-tagging-count"), "10");
    assert_eq!(client.delete("/bucket/key?tagging").ok().await.status, 204);
    assert_eq!(tags("/bucket/key").await, "");

    // Each version has its own.
    client.enable_versioning("Enabled").await;
    client.put("/bucket/key").header("x-amz-tagging", "new=1").ok().await;
    client.put("/bucket/key?tagging&versionId=null").body(TAGS).ok().await;
    assert_eq!(tags("/bucket/key").await, "new=1");
    let old = client.get("/bucket/key?tagging&versionId=null").ok().await;
    assert_eq!((old.header("x-amz-version-id"), old.text().contains("team")), ("null", true));
}

#[tokio::test]
async fn objects_report_when_a_rule_will_expire_them() {
    let client = Client::with_bucket().await;
    let kept = client.put("/bucket?lifecycle").body(LIFECYCLE).ok().await;
    let told = client.get("/bucket?lifecycle").ok().await;
    for reply in [kept, told] {
        assert_eq!(reply.header("x-amz-transition-default-minimum-object-size"), "all_storage_classes_128K");
    }
    // Written on Monday, the 21st: a day later is Tuesday, and midnight after that is Wednesday's.
    let (logs, old) = (
        "expiry-date=\"Wed, 23 Sep 2026 00:00:00 GMT\", rule-id=\"logs\"",
        "expiry-date=\"Tue, 01 Dec 2026 00:00:00 GMT\", rule-id=\"old\"",
    );
    for (key, tags, expected) in
        [("logs/1", "", logs), ("key", "old=yes", old), ("logs/2", "old=yes", logs), ("key", "old=no", "")]
    {
        let target = format!("/bucket/{key}");
        let put = client.put(&target).header("x-amz-tagging", tags).body("x").ok().await;
        for reply in [put, client.get(&target).ok().await, client.head(&target).ok().await] {
            assert_eq!(reply.header("x-amz-expiration"), expected, "{key} {tags}");
        }
        let copy = client.put(format!("{target}.copy")).header("x-amz-copy-source", &target).ok().await;
        assert_eq!(copy.header("x-amz-expiration"), expected, "copy of {key} {tags}");
    }
    let upload = multipart::create(&client, "logs/3").await;
    let part = multipart::part(&client, "logs/3", &upload, 1, "part").await;
    let done = multipart::complete(&client, "logs/3", &upload, &[(1, &part)]).await;
    assert_eq!(done.header("x-amz-expiration"), logs);
}

/// The sender of a document is judged by the head of its request, for the bucket that has the name then.
#[tokio::test]
async fn a_document_never_reaches_another_bucket_of_the_same_name() {
    let policy = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::bucket/*"}}"#;
    let acl = "<AccessControlPolicy><Owner><ID>main</ID></Owner><AccessControlList><Grant>\
        <Grantee xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" xsi:type=\"CanonicalUser\"><ID>main</ID></Grantee>\
        <Permission>READ</Permission></Grant></AccessControlList></AccessControlPolicy>";
    let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    let deletes = "<Delete><Object><Key>key</Key></Object></Delete>";
    for (method, target, document) in [
        (Method::PUT, "/bucket?policy", policy),
        (Method::PUT, "/bucket?acl", acl),
        (Method::PUT, "/bucket?cors", CORS),
        (Method::PUT, "/bucket?versioning", versioning),
        (Method::POST, "/bucket?delete", deletes),
    ] {
        let client = Client::new();
        client.put("/bucket").header("x-amz-object-ownership", "ObjectWriter").ok().await;
        let (_, request) = client.ask(method, target).document(document).request();
        let (reply, theirs) = client.send_late(request, client.remake_bucket()).await;
        assert_eq!(client.backend.snapshot(), theirs, "{target}: {reply:?}");
        assert_eq!((reply.status.as_u16(), reply.code()), (404, "NoSuchBucket".into()), "{target}");
    }
}

#[tokio::test]
async fn without_ownership_controls_acls_are_in_force() {
    let client = Client::with_bucket().await;
    let open = || client.put("/bucket?acl").header("x-amz-acl", "public-read");
    assert_eq!(open().refused().await, (400, "AccessControlListNotSupported".into()));
    client.delete("/bucket?ownershipControls").ok().await;
    open().ok().await;
    client.put("/bucket/key").header("x-amz-acl", "public-read").body("for all").ok().await;
    assert_eq!(client.get("/bucket/key").signed_by(Nobody).ok().await.text(), "for all");
}

#[tokio::test]
async fn new_buckets_are_closed_to_the_public_where_the_operator_wants_it() {
    let client = Client::with_bucket().await;
    client.backend.block_new_buckets();
    for _ in 0..2 {
        client.put("/closed").ok().await;
    }
    let block = client.get("/closed?publicAccessBlock").ok().await.xml();
    for switch in ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"] {
        assert_eq!(block.child_text(switch), Some("true"), "{switch}");
    }
    client.delete("/closed?publicAccessBlock").ok().await;
    client.put("/bucket").ok().await;
    for bucket in ["closed", "bucket"] {
        let refused = client.get(format!("/{bucket}?publicAccessBlock")).refused().await;
        assert_eq!(
            refused,
            (404, "NoSuchPublicAccessBlockConfiguration".into()),
            "what is there stays as it is"
        );
    }
}
