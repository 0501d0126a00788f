//! Tar archives that are extracted: what becomes an object, and that a refused archive writes nothing.

use crate::{
    access::{policy, statement},
    client::{Ask, Client, Reply, texts},
};
use ashlar_runtime::ByteBudget;
use ashlar_s3api::{S3Config, archive::Spool};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http_body_util::Full;
use std::io::Write;
use tar::{EntryType, Header};
use tempfile::TempDir;

/// The file `text`, with "some text, " 150,000 times, from the S2 encoder that minio-go uses. It has two blocks.
const S2: &str = "\
    /wYAAFMyc1R3TwBgAACKylFvgIBAEHRleHQAEQEVAE8YMDAwMDY0NAUICDAwMBUABRQ2MjI2NTIVFA0YGDY2NzEAIDDCagDK\
    BQAYdXN0YXIAMBFsFQBVEQUVAIMQc29tZSBBBQQsIBELHQDp/Q4AIgAAM7zN9oCgJShleHQsIHNvbWUgdBELHQA5LwgAABEB\
    GQCjHw==";

struct Store {
    client: Client,
    documents: ByteBudget,
    dir: TempDir,
}

impl Store {
    async fn new() -> Self {
        let (dir, documents) = (tempfile::tempdir().unwrap(), ByteBudget::new(6 << 20));
        let archives = Spool::new(dir.path());
        let client = Client::with(S3Config { archives, documents: documents.clone(), ..S3Config::default() });
        client.put("/bucket").ok().await;
        Self { client, documents, dir }
    }

    fn extract(&self, archive: impl Into<Bytes>) -> Ask<'_> {
        self.client.put("/bucket/archive").header("x-amz-meta-snowball-auto-extract", "true").body(archive)
    }

    async fn get(&self, key: &str) -> Reply {
        self.client.get(format!("/bucket/{key}")).ok().await
    }

    async fn keys(&self) -> Vec<String> {
        texts(&self.client.get("/bucket").ok().await.xml(), "Contents", "Key")
    }
}

fn header(kind: u8, name: &str, len: u64) -> Vec<u8> {
    let mut header = Header::new_gnu();
    header.as_mut_bytes()[..name.len()].copy_from_slice(name.as_bytes());
    header.set_entry_type(EntryType::new(kind));
    header.set_size(len);
    header.set_cksum();
    header.as_bytes().to_vec()
}

fn entry(kind: u8, name: &str, data: &[u8]) -> Vec<u8> {
    let mut entry = [&header(kind, name, data.len() as u64)[..], data].concat();
    entry.resize(entry.len().next_multiple_of(512), 0);
    entry
}

/// It holds its own name.
fn file(name: &str) -> Vec<u8> {
    entry(b'0', name, name.as_bytes())
}

