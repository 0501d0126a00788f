//! Answers that were recorded from S3: the same requests have the same answers here.

use crate::client::{Ask, Client, Signer, texts};
use ashlar_s3api::backend::Buckets;
use ashlar_types::BucketName;
use http::Method;

/// A refusal: what is asked, its status and code, and elements that help to find the mistake.
type Refusal<'a> = (Ask<'a>, u16, &'a str, &'a [(&'a str, &'a str)]);

#[tokio::test]
async fn refusals_are_those_of_s3() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/key", "0123456789").await;
    client.put_object("/bucket/there", "x").await;
    let upload = client.post("/bucket/key?uploads").ok().await.xml();
    let part = format!("/bucket/key?partNumber=1&uploadId={}", upload.child_text("UploadId").unwrap());
    client.enable_versioning("Enabled").await;
    client.put_object("/bucket/gone", "x").await;
    client.delete("/bucket/gone").ok().await;
    let tag = |key: &str, value: &str| {
        format!("<Tagging><TagSet><Tag><Key>{key}</Key><Value>{value}</Value></Tag></TagSet></Tagging>")
    };
    let copy = |target: &str| client.put(target).header("x-amz-copy-source", "bucket/key");
    let not_base64 = client.put("/bucket/new").header("x-amz-checksum-crc32", "!!!!").body("x");
    let failed: &[_] = &[("Message", "At least one of the pre-conditions you specified did not hold")];
    let refusals: Vec<Refusal<'_>> = vec![
        (
            not_base64,
            400,
            "InvalidRequest",
            &[("Message", "Value for x-amz-checksum-crc32 header is invalid.")],
        ),
        (
            client.get("/bucket/key").header("if-match", "\"a\""),
            412,
            "PreconditionFailed",
            &[("Condition", "If-Match")],
        ),
        (copy("/bucket/new").header("if-match", "\"a\""), 404, "NoSuchKey", &[]),
        (copy("/bucket/there").header("if-none-match", "*"), 412, "PreconditionFailed", failed),
        (
            copy("/bucket/new").header("x-amz-copy-source-if-none-match", "*"),
            412,
            "PreconditionFailed",
            &[("Condition", "x-amz-copy-source-If-None-Match")],
        ),
        (
            copy(&part).header("x-amz-copy-source-range", "bytes=100-200"),
            400,
            "InvalidRequest",
            &[("Message", "The specified copy range is invalid for the source object size")],
        ),
        (
            client.get("/bucket/gone?tagging"),
            405,
            "MethodNotAllowed",
            &[("ResourceType", "DeleteMarker"), ("Method", "GET")],
        ),
        (client.get("/bucket/gone?acl"), 404, "NoSuchKey", &[("Key", "gone")]),
        (
            client.put("/bucket/gone?acl").header("x-amz-acl", "private"),
            405,
            "MethodNotAllowed",
            &[("Method", "PUT")],
        ),
        (
            client.get("/bucket/gone?attributes").header("x-amz-object-attributes", "ETag"),
            404,
            "NoSuchKey",
            &[],
        ),
        (
            client.put("/bucket/gone?tagging").body(tag("a", "b")),
            405,
            "MethodNotAllowed",
            &[("Method", "PUT")],
        ),
        (client.delete("/bucket/gone?tagging"), 405, "MethodNotAllowed", &[("Method", "DELETE")]),
        (client.put("/bucket?tagging").body(tag("AWS:a", "b")), 400, "InvalidTag", &[]),
        (client.put("/bucket?tagging").body(tag("a,b", "c")), 400, "InvalidTag", &[("TagKey", "a,b")]),
        (client.put("/bucket?tagging").body(tag("a", "b,c")), 400, "InvalidTag", &[("TagValue", "b,c")]),
        (
            client.get("/bucket?encoding-type="),
            400,
            "InvalidArgument",
            &[("Message", "Invalid Encoding Method specified in Request"), ("ArgumentName", "encoding-type")],
        ),
    ];
    for (ask, status, code, elements) in refusals {
        let reply = ask.send().await;
        assert_eq!((reply.status.as_u16(), reply.code().as_str()), (status, code), "{reply:?}");
        for (name, value) in elements {
            assert_eq!(reply.xml().child_text(name), Some(*value), "{reply:?}");
        }
    }
}

