//! Serves the admin services as gRPC and as JSON.
//!
//! Both go through one generated dispatch on encoded messages, so one copy of tonic's server handles all methods.

use crate::{
    admin::{admin_service_server::AdminService, identity_service_server::IdentityService},
    encoded::Encoded,
    json,
};
use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};
use std::{
    convert::Infallible,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};
use tonic::{
    Request, Response, Status,
    body::Body,
    codegen::{BoxFuture, Service, http},
    server::{Grpc, NamedService, UnaryService},
};

type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, Status>> + Send + 'a>>;
/// A running call, which ends with its encoded reply.
pub(crate) type Answering<'a> = Pending<'a, Vec<u8>>;

#[derive(Clone, Copy)]
pub(crate) enum Encoding {
    Protobuf,
    Json,
}

impl Encoding {
    pub(crate) fn decode<Q>(self, request: &[u8]) -> Result<Request<Q>, Status>
    where
        Q: prost::Message + Default + Serialize + DeserializeOwned,
    {
        Ok(Request::new(match self {
            Self::Protobuf => Q::decode(request).map_err(|error| Status::internal(error.to_string()))?,
            Self::Json => json::read(request)?,
        }))
    }

    pub(crate) fn encode<'a, R>(self, call: Pending<'a, Response<R>>) -> Answering<'a>
    where
        R: prost::Message + Serialize + 'static,
    {
        Box::pin(async move {
            let reply = call.await?.into_inner();
            match self {
                Self::Protobuf => Ok(reply.encode_to_vec()),
                Self::Json => serde_json::to_vec(&reply).map_err(|error| Status::internal(error.to_string())),
            }
        })
    }
}

/// Generated for the trait object of each service.
pub(crate) trait Dispatch {
    /// The service's name in gRPC paths.
    const NAME: &'static str;

    /// Decodes the request and starts the call. `None`: the service has no such method.
    fn dispatch(
        &self,
        method: &str,
        encoding: Encoding,
        request: &[u8],
    ) -> Option<Result<Answering<'_>, Status>>;
}

/// Answers a method of either service, with JSON for JSON. `None`: there is no such method.
pub async fn answer_json(
    admin: &dyn AdminService,
    identities: &dyn IdentityService,
    method: &str,
    document: &[u8],
) -> Option<Result<Vec<u8>, Status>> {
    let call = admin
        .dispatch(method, Encoding::Json, document)
        .or_else(|| identities.dispatch(method, Encoding::Json, document))?;
    Some(async { call?.await }.await)
}

/// One gRPC call.
struct Method<S: ?Sized> {
    service: Arc<S>,
    name: String,
}

impl<S: Dispatch + Send + Sync + ?Sized + 'static> UnaryService<Bytes> for Method<S> {
    type Response = Bytes;
    type Future = Pending<'static, Response<Bytes>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let (service, name) = (Arc::clone(&self.service), self.name.clone());
        Box::pin(async move {
            let call = service.dispatch(&name, Encoding::Protobuf, request.get_ref());
            // The command line recognises an older node by this status without a message.
            let call = call.ok_or_else(|| Status::unimplemented(""))??;
            Ok(Response::new(call.await?.into()))
        })
    }
}

fn serve<S: Dispatch + Send + Sync + ?Sized + 'static>(
    service: Arc<S>,
    request: http::Request<Body>,
) -> BoxFuture<http::Response<Body>, Infallible> {
    // The path is /SERVICE/METHOD.
    let name = request.uri().path().splitn(3, '/').nth(2).unwrap_or_default().to_owned();
    Box::pin(async move { Ok(Grpc::new(Encoded).unary(Method { service, name }, request).await) })
}

macro_rules! server {
    ($name:ident, $service:ident) => {
        #[derive(Clone)]
        pub struct $name(Arc<dyn $service>);

        impl $name {
            pub fn new(service: Box<dyn $service>) -> Self {
                Self(service.into())
            }
        }

        impl NamedService for $name {
            const NAME: &'static str = <dyn $service as Dispatch>::NAME;
        }

        impl Service<http::Request<Body>> for $name {
            type Response = http::Response<Body>;
            type Error = Infallible;
            type Future = BoxFuture<Self::Response, Infallible>;

            fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
                Poll::Ready(Ok(()))
            }

            fn call(&mut self, request: http::Request<Body>) -> Self::Future {
                serve(Arc::clone(&self.0), request)
            }
        }
    };
}

server!(AdminServer, AdminService);
server!(IdentityServer, IdentityService);
