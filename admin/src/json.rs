//! The admin service as JSON on the S3 port, which has already authenticated the caller.

use crate::{Admin, host::Host, minio, refusal::refusal};
use ashlar_member::cluster::credentials::ROOT_USER;
use ashlar_proto::{admin as wire, admin_server::Dispatch};
use ashlar_s3api::administration::{Administration, Caller, MinioCall, MinioReply, Refusal, Signer};
use async_trait::async_trait;
use bytes::Bytes;
use std::{fmt, sync::Arc};
use tonic::Status;

pub struct JsonCalls {
    host: Arc<dyn Host>,
    keys: minio::KeyThread,
}

impl JsonCalls {
    pub fn new(host: Arc<dyn Host>) -> Self {
        Self { host, keys: minio::KeyThread::default() }
    }
}

impl fmt::Debug for JsonCalls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JsonCalls").finish_non_exhaustive()
    }
}

#[async_trait]
impl Administration for JsonCalls {
    fn is_root(&self, user: &str) -> bool {
        user == ROOT_USER
    }

    async fn administer(
        &self,
        caller: Caller,
        signer: Signer,
        method: &str,
        document: Bytes,
    ) -> Result<Vec<u8>, Refusal> {
        let admin = Admin { host: Arc::clone(&self.host), caller, signer: Some(signer) };
        let Some(call) = admin.dispatch(method, wire::Encoding::Json, &document) else {
            let names: Vec<&str> = wire::METHODS.iter().map(|method| method.name).collect();
            let why = format!("there is no method {method}; the methods are: {}", names.join(", "));
            return Err(refusal(Status::unimplemented(why)));
        };
        call.await.map_err(refusal)
    }

    async fn translate(&self, call: MinioCall) -> Result<MinioReply, Refusal> {
        minio::translate(Arc::clone(&self.host), self.keys.clone(), call).await
    }
}
