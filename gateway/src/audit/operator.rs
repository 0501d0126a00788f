//! Attributes calls on the node's admin socket to the operator.

use ashlar_s3api::actor::acting;
use http::Request;
use std::{
    pin::Pin,
    task::{Context, Poll},
};
use tonic::server::NamedService;
use tower_service::Service;

pub const OPERATOR: &str = "operator";

/// A service whose calls are logged as the operator's.
#[derive(Clone, Debug)]
pub struct ByOperator<S>(pub S);

impl<S: NamedService> NamedService for ByOperator<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, B> Service<Request<B>> for ByOperator<S>
where
    S: Service<Request<B>>,
    S::Future: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<S::Response, S::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        Box::pin(acting(OPERATOR, self.0.call(request)))
    }
}
