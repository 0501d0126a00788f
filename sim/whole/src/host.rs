//! The admin service of a simulated node.

use ashlar_admin::{
    host::{Formed, Host},
    running::Running,
};
use ashlar_member::{cluster::error::ChangeError, config::Config};
use ashlar_proto::admin::Encoding;
use async_trait::async_trait;
use serde_json::Value;
use std::{net::SocketAddr, sync::Arc};

pub(crate) struct Member(pub(crate) Arc<Running>, pub(crate) Config);

#[async_trait]
impl Host for Member {
    fn running(&self) -> Option<&Arc<Running>> {
        Some(&self.0)
    }

    fn config(&self) -> &Config {
        &self.1
    }

    fn s3_address(&self) -> SocketAddr {
        self.1.s3_listen
    }

    async fn init(&self, _: &str, _: &str) -> Result<Formed, ChangeError> {
        unreachable!("`machine::operator` forms the cluster")
    }

    async fn join(&self, _: &str, _: &str) -> Result<Arc<Running>, ChangeError> {
        unreachable!("`machine::operator` joins the nodes")
    }
}

impl Member {
    /// The error is the message of a refusal.
    pub(crate) async fn call(self, method: &str, request: Value) -> Result<Value, String> {
        let (admin, _) = ashlar_admin::services(Arc::new(self));
        let call = admin.0.dispatch(method, Encoding::Json, request.to_string().as_bytes());
        let reply = call.expect("the method exists").await.map_err(|refusal| refusal.message().to_owned())?;
        Ok(serde_json::from_slice(&reply).expect("a reply is JSON"))
    }
}
