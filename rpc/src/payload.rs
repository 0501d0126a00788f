//! gRPC streams whose payload is not copied on its way between a message and HTTP/2.
//!
//! The wire is that of the generated clients and servers, and either end may be one of them. Those copy each message into a buffer
//! when it is sent and again when it arrives, which took a fifth of the processor of a large read from other nodes. Here a payload is
//! a frame of its own, and what arrives stays where HTTP/2 has put it.

use crate::{MAX_MESSAGE_BYTES, PayloadConnection, PeerService, deadline};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_core::Stream;
use http::{HeaderMap, HeaderValue, Method, Version, header};
use http_body::{Body as _, Frame, SizeHint};
use prost::Message;
use std::{
    collections::VecDeque,
    marker::PhantomData,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};
use tonic::{Status, body::Body};

/// Before each message: whether it is compressed, and its length.
const PREFIX_BYTES: usize = 5;

/// An encoded message, cut before its payload.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parts {
    pub head: Bytes,
    pub payload: Bytes,
}

impl Parts {
    /// A message without a payload worth a frame.
    pub fn whole(message: &impl Message) -> Self {
        Self { head: message.encode_to_vec().into(), ..Self::default() }
    }

    fn len(&self) -> usize {
        self.head.len() + self.payload.len()
    }
}

/// Which end of a call sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Caller,
    /// Ends with the outcome.
    Server,
}

/// Messages on their way out.
struct Outgoing<S> {
    /// `None` after the last.
    messages: Option<S>,
    ready: VecDeque<Bytes>,
    end: End,
}

impl<S> Outgoing<S> {
    fn push(&mut self, parts: Parts) -> Result<(), Status> {
        let too_long = || Status::out_of_range(format!("a message of {} bytes is too long", parts.len()));
        if parts.len() > MAX_MESSAGE_BYTES {
            return Err(too_long());
        }
        let mut first = BytesMut::with_capacity(PREFIX_BYTES + parts.head.len());
        first.put_u8(0);
        first.put_u32(u32::try_from(parts.len()).map_err(|_| too_long())?);
        first.put_slice(&parts.head);
        self.ready.push_back(first.freeze());
        self.ready.extend(Some(parts.payload).filter(|payload| !payload.is_empty()));
        Ok(())
    }
}

impl<S: Stream<Item = Result<Parts, Status>> + Unpin> http_body::Body for Outgoing<S> {
    type Data = Bytes;
    type Error = Status;

    /// Shows when only the end is left, so that it can be sent together with the last message.
    fn size_hint(&self) -> SizeHint {
        let has_messages = self.messages.as_ref().is_some_and(|messages| messages.size_hint().1 != Some(0));
        if has_messages || !self.ready.is_empty() { SizeHint::new() } else { SizeHint::with_exact(0) }
    }

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            if let Some(bytes) = self.ready.pop_front() {
                return Poll::Ready(Some(Ok(Frame::data(bytes))));
            }
            let Some(messages) = &mut self.messages else { return Poll::Ready(None) };
            let outcome = match ready!(Pin::new(messages).poll_next(context)) {
                Some(Ok(parts)) => match self.push(parts) {
                    Ok(()) => continue,
                    Err(status) => Err(status),
                },
                Some(Err(status)) => Err(status),
                None => Ok(()),
            };
            self.messages = None;
            return Poll::Ready(match (self.end, outcome) {
                (End::Caller, Ok(())) => None,
                (End::Caller, Err(status)) => Some(Err(status)),
                (End::Server, outcome) => {
                    let status = outcome.err().unwrap_or_else(|| Status::ok(""));
                    let mut trailers = HeaderMap::new();
                    Some(status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)))
                }
            });
        }
    }
}

/// Received bytes of a body, of which no message was made yet.
#[derive(Debug, Default)]
struct Arrived {
    frames: VecDeque<Bytes>,
    len: usize,
}

impl Arrived {
    fn push(&mut self, frame: Bytes) {
        if !frame.is_empty() {
            self.len += frame.len();
            self.frames.push_back(frame);
        }
    }

    /// The length of the first message, once it is there whole.
    fn message_len(&self) -> Result<Option<usize>, Status> {
        let mut prefix = [0; PREFIX_BYTES];
        let first = self.frames.iter().flat_map(|frame| frame.iter().take(PREFIX_BYTES));
        if prefix.iter_mut().zip(first).map(|(to, from)| *to = *from).count() < PREFIX_BYTES {
            return Ok(None);
        }
        let [compressed, len @ ..] = prefix;
        if compressed != 0 {
            return Err(Status::unimplemented("compressed messages are not supported between nodes"));
        }
        let len = usize::try_from(u32::from_be_bytes(len)).unwrap_or(usize::MAX);
        if len > MAX_MESSAGE_BYTES {
            return Err(Status::out_of_range(format!("a message of {len} bytes is too long")));
        }
        Ok((self.len >= PREFIX_BYTES + len).then_some(len))
    }
}