#[tokio::test]
async fn a_wrong_signature_is_answered_with_what_was_to_be_signed() {
    let client = Client::with_bucket().await;
    for (header, shown) in [
        ("x-amz-meta-a", "c2VjcmV0"),
        ("x-amz-server-side-encryption-customer-key", "XXX"),
        ("cookie", "XXX"),
        ("x-forwarded-access-token", "XXX"),
    ] {
        let (_, mut request) = client.get("/bucket/key?versionId=a%20b").header(header, "c2VjcmV0").request();
        *request.method_mut() = Method::DELETE;
        let reply = client.send(request).await;
        assert_eq!(reply.code(), "SignatureDoesNotMatch");
        let text = reply.xml().child_text("CanonicalRequest").unwrap().to_owned();
        assert!(text.starts_with("DELETE\n/bucket/key\nversionId=a%20b\n"), "{text}");
        assert!(
            text.contains("\nhost:s3.test\n") && text.contains(&format!("\n{header}:{shown}\n")),
            "{text}"
        );
        assert_eq!(reply.text().contains("c2VjcmV0"), shown != "XXX", "{reply:?}");
    }
    let name = "X-Amz-Server-Side-Encryption-Customer-Key";
    let (_, mut request) = client.get(format!("/bucket/key?{name}=c2VjcmV0")).request();
    *request.method_mut() = Method::DELETE;
    let reply = client.send(request).await;
    assert_eq!((reply.code().as_str(), reply.text().contains("c2VjcmV0")), ("SignatureDoesNotMatch", false));
}

/// A client whose clock is ahead gets what it asks for.
#[tokio::test]
async fn a_date_that_is_still_to_come_is_no_condition() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/key", "x").await;
    let ahead = "Fri, 01 Jan 2100 00:00:00 GMT";
    client.get("/bucket/key").header("if-modified-since", ahead).ok().await;
    let copy = client.put("/bucket/copy").header("x-amz-copy-source", "bucket/key");
    copy.header("x-amz-copy-source-if-modified-since", ahead).ok().await;
}

#[tokio::test]
async fn a_copy_has_neither_class_nor_redirect_of_its_source_and_is_named_in_a_suspended_bucket() {
    let client = Client::with_bucket().await;
    client.enable_versioning("Suspended").await;
    let source =
        client.put("/bucket/key").header("x-amz-storage-class", "GLACIER").header("x-amz-meta-a", "1");
    source.header("x-amz-website-redirect-location", "/other").body("x").ok().await;
    for tagging in ["COPY", "REPLACE"] {
        let copy = client.put("/bucket/copy").header("x-amz-copy-source", "bucket/key");
        let copied = copy.header("x-amz-tagging-directive", tagging).ok().await;
        assert_eq!(copied.header("x-amz-version-id"), "null");
        let head = client.head("/bucket/copy").ok().await;
        let shown = ["x-amz-storage-class", "x-amz-website-redirect-location", "x-amz-meta-a"];
        assert_eq!(shown.map(|name| head.header(name)), ["", "", "1"], "{tagging}");
    }
}

#[tokio::test]
async fn listings_say_where_to_continue_as_s3_does() {
    let client = Client::with_bucket().await;
    for key in ["a", "b", "c"] {
        client.put_object(&format!("/bucket/{key}"), "x").await;
        client.post(format!("/bucket/{key}?uploads")).ok().await;
    }
    let text = async |target: &str, name: &str| {
        client.get(target).ok().await.xml().child_text(name).map(str::to_owned)
    };
    for (asked, next) in [("", "c"), ("&max-uploads=1", "a"), ("&key-marker=c", "")] {
        assert_eq!(text(&format!("/bucket?uploads{asked}"), "NextKeyMarker").await.as_deref(), Some(next));
    }
    let page = client.get("/bucket?list-type=2&max-keys=1&start-after=a").ok().await.xml();
    assert_eq!(page.child_text("StartAfter"), Some("a"));
    let token = page.child_text("NextContinuationToken").unwrap();
    let next =
        client.get(format!("/bucket?list-type=2&start-after=a&continuation-token={token}")).ok().await.xml();
    assert_eq!(
        (next.child_text("StartAfter"), texts(&next, "Contents", "Key")),
        (None, vec!["c".to_owned()])
    );
}

