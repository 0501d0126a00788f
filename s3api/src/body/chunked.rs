//! Decodes `aws-chunked`:
//!
//! ```text
//! body    = chunk* last trailer CRLF
//! chunk   = size [";chunk-signature=" signature] CRLF data CRLF
//! last    = "0"  [";chunk-signature=" signature] CRLF
//! trailer = (name ":" value CRLF)* ["x-amz-trailer-signature:" signature CRLF]
//! ```
//!
//! minio-go, which `mc` and many programs in Go use, ends a field of the trailer with LF, and the last one with LF CRLF.
//! As in S3, an unsigned body may end there, without a further CRLF.
//!
//! Signatures are there exactly if [`Proof::Signed`]. A chunk's bytes are passed on while it arrives and verified after
//! its end (see `proofs`), so that a chunk needs no memory of its own.

use super::{
    proofs::{Claim, Proofs},
    trailer::{Announced, LINE_LEN_MAX, TrailerReader},
};
use crate::auth::{Trailer, decode_signature};
use ashlar_types::{BodyError, BodyFrame};
use bytes::{Buf, Bytes};

/// Of a signed chunk: bytes that are passed on before their signature is checked. Unsigned chunks have no such limit;
/// SDKs send a whole object as one.
const SIGNED_CHUNK_LEN_MAX: u64 = 16 << 20;
/// 16 digits, `;chunk-signature=` and 64 digits fit.
const HEADER_LEN_MAX: usize = 128;

/// What proves a body's bytes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Proof {
    None,
    Signed { trailer: Trailer },
}

#[derive(Debug)]
pub(super) struct ChunkedDecoder {
    input: Bytes,
    /// The beginning of a line whose end has not arrived.
    line: Vec<u8>,
    state: State,
    proof: Proof,
    trailer: Option<TrailerReader>,
    /// The last line was the CRLF after a field that ended with LF alone.
    may_end: bool,
    /// Of the declared length.
    remaining: u64,
}

#[derive(Debug)]
enum State {
    Header,
    Data {
        remaining: u64,
        signature: Option<[u8; 32]>,
    },
    DataEnd,
    /// `is_open`: the field before ended with LF alone, so that a CRLF is the rest of its end.
    Trailer {
        is_open: bool,
    },
    End {
        fields: Vec<(String, String)>,
    },
}

impl ChunkedDecoder {
    pub(super) fn new(len: u64, proof: Proof, announced: Announced) -> Self {
        Self {
            input: Bytes::new(),
            line: Vec::new(),
            state: State::Header,
            proof,
            trailer: Some(TrailerReader::new(announced)),
            may_end: false,
            remaining: len,
        }
    }

    pub(super) fn feed(&mut self, input: Bytes) {
        self.input = input;
    }

    /// The next piece. `None`: needs more input.
    pub(super) fn next(&mut self, proofs: &mut Proofs) -> Result<Option<BodyFrame>, BodyError> {
        loop {
            match self.state {
                State::Header => match self.take_line(HEADER_LEN_MAX)? {
                    Some(line) => self.begin_chunk(&line, proofs)?,
                    None => return Ok(None),
                },
                State::Data { remaining: 0, signature } => {
                    claim_chunk(signature, proofs);
                    self.state = State::DataEnd;
                }
                State::Data { ref mut remaining, signature } => {
                    if self.input.is_empty() {
                        return Ok(None);
                    }
                    let len = usize::try_from(*remaining).unwrap_or(usize::MAX).min(self.input.len());
                    *remaining -= len as u64;
                    let data = self.input.split_to(len);
                    if signature.is_some() {
                        proofs.add(data.clone());
                    }
                    return Ok(Some(BodyFrame::Data(data)));
                }
                State::DataEnd => match self.take_line(0)? {
                    Some(_) => self.state = State::Header,
                    None => return Ok(None),
                },
                State::Trailer { is_open } => match self.take_ended(LINE_LEN_MAX)? {
                    Some((line, true)) if line.is_empty() && is_open => {
                        self.state = State::Trailer { is_open: false };
                        self.may_end = true;
                    }
                    Some((line, true)) if line.is_empty() => self.finish_trailer(proofs)?,
                    Some((_, true)) if is_open => return Err(BodyError::Malformed),
                    Some((line, has_cr)) => {
                        self.trailer.as_mut().ok_or(BodyError::Malformed)?.line(&line)?;
                        self.state = State::Trailer { is_open: !has_cr };
                        self.may_end = false;
                    }
                    None => return Ok(None),
                },
                State::End { .. } if self.input.is_empty() => return Ok(None),
                State::End { .. } => return Err(BodyError::TooLong),
            }
        }
    }

