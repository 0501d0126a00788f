//! Monitors the requests of one HTTP/2 connection from outside.
//!
//! A client may read one response and leave another stalled, and hyper waits for that forever. So each body
//! is stored where the connection can drop it: that frees its resources, and its stream is aborted when the
//! client asks for more.

use crate::{connection::ResponseError, response_body::ResponseBody, server::detached};
use ashlar_runtime::{Clock, sync::lock};
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use std::{
    pin::Pin,
    sync::{Arc, Mutex, Weak},
    task::{Context, Poll, ready},
    time::Duration,
};

/// Requests from their heads to the ends of their responses.
pub(super) struct Streams(Arc<Shared>);

struct Shared {
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

struct State {
    running: usize,
    /// When the last one ended, if none is running.
    quiet_since: Duration,
    responses: Vec<Weak<Mutex<Response>>>,
}

struct Response {
    /// `None`: taken away.
    held: Option<(ResponseBody, Running)>,
    /// Since when it is the client's turn; `None` while the server makes the next piece.
    offered: Option<Duration>,
}

impl Streams {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        let state = State { running: 0, quiet_since: clock.monotonic(), responses: Vec::new() };
        Self(Arc::new(Shared { clock, state: Mutex::new(state) }))
    }

    /// A request has come.
    pub(super) fn begin(&self) -> Running {
        lock(&self.0.state).running += 1;
        Running(Arc::clone(&self.0))
    }

    /// For how long there has been no request.
    pub(super) fn idle(&self) -> Duration {
        let state = lock(&self.0.state);
        if state.running > 0 {
            return Duration::ZERO;
        }
        self.0.clock.monotonic().saturating_sub(state.quiet_since)
    }

    /// Takes responses away of which the client has taken nothing for this long.
    pub(super) fn give_up(&self, limit: Duration) {
        let now = self.0.clock.monotonic();
        let responses: Vec<_> = {
            let mut state = lock(&self.0.state);
            state.responses.retain(|response| response.strong_count() > 0);
            state.responses.iter().filter_map(Weak::upgrade).collect()
        };
        for response in responses {
            let mut response = lock(&response);
            if response.offered.is_some_and(|since| now.saturating_sub(since) >= limit) {
                response.held = None;
            }
        }
    }
}

/// Counts a request until it is dropped.
pub(super) struct Running(Arc<Shared>);

impl Running {
    pub(super) fn respond(self, body: ResponseBody) -> WatchedBody {
        let shared = Arc::clone(&self.0);
        let offered = Some(shared.clock.monotonic());
        let response = Arc::new(Mutex::new(Response { held: Some((body, self)), offered }));
        lock(&shared.state).responses.push(Arc::downgrade(&response));
        WatchedBody { response, clock: Arc::clone(&shared.clock) }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let now = self.0.clock.monotonic();
        let mut state = lock(&self.0.state);
        state.running -= 1;
        state.quiet_since = now;
    }
}

/// A response body for hyper that may be taken away.
pub(super) struct WatchedBody {
    response: Arc<Mutex<Response>>,
    clock: Arc<dyn Clock>,
}

impl Body for WatchedBody {
    type Data = Bytes;
    type Error = ResponseError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ResponseError>>> {
        let mut response = lock(&self.response);
        response.offered = None;
        let Some((body, _)) = &mut response.held else {
            return Poll::Ready(Some(Err(ResponseError::NotTaken)));
        };
        let frame = ready!(Pin::new(body).poll_frame(cx));
        response.offered = Some(self.clock.monotonic());
        Poll::Ready(frame.map(|frame| frame.map(|frame| frame.map_data(detached))))
    }

    fn is_end_stream(&self) -> bool {
        lock(&self.response).held.as_ref().is_some_and(|(body, _)| body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        lock(&self.response).held.as_ref().map_or_else(SizeHint::default, |(body, _)| body.size_hint())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::tests::assert_keeps_no_read_buffer;
    use ashlar_runtime::RealClock;

    #[tokio::test]
    async fn a_response_keeps_no_read_buffer() {
        let streams = Streams::new(Arc::new(RealClock::default()));
        assert_keeps_no_read_buffer(|body| streams.begin().respond(body)).await;
    }
}
