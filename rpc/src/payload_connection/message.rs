//! A request or response as frames: `Head`, any number of `Data`, and `End`.

use super::socket::{Kind, Socket};
use crate::tuning::{KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT};
use ashlar_runtime::{Clock, ClockExt, Elapsed, clock::Sleep};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use http_body::{Body as _, Frame};
use http_body_util::BodyExt;
use std::{
    borrow::Borrow,
    future::poll_fn,
    io,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};
use tonic::{Status, body::Body};

/// Bytes that are sent together if they are ready: the units of one drive read.
const BURST_BYTES: usize = 256 << 10;
/// A failed ping is how a handler that waits for a drive learns that its caller has left.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// A peer that reads nothing for so long has vanished. Its own waits for drives and memory are shorter.
const STALL_MAX: Duration = Duration::from_secs(120);

/// Encodes a path and headers as lines. Neither can contain a line break.
pub(super) fn head(path: &str, headers: &HeaderMap) -> Bytes {
    let lines = headers.iter().flat_map(|(name, value)| [&b"\n"[..], name.as_ref(), b":", value.as_bytes()]);
    std::iter::once(path.as_bytes()).chain(lines).collect::<Vec<_>>().concat().into()
}

fn parse_head(bytes: &[u8]) -> io::Result<(String, HeaderMap)> {
    let header = |line: &[u8]| {
        let mut halves = line.splitn(2, |byte| *byte == b':');
        Some((HeaderName::from_bytes(halves.next()?).ok()?, HeaderValue::from_bytes(halves.next()?).ok()?))
    };
    let mut lines = bytes.split(|byte| *byte == b'\n');
    let path = String::from_utf8_lossy(lines.next().unwrap_or_default()).into_owned();
    let mut headers = HeaderMap::new();
    for line in lines {
        let (name, value) = header(line).ok_or(io::ErrorKind::InvalidData)?;
        headers.try_append(name, value).map_err(|_| io::ErrorKind::InvalidData)?;
    }
    Ok((path, headers))
}

/// Waits for the next message, and skips the unread frames of the previous one. Cancel-safe.
pub(super) async fn next_head(socket: &Socket) -> io::Result<(String, HeaderMap)> {
    loop {
        if let (Kind::Head, bytes) = poll_fn(|context| socket.poll_frame(context)).await? {
            return parse_head(&bytes);
        }
    }
}

/// Sends a whole message. The body is asked for a further burst only when the socket has taken the previous one.
pub(super) async fn send(socket: &Socket, clock: &dyn Clock, head: Bytes, mut body: Body) -> io::Result<()> {
    let mut burst = vec![(Kind::Head, head)];
    let send = async |burst| {
        clock.timeout(STALL_MAX, socket.send(burst)).await.map_err(|_| io::ErrorKind::TimedOut)?
    };
    let trailers = loop {
        let is_full = burst.iter().map(|(_, bytes)| bytes.len()).sum::<usize>() >= BURST_BYTES;
        if is_full && body.size_hint().upper() != Some(0) {
            send(std::mem::take(&mut burst)).await?;
        }
        let next = match poll_fn(|context| Poll::Ready(Pin::new(&mut body).poll_frame(context))).await {
            Poll::Ready(next) => Ok(next),
            // The body is polled even if the socket stalls, because it may hold shared memory while it waits.
            Poll::Pending => {
                let mut sending = pin!(send(std::mem::take(&mut burst)));
                tokio::select! {
                    biased;
                    sent = &mut sending => {
                        sent?;
                        clock.timeout(PING_INTERVAL, body.frame()).await
                    }
                    next = body.frame() => sending.await.map(|()| Ok(next))?,
                }
            }
        };
        match next {
            Err(Elapsed) => burst.push((Kind::Ping, Bytes::new())),
            Ok(None) => break HeaderMap::new(),
            Ok(Some(frame)) => match frame.map_err(io::Error::other)?.into_data() {
                Ok(bytes) => burst.push((Kind::Data, bytes)),
                Err(frame) => break frame.into_trailers().unwrap_or_default(),
            },
        }
    };
    burst.push((Kind::End, self::head("", &trailers)));
    send(burst).await
}

pub(super) fn broken(error: &io::Error) -> Status {
    Status::unavailable(format!("the connection broke: {error}"))
}

/// The body of a message, read from the socket when it is polled.
pub(super) struct Incoming<S> {
    /// `None` after the last frame.
    socket: Option<S>,
    clock: Arc<dyn Clock>,
    /// Runs while no frame arrives.
    silence: Option<Sleep>,
    is_request: bool,
}

impl<S: Borrow<Socket>> Incoming<S> {
    pub(super) fn response(socket: S, clock: &Arc<dyn Clock>) -> Self {
        Self { socket: Some(socket), clock: Arc::clone(clock), silence: None, is_request: false }
    }

    /// A request ends with an error if its caller has already closed the connection.
    pub(super) fn request(socket: S, clock: &Arc<dyn Clock>) -> Self {
        Self { is_request: true, ..Self::response(socket, clock) }
    }
}

impl<S: Borrow<Socket> + Unpin> http_body::Body for Incoming<S> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { socket, clock, silence, is_request } = self.get_mut();
        let trailers = loop {
            let Some(socket) = &*socket else { return Poll::Ready(None) };
            let Poll::Ready(frame) = socket.borrow().poll_frame(context) else {
                let silence =
                    silence.get_or_insert_with(|| clock.sleep(KEEP_ALIVE_INTERVAL + KEEP_ALIVE_TIMEOUT));
                ready!(silence.as_mut().poll(context));
                break Err(io::ErrorKind::TimedOut.into());
            };
            *silence = None;
            match frame {
                Ok((Kind::Data, bytes)) => return Poll::Ready(Some(Ok(Frame::data(bytes)))),
                Ok((Kind::Ping, _)) => {}
                Ok((Kind::End, _)) if *is_request && !socket.borrow().is_open() => {
                    break Err(io::ErrorKind::ConnectionAborted.into());
                }
                Ok((Kind::End, bytes)) => break parse_head(&bytes),
                Ok((Kind::Head, _)) => break Err(io::ErrorKind::InvalidData.into()),
                Err(error) => break Err(error),
            }
        };
        *socket = None;
        Poll::Ready(Some(
            trailers.map(|(_, trailers)| Frame::trailers(trailers)).map_err(|error| broken(&error)),
        ))
    }
}