#[tokio::test]
async fn a_bucket_without_tags_has_no_set_and_reports_its_region_to_all() {
    let client = Client::with_bucket().await;
    for empty in ["<Tagging/>", "<Tagging><TagSet/></Tagging>"] {
        client.put("/bucket?tagging").body(empty).ok().await;
        assert_eq!(client.get("/bucket?tagging").refused().await, (404, "NoSuchTagSet".into()), "{empty}");
    }
    for ask in [client.head("/bucket"), client.get("/bucket?list-type=2")] {
        let refused = ask.signed_by(Signer::Other).send().await;
        assert_eq!((refused.status.as_u16(), refused.header("x-amz-bucket-region")), (403, "us-east-1"));
    }
}

#[tokio::test]
async fn an_upload_without_an_algorithm_has_the_checksum_of_every_object() {
    let client = Client::with_bucket().await;
    let upload = client.post("/bucket/key?uploads").ok().await.xml();
    let upload = format!("/bucket/key?uploadId={}", upload.child_text("UploadId").unwrap());
    let part = client.put(format!("{upload}&partNumber=1")).header("x-amz-sdk-checksum-algorithm", "CRC32");
    let etag = part.body("body").ok().await.header("etag").to_owned();
    assert_eq!(texts(&client.get(&upload).ok().await.xml(), "Part", "ChecksumCRC32"), [] as [&str; 0]);
    let parts = format!("<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>");
    let complete = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
    let done = client.post(&upload).body(complete).ok().await.xml();
    let crc = ashlar_hashing::checksum(ashlar_types::ChecksumAlgorithm::Crc64Nvme, b"body").to_base64();
    assert_eq!(done.child_text("ChecksumCRC64NVME"), Some(crc.as_str()));
    assert_eq!(done.child_text("ChecksumType"), Some("FULL_OBJECT"));
    let listed = client.get("/bucket?list-type=2").ok().await.xml();
    assert_eq!(texts(&listed, "Contents", "ChecksumAlgorithm"), ["CRC64NVME"]);
}

#[tokio::test]
async fn the_head_and_the_listings_of_a_bucket_have_its_region_and_a_type() {
    let client = Client::with_bucket().await;
    for ask in [client.head("/bucket"), client.get("/bucket"), client.get("/bucket?list-type=2")] {
        let reply = ask.ok().await;
        let shown = ["x-amz-bucket-region", "content-type"].map(|name| reply.header(name));
        assert_eq!(shown, ["us-east-1", "application/xml"]);
    }
}

#[tokio::test]
async fn a_bucket_has_no_configurations_that_can_be_many() {
    let client = Client::with_bucket().await;
    for (name, kind) in [
        ("analytics", "BucketAnalytics"),
        ("intelligent-tiering", "IntelligentTiering"),
        ("inventory", "Inventory"),
        ("metrics", "Metrics"),
    ] {
        let none = client.get(format!("/bucket?{name}")).ok().await.xml();
        assert_eq!(none.name(), format!("List{kind}ConfigurationsResult"));
        assert_eq!((none.child_text("IsTruncated"), none.elements().len()), (Some("false"), 1), "{name}");
        let one = client.get(format!("/bucket?{name}&id=a")).refused().await;
        assert_eq!(one, (404, "NoSuchConfiguration".into()), "{name}");
    }
}

