//! What stands behind the door: the node's side, as this crate sees it.

use super::denies::Denies;
use crate::{document_memory::Charge, error::S3Error, target::Query};
use ashlar_runtime::Env;
use ashlar_types::{ReadStream, identity::Scope};
use async_trait::async_trait;
use bytes::Bytes;
use http::{Method, StatusCode};
use std::fmt;

/// What the node does for operators.
#[async_trait]
pub trait Administration: fmt::Debug + Send + Sync + 'static {
    /// Whether the user may do everything, whatever policies say.
    fn is_root(&self, user: &str) -> bool;

    /// Answers a method, JSON for JSON.
    async fn administer(
        &self,
        caller: Caller,
        signer: Signer,
        method: &str,
        document: Bytes,
    ) -> Result<Vec<u8>, Refusal>;

    /// Answers a call of MinIO's admin API with the methods that its session admits.
    async fn translate(&self, call: MinioCall) -> Result<MinioReply, Refusal>;
}

/// The verified signer of an admin request.
#[async_trait]
pub trait Session: Send + Sync {
    /// Checks the right to call a method.
    fn admit(&self, method: &str) -> Result<(Caller, Signer), Refusal>;

    fn user(&self) -> &str;

    fn access_key(&self) -> &str;

    fn env(&self) -> &Env;

    fn is_stopping(&self) -> bool;

    /// Reads the signer's rights again, for a response that stays open, and returns the secret key.
    async fn refresh(&mut self) -> Result<String, Refusal>;
}

pub struct MinioCall {
    pub session: Box<dyn Session>,
    pub method: Method,
    /// The path after the version, such as `add-user`.
    pub route: String,
    pub query: Query,
    pub body: Bytes,
    /// The signer's memory for documents, which has the body.
    pub memory: Charge,
}

pub enum MinioReply {
    NoContent,
    Document(Bytes),
    Stream(ReadStream),
}

/// What a caller may do besides the method, for methods that need more for some of their arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    /// The user root, or a caller on the admin socket.
    Root,
    /// A user who is allowed `admin:AddAccessKey`.
    KeyIssuer,
    User,
    /// No policy allows the method, so it may concern only the caller.
    SelfService,
}

/// Who signed a call.
#[derive(Clone, Debug)]
pub struct Signer {
    pub user: String,
    pub scope: Scope,
    /// `None` for root without a policy of a session or service account.
    pub(super) denies: Option<Box<Denies>>,
}

/// Why a method was not done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub status: StatusCode,
    /// For programs.
    pub code: String,
    /// For people.
    pub message: String,
}

impl From<S3Error> for Refusal {
    fn from(error: S3Error) -> Self {
        Self { status: error.status(), code: error.code.name().to_owned(), message: error.message }
    }
}