    /// The transport's end is here: the trailers, or what is missing.
    pub(super) fn end(&mut self, proofs: &mut Proofs) -> Result<Option<BodyFrame>, BodyError> {
        let is_in_unsigned_trailer =
            matches!((&self.state, self.proof), (State::Trailer { .. }, Proof::None));
        if is_in_unsigned_trailer && self.may_end && self.line.is_empty() {
            self.finish_trailer(proofs)?;
        }
        match &mut self.state {
            State::End { fields } if fields.is_empty() => Ok(None),
            State::End { fields } => Ok(Some(BodyFrame::Trailers(std::mem::take(fields)))),
            State::Header | State::Data { .. } | State::DataEnd | State::Trailer { .. } => {
                Err(BodyError::Incomplete)
            }
        }
    }

    fn begin_chunk(&mut self, line: &[u8], proofs: &mut Proofs) -> Result<(), BodyError> {
        let (size, signature) = match &self.proof {
            Proof::None => (line, None),
            Proof::Signed { .. } => {
                let at = line.iter().position(|byte| *byte == b';').ok_or(BodyError::Malformed)?;
                let (size, extension) = line.split_at(at);
                let signature = extension.strip_prefix(b";chunk-signature=").ok_or(BodyError::Malformed)?;
                (size, Some(decode_signature(signature).ok_or(BodyError::Signature)?))
            }
        };
        let size = parse_size(size).ok_or(BodyError::Malformed)?;
        if signature.is_some() && size > SIGNED_CHUNK_LEN_MAX {
            return Err(BodyError::Malformed);
        }
        self.remaining = self.remaining.checked_sub(size).ok_or(BodyError::TooLong)?;
        if size > 0 {
            self.state = State::Data { remaining: size, signature };
            return Ok(());
        }
        if self.remaining > 0 {
            return Err(BodyError::Incomplete);
        }
        claim_chunk(signature, proofs);
        self.state = State::Trailer { is_open: false };
        Ok(())
    }

    fn finish_trailer(&mut self, proofs: &mut Proofs) -> Result<(), BodyError> {
        let trailer = self.trailer.take().ok_or(BodyError::Malformed)?.finish()?;
        match (self.proof, trailer.signature) {
            (Proof::Signed { trailer: Trailer::Signed }, Some(signature)) => {
                proofs.claim_trailer(trailer.digest, signature);
            }
            (Proof::Signed { trailer: Trailer::Signed }, None) => return Err(BodyError::Signature),
            (Proof::None | Proof::Signed { trailer: Trailer::None }, Some(_)) => {
                return Err(BodyError::Malformed);
            }
            (Proof::None | Proof::Signed { trailer: Trailer::None }, None) => {}
        }
        self.state = State::End { fields: trailer.fields };
        Ok(())
    }

    /// A line without its CRLF, at most `len_max` bytes long. `None`: its end has not arrived.
    fn take_line(&mut self, len_max: usize) -> Result<Option<Vec<u8>>, BodyError> {
        match self.take_ended(len_max)? {
            Some((_, false)) => Err(BodyError::Malformed),
            ended => Ok(ended.map(|(line, _)| line)),
        }
    }

    /// A line without its LF or CRLF, and whether there was a CR.
    fn take_ended(&mut self, len_max: usize) -> Result<Option<(Vec<u8>, bool)>, BodyError> {
        let line_end = self.input.iter().position(|byte| *byte == b'\n');
        let len = line_end.map_or(self.input.len(), |at| at + 1);
        if self.line.len() + len > len_max + 2 {
            return Err(BodyError::Malformed);
        }
        self.line.extend_from_slice(&self.input[..len]);
        self.input.advance(len);
        if line_end.is_none() {
            return Ok(None);
        }
        let mut line = std::mem::take(&mut self.line);
        line.pop();
        let has_cr = line.pop_if(|last| *last == b'\r').is_some();
        Ok(Some((line, has_cr)))
    }
}

/// At the end of a chunk's bytes. Only chunks of a signed body have a signature.
fn claim_chunk(signature: Option<[u8; 32]>, proofs: &mut Proofs) {
    if let Some(signature) = signature {
        proofs.end(Claim::Chunk { signature });
    }
}

/// 1 to 16 hexadecimal digits.
fn parse_size(text: &[u8]) -> Option<u64> {
    let text =
        std::str::from_utf8(text).ok().filter(|text| text.bytes().all(|byte| byte.is_ascii_hexdigit()))?;
    u64::from_str_radix(text, 16).ok()
}
