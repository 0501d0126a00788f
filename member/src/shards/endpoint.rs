//! `ShardEndpoint`, the gRPC service that other nodes call for shards.
//!
//! It answers Put and Get itself, because the generated service copies their payload, and leaves the other
//! methods to that one. It also answers the small calls that read and write one unit.

use super::{
    service::{Payloads, ShardService},
    wire as convert,
};
use ashlar_datapath::ShardError;
use ashlar_proto::shard::{
    self as wire,
    shard_service_server::{SERVICE_NAME, ShardServiceServer},
};
use ashlar_rpc::{
    CallHandler, Caller, MAX_MESSAGE_BYTES, Method, Routes,
    payload::{Messages, Parts, answer},
};
use bytes::Bytes;
use futures_util::StreamExt;
use prost::Message;
use std::{
    convert::Infallible,
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tonic::{Status, body::Body, server::NamedService};
use tower_service::Service;

pub const GET: &str = "/ashlar.shard.v1.ShardService/Get";
pub const PUT: &str = "/ashlar.shard.v1.ShardService/Put";
/// The small call that reads one unit, from feature level 5 on: a `GetRequest`, answered by that `Unit`. It costs less
/// than a stream.
pub const GET_UNIT: Method = Method(0x300);
/// The small call that writes a `ShortShard`, from feature level 5 on. The empty reply means that it is flushed.
pub const PUT_SHORT: Method = Method(0x301);

#[derive(Clone)]
pub struct ShardEndpoint {
    payloads: Arc<Payloads>,
    small: ShardServiceServer<ShardService>,
}

impl ShardEndpoint {
    pub fn new(service: ShardService) -> Self {
        let service = Arc::new(service);
        let small = ShardServiceServer::from_arc(Arc::clone(&service))
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        Self { payloads: Arc::new(Payloads::new(service)), small }
    }

    pub fn routes(self) -> Routes {
        Routes::new().calls(GET_UNIT.0..=PUT_SHORT.0, Arc::new(self.clone())).add(self)
    }
}

#[tonic::async_trait]
impl CallHandler for ShardEndpoint {
    async fn call(
        &self,
        _: Option<Caller>,
        method: Method,
        payload: Bytes,
        _: Duration,
    ) -> Result<Bytes, Status> {
        if method == PUT_SHORT {
            let shard = wire::ShortShard::decode(payload).unwrap_or_default();
            return self.payloads.write_short(shard).await.map(|()| Bytes::new());
        }
        let request = wire::GetRequest::decode(payload).ok();
        let request = request.filter(|request| request.end_unit.checked_sub(request.first_unit) == Some(1));
        let request = request.ok_or_else(|| Status::invalid_argument("expected a request for one unit"))?;
        let unit = self.payloads.read(request).await?.next().await;
        let unit = unit.ok_or_else(|| convert::error_to_wire(&ShardError::NotFound))??;
        Ok(convert::unit_to_wire(unit).encode_to_vec().into())
    }
}

impl NamedService for ShardEndpoint {
    const NAME: &'static str = SERVICE_NAME;
}

impl Service<http::Request<Body>> for ShardEndpoint {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let payloads = Arc::clone(&self.payloads);
        match request.uri().path() {
            GET => Box::pin(async move {
                Ok(get(&payloads, request.into_body()).await.unwrap_or_else(Status::into_http))
            }),
            PUT => Box::pin(async move {
                let caller = request.extensions().get::<Caller>().map(|caller| caller.0);
                let frames = Messages::of_request(request.into_body());
                let replies = payloads.write(caller, frames).await;
                Ok(replies.map_or_else(Status::into_http, |replies| {
                    answer(replies.map(|reply| reply.map(|reply| Parts::whole(&reply))))
                }))
            }),
            _ => self.small.call(request),
        }
    }
}

async fn get(payloads: &Payloads, body: Body) -> Result<http::Response<Body>, Status> {
    let mut messages = Messages::<wire::GetRequest>::of_request(body);
    let request = messages.next().await.transpose()?;
    let request = request.ok_or_else(|| Status::invalid_argument("a get has one message"))?;
    // A request that is not read to its end would be reset.
    if messages.next().await.is_some() {
        return Err(Status::invalid_argument("a get has one message"));
    }
    let units = payloads.read(request).await?;
    Ok(answer(units.map(|unit| unit.map(convert::unit_parts))))
}
