//! The gRPC servers of the admin services, over trait objects.
//!
//! The generated servers are generic, and would be compiled, with a copy of tonic for each method, in the crate that
//! implements them. These are compiled here.

use crate::admin::{
    admin_service_server::{AdminService, AdminServiceServer},
    identity_service_server::{IdentityService, IdentityServiceServer},
};
use std::{
    convert::Infallible,
    task::{Context, Poll},
};
use tonic::{
    body::Body,
    codegen::{BoxFuture, Service, http},
    server::NamedService,
};

macro_rules! server {
    ($name:ident, $generated:ident, $service:ident) => {
        #[derive(Clone)]
        pub struct $name($generated<Box<dyn $service>>);

        impl $name {
            pub fn new(service: Box<dyn $service>) -> Self {
                Self($generated::new(service))
            }
        }

        impl NamedService for $name {
            const NAME: &'static str = <$generated<Box<dyn $service>>>::NAME;
        }

        impl Service<http::Request<Body>> for $name {
            type Response = http::Response<Body>;
            type Error = Infallible;
            type Future = BoxFuture<Self::Response, Infallible>;

            fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
                Poll::Ready(Ok(()))
            }

            fn call(&mut self, request: http::Request<Body>) -> Self::Future {
                self.0.call(request)
            }
        }
    };
}

server!(AdminServer, AdminServiceServer, AdminService);
server!(IdentityServer, IdentityServiceServer, IdentityService);
