//! Drives a decoder with what the connection delivers, and gives up on a connection that delivers nothing.

use super::{chunked::ChunkedDecoder, plain::PlainDecoder, proofs::Proofs};
use ashlar_runtime::{Clock, clock::Sleep};
use ashlar_types::{BodyError, BodyFrame};
use bytes::Bytes;
use futures_core::Stream;
use http_body::Body;
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

#[derive(Debug)]
pub(super) enum Decoder {
    Plain(PlainDecoder),
    Chunked(Box<ChunkedDecoder>),
}

impl Decoder {
    /// Only after `next` answered `None`.
    fn feed(&mut self, input: Bytes) {
        match self {
            Self::Plain(decoder) => decoder.feed(input),
            Self::Chunked(decoder) => decoder.feed(input),
        }
    }

    fn next(&mut self, proofs: &mut Proofs) -> Result<Option<BodyFrame>, BodyError> {
        match self {
            Self::Plain(decoder) => decoder.next(proofs),
            Self::Chunked(decoder) => decoder.next(proofs),
        }
    }

    fn end(&mut self, proofs: &mut Proofs) -> Result<Option<BodyFrame>, BodyError> {
        match self {
            Self::Plain(decoder) => decoder.end(proofs),
            Self::Chunked(decoder) => decoder.end(proofs),
        }
    }
}

/// Lifecycle: reading -> ending, with what is answered once all bytes so far are proven -> over.
pub(super) struct Decoded<B> {
    body: B,
    decoder: Decoder,
    proofs: Proofs,
    state: State,
    clock: Arc<dyn Clock>,
    idle: Duration,
    /// Runs while bytes are waited for.
    deadline: Option<Sleep>,
}

enum State {
    Reading,
    Ending(Result<Option<BodyFrame>, BodyError>),
    Over,
}

impl<B> Decoded<B> {
    pub(super) fn new(
        body: B,
        (decoder, proofs): (Decoder, Proofs),
        clock: Arc<dyn Clock>,
        idle: Duration,
    ) -> Self {
        Self { body, decoder, proofs, state: State::Reading, clock, idle, deadline: None }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Decoded<B> {
    /// Bytes of the transport, never none of them; `None` at its end.
    fn poll_input(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        loop {
            match Pin::new(&mut self.body).poll_frame(context) {
                Poll::Ready(Some(Ok(frame))) => match frame.into_data() {
                    Ok(data) if !data.is_empty() => {
                        self.deadline = None;
                        return Poll::Ready(Some(Ok(data)));
                    }
                    // Neither empty frames nor the transport's own trailers are progress.
                    Ok(_) | Err(_) => {}
                },
                Poll::Ready(Some(Err(_))) => return Poll::Ready(Some(Err(BodyError::Disconnected))),
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => {
                    let deadline = self.deadline.get_or_insert_with(|| self.clock.sleep(self.idle));
                    return deadline.as_mut().poll(context).map(|()| Some(Err(BodyError::Timeout)));
                }
            }
        }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Stream for Decoded<B> {
    type Item = Result<BodyFrame, BodyError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        loop {
            match &mut this.state {
                State::Reading => {}
                State::Ending(last) => {
                    // Errors in earlier bytes are reported before errors in later ones.
                    let proven = ready!(this.proofs.poll_proven(context));
                    let last = std::mem::replace(last, Ok(None));
                    this.state = State::Over;
                    return Poll::Ready(proven.and(last).transpose());
                }
                State::Over => return Poll::Ready(None),
            }
            if let Err(error) = ready!(this.proofs.poll_ready(context)) {
                this.state = State::Over;
                return Poll::Ready(Some(Err(error)));
            }
            match this.decoder.next(&mut this.proofs) {
                Ok(Some(frame)) => return Poll::Ready(Some(Ok(frame))),
                Ok(None) => {}
                Err(error) => {
                    this.state = State::Ending(Err(error));
                    continue;
                }
            }
            match ready!(this.poll_input(context)) {
                Some(Ok(input)) => this.decoder.feed(input),
                Some(Err(error)) => this.state = State::Ending(Err(error)),
                None => this.state = State::Ending(this.decoder.end(&mut this.proofs)),
            }
        }
    }
}
