//! Tar archives that are uploaded for extraction.
//!
//! An input is an archive, plain or compressed. The checksums of a plain one are corrected, so that its fields are reached.

use super::{text, world};
use crate::client::texts;
use ashlar_hashing::{EtagHasher, crc32c};
use ashlar_types::ETag;
use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http::Method;
use std::io::Write;
use tar::{Builder, EntryType, Header};

const BLOCK_LEN: usize = 512;
const HEAD: &[u8] = b"PUT /bucket/archive\nx-amz-meta-snowball-auto-extract: true\n\
    x-amz-meta-minio-snowball-prefix: to\n\n";
const S2_START: &[u8] = b"\xff\x06\0\0S2sTwO";

/// Keys with their sizes and ETags, or the error code.
type Extracted = Result<Vec<(String, usize, String)>, String>;

fn archive(entries: &[(EntryType, &str, &[u8])]) -> Vec<u8> {
    let mut builder = Builder::new(Vec::new());
    for (kind, name, data) in entries {
        let mut header = Header::new_gnu();
        header.set_entry_type(*kind);
        header.set_size(data.len() as u64);
        header.set_mtime(1_500_000_000);
        builder.append_data(&mut header, name, *data).expect("the name is a relative path");
    }
    builder.into_inner().expect("a vector takes all bytes")
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).and_then(|()| encoder.finish()).expect("a vector takes all bytes")
}

/// A chunk of an S2 stream whose `body` expands to `data`.
fn s2_chunk(kind: u8, body: &[u8], data: &[u8]) -> Vec<u8> {
    let checksum = crc32c(data).rotate_right(15).wrapping_add(0xa282_ead8);
    [&[kind][..], &(body.len() + 4).to_le_bytes()[..3], &checksum.to_le_bytes(), body].concat()
}

fn s2(bytes: &[u8]) -> Vec<u8> {
    S2_START.iter().copied().chain(bytes.chunks(700).flat_map(|data| s2_chunk(1, data, data))).collect()
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let records = ["path=by/pax", "size=4", "mtime=1500000000.5", "minio.metadata.X-Amz-Tagging=a=b"];
    let records = records.map(|record| format!("{} {record}\n", record.len() + 4)).concat();
    let file = |name| (EntryType::Regular, name, &b"data"[..]);
    let long = "long/".repeat(30) + "name";
    let plain = archive(&[file("a.html"), (EntryType::Directory, "b", b""), file("b/c")]);
    // A compressed block of 65 zeros: its length, one literal, and a copy of 64 bytes from offset 1.
    let zeros = s2_chunk(0, b"\x41\0\0\xfe\x01\0", &[0; 65]);
    vec![
        archive(&[(EntryType::XHeader, "pax", records.as_bytes()), file("a")]),
        archive(&[file(&long), (EntryType::Symlink, "link", b"")]),
        archive(&[(EntryType::XGlobalHeader, "global", b"12 comment=\n"), file("a"), file("a")]),
        gzip(&plain),
        [s2(&plain[..1024]), zeros].concat(),
        plain,
    ]
}

/// Gives every block that has the mark of a header its checksum. Returns whether the first block is one.
fn correct_checksums(archive: &mut [u8]) -> bool {
    let is_header = |block: &[u8]| block.len() >= BLOCK_LEN && block[257..].starts_with(b"ustar");
    for block in archive.chunks_mut(BLOCK_LEN).filter(|block| is_header(block)) {
        let mut header = Header::from_byte_slice(block).clone();
        header.set_cksum();
        block.copy_from_slice(header.as_bytes());
    }
    is_header(archive)
}

fn extract(archive: &[u8], piece_len: usize) -> Result<Extracted, String> {
    let request = text::request(&[HEAD, archive].concat()).expect("the head is valid");
    world::with_new(|world| {
        let before = world.client.backend.count();
        let reply = world.send_signed(request, piece_len)?;
        if !reply.status.is_success() {
            if world.client.backend.count() != before {
                return Err(format!("a refused archive wrote objects: {reply:?}"));
            }
            return Ok(Err(world::code(&reply)));
        }
        let list = world.ask(Method::GET, "/bucket?prefix=to/&encoding-type=url", Bytes::new())?.xml();
        let [keys, sizes, etags] = ["Key", "Size", "ETag"].map(|name| texts(&list, "Contents", name));
        if world.client.backend.count() != before + keys.len() {
            return Err(format!("objects other than {keys:?} were written"));
        }
        let sizes = sizes.iter().map(|size| size.parse::<usize>().expect("a size is a number"));
        Ok(Ok(keys.into_iter().zip(sizes).zip(etags).map(|((key, size), etag)| (key, size, etag)).collect()))
    })
}

fn has_etag(bytes: &[u8], etag: &str) -> bool {
    let mut md5 = EtagHasher::new();
    md5.update(bytes);
    ETag::from_md5(md5.finish()).as_str() == etag.trim_matches('"')
}

pub(crate) fn run(input: &[u8]) -> Result<bool, String> {
    let mut sent = input.to_vec();
    let is_plain = correct_checksums(&mut sent);
    let extracted = extract(&sent, usize::MAX)?;

    let (front, back) = sent.split_at(sent.len() / 3);
    let mut forms = vec![("split", sent.clone())];
    if is_plain {
        forms = vec![("gzip", [gzip(front), gzip(back)].concat()), ("S2", s2(&sent))];
    }
    for (form, bytes) in forms {
        let other = extract(&bytes, 61)?;
        if other != extracted {
            return Err(format!("{extracted:?} was extracted, but {other:?} from its {form} form"));
        }
    }
    for (key, size, etag) in extracted.iter().flatten().filter(|_| is_plain) {
        let mut slices = (0..=sent.len()).step_by(BLOCK_LEN).filter_map(|at| sent[at..].get(..*size));
        if !slices.any(|slice| has_etag(slice, etag)) {
            return Err(format!("{key} has bytes that are not in the archive"));
        }
    }

    let wrapped = extract(&archive(&[(EntryType::Regular, "file", input)]), usize::MAX)?;
    match wrapped.as_deref() {
        Ok([(_, size, etag)]) if *size == input.len() && has_etag(input, etag) => Ok(extracted.is_ok()),
        _ => Err(format!("an archive with the input as its only file gave {wrapped:?}")),
    }
}