/// Terraform asks there first.
#[tokio::test]
async fn the_tags_of_a_bucket_are_served_at_the_address_of_s3_control() {
    let client = Client::with_bucket().await;
    let address = "/v20180820/tags/arn%3Aaws%3As3%3A%3A%3Abucket";
    let ask = |method| client.ask(method, address).header("x-amz-account-id", "main");
    assert_eq!(ask(Method::GET).ok().await.xml().child("Tags").unwrap().elements().len(), 0);
    let tags = "<Tagging><TagSet><Tag><Key>team</Key><Value>a</Value></Tag></TagSet></Tagging>";
    client.put("/bucket?tagging").body(tags).ok().await;
    let told = ask(Method::GET).ok().await.xml();
    assert_eq!(texts(told.child("Tags").unwrap(), "Tag", "Key"), ["team"]);
    // Earlier builds took tags that are refused now.
    let bucket = client.backend.bucket(&BucketName::parse("bucket").unwrap()).await.unwrap();
    client.backend.set_document(&bucket, "tagging", Some(tags.replace("team", "a,b"))).await.unwrap();
    let told = ask(Method::GET).ok().await.xml();
    assert_eq!(texts(told.child("Tags").unwrap(), "Tag", "Key"), ["a,b"]);
    for method in [Method::GET, Method::POST, Method::DELETE] {
        assert_eq!(ask(method).signed_by(Signer::Other).refused().await, (403, "AccessDenied".into()));
    }
    assert_eq!(
        client.get(address).refused().await,
        (404, "NoSuchBucket".into()),
        "an object of S3 without the header"
    );
}

#[tokio::test]
async fn s3_control_adds_and_removes_single_tags() {
    let client = Client::with_bucket().await;
    let address = "/v20180820/tags/arn%3Aaws%3As3%3A%3A%3Abucket";
    let add = |tags: &[(&str, &str)]| {
        let tags: Vec<String> = tags
            .iter()
            .map(|(key, value)| format!("<Tag><Key>{key}</Key><Value>{value}</Value></Tag>"))
            .collect();
        let document = format!("<TagResourceRequest><Tags>{}</Tags></TagResourceRequest>", tags.concat());
        client.post(address).header("x-amz-account-id", "main").body(document)
    };
    let remove = |query: &str| client.delete(format!("{address}{query}")).header("x-amz-account-id", "main");
    let values = async || {
        let set = client.get("/bucket?tagging").ok().await.xml();
        texts(set.child("TagSet").unwrap(), "Tag", "Value")
    };
    assert_eq!(add(&[("a", "1"), ("b", "2")]).ok().await.status, 204);
    add(&[("b", "3"), ("c", "4")]).ok().await;
    assert_eq!(add(&[("aws:d", "5")]).refused().await, (400, "InvalidTag".into()));
    assert_eq!(values().await, ["1", "3", "4"]);
    assert_eq!(remove("?tagKeys=a&tagKeys=c&tagKeys=absent").ok().await.status, 204);
    assert_eq!(remove("").refused().await, (400, "InvalidArgument".into()));
    assert_eq!(values().await, ["3"]);
    remove("?tagKeys=b").ok().await;
    assert_eq!(client.get("/bucket?tagging").refused().await, (404, "NoSuchTagSet".into()));

    // Without the account's header, the address is a key in an ordinary bucket.
    client.put("/v20180820").ok().await;
    client.put_object(address, "x").await;
    assert_eq!(client.get(address).ok().await.text(), "x");
    client.delete(address).ok().await;
    assert_eq!(client.backend.count(), 0);
}

#[tokio::test]
async fn the_grant_of_the_owner_is_listed_first() {
    let client = Client::with_bucket().await;
    client.delete("/bucket?ownershipControls").ok().await;
    client.put("/bucket?acl").header("x-amz-acl", "public-read").ok().await;
    let acl = client.get("/bucket?acl").ok().await.xml();
    let grants = acl.child("AccessControlList").unwrap();
    assert_eq!(texts(grants, "Grant", "Permission"), ["FULL_CONTROL", "READ"]);
}
