//! The file of a form, as a stream of its bytes.

use super::{
    Sizes,
    delimiter::{Next, Piece},
    reader::Reader,
};
use ashlar_types::{BodyError, BodyFrame, BodyStream};
use futures_core::Stream;
use std::{
    fmt,
    pin::Pin,
    task::{Context, Poll, ready},
};

/// What a form uploads.
pub struct FormFile {
    /// Without a path; empty if the form names none.
    pub filename: String,
    /// That of the part. S3 stores what the field `Content-Type` says, not this.
    pub content_type: Option<String>,
    pub body: BodyStream,
}

impl fmt::Debug for FormFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FormFile")
            .field("filename", &self.filename)
            .field("content_type", &self.content_type)
            .finish_non_exhaustive()
    }
}

impl FormFile {
    /// Lets the body fail if it has another size.
    pub fn limit(&mut self, sizes: Sizes) {
        let body = std::mem::replace(&mut self.body, Box::pin(futures_util::stream::empty()));
        self.body = Box::pin(Limited { body, sizes, len: 0, over: false });
    }
}

/// Lifecycle: file -> other parts, ignored -> behind the last part, ignored -> over.
pub(super) struct FileStream {
    reader: Reader,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    File,
    OtherParts,
    Epilogue,
    Over,
}

impl FileStream {
    /// `reader` stands at the first byte of the file.
    pub(super) fn new(reader: Reader) -> Self {
        Self { reader, state: State::File }
    }
}

impl Stream for FileStream {
    type Item = Result<BodyFrame, BodyError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { reader, state } = &mut *self;
        loop {
            match *state {
                State::File | State::OtherParts => match reader.splitter.next(&mut reader.input) {
                    Piece::Data(data) if *state == State::File => {
                        return Poll::Ready(Some(Ok(BodyFrame::Data(data))));
                    }
                    Piece::Data(_) => continue,
                    Piece::Delimiter(next) => {
                        *state = if next == Next::End { State::Epilogue } else { State::OtherParts };
                        continue;
                    }
                    Piece::Starved => {}
                },
                // Read to its end all the same: only there is the request proven whole.
                State::Epilogue => reader.input.clear(),
                State::Over => return Poll::Ready(None),
            }
            let error = match ready!(reader.stream.as_mut().poll_next(context)) {
                Some(Ok(BodyFrame::Data(data))) => {
                    reader.input = data;
                    continue;
                }
                Some(Ok(BodyFrame::Trailers(_))) => continue,
                Some(Err(error)) => Some(error),
                None => (*state != State::Epilogue).then_some(BodyError::Incomplete),
            };
            *state = State::Over;
            return Poll::Ready(error.map(Err));
        }
    }
}

struct Limited {
    body: BodyStream,
    sizes: Sizes,
    len: u64,
    over: bool,
}

impl Stream for Limited {
    type Item = Result<BodyFrame, BodyError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.over {
            return Poll::Ready(None);
        }
        let item = ready!(self.body.as_mut().poll_next(context));
        if let Some(Ok(BodyFrame::Data(data))) = &item {
            self.len = self.len.saturating_add(data.len() as u64);
        }
        let item = match item {
            Some(Ok(_)) if self.len > self.sizes.max => Some(Err(BodyError::TooLarge)),
            None if self.len < self.sizes.min => {
                Some(Err(BodyError::TooSmall { len: self.len, min: self.sizes.min }))
            }
            item => item,
        };
        self.over = !matches!(item, Some(Ok(_)));
        Poll::Ready(item)
    }
}
