//! The whole front end over the model of the object service, with one bucket and one object, as new for each input.

use crate::{
    client::{Client, Reply, Signer, signer},
    memory::START,
};
use ashlar_s3api::{
    S3Config,
    auth::{
        AuthConfig,
        sign::{SigV4Signer, SignedPayload},
    },
    backend::{Buckets, Objects},
    xml,
};
use ashlar_types::{
    BodyFrame, BucketName, ObjectKey, ObjectMetadata, WriteCondition,
    service::{CreateBucket, Payload, PutObject},
};
use bytes::Bytes;
use http::{Method, Request, StatusCode};
use http_body::Frame;
use http_body_util::StreamBody;
use std::{collections::BTreeMap, convert::Infallible, sync::Arc};
use tokio::runtime::Runtime;

pub(crate) const OBJECT: &str = "/bucket/key";
const BYTES: &[u8] = b"0123456789";

/// ACLs are in force, so that they are read.
const OWNERSHIP: &str =
    "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>";
/// Forms that nobody signed are let in.
const POLICY: &str = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"s3:PutObject","Resource":"arn:aws:s3:::bucket/*"}}"#;

pub(crate) struct World {
    pub(crate) client: Client,
    runtime: Runtime,
}

thread_local! {
    static WORLD: World = World {
        client: Client::with(S3Config { auth: config(), ..S3Config::default() }),
        runtime: tokio::runtime::Builder::new_current_thread().build().expect("a runtime can start"),
    };
}

/// Everything that can be switched on is.
pub(crate) fn config() -> AuthConfig {
    AuthConfig {
        sigv2: ashlar_s3api::auth::Version2::Everywhere,
        domains: vec!["s3.test".to_owned()],
        ..AuthConfig::default()
    }
}

pub(crate) fn main_signer() -> SigV4Signer {
    signer(Signer::Main).expect("the main user has a key")
}

/// Has `work` done in a new world.
pub(crate) fn with_new<T>(work: impl FnOnce(&World) -> T) -> T {
    WORLD.with(|world| {
        world.runtime.block_on(world.begin());
        work(world)
    })
}

impl World {
    async fn begin(&self) {
        let backend = &self.client.backend;
        backend.clear();
        let documents = [("ownershipControls", OWNERSHIP), ("policy", POLICY)];
        let create = CreateBucket {
            name: BucketName::parse("bucket").expect("a name"),
            owner: "main".to_owned(),
            location: String::new(),
            documents: documents.map(|(name, text)| (name.to_owned(), text.to_owned())).into(),
        };
        let bucket = backend.create_bucket(create).await.expect("there is no such bucket");
        let body = futures_util::stream::iter([Ok(BodyFrame::Data(Bytes::from_static(BYTES)))]);
        let put = PutObject {
            bucket: Arc::new(bucket),
            key: ObjectKey::parse("key").expect("a key"),
            metadata: ObjectMetadata { owner: "main".to_owned(), ..ObjectMetadata::default() },
            condition: WriteCondition::default(),
            append_at: None,
            payload: Payload { body: Box::pin(body), len: None, content_md5: None, checksum: None },
            seal: Default::default(),
        };
        backend.put_object(put).await.expect("the model takes an object");
    }

    /// Hands a request over whose body arrives in pieces of this length, and looks at the answer.
    pub(crate) fn send(&self, request: &Request<Bytes>, piece_len: usize) -> Result<Reply, String> {
        let (mut parts, ()) = Request::new(()).into_parts();
        parts.method.clone_from(request.method());
        parts.uri.clone_from(request.uri());
        parts.headers.clone_from(request.headers());
        let pieces: Vec<Bytes> =
            request.body().chunks(piece_len.max(1)).map(Bytes::copy_from_slice).collect();
        let frames = pieces.into_iter().map(|piece| Ok::<_, Infallible>(Frame::data(piece)));
        let body = StreamBody::new(futures_util::stream::iter(frames));
        let reply = self.runtime.block_on(self.client.send(Request::from_parts(parts, body)));
        judge(&reply)?;
        Ok(reply)
    }

    /// As the owner of the bucket.
    pub(crate) fn ask(&self, method: Method, target: &str, body: Bytes) -> Result<Reply, String> {
        let mut request = Request::new(body);
        *request.method_mut() = method;
        *request.uri_mut() = target.parse().map_err(|error| format!("{target}: {error}"))?;
        request.headers_mut().insert("host", http::HeaderValue::from_static("s3.test"));
        let len = request.body().len().into();
        request.headers_mut().insert("content-length", len);
        self.send_signed(request, usize::MAX)
    }

    /// Signs the request as the owner of the bucket.
    pub(crate) fn send_signed(&self, mut request: Request<Bytes>, piece_len: usize) -> Result<Reply, String> {
        let payload = SignedPayload::of(request.body());
        main_signer().sign(&mut request, START, &payload).map_err(|error| error.to_string())?;
        self.send(&request, piece_len)
    }

    /// What the object holds by now; `None` if it is gone.
    pub(crate) fn stored(&self) -> Result<Option<Bytes>, String> {
        let reply = self.ask(Method::GET, OBJECT, Bytes::new())?;
        Ok((reply.status == StatusCode::OK).then_some(reply.body))
    }
}

/// Invariants of every response. The model never fails, so a server error means the input was mishandled.
fn judge(reply: &Reply) -> Result<(), String> {
    if reply.status.is_server_error() && reply.status != StatusCode::NOT_IMPLEMENTED {
        return Err(format!("the service failed: {reply:?}"));
    }
    if !reply.headers.contains_key("x-amz-request-id") {
        return Err(format!("an answer without an id: {reply:?}"));
    }
    let is_xml = reply.headers.get("content-type").is_some_and(|kind| kind == "application/xml");
    if is_xml && !reply.body.is_empty() && reply.status != StatusCode::PARTIAL_CONTENT {
        xml::parse(&reply.body, &xml::Limits::default()).map_err(|error| format!("{error}: {reply:?}"))?;
    }
    Ok(())
}

/// Of a refusal; nothing for what is no document.
pub(crate) fn code(reply: &Reply) -> String {
    let is_refused = reply.status.is_client_error() || reply.status.is_server_error();
    if is_refused { reply.code() } else { String::new() }
}

/// The parameters of a query that select something, as far as it can be read.
pub(crate) fn parameters(request: &Request<Bytes>) -> BTreeMap<String, String> {
    let query = ashlar_s3api::target::Query::parse(request.uri().query().unwrap_or_default());
    let query = query.unwrap_or_default();
    query.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}
