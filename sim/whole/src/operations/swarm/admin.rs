//! Admin calls as an operator's script makes them: JSON in and out, through the table of methods.

use crate::operations::world::{Failed, World};
use ashlar_admin::{
    host::{Formed, Host},
    running::Running,
};
use ashlar_member::{cluster::error::ChangeError, config::Config};
use ashlar_proto::admin::Encoding;
use async_trait::async_trait;
use serde_json::Value;
use std::{net::SocketAddr, sync::Arc};

struct Member(Arc<Running>, Config);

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

impl World {
    /// On any node. The inner error is the message of a refusal.
    pub(super) fn call(
        &mut self,
        method: &'static str,
        request: Value,
    ) -> Result<Result<Value, String>, Failed> {
        let machine = self.any()?;
        self.call_on(machine, method, request)
    }

    pub(super) fn call_on(
        &mut self,
        machine: usize,
        method: &'static str,
        request: Value,
    ) -> Result<Result<Value, String>, Failed> {
        let config = self.cluster.machines[machine].config();
        let reply = self.on(machine, async move |running| {
            let (admin, _) = ashlar_admin::services(Arc::new(Member(running, config)));
            let call = admin.0.dispatch(method, Encoding::Json, request.to_string().as_bytes());
            call.expect("the method exists").await.map_err(|refusal| refusal.message().to_owned())
        })?;
        if let Err(refusal) = &reply {
            self.note(format_args!("{method} is refused: {refusal}"));
        }
        Ok(reply.map(|reply| serde_json::from_slice(&reply).expect("a reply is JSON")))
    }

    /// A refusal is a violation.
    pub(super) fn answer(&mut self, method: &'static str, request: Value) -> Result<Value, Failed> {
        self.call(method, request)?.map_err(|refusal| Failed(format!("{method} is refused: {refusal}")))
    }
}

pub(super) fn entries(list: &Value) -> &[Value] {
    list.as_array().expect("it is a list")
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().expect("it is a text")
}
