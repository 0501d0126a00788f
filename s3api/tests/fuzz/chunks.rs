//! Bodies in all modes of `x-amz-content-sha256`, most of them `aws-chunked`.
//!
//! Chunk and trailer signatures are corrected in place, so that the code after the signature check is
//! reached. A second reader, which knows only where chunks begin, determines what an accepted body contains.

use super::{
    text,
    world::{self, OBJECT, main_signer},
};
use crate::memory::START;
use ashlar_hashing::sha256;
use ashlar_s3api::auth::{ChunkSigner, sign::SignedPayload};
use bytes::Bytes;
use http::{Method, StatusCode, Uri};
use std::{fmt::Write, ops::Range};

const CHUNK_SIGNATURE: &[u8] = b";chunk-signature=";
const TRAILER_SIGNATURE: &[u8] = b"x-amz-trailer-signature:";

struct Chunk {
    /// Behind the size.
    extension: Range<usize>,
    data: Range<usize>,
}

/// The chunks up to the empty one, and where the trailer begins. `None`: there is no empty one.
fn chunks(wire: &[u8]) -> Option<(Vec<Chunk>, usize)> {
    let (mut chunks, mut at) = (Vec::new(), 0);
    loop {
        let end = at + line_len(wire.get(at..)?)?;
        let size_len = wire[at..end].iter().position(|byte| *byte == b';').unwrap_or(end - at);
        let size = std::str::from_utf8(&wire[at..at + size_len]).ok()?;
        let size = usize::from_str_radix(size, 16).ok()?;
        let data = end + 2..(end + 2).checked_add(size)?;
        wire.get(data.clone())?;
        let next = data.end + 2;
        chunks.push(Chunk { extension: at + size_len..end, data });
        if size == 0 {
            return Some((chunks, end + 2));
        }
        at = next;
    }
}

fn line_len(text: &[u8]) -> Option<usize> {
    text.windows(2).position(|pair| pair == b"\r\n")
}

fn hex(digest: &[u8; 32]) -> Vec<u8> {
    let mut text = String::new();
    for byte in digest {
        write!(text, "{byte:02x}").expect("writing to a String does not fail");
    }
    text.into_bytes()
}

/// Puts a signature where one of its length is.
fn put(wire: &mut [u8], line: Range<usize>, name: &[u8], signature: &[u8; 32]) {
    let place = line.start + name.len()..line.end;
    if place.len() == 64 && wire[line].starts_with(name) {
        wire[place].copy_from_slice(&hex(signature));
    }
}

fn seal(wire: &mut [u8], mut signer: ChunkSigner) {
    let Some((chunks, trailer)) = chunks(wire) else { return };
    for Chunk { extension, data } in chunks {
        let signature = signer.sign_chunk(&sha256(&wire[data]));
        put(wire, extension, CHUNK_SIGNATURE, &signature);
    }
    let (mut canonical, mut at) = (Vec::new(), trailer);
    while let Some(len) = wire.get(at..).and_then(line_len) {
        let line = at..at + len;
        if wire[line.clone()].starts_with(TRAILER_SIGNATURE) {
            let signature = signer.sign_trailer(&sha256(&canonical));
            return put(wire, line, TRAILER_SIGNATURE, &signature);
        }
        canonical.extend_from_slice(&wire[line]);
        canonical.push(b'\n');
        at += len + 2;
    }
}

pub(crate) fn run(input: &[u8]) -> Result<(), String> {
    let Some(mut request) = text::request(input) else { return Ok(()) };
    *request.method_mut() = Method::PUT;
    *request.uri_mut() = Uri::from_static(OBJECT);
    request.headers_mut().remove("x-amz-copy-source");
    let mode = request.headers().get("x-amz-content-sha256").map_or(&b""[..], |mode| mode.as_bytes());
    let (payload, is_chunked) = match mode {
        b"STREAMING-AWS4-HMAC-SHA256-PAYLOAD" => (SignedPayload::ChunkedSigned, true),
        b"STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER" => (SignedPayload::ChunkedSignedTrailer, true),
        b"STREAMING-UNSIGNED-PAYLOAD-TRAILER" => (SignedPayload::ChunkedUnsignedTrailer, true),
        b"UNSIGNED-PAYLOAD" => (SignedPayload::Unsigned, false),
        _ => (SignedPayload::of(request.body()), false),
    };
    let Ok(signer) = main_signer().sign(&mut request, START, &payload) else { return Ok(()) };
    if is_chunked {
        let mut wire = request.body().to_vec();
        seal(&mut wire, signer);
        *request.body_mut() = Bytes::from(wire);
    }
    let mut outcomes = Vec::new();
    for piece_len in [usize::MAX, 7, 1] {
        outcomes.push(world::with_new(|world| {
            let reply = world.send(&request, piece_len)?;
            Ok::<_, String>((reply.status, world::code(&reply), world.stored()?))
        })?);
    }
    if outcomes.iter().any(|outcome| *outcome != outcomes[0]) {
        return Err(format!("the outcome hangs on how the body was cut: {outcomes:?}"));
    }
    let (status, _, stored) = &outcomes[0];
    if *status != StatusCode::OK {
        return Ok(());
    }
    let wire = request.body();
    let meant = if is_chunked {
        let (chunks, _) = chunks(wire).ok_or("a body without an end was accepted")?;
        chunks.iter().flat_map(|chunk| wire[chunk.data.clone()].to_vec()).collect()
    } else {
        wire.to_vec()
    };
    if stored.as_deref() != Some(&meant[..]) {
        return Err(format!("{stored:?} was stored in place of {meant:?}"));
    }
    Ok(())
}
