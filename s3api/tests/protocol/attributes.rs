//! GetObjectAttributes: chosen facts, and the parts in pages.

use crate::{
    client::{Client, Reply, texts},
    multipart::{PART_LEN, create_with, document, part},
};

async fn attributes(client: &Client, key: &str, names: &str) -> Reply {
    client.get(format!("/bucket/{key}?attributes")).header("x-amz-object-attributes", names).send().await
}

#[tokio::test]
async fn only_requested_attributes_are_returned() {
    let client = Client::with_bucket().await;
    client.put("/bucket/key").header("x-amz-storage-class", "STANDARD_IA").body("hello").ok().await;
    for (names, told) in [
        ("ETag", "ETag=5d41402abc4b2a76b9719d911017c592"),
        ("ObjectSize, StorageClass", "StorageClass=STANDARD_IA ObjectSize=5"),
        // Of an object that was written whole there are no parts to tell of.
        ("ObjectParts", ""),
        ("ETag,ObjectParts,ObjectSize", "ETag=5d41402abc4b2a76b9719d911017c592 ObjectSize=5"),
    ] {
        let xml = attributes(&client, "key", names).await.xml();
        let all = xml.elements().iter().map(|element| format!("{}={}", element.name(), element.text()));
        assert_eq!(all.collect::<Vec<_>>().join(" "), told, "{names}");
    }
    let crc = ashlar_hashing::checksum(ashlar_types::ChecksumAlgorithm::Crc64Nvme, b"hello").to_base64();
    let sums = attributes(&client, "key", "Checksum").await.xml();
    assert_eq!(texts(&sums, "Checksum", "ChecksumCRC64NVME"), [crc]);
    for names in ["", "etag", "ETag,Owner"] {
        let reply = attributes(&client, "key", names).await;
        assert_eq!((reply.status.as_u16(), reply.code()), (400, "InvalidArgument".into()), "{names}");
    }
    assert_eq!(attributes(&client, "absent", "ETag").await.code(), "NoSuchKey");
}

#[tokio::test]
async fn parts_are_listed_with_sizes_and_checksums_in_pages() {
    let client = Client::with_bucket().await;
    let upload = create_with(&client, "key", &[("x-amz-checksum-algorithm", "CRC32")]).await;
    let one = part(&client, "key", &upload, 1, vec![b'a'; PART_LEN]).await;
    let three = part(&client, "key", &upload, 3, "tail").await;
    let crc =
        |bytes: &[u8]| ashlar_hashing::checksum(ashlar_types::ChecksumAlgorithm::Crc32, bytes).to_base64();
    let mut named = document(&[(1, &one), (3, &three)]);
    for (etag, sum) in [(&one, crc(&vec![b'a'; PART_LEN])), (&three, crc(b"tail"))] {
        let tag = format!("{}</ETag>", etag.replace('"', "&quot;"));
        named = named.replace(&tag, &format!("{tag}<ChecksumCRC32>{sum}</ChecksumCRC32>"));
    }
    client.post(format!("/bucket/key?uploadId={upload}")).body(named).ok().await;

    let all = attributes(&client, "key", "ObjectParts,Checksum").await.xml();
    let parts = all.child("ObjectParts").unwrap();
    assert_eq!(texts(parts, "Part", "PartNumber"), ["1", "3"]);
    assert_eq!(texts(parts, "Part", "Size"), [PART_LEN.to_string(), "4".into()]);
    assert_eq!(texts(parts, "Part", "ChecksumCRC32"), [crc(&vec![b'a'; PART_LEN]), crc(b"tail")]);
    assert_eq!(texts(&all, "Checksum", "ChecksumType"), ["COMPOSITE"]);

    for (max, marker, shown, next, truncated) in
        [("1", "0", "1", "1", "true"), ("1", "1", "3", "3", "false"), ("5", "3", "", "3", "false")]
    {
        let page = client
            .get("/bucket/key?attributes")
            .header("x-amz-object-attributes", "ObjectParts")
            .header("x-amz-max-parts", max)
            .header("x-amz-part-number-marker", marker);
        let page = page.ok().await.xml();
        let page = page.child("ObjectParts").unwrap();
        let facts =
            ["PartsCount", "NextPartNumberMarker", "IsTruncated"].map(|name| page.child_text(name).unwrap());
        assert_eq!(facts, ["2", next, truncated], "{max} after {marker}");
        assert_eq!(texts(page, "Part", "PartNumber").concat(), shown, "{max} after {marker}");
    }
}