impl Buf for Arrived {
    fn remaining(&self) -> usize {
        self.len
    }

    fn chunk(&self) -> &[u8] {
        self.frames.front().map_or(&[], |frame| &frame[..])
    }

    fn advance(&mut self, mut count: usize) {
        assert!(count <= self.len, "past the end");
        self.len -= count;
        while let Some(frame) = self.frames.front_mut() {
            let step = count.min(frame.len());
            frame.advance(step);
            count -= step;
            if !frame.is_empty() {
                return;
            }
            self.frames.pop_front();
        }
    }

    /// Returns a slice of the frame if the bytes are all in one frame.
    fn copy_to_bytes(&mut self, len: usize) -> Bytes {
        match self.frames.front() {
            Some(frame) if frame.len() >= len => {
                let bytes = frame.slice(..len);
                self.advance(len);
                bytes
            }
            _ => {
                let mut bytes = BytesMut::with_capacity(len);
                bytes.put(self.take(len));
                bytes.freeze()
            }
        }
    }
}

/// Messages as they arrive. Cancel-safe.
#[derive(Debug)]
pub struct Messages<M> {
    /// `None` after the last frame.
    body: Option<Body>,
    arrived: Arrived,
    end: End,
    message: PhantomData<fn() -> M>,
}

impl<M: Message + Default> Messages<M> {
    /// The messages that a caller sends in the body of its request.
    pub fn of_request(body: Body) -> Self {
        Self::from(End::Caller, body)
    }

    fn from(end: End, body: Body) -> Self {
        Self { body: Some(body), arrived: Arrived::default(), end, message: PhantomData }
    }

    fn next_arrived(&mut self) -> Result<Option<M>, Status> {
        let Some(len) = self.arrived.message_len()? else { return Ok(None) };
        self.arrived.advance(PREFIX_BYTES);
        let left = self.arrived.len - len;
        let message = M::decode((&mut self.arrived).take(len));
        // What this build does not know is passed over by the decoder.
        debug_assert!(message.is_err() || self.arrived.len == left);
        message.map(Some).map_err(|error| Status::internal(format!("malformed message: {error}")))
    }

    /// Outcome of a body that ended without a status.
    fn ended(&self) -> Option<Result<M, Status>> {
        match self.end {
            End::Caller if self.arrived.len == 0 => None,
            End::Caller => Some(Err(Status::cancelled("a message was truncated"))),
            End::Server => Some(Err(Status::unavailable("the response was truncated"))),
        }
    }
}

impl<M: Message + Default> Stream for Messages<M> {
    type Item = Result<M, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            match self.next_arrived() {
                Ok(Some(message)) => return Poll::Ready(Some(Ok(message))),
                Ok(None) => {}
                Err(status) => {
                    self.body = None;
                    self.arrived = Arrived::default();
                    return Poll::Ready(Some(Err(status)));
                }
            }
            let Some(body) = &mut self.body else { return Poll::Ready(None) };
            let frame = ready!(Pin::new(body).poll_frame(context));
            let last = match frame.map(|frame| frame.map(Frame::into_data)) {
                Some(Ok(Ok(data))) => {
                    self.arrived.push(data);
                    continue;
                }
                Some(Ok(Err(frame))) => {
                    let status = frame.into_trailers().ok().and_then(|map| Status::from_header_map(&map));
                    match status {
                        Some(status) if status.code() == tonic::Code::Ok => None,
                        Some(status) => Some(Err(status)),
                        None => self.ended(),
                    }
                }
                Some(Err(status)) => Some(Err(status)),
                None => self.ended(),
            };
            self.body = None;
            self.arrived = Arrived::default();
            return Poll::Ready(last);
        }
    }
}

/// The answer of a server, as generated ones give it.
pub fn answer<S>(messages: S) -> http::Response<Body>
where
    S: Stream<Item = Result<Parts, Status>> + Unpin + Send + 'static,
{
    let body = Outgoing { messages: Some(messages), ready: VecDeque::new(), end: End::Server };
    let mut response = http::Response::new(Body::new(body));
    response.headers_mut().insert(header::CONTENT_TYPE, tonic::metadata::GRPC_CONTENT_TYPE);
    response
}

