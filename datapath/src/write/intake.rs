//! The body of a write on its way in.
//!
//! Owns its framing: length, end and trailers. Does not hash (see `rows`) and does not judge digests (see `digests`).

use super::segments::Segments;
use ashlar_types::{
    BodyError, BodyFrame, BodyStream, ObjectError, ReadStream, limits::PUT_MAX_LEN, seal::segments_len,
};
use bytes::{Buf, Bytes};
use futures_util::{Stream, StreamExt};
use std::pin::Pin;

pub(crate) type Frames = Pin<Box<dyn Stream<Item = Result<BodyFrame, ObjectError>> + Send>>;

pub(crate) struct Intake {
    frames: Frames,
    /// What the client declared.
    len: Option<u64>,
    max: u64,
    /// Bytes received from the client, those of `front` and `waiting` included.
    received: u64,
    /// Given back: comes before `waiting`.
    front: Bytes,
    waiting: Bytes,
    ended: bool,
    trailers: Vec<(String, String)>,
    /// With these the bytes are handed out encrypted.
    segments: Option<Box<Segments>>,
}

impl Intake {
    pub(crate) fn from_body(body: BodyStream, len: Option<u64>) -> Result<Self, ObjectError> {
        Self::new(Box::pin(body.map(|frame| frame.map_err(ObjectError::Body))), len)
    }

    /// The bytes of another object. What ends them early is the reader's error.
    pub(crate) fn from_read(body: ReadStream, len: u64) -> Result<Self, ObjectError> {
        Self::new(Box::pin(body.map(|bytes| bytes.map(BodyFrame::Data))), Some(len))
    }

    /// Bytes in the form that drives keep. Encrypted ones may be a little past the limit that their plain body was held against.
    pub(crate) fn of_kept(frames: Frames, len: Option<u64>) -> Self {
        Self { max: u64::MAX, ..Self::with(frames, len) }
    }

    /// Plain frames of this length, to be handed out as encrypted segments.
    pub(crate) fn sealing(frames: Frames, len: Option<u64>, segments: Segments) -> Self {
        Self { segments: Some(Box::new(segments)), ..Self::with(frames, len) }
    }

    fn new(frames: Frames, len: Option<u64>) -> Result<Self, ObjectError> {
        if len.is_some_and(|len| len > PUT_MAX_LEN) {
            return Err(ObjectError::EntityTooLarge);
        }
        Ok(Self::with(frames, len))
    }

    fn with(frames: Frames, len: Option<u64>) -> Self {
        Self {
            frames,
            len,
            max: PUT_MAX_LEN,
            received: 0,
            front: Bytes::new(),
            waiting: Bytes::new(),
            ended: false,
            trailers: Vec::new(),
            segments: None,
        }
    }

    /// Length of all that is handed out, if the client declared its own.
    pub(crate) fn len(&self) -> Option<u64> {
        if self.segments.is_some() { self.len.map(segments_len) } else { self.len }
    }

    pub(crate) fn trailers(&self) -> &[(String, String)] {
        &self.trailers
    }

    /// Reads until `out` is full or the body ends; fewer bytes than asked for mean its end.
    pub(crate) async fn fill(&mut self, out: &mut [u8]) -> Result<usize, ObjectError> {
        let mut filled = 0;
        self.fill_on(out, &mut filled).await?;
        Ok(filled)
    }

    /// Like `fill`, starting at offset `filled` and advancing it. Cancel-safe: the next call resumes.
    pub(crate) async fn fill_on(&mut self, out: &mut [u8], filled: &mut usize) -> Result<(), ObjectError> {
        *filled += take(&mut self.front, &mut out[*filled..]);
        while *filled < out.len() {
            if self.waiting.is_empty() {
                let Some(len) = self.receive_into(&mut out[*filled..]).await? else { break };
                *filled += len;
            }
            *filled += take(&mut self.waiting, &mut out[*filled..]);
        }
        Ok(())
    }

    /// The next bytes, at most `len`; none at the end. Cancel-safe.
    pub(crate) async fn next(&mut self, len: usize) -> Result<Bytes, ObjectError> {
        if self.waiting.is_empty() && !self.receive().await? {
            return Ok(Bytes::new());
        }
        Ok(self.waiting.split_to(len.min(self.waiting.len())))
    }

    /// Gives bytes back that were read from the front of the body.
    pub(crate) fn put_back(&mut self, front: Bytes) {
        assert!(self.front.is_empty(), "bytes are given back once");
        self.front = front;
    }

    /// Reads to the end after as many bytes as were declared; there must be no more.
    pub(crate) async fn end(&mut self) -> Result<(), ObjectError> {
        if !self.front.is_empty() || !self.waiting.is_empty() || self.receive().await? {
            return Err(BodyError::TooLong.into());
        }
        Ok(())
    }

    /// Puts the next bytes into `waiting`; `false` at the end.
    async fn receive(&mut self) -> Result<bool, ObjectError> {
        Ok(self.receive_into(&mut []).await?.is_some())
    }

    /// The same, but a segment that fits is encrypted straight into `out`: gives how many bytes went there. Cancel-safe.
    async fn receive_into(&mut self, out: &mut [u8]) -> Result<Option<usize>, ObjectError> {
        while self.segments.as_ref().is_none_or(|segments| segments.needs_frame()) {
            match (self.frame().await?, &mut self.segments) {
                (frame, Some(segments)) => segments.push(frame),
                (None, None) => return Ok(None),
                (Some(frame), None) => {
                    self.waiting = frame;
                    return Ok(Some(0));
                }
            }
        }
        let segments = self.segments.as_mut().expect("a plain body has returned above");
        let Some(len) = segments.next_len() else { return Ok(None) };
        if let Some(room) = out.get_mut(..len) {
            segments.seal_into(room);
            return Ok(Some(len));
        }
        let mut segment = vec![0; len];
        segments.seal_into(&mut segment);
        self.waiting = segment.into();
        Ok(Some(0))
    }

    /// The next bytes of the client, never empty; `None` at the end.
    async fn frame(&mut self) -> Result<Option<Bytes>, ObjectError> {
        while !self.ended {
            match self.frames.next().await {
                Some(Ok(BodyFrame::Data(bytes))) => {
                    self.received += bytes.len() as u64;
                    if self.len.is_some_and(|len| self.received > len) {
                        return Err(BodyError::TooLong.into());
                    }
                    if self.received > self.max {
                        return Err(ObjectError::EntityTooLarge);
                    }
                    if !bytes.is_empty() {
                        return Ok(Some(bytes));
                    }
                }
                Some(Ok(BodyFrame::Trailers(trailers))) => self.trailers = trailers,
                Some(Err(error)) => return Err(error),
                None => {
                    self.ended = true;
                    if self.len.is_some_and(|len| self.received < len) {
                        return Err(BodyError::Incomplete.into());
                    }
                }
            }
        }
        Ok(None)
    }
}

/// Moves as many bytes as fit.
fn take(from: &mut Bytes, out: &mut [u8]) -> usize {
    let len = from.len().min(out.len());
    out[..len].copy_from_slice(&from[..len]);
    from.advance(len);
    len
}
