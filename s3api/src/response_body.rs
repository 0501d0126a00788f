//! The body of a response on its way to the client.
//!
//! Owns the promise of `Content-Length`: a stream that ends early or runs over is an error, which aborts the
//! connection, never a clean end. Pulls one piece at a time, so a slow client slows the reads. Writes the access log
//! when it is dropped, finished or not.

use crate::{
    access_log::AccessRecord,
    answer::AnswerBody,
    connection::ResponseError,
    late_document::LateDocument,
    tenants::{pacer::Pacer, ticket::Direction},
};
use ashlar_types::ReadStream;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use std::{
    pin::Pin,
    task::{Context, Poll},
};

/// A response body for hyper.
pub struct ResponseBody {
    /// Dropped first, so that the record has its last wait.
    pacer: Option<Pacer>,
    source: Source,
}

struct Source {
    content: Content,
    /// `None`: the request is not logged.
    record: Option<AccessRecord>,
}

enum Content {
    Bytes(Bytes),
    Stream {
        stream: ReadStream,
        remaining: u64,
    },
    Late(LateDocument),
    Open(ReadStream),
    /// All of it was passed on. The stream goes last: it has memory reserved for what it gave.
    Whole {
        _stream: ReadStream,
    },
    /// Nothing more, ever.
    Done,
}

impl ResponseBody {
    pub(crate) fn new(body: AnswerBody, record: AccessRecord) -> Self {
        let content = match body {
            AnswerBody::Bytes(bytes) if bytes.is_empty() => Content::Done,
            AnswerBody::Bytes(bytes) => Content::Bytes(bytes),
            AnswerBody::Stream { len: 0, .. } | AnswerBody::Withheld { .. } => Content::Done,
            AnswerBody::Open(stream) => Content::Open(stream),
            AnswerBody::Late(_) => unreachable!("the service makes a late document of it"),
            AnswerBody::Stream { stream, len } => Content::Stream { stream, remaining: len },
        };
        Self::recorded(content, record)
    }

    pub(crate) fn late(document: LateDocument, record: AccessRecord) -> Self {
        Self::recorded(Content::Late(document), record)
    }

    fn recorded(content: Content, mut record: AccessRecord) -> Self {
        if matches!(content, Content::Done) {
            record.finish();
        }
        let pacer = Some(Pacer::new(record.ticket.clone(), Direction::Sent));
        Self { pacer, source: Source { content, record: Some(record) } }
    }

    /// Of a request that is in no log.
    pub fn unrecorded(bytes: Bytes) -> Self {
        let content = if bytes.is_empty() { Content::Done } else { Content::Bytes(bytes) };
        Self { pacer: None, source: Source { content, record: None } }
    }

