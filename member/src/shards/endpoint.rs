//! `ShardEndpoint`, the gRPC service that other nodes call for shards.
//!
//! It answers Put and Get itself, because the generated service copies their payload, and leaves the other
//! methods to that one.

use super::{
    service::{Payloads, ShardService},
    wire as convert,
};
use ashlar_proto::shard::{
    self as wire,
    shard_service_server::{SERVICE_NAME, ShardServiceServer},
};
use ashlar_rpc::{
    Caller, MAX_MESSAGE_BYTES,
    payload::{Messages, Parts, answer},
};
use futures_util::StreamExt;
use std::{
    convert::Infallible,
    future::Future,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};
use tonic::{Status, body::Body, server::NamedService};
use tower_service::Service;

pub const GET: &str = "/ashlar.shard.v1.ShardService/Get";
pub const PUT: &str = "/ashlar.shard.v1.ShardService/Put";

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
