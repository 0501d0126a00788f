//! Passes one body on at the rate that its limits allow. Also counts its bytes, and the time that its client takes.

use super::{
    rate::Rate,
    ticket::{Direction, Ticket},
};
use ashlar_runtime::request::{Timer, Wait};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body::{Frame, SizeHint};
use std::{
    sync::Arc,
    task::{Context, Poll, ready},
};

/// Pieces are this small, so that hundreds of transfers under one limit all keep moving.
const PIECES_PER_SECOND: u64 = 200;
const PIECE_MIN: u64 = 256;

type Polled<E> = Poll<Option<Result<Frame<Bytes>, E>>>;

pub(crate) struct Pacer {
    pub(crate) ticket: Arc<Ticket>,
    direction: Direction,
    /// The part of the last frame that is not passed on yet.
    rest: Bytes,
    /// Waits for the next piece, and returns its length.
    waiting: Option<BoxFuture<'static, usize>>,
    /// Runs while it is the client's turn.
    client: Option<Timer>,
}

impl Pacer {
    pub(crate) fn new(ticket: Arc<Ticket>, direction: Direction) -> Self {
        Self { ticket, direction, rest: Bytes::new(), waiting: None, client: None }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub(crate) fn size_hint(&self, of_body: SizeHint) -> SizeHint {
        of_body.exact().map_or(of_body, |len| SizeHint::with_exact(len + self.rest.len() as u64))
    }

    pub(crate) fn poll<E>(
        &mut self,
        cx: &mut Context<'_>,
        body: impl FnOnce(&mut Context<'_>) -> Polled<E>,
    ) -> Polled<E> {
        self.client = None;
        if self.rest.is_empty() {
            let polled = body(cx);
            if polled.is_pending() && self.direction == Direction::Received {
                self.client = Some(self.ticket.request.timer(Wait::Client));
            }
            match ready!(polled) {
                Some(Ok(frame)) if frame.is_data() => self.rest = frame.into_data().unwrap_or_default(),
                other => return Poll::Ready(other),
            }
        }
        if self.waiting.is_none()
            && let Some(len) = piece_len(&self.ticket)
        {
            self.waiting = Some(Box::pin(pay(Arc::clone(&self.ticket), len.min(self.rest.len()))));
        }
        let len = match &mut self.waiting {
            Some(waiting) => ready!(waiting.as_mut().poll(cx)),
            None => self.rest.len(),
        };
        self.waiting = None;
        self.ticket.moved(self.direction, len);
        if self.direction == Direction::Sent {
            self.client = Some(self.ticket.request.timer(Wait::Client));
        }
        let piece =
            if len == self.rest.len() { std::mem::take(&mut self.rest) } else { self.rest.split_to(len) };
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }
}

/// `None`: no limit applies to the request's bytes.
pub(crate) fn piece_len(ticket: &Ticket) -> Option<usize> {
    let limit = ticket.byte_rates().filter_map(Rate::limit).min()?;
    Some(usize::try_from(PIECE_MIN.max(limit / PIECES_PER_SECOND)).unwrap_or(usize::MAX))
}

/// Waits for as long as a body of this length would take.
pub(crate) async fn wait_as_for_body(ticket: Arc<Ticket>, len: u64) {
    let mut rest = usize::try_from(len).unwrap_or(usize::MAX);
    while let Some(piece) = piece_len(&ticket).filter(|_| rest > 0) {
        rest -= pay(Arc::clone(&ticket), piece.min(rest)).await;
    }
}

async fn pay(ticket: Arc<Ticket>, len: usize) -> usize {
    let (clock, _timer) = (&*ticket.request.clock, ticket.request.timer(Wait::RateLimit));
    for rate in ticket.byte_rates() {
        rate.take(clock, len as u64, std::time::Duration::MAX).await;
    }
    len
}