    /// The same for a body of unknown length.
    pub fn unrecorded_stream(stream: ReadStream) -> Self {
        Self { pacer: None, source: Source { content: Content::Open(stream), record: None } }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = ResponseError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ResponseError>>> {
        let Self { pacer, source } = self.get_mut();
        match pacer {
            Some(pacer) => pacer.poll(cx, |cx| Pin::new(source).poll_frame(cx)),
            None => Pin::new(source).poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.source.is_end_stream() && self.pacer.as_ref().is_none_or(Pacer::is_empty)
    }

    fn size_hint(&self) -> SizeHint {
        self.pacer.iter().fold(self.source.size_hint(), |hint, pacer| pacer.size_hint(hint))
    }
}

impl Source {
    fn sent(&mut self, len: usize) {
        if let Some(record) = &mut self.record {
            record.sent(len);
        }
    }

    fn finish(&mut self) {
        if let Some(record) = &mut self.record {
            record.finish();
        }
    }

    fn fail(&mut self, error: ResponseError) -> Poll<Option<Result<Frame<Bytes>, ResponseError>>> {
        self.content = Content::Done;
        if let Some(record) = &mut self.record {
            record.fail(&error);
        }
        Poll::Ready(Some(Err(error)))
    }
}

impl Body for Source {
    type Data = Bytes;
    type Error = ResponseError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ResponseError>>> {
        let this = &mut *self;
        let (stream, remaining) = match &mut this.content {
            Content::Whole { .. } | Content::Done => return Poll::Ready(None),
            Content::Bytes(bytes) => {
                let bytes = std::mem::take(bytes);
                this.content = Content::Done;
                this.sent(bytes.len());
                this.finish();
                return Poll::Ready(Some(Ok(Frame::data(bytes))));
            }
            Content::Late(document) => {
                let piece = std::task::ready!(document.poll_piece(cx));
                let is_last = document.is_over();
                this.sent(piece.len());
                if is_last {
                    this.content = Content::Done;
                    this.finish();
                }
                return Poll::Ready(Some(Ok(Frame::data(piece))));
            }
            Content::Open(stream) => {
                return match std::task::ready!(stream.as_mut().poll_next(cx)) {
                    Some(Ok(piece)) => {
                        this.sent(piece.len());
                        Poll::Ready(Some(Ok(Frame::data(piece))))
                    }
                    Some(Err(error)) => this.fail(ResponseError::Read(error)),
                    None => {
                        this.content = Content::Done;
                        this.finish();
                        Poll::Ready(None)
                    }
                };
            }
            Content::Stream { stream, remaining } => (stream, remaining),
        };
        loop {
            return match std::task::ready!(stream.as_mut().poll_next(cx)) {
                None => {
                    let missing = *remaining;
                    this.fail(ResponseError::Short { missing })
                }
                Some(Err(error)) => this.fail(ResponseError::Read(error)),
                Some(Ok(piece)) if piece.is_empty() => continue,
                Some(Ok(piece)) => match remaining.checked_sub(piece.len() as u64) {
                    None => this.fail(ResponseError::Long),
                    Some(left) => {
                        *remaining = left;
                        this.sent(piece.len());
                        if left == 0 {
                            if let Content::Stream { stream, .. } =
                                std::mem::replace(&mut this.content, Content::Done)
                            {
                                this.content = Content::Whole { _stream: stream };
                            }
                            this.finish();
                        }
                        Poll::Ready(Some(Ok(Frame::data(piece))))
                    }
                },
            };
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.content, Content::Whole { .. } | Content::Done)
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(match &self.content {
            Content::Late(_) | Content::Open(_) => return SizeHint::default(),
            Content::Bytes(bytes) => bytes.len() as u64,
            Content::Stream { remaining, .. } => *remaining,
            Content::Whole { .. } | Content::Done => 0,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{incoming::Incoming, metrics::RequestMetrics};
    use ashlar_runtime::RealClock;
    use ashlar_types::ObjectError;
    use http_body_util::BodyExt;
    use std::sync::Arc;

    fn body(pieces: Vec<Result<&'static str, ObjectError>>, len: u64) -> ResponseBody {
        let body = Incoming::new(http_body_util::Empty::new());
        let metrics = Arc::new(RequestMetrics::new(Arc::from("")));
        let (mut parts, ()) = http::Request::new(()).into_parts();
        let request = ashlar_runtime::request::Request::new(Arc::new(RealClock::new()));
        let ticket = crate::tenants::ticket::Ticket::new(Arc::default(), request, &parts, None);
        let record = AccessRecord::new(ticket, metrics, String::new(), &mut parts, body);
        let pieces = pieces.into_iter().map(|piece| piece.map(|text| Bytes::from_static(text.as_bytes())));
        let stream: ReadStream = Box::pin(futures_util::stream::iter(pieces));
        ResponseBody::new(AnswerBody::Stream { stream, len }, record)
    }

    async fn read(pieces: Vec<Result<&'static str, ObjectError>>, len: u64) -> Result<Bytes, ResponseError> {
        body(pieces, len).collect().await.map(http_body_util::Collected::to_bytes)
    }

    #[tokio::test]
    async fn a_stream_of_the_announced_length_is_whole() {
        assert_eq!(read(vec![Ok("ab"), Ok(""), Ok("c")], 3).await.unwrap(), "abc");
        assert_eq!(read(vec![], 0).await.unwrap(), "");
        let mut whole = body(vec![Ok("abc")], 3);
        assert_eq!(whole.size_hint().exact(), Some(3));
        whole.frame().await.unwrap().unwrap();
        assert!(whole.is_end_stream());
    }

    #[tokio::test]
    async fn any_other_end_is_an_error_and_then_nothing() {
        assert!(matches!(read(vec![Ok("ab")], 3).await, Err(ResponseError::Short { missing: 1 })));
        assert!(matches!(read(vec![Ok("ab"), Ok("cd")], 3).await, Err(ResponseError::Long)));
        let failing = || vec![Ok("ab"), Err(ObjectError::Unreadable), Ok("c")];
        assert!(matches!(read(failing(), 3).await, Err(ResponseError::Read(ObjectError::Unreadable))));
        let mut failed = body(failing(), 3);
        failed.frame().await.unwrap().unwrap();
        failed.frame().await.unwrap().unwrap_err();
        assert!(failed.frame().await.is_none());
    }
}