fn pax(records: &[(&str, &str)]) -> Vec<u8> {
    let record =
        |(name, value): &(&str, &str)| format!("{:05} {name}={value}\n", name.len() + value.len() + 8);
    entry(b'x', "pax", records.iter().map(record).collect::<String>().as_bytes())
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn flipped(mut bytes: Vec<u8>, at: usize) -> Vec<u8> {
    bytes[at] ^= 1;
    bytes
}

#[tokio::test]
async fn the_files_of_an_archive_become_objects_and_links_are_skipped() {
    let (store, long) = (Store::new().await, "long".repeat(50));
    let archive = [
        entry(b'g', "global", b"12 comment=\n"),
        entry(b'5', "./", b""),
        entry(b'0', "old/", b""),
        file("./site//index.html"),
        file("/absolute"),
        entry(b'K', "link", long.as_bytes()),
        entry(b'2', "symbolic", b""),
        entry(b'1', "hard", b""),
        entry(b'L', "name", format!("gnu-{long}\0").as_bytes()),
        file("cut"),
        pax(&[("SCHILY.xattr.binary", "\n\0\n"), ("path", &format!("pax-{long}")), ("size", "0")]),
        header(b'0', "cut", 1000),
        vec![0; 10240],
    ];
    let done = store.extract(archive.concat()).header("x-amz-meta-minio-snowball-prefix", "/to").ok().await;
    assert_eq!(done.header("x-ashlar-warning"), "skipped links and special files: 2");
    let keys = ["absolute", &format!("gnu-{long}"), &format!("pax-{long}"), "site/index.html"];
    assert_eq!(store.keys().await, keys.map(|key| format!("to/{key}")));
    let page = store.get("to/site/index.html").await;
    assert_eq!((page.text(), page.header("content-type")), ("./site//index.html", "text/html"));
    assert_eq!(store.get("to/absolute").await.header("content-type"), "binary/octet-stream");
}

#[tokio::test]
async fn a_files_time_is_kept_in_metadata_and_does_not_backdate_the_object() {
    let (store, time, full) = (Store::new().await, ("mtime", "1500000000.000005"), "v".repeat(2047));
    let archive = [
        pax(&[time]),
        file("timed"),
        pax(&[time, ("minio.metadata.X-Amz-Meta-Mtime", "1"), ("minio.metadata.Content-Type", "text/x-own")]),
        file("own.css"),
        pax(&[time, ("minio.metadata.X-Amz-Meta-A", &full)]),
        file("full"),
        file("untimed"),
    ];
    store.extract(archive.concat()).header("x-amz-meta-mtime", "2").ok().await;
    let (timed, own) = (store.get("timed").await, store.get("own.css").await);
    assert_eq!(timed.header("x-amz-meta-mtime"), "1500000000.000005000");
    assert_eq!(
        timed.header("x-amz-meta-mc-attrs"),
        "atime:1500000000#5000/gid:-1/mtime:1500000000#5000/uid:-1"
    );
    assert!(timed.header("last-modified").contains("2026"), "{timed:?}");
    assert_eq!((own.header("x-amz-meta-mtime"), own.header("content-type")), ("1", "text/x-own"));
    for key in ["full", "untimed"] {
        assert_eq!(store.get(key).await.header("x-amz-meta-mtime"), "", "{key}");
    }
}

#[tokio::test]
async fn gzip_and_s2_are_undone() {
    let text = "some text, ".repeat(150_000);
    let (plain, s2) = (entry(b'0', "text", text.as_bytes()), STANDARD.decode(S2).unwrap());
    for (what, archive) in [
        ("gzip", gzip(&plain)),
        ("gzip in two members, padded", [gzip(&plain[..700]), gzip(&plain[700..]), vec![0; 10240]].concat()),
        ("S2 with many empty chunks", [s2.clone(), b"\xfe\0\0\0".repeat(500_000)].concat()),
        ("S2", s2),
    ] {
        let store = Store::new().await;
        store.extract(archive).ok().await;
        assert!(store.get("text").await.body == text, "{what}");
    }
}

#[tokio::test]
async fn an_archive_may_be_empty_or_begin_like_another_format() {
    let store = Store::new().await;
    for archive in [Vec::new(), vec![0; 10240], gzip(b""), file("BZh")] {
        store.extract(archive).ok().await;
    }
    assert_eq!(store.keys().await, ["BZh"]);
}

#[tokio::test]
async fn an_archive_may_exceed_the_memory_budget_and_its_last_duplicate_wins() {
    let store = Store::new().await;
    let large: Vec<u8> = (0..2_000_000_u32).flat_map(u32::to_le_bytes).collect();
    let many: Vec<u8> = (0..100).flat_map(|number| file(&format!("many/{number}"))).collect();
    let archive = [entry(b'0', "twice", &large), file("twice"), many, entry(b'0', "large", &large)].concat();
    let done = store.extract(archive.clone()).ok().await;
    assert_eq!(store.client.backend.count(), 102);
    assert!(store.get("large").await.body == large);
    assert_eq!(store.get("twice").await.text(), "twice");
    assert_eq!(store.documents.available(), store.documents.limit());
    assert_eq!(store.dir.path().read_dir().unwrap().count(), 0);
    assert_eq!(
        done.header("etag"),
        store.client.put("/bucket/whole").body(archive).ok().await.header("etag")
    );
}

#[tokio::test]
async fn a_bad_archive_is_refused_with_its_cause_and_writes_nothing() {
    let (store, s2) = (Store::new().await, STANDARD.decode(S2).unwrap());
    let after_a_file = |rest: &[Vec<u8>]| [file("good"), rest.concat()].concat();
    let zipped = gzip(&file("good"));
    for (cause, archive) in [
        ("not a tar file", b"text".to_vec()),
        ("not a tar file", b"text".repeat(1000)),
        ("data after its end", after_a_file(&[vec![0; 1024], file("more")])),
        ("truncated", after_a_file(&[file("cut")[..100].to_vec()])),
        ("truncated", after_a_file(&[file("cut")[..513].to_vec()])),
        ("truncated", after_a_file(&[pax(&[("path", "nothing")])])),
        ("truncated", zipped[..zipped.len() - 1].to_vec()),
        ("truncated", s2[..s2.len() - 1].to_vec()),
        ("header at byte 1024 is damaged", after_a_file(&[flipped(file("bad"), 0)])),
        ("compression is damaged", flipped(zipped.clone(), zipped.len() - 5)),
        ("compression is damaged", flipped(s2.clone(), 14)),
        ("S2 blocks of more than 1 MiB", [&s2[..], b"\0\x08\0\0crc!\xff\xff\xff\x7f"].concat()),
        ("expand to nothing", [s2, b"\xfe\0\0\0".repeat(3 << 20)].concat()),
        ("expands to more than", gzip(&after_a_file(&[header(b'0', "huge", 1 << 30)]))),
        ("more than 100000 files", header(b'0', "a", 0).repeat(100_001)),
        ("longer than 1 MiB", after_a_file(&[header(b'x', "pax", 1 << 30)])),
        ("PAX record is damaged", after_a_file(&[entry(b'x', "pax", b"99 a=b\n"), file("a")])),
        ("minio.versionId", after_a_file(&[pax(&[("minio.versionId", "1")]), file("a")])),
        ("sparse", after_a_file(&[entry(b'S', "holes", b"")])),
        ("sparse", after_a_file(&[pax(&[("GNU.sparse.major", "1")]), file("holes")])),
        ("not UTF-8", after_a_file(&[entry(b'L', "name", b"\xff"), file("a")])),
        ("a/../b", after_a_file(&[file("a/../b")])),
        ("zstd", b"\x28\xb5\x2f\xfd".to_vec()),
        ("bzip2", b"BZh9".to_vec()),
    ] {
        let reply = store.extract(archive).send().await;
        assert!(reply.code() == "InvalidRequest" && reply.text().contains(cause), "{cause}: {reply:?}");
    }
    assert_eq!(store.client.backend.count(), 0);
}

#[tokio::test]
async fn nothing_is_written_before_the_digests_and_all_rights_are_checked() {
    let store = Store::new().await;
    let denial = policy(&[statement("Deny", "*", "PutObject", "/closed/*")]);
    store.client.put("/bucket?policy").body(denial).ok().await;
    let good = [file("a"), entry(b'0', "b", &vec![1; 1 << 20])].concat();
    let closed = gzip(&[good.clone(), file(".//closed/c")].concat());
    assert_eq!(store.extract(closed).refused().await, (403, "AccessDenied".to_owned()));
    for (name, value) in [("content-md5", "1B2M2Y8AsgTpgAmY7PhCfg=="), ("x-amz-checksum-crc32", "AAAAAA==")] {
        let refused = store.extract(good.clone()).header(name, value).refused().await;
        assert_eq!(refused, (400, "BadDigest".to_owned()), "{name}");
    }
    for (body, code) in [
        (flipped(good.clone(), 5000), "XAmzContentSHA256Mismatch"),
        (good[..1024].to_vec(), "IncompleteBody"),
    ] {
        let request = store.extract(good.clone()).request().1.map(|_| Full::new(Bytes::from(body)));
        assert_eq!(store.client.send(request).await.code(), code);
    }
    assert_eq!(store.client.backend.count(), 0);
    store.extract(good.clone()).ok().await;
    store.client.backend.fill();
    assert_eq!(store.extract(good).send().await.code(), "QuotaExceeded");
}
