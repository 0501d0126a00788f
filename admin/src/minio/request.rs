//! The parameters and the body of one call, and the forms of its reply.

use super::{
    calls::{Calls, Failure},
    sealed::{Key, KeyThread},
};
use crate::host::Host;
use ashlar_s3api::{
    administration::{MinioCall, MinioReply},
    document_memory::Charge,
    http_date, json_text,
    target::Query,
};
use ashlar_types::Timestamp;
use bytes::Bytes;
use http::StatusCode;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::{ops::Deref, sync::Arc};
use zeroize::Zeroizing;

pub(super) type Reply = Result<MinioReply, Failure>;

pub(super) const DONE: Reply = Ok(MinioReply::Document(Bytes::new()));

pub(super) struct Request {
    pub(super) calls: Calls,
    query: Query,
    body: Bytes,
    keys: KeyThread,
    /// It goes to the one derivation of a key.
    memory: Option<Charge>,
    /// The key of a sealed body, which also seals the reply.
    key: Option<Key>,
}

impl Deref for Request {
    type Target = Calls;

    fn deref(&self) -> &Calls {
        &self.calls
    }
}

impl Request {
    pub(super) fn new(host: Arc<dyn Host>, keys: KeyThread, call: MinioCall) -> Self {
        let MinioCall { session, query, body, memory, .. } = call;
        Self { calls: Calls::new(host, session), query, body, keys, memory: Some(memory), key: None }
    }

    pub(super) fn optional(&self, name: &str) -> Option<&str> {
        self.query.filled(name)
    }

    pub(super) fn required(&self, name: &str) -> Result<String, Failure> {
        let missing = || Failure::invalid(format!("The parameter {name} is missing."));
        self.optional(name).map(str::to_owned).ok_or_else(missing)
    }

    pub(super) fn all(&self, name: &str) -> Vec<String> {
        let given = self.query.iter().filter(|(known, value)| *known == name && !value.is_empty());
        given.map(|(_, value)| value.to_owned()).collect()
    }

    pub(super) fn is_true(&self, name: &str) -> bool {
        self.optional(name) == Some("true")
    }

    pub(super) fn now(&self) -> Timestamp {
        self.session.env().clock.wall()
    }

    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        let text = String::from_utf8_lossy(&self.body);
        let text = text.trim_start_matches('\u{feff}');
        serde_json::from_str(text).map_err(|error| malformed(&json_text::cause(text, &error)))
    }

    /// Opens a sealed body. The caller has checked the right to its route.
    pub(super) async fn unsealed<T: DeserializeOwned>(&mut self) -> Result<T, Failure> {
        let unreadable = || malformed("it is not sealed with the secret key of the signer");
        let key = self.derive(Key::header_of(&self.body).ok_or_else(unreadable)?).await?;
        let plain = key.open(&self.body).ok_or_else(unreadable)?;
        self.key = Some(key);
        // The parser's own message could quote a secret.
        serde_json::from_slice(&plain).map_err(|error| malformed(&format!("see column {}", error.column())))
    }

    pub(super) async fn sealed(&mut self, document: &Value) -> Reply {
        let rng = Arc::clone(&self.session.env().rng);
        let key = match self.key.take() {
            Some(key) => key,
            None => self.derive(Key::new_header(&*rng)).await?,
        };
        Ok(MinioReply::Document(key.seal(&*rng, Zeroizing::new(document.to_string()).as_bytes()).into()))
    }

    /// For work that would hold up other requests.
    pub(super) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        self.keys.run(self.session.env(), work).await
    }

    async fn derive(&mut self, header: [u8; Key::HEADER_LEN]) -> Result<Key, Failure> {
        let secret = Zeroizing::new(self.calls.session.refresh().await?);
        let memory = self.memory.take().expect("a call has one sealed body and one reply, which share a key");
        self.keys.derive(self.session.env(), header, secret, memory).await
    }
}

fn malformed(why: &str) -> Failure {
    Failure::new(StatusCode::BAD_REQUEST, "XMinioMalformedJSON", format!("The body is invalid: {why}"))
}

#[allow(clippy::unnecessary_wraps, reason = "the end of a route")]
pub(super) fn plain(document: &Value) -> Reply {
    Ok(MinioReply::Document(document.to_string().into()))
}

/// Reads `enabled` or `disabled`; for service accounts also `on` or `off`.
pub(super) fn is_disabled(status: &str) -> Result<bool, Failure> {
    match status {
        "enabled" | "on" => Ok(false),
        "disabled" | "off" => Ok(true),
        _ => Err(Failure::invalid("The status must be enabled or disabled.")),
    }
}

pub(super) fn status(is_disabled: bool) -> &'static str {
    if is_disabled { "disabled" } else { "enabled" }
}

pub(super) fn time(ms: u64) -> String {
    http_date::format_iso_seconds(Timestamp(ms))
}