/// Calls a method, and gives its answer as soon as that begins. `path` is `/package.Service/Method`.
pub async fn exchange<M, S>(
    service: PeerService,
    connection: Option<PayloadConnection>,
    path: &'static str,
    limit: Duration,
    messages: S,
) -> Result<Messages<M>, Status>
where
    M: Message + Default,
    S: Stream<Item = Result<Parts, Status>> + Unpin + Send + 'static,
{
    let body = Outgoing { messages: Some(messages), ready: VecDeque::new(), end: End::Caller };
    let head = deadline::request((), limit).into_parts().0.into_headers();
    let mut request = http::Request::new(Body::new(body));
    *request.method_mut() = Method::POST;
    *request.version_mut() = Version::HTTP_2;
    *request.uri_mut() = http::Uri::from_static(path);
    *request.headers_mut() = head;
    request.headers_mut().insert(header::TE, HeaderValue::from_static("trailers"));
    request.headers_mut().insert(header::CONTENT_TYPE, tonic::metadata::GRPC_CONTENT_TYPE);
    let response = service.send(connection, request).await?;
    // An answer that is only a refusal has its outcome in the head.
    match Status::from_header_map(response.headers()) {
        Some(status) if status.code() != tonic::Code::Ok => Err(status),
        Some(_) | None => Ok(Messages::from(End::Server, response.into_body())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_proto::shard::Unit;
    use futures_util::{StreamExt, stream};
    use http_body_util::{BodyExt, StreamBody};

    fn unit(len: usize) -> Unit {
        Unit { bytes: vec![7; len].into(), crc64: 3, data_crc64: vec![1, 2] }
    }

    /// The frames of some messages, as a server sends them.
    async fn sent(messages: Vec<Result<Parts, Status>>) -> Vec<Frame<Bytes>> {
        let mut body = answer(stream::iter(messages)).into_body();
        let mut frames = Vec::new();
        while let Some(frame) = body.frame().await {
            frames.push(frame.unwrap());
        }
        frames
    }

    fn received(frames: Vec<Frame<Bytes>>) -> Messages<Unit> {
        let body = StreamBody::new(stream::iter(frames.into_iter().map(Ok::<_, Status>)));
        Messages::from(End::Server, Body::new(body))
    }

    #[tokio::test]
    async fn messages_arrive_however_their_bytes_are_cut() {
        let units = [unit(0), unit(1), unit(5000)];
        let frames = sent(units.iter().map(|unit| Ok(Parts::whole(unit))).collect()).await;
        let (data, trailers): (Vec<_>, Vec<_>) = frames.into_iter().partition(Frame::is_data);
        let bytes: Vec<u8> = data.into_iter().flat_map(|frame| frame.into_data().unwrap()).collect();
        let outcome = trailers.into_iter().next().unwrap().into_trailers().unwrap();
        for step in [1, 2, 3, 4, 5, 7, 100, 4096, bytes.len()] {
            let cut = bytes.chunks(step).map(|part| Frame::data(Bytes::copy_from_slice(part)));
            let frames = cut.chain([Frame::trailers(outcome.clone())]).collect();
            let all: Vec<Unit> = received(frames).map(Result::unwrap).collect().await;
            assert_eq!(all, units, "in steps of {step}");
        }
    }

    #[tokio::test]
    async fn a_payload_stays_where_it_arrived() {
        let payload = Bytes::from(vec![7; 300]);
        let head = Bytes::from_static(&[0x0a, 0xac, 0x02]);
        let parts = Parts { head, payload: payload.clone() };
        let mut messages = received(sent(vec![Ok(parts)]).await);
        let unit = messages.next().await.unwrap().unwrap();
        assert_eq!((unit.bytes.as_ptr(), unit.bytes.len()), (payload.as_ptr(), payload.len()));
        assert!(messages.next().await.is_none());
    }

    #[tokio::test]
    async fn the_outcome_of_a_call_is_its_last_word() {
        let frames = sent(vec![Ok(Parts::whole(&unit(1))), Err(Status::data_loss("gone"))]).await;
        let mut messages = received(frames);
        assert_eq!(messages.next().await.unwrap().unwrap(), unit(1));
        let status = messages.next().await.unwrap().unwrap_err();
        assert_eq!((status.code(), status.message()), (tonic::Code::DataLoss, "gone"));
        assert!(messages.next().await.is_none());
    }

    #[tokio::test]
    async fn what_is_cut_or_not_ours_is_an_error() {
        let mut frames = sent(vec![Ok(Parts::whole(&unit(1)))]).await;
        frames.pop();
        let mut cut = received(frames);
        assert!(cut.next().await.unwrap().is_ok());
        assert_eq!(cut.next().await.unwrap().unwrap_err().code(), tonic::Code::Unavailable);
        for prefix in [[1, 0, 0, 0, 0], [0, 255, 255, 255, 255]] {
            let mut messages = received(vec![Frame::data(Bytes::copy_from_slice(&prefix))]);
            assert!(messages.next().await.unwrap().is_err());
            assert!(messages.next().await.is_none());
        }
    }
}
