//! Multipart uploads from Create to Complete.

use crate::{
    access::{policy, statement},
    client::{
        Client, Reply,
        Signer::{self, Main, Nobody, Other},
        texts,
    },
};
use ashlar_s3api::S3Config;
use bytes::Bytes;

pub(crate) const PART_LEN: usize = 5 << 20;

pub(crate) async fn create(client: &Client, key: &str) -> String {
    create_with(client, key, &[("x-amz-meta-a", "1")]).await
}

pub(crate) async fn create_with(client: &Client, key: &str, headers: &[(&'static str, &str)]) -> String {
    let ask = client.post(format!("/bucket/{key}?uploads"));
    let reply = headers.iter().fold(ask, |ask, (name, value)| ask.header(name, value)).ok().await;
    let xml = reply.xml();
    assert_eq!(xml.name(), "InitiateMultipartUploadResult");
    assert_eq!((xml.child_text("Bucket"), xml.child_text("Key")), (Some("bucket"), Some(key)));
    xml.child_text("UploadId").unwrap().to_owned()
}

pub(crate) async fn part(
    client: &Client,
    key: &str,
    upload: &str,
    number: u16,
    body: impl Into<Bytes>,
) -> String {
    let target = format!("/bucket/{key}?partNumber={number}&uploadId={upload}");
    client.put(target).body(body).ok().await.header("etag").to_owned()
}

pub(crate) fn document(parts: &[(u16, &str)]) -> String {
    let parts: String = parts
        .iter()
        .map(|(number, etag)| {
            let etag = etag.replace('"', "&quot;");
            format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>")
        })
        .collect();
    format!(
        "<CompleteMultipartUpload xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{parts}</CompleteMultipartUpload>"
    )
}

pub(crate) async fn complete(client: &Client, key: &str, upload: &str, parts: &[(u16, &str)]) -> Reply {
    client.post(format!("/bucket/{key}?uploadId={upload}")).body(document(parts)).send().await
}

fn code(reply: &Reply) -> (u16, String) {
    (reply.status.as_u16(), reply.code())
}

#[tokio::test]
async fn parts_become_one_object_and_stay_readable() {
    let client = Client::with_bucket().await;
    let upload = create(&client, "key").await;
    let large = vec![b'a'; PART_LEN];
    let one = part(&client, "key", &upload, 1, large.clone()).await;
    let three = part(&client, "key", &upload, 3, "tail").await;
    assert_eq!(client.get("/bucket/key").refused().await, (404, "NoSuchKey".into()));
    let done = complete(&client, "key", &upload, &[(1, &one), (3, &three)]).await;
    assert_eq!(done.status, 200, "{done:?}");
    let xml = done.xml();
    let etag = xml.child_text("ETag").unwrap();
    assert!(etag.ends_with("-2\""), "{etag}");
    assert_eq!(xml.child_text("Location"), Some("http://s3.test/bucket/key"));
    assert_eq!(code(&complete(&client, "key", &upload, &[(1, &one), (3, &three)]).await).0, 200);

    let got = client.get("/bucket/key").ok().await;
    assert_eq!((got.body.len(), got.header("etag"), got.header("x-amz-meta-a")), (PART_LEN + 4, etag, "1"));
    assert_eq!(got.header("x-amz-mp-parts-count"), "");
    let tail = client.get("/bucket/key?partNumber=3").ok().await;
    assert_eq!((tail.status.as_u16(), tail.text()), (206, "tail"));
    assert_eq!(tail.header("x-amz-mp-parts-count"), "2");
    assert_eq!(tail.header("content-range"), format!("bytes {PART_LEN}-{}/{}", PART_LEN + 3, PART_LEN + 4));
    let head = client.head("/bucket/key?partNumber=1").ok().await;
    assert_eq!((head.status.as_u16(), head.header("content-length")), (206, PART_LEN.to_string().as_str()));
    assert_eq!(client.get("/bucket/key?partNumber=2").refused().await, (416, "InvalidPartNumber".into()));
    for bad in ["0", "10001", "x", ""] {
        let refused = client.get(format!("/bucket/key?partNumber={bad}")).refused().await;
        assert_eq!(refused, (400, "InvalidArgument".into()), "{bad}");
    }
    let both = client.get("/bucket/key?partNumber=1").header("range", "bytes=0-1");
    assert_eq!(both.refused().await, (400, "InvalidRequest".into()));
    client.put_object("/bucket/single", "body").await;
    assert_eq!(client.get("/bucket/single?partNumber=1").ok().await.text(), "body");
}

#[tokio::test]
async fn the_conformance_profile_calls_an_absent_part_invalid() {
    let client = Client::with(S3Config { conformance: true, ..S3Config::default() });
    client.put("/bucket").ok().await;
    client.put_object("/bucket/key", "body").await;
    assert_eq!(client.get("/bucket/key?partNumber=2").refused().await, (400, "InvalidPart".into()));
}

#[tokio::test]
async fn a_complete_that_does_not_fit_is_refused() {
    let client = Client::with_bucket().await;
    let upload = create(&client, "key").await;
    let one = part(&client, "key", &upload, 1, vec![b'a'; PART_LEN]).await;
    let two = part(&client, "key", &upload, 2, "small").await;
    let three = part(&client, "key", &upload, 3, "tail").await;
    for (parts, status, expected) in [
        (vec![(2, &*two), (1, &*one)], 400, "InvalidPartOrder"),
        (vec![(1, &*one), (1, &*two)], 400, "InvalidPart"),
        (vec![(1, &*one), (9, &*two)], 400, "InvalidPart"),
        (vec![(1, &*two)], 400, "InvalidPart"),
        (vec![(2, &*two), (3, &*three)], 400, "EntityTooSmall"),
        (vec![], 400, "InvalidRequest"),
        (vec![(0, &*one)], 400, "InvalidArgument"),
        (vec![(10001, &*one)], 400, "InvalidArgument"),
    ] {
        let reply = complete(&client, "key", &upload, &parts).await;
        assert_eq!(code(&reply), (status, expected.to_owned()), "{parts:?}");
    }
    for body in ["<CompleteMultipartUpload>", "<Other/>"] {
        let refused = client.post(format!("/bucket/key?uploadId={upload}")).body(body).refused().await;
        assert_eq!(refused, (400, "MalformedXML".into()), "{body}");
    }
    let guarded = client
        .post(format!("/bucket/key?uploadId={upload}"))
        .header("if-match", "\"x\"")
        .body(document(&[(1, &one)]));
    assert_eq!(guarded.refused().await, (404, "NoSuchKey".into()));
    let absent = complete(&client, "key", &"0".repeat(48), &[(1, &one)]).await;
    assert_eq!(code(&absent), (404, "NoSuchUpload".into()));
}

#[tokio::test]
async fn part_numbers_and_upload_ids_have_limits() {
    let client = Client::with_bucket().await;
    let upload = create(&client, "key").await;
    for number in ["0", "10001", "-1", "x", ""] {
        let put = client.put(format!("/bucket/key?partNumber={number}&uploadId={upload}")).body("x");
        assert_eq!(put.refused().await, (400, "InvalidArgument".into()), "{number}");
    }
    part(&client, "key", &upload, 10000, "x").await;
    for id in ["nonsense", &"0".repeat(48)] {
        let put = client.put(format!("/bucket/key?partNumber=1&uploadId={id}")).body("x");
        assert_eq!(put.refused().await, (404, "NoSuchUpload".into()), "{id}");
        let abort = client.delete(format!("/bucket/key?uploadId={id}"));
        assert_eq!(abort.refused().await, (404, "NoSuchUpload".into()), "{id}");
    }
    assert_eq!(client.delete(format!("/bucket/key?uploadId={upload}")).ok().await.status, 204);
    let late = client.put(format!("/bucket/key?partNumber=1&uploadId={upload}")).body("x");
    assert_eq!(late.refused().await, (404, "NoSuchUpload".into()));
    assert_eq!(client.backend.count(), 0);
}

#[tokio::test]
async fn parts_and_uploads_are_listed_in_pages() {
    let client = Client::with_bucket().await;
    let upload = create(&client, "key").await;
    for number in [1, 2, 5] {
        part(&client, "key", &upload, number, "x").await;
    }
    let page = client.get(format!("/bucket/key?uploadId={upload}&max-parts=2")).ok().await.xml();
    assert_eq!(texts(&page, "Part", "PartNumber"), ["1", "2"]);
    assert_eq!(
        (page.child_text("IsTruncated"), page.child_text("NextPartNumberMarker")),
        (Some("true"), Some("2"))
    );
    assert_eq!(page.child("Initiator").unwrap().child_text("ID"), Some("main"));
    let rest = client.get(format!("/bucket/key?uploadId={upload}&part-number-marker=2")).ok().await.xml();
    assert_eq!(
        (texts(&rest, "Part", "PartNumber"), rest.child_text("IsTruncated")),
        (vec!["5".into()], Some("false"))
    );
    let none = client.get(format!("/bucket/key?uploadId={upload}&part-number-marker=99999")).ok().await.xml();
    assert_eq!(none.child("Part"), None);

    let second = create(&client, "key").await;
    let third = create(&client, "z/1").await;
    create(&client, "z/2").await;
    let page = client.get("/bucket?uploads&max-uploads=1").ok().await.xml();
    assert_eq!(texts(&page, "Upload", "UploadId"), [upload]);
    let marker = page.child_text("NextUploadIdMarker").unwrap();
    let rest = client.get(format!("/bucket?uploads&key-marker=key&upload-id-marker={marker}&max-uploads=2"));
    assert_eq!(texts(&rest.ok().await.xml(), "Upload", "UploadId"), [second, third]);
    let grouped = client.get("/bucket?uploads&delimiter=/").ok().await.xml();
    assert_eq!(texts(&grouped, "CommonPrefixes", "Prefix"), ["z/"]);
    assert_eq!(texts(&grouped, "Upload", "Key"), ["key", "key"]);
}

#[tokio::test]
async fn parts_are_copied_from_ranges() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/source", "0123456789").await;
    let upload = create(&client, "key").await;
    let target = format!("/bucket/key?partNumber=1&uploadId={upload}");
    let copy = |range: &str| {
        let ask = client.put(&target).header("x-amz-copy-source", "bucket/source");
        if range.is_empty() { ask } else { ask.header("x-amz-copy-source-range", range) }
    };
    for bad in
        ["0-2", "bytes=0", "bytes=hello-world", "bytes=0-bar", "bytes=hello-", "bytes=0-2,3-5", "bytes=1-"]
    {
        assert_eq!(copy(bad).refused().await, (400, "InvalidArgument".into()), "{bad}");
    }
    assert_eq!(copy("bytes=10-20").refused().await, (400, "InvalidRequest".into()));
    assert_eq!(copy("bytes=0-10").refused().await, (400, "InvalidArgument".into()));
    let done = copy("bytes=2-4").ok().await.xml();
    assert_eq!(done.name(), "CopyPartResult");
    let etag = done.child_text("ETag").unwrap().to_owned();
    complete(&client, "key", &upload, &[(1, &etag)]).await;
    assert_eq!(client.get("/bucket/key").ok().await.text(), "234");
}

#[tokio::test]
async fn checksums_of_parts_and_objects() {
    let client = Client::with_bucket().await;
    for (algorithm, kind, shown) in [
        ("CRC32", "", Some("COMPOSITE")),
        ("CRC32", "FULL_OBJECT", Some("FULL_OBJECT")),
        ("CRC64NVME", "", Some("FULL_OBJECT")),
        ("CRC64NVME", "COMPOSITE", None),
        ("SHA256", "FULL_OBJECT", None),
        ("XXHASH3", "", Some("COMPOSITE")),
        ("CRC31", "", None),
    ] {
        let mut ask = client.post("/bucket/key?uploads").header("x-amz-checksum-algorithm", algorithm);
        if !kind.is_empty() {
            ask = ask.header("x-amz-checksum-type", kind);
        }
        let reply = ask.send().await;
        match shown {
            Some(shown) => {
                assert_eq!(reply.header("x-amz-checksum-type"), shown);
                assert_eq!(reply.header("x-amz-checksum-algorithm"), algorithm);
            }
            None => assert_eq!(code(&reply), (400, "InvalidRequest".into()), "{algorithm} {kind}"),
        }
    }
    let created = client.post("/bucket/sum?uploads").header("x-amz-checksum-algorithm", "SHA256").ok().await;
    let upload = created.xml().child_text("UploadId").unwrap().to_owned();
    let sum = "LPJNul+wow4m6DsqxbninhsWHlwfp0JecwQzYpOLmCQ=";
    let target = format!("/bucket/sum?partNumber=1&uploadId={upload}");
    let put = client.put(target).header("x-amz-checksum-sha256", sum).body("hello").ok().await;
    assert_eq!(put.header("x-amz-checksum-sha256"), sum);
    let listed = client.get(format!("/bucket/sum?uploadId={upload}")).ok().await.xml();
    assert_eq!(texts(&listed, "Part", "ChecksumSHA256"), [sum]);
    let document = |sum: &str| {
        format!(
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag>\
             <ChecksumSHA256>{sum}</ChecksumSHA256></Part></CompleteMultipartUpload>",
            put.header("etag")
        )
    };
    let finish = |sum: &str| client.post(format!("/bucket/sum?uploadId={upload}")).body(document(sum));
    let silent = document(sum).replace(&format!("<ChecksumSHA256>{sum}</ChecksumSHA256>"), "");
    let silent = client.post(format!("/bucket/sum?uploadId={upload}")).body(silent);
    assert_eq!(silent.refused().await, (400, "InvalidRequest".into()));
    let other = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";
    assert_eq!(finish(other).refused().await, (400, "InvalidPart".into()));
    assert_eq!(finish("short").refused().await, (400, "MalformedXML".into()));
    let done = finish(sum).ok().await.xml();
    assert!(done.child_text("ChecksumSHA256").is_some_and(|sum| sum.ends_with("-1")));
    assert_eq!(done.child_text("ChecksumType"), Some("COMPOSITE"));
    let got = client.get("/bucket/sum").header("x-amz-checksum-mode", "ENABLED").ok().await;
    assert_eq!(got.header("x-amz-checksum-sha256"), done.child_text("ChecksumSHA256").unwrap());
}

#[tokio::test]
async fn who_began_an_upload_lists_its_parts_and_aborts_it_unless_a_policy_denies_it() {
    let client = Client::with_bucket().await;
    let everybody_writes = statement("Allow", "*", "PutObject", "/*");
    client.put("/bucket?policy").body(policy(std::slice::from_ref(&everybody_writes))).ok().await;
    let begin = async |who: Signer| {
        let begun = client.post("/bucket/key?uploads").signed_by(who).ok().await.xml();
        begun.child_text("UploadId").unwrap().to_owned()
    };
    let list = |who, upload: &str| client.get(format!("/bucket/key?uploadId={upload}")).signed_by(who);
    let abort = |who, upload: &str| client.delete(format!("/bucket/key?uploadId={upload}")).signed_by(who);
    let denied = (403, "AccessDenied".to_owned());

    let (of_main, of_other, of_nobody) = (begin(Main).await, begin(Other).await, begin(Nobody).await);
    // What is there is refused like what is not.
    let not_his = [
        (Other, of_main.as_str()),
        (Other, of_nobody.as_str()),
        (Other, "1-2"),
        (Other, ""),
        (Nobody, of_other.as_str()),
        (Nobody, of_nobody.as_str()),
    ];
    for (who, upload) in not_his {
        assert_eq!(list(who, upload).refused().await, denied, "{who:?} lists {upload:?}");
        assert_eq!(abort(who, upload).refused().await, denied, "{who:?} aborts {upload:?}");
    }
    let elsewhere = client.get(format!("/bucket/another?uploadId={of_other}")).signed_by(Other);
    assert_eq!(elsewhere.refused().await, denied, "an upload belongs to its key");

    list(Other, &of_other).ok().await;
    let deny = statement("Deny", "other", "AbortMultipartUpload", "/*");
    client.put("/bucket?policy").body(policy(&[everybody_writes.clone(), deny])).ok().await;
    assert_eq!(abort(Other, &of_other).refused().await, denied);
    list(Other, &of_other).ok().await;
    client.delete("/bucket?policy").ok().await;
    abort(Other, &of_other).ok().await;
    assert_eq!(list(Other, &of_other).refused().await, denied, "it is gone, and nobody's");
    for upload in [&of_main, &of_nobody] {
        abort(Main, upload).ok().await;
    }
}

#[tokio::test]
async fn a_crc32_completes_an_upload_without_an_algorithm() {
    const HEADER: &str = "x-amz-checksum-crc32";
    let client = Client::with_bucket().await;
    let crc =
        |bytes: &[u8]| ashlar_hashing::checksum(ashlar_types::ChecksumAlgorithm::Crc32, bytes).to_base64();
    let (first, last) = (vec![b'a'; PART_LEN], b"last".to_vec());
    let whole = crc(&[first.as_slice(), last.as_slice()].concat());
    for parts_have_sums in [true, false] {
        let target = format!("/bucket/key?uploadId={}", create(&client, "key").await);
        let mut etags = Vec::new();
        for (number, bytes) in [(1, &first), (2, &last)] {
            let put = client.put(format!("{target}&partNumber={number}")).body(bytes.clone());
            let put = if parts_have_sums { put.header(HEADER, crc(bytes)) } else { put };
            etags.push(put.ok().await.header("etag").to_owned());
        }
        let parts = document(&[(1, etags[0].as_str()), (2, etags[1].as_str())]);
        let finish = |sum: &str| client.post(&target).header(HEADER, sum).body(parts.clone());
        if parts_have_sums {
            assert_eq!(finish(&crc(b"other")).refused().await, (400, "BadDigest".into()));
        }
        let done = finish(&whole).ok().await.xml();
        assert!(done.child("ChecksumCRC64NVME").is_some() && done.child("ChecksumCRC32").is_none());
    }
}

#[tokio::test]
async fn a_copied_part_names_the_version_of_its_source() {
    let client = Client::with_bucket().await;
    client.put_object("/bucket/source", "old").await;
    let target = format!("/bucket/key?partNumber=1&uploadId={}", create(&client, "key").await);
    let copy = || client.put(&target).header("x-amz-copy-source", "bucket/source");
    assert_eq!(copy().ok().await.header("x-amz-copy-source-version-id"), "");
    client.enable_versioning("Enabled").await;
    let latest = client.put_object("/bucket/source", "new").await;
    assert_eq!(copy().ok().await.header("x-amz-copy-source-version-id"), latest.header("x-amz-version-id"));
}
