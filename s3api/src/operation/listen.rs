//! ListenBucketNotification and ListenNotification, MinIO's operations behind `mc watch`: a response without end, with
//! a line of JSON for each event.

use crate::{
    access::{Decision, Origin, Request, RequestTags},
    action::Action,
    answer::{Answer, AnswerBody},
    auth::Identity,
    backend::Rejected,
    call::Call,
    connection::Connection,
    error::{ErrorCode, S3Error, S3Result},
    events::{Dialect, Subscription, listened, names},
    shared::Shared,
    table::Operation,
    target::Query,
};
use ashlar_types::{
    BucketId, BucketName, ObjectError,
    event::{EventName, EventRule},
};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

const PING_LINE: &[u8] = b"{\"Records\":null}\n";
const PING_DEFAULT: u64 = 10;
/// A client that has gone is noticed only by a write.
const PING_MAX: u64 = 60;
/// So long after its key or its rights were taken away, a listener gets no more events.
const RIGHTS_KEPT: Duration = Duration::from_secs(2);

struct Listener {
    shared: Arc<Shared>,
    subscription: Box<dyn Subscription>,
    wanted: EventRule,
    identity: Identity,
    token: Option<String>,
    connection: Connection,
    headers: HeaderMap,
    query: Query,
    /// `None`: all that it may listen to.
    bucket: Option<(BucketId, BucketName)>,
    allowed: BTreeMap<BucketId, bool>,
    ping: Duration,
    /// By the monotonic clock.
    next_ping: Duration,
    next_check: Duration,
}

pub(super) async fn handle(call: Call<'_>) -> S3Result<Answer> {
    let patterns = call.query.iter().filter(|(name, _)| *name == "events").map(|(_, pattern)| pattern);
    let text = |name| call.query.get(name).unwrap_or_default().to_owned();
    let wanted = EventRule {
        events: names::select(patterns, Dialect::Minio)?,
        prefix: text("prefix"),
        suffix: text("suffix"),
        ..EventRule::default()
    };
    let ping = call.query.filled("ping").map_or(Ok(PING_DEFAULT), |text| {
        let seconds = text.parse().ok().filter(|seconds| *seconds > 0);
        seconds
            .ok_or_else(|| S3Error::invalid_argument("ping", text, "ping is a positive number of seconds."))
    })?;
    let bucket = call.bucket.as_ref().map(|bucket| &*bucket.info);
    let listener = Listener {
        shared: call.shared.owned(),
        subscription: call.shared.events()?.listen(bucket).await?,
        bucket: bucket.map(|bucket| (bucket.id, bucket.name.clone())),
        token: call.session_token(),
        wanted,
        identity: call.identity,
        connection: call.connection,
        headers: call.headers,
        query: call.query,
        allowed: BTreeMap::new(),
        ping: Duration::from_secs(ping.min(PING_MAX)),
        // The first ping shows the client, through any proxy, that it listens.
        next_ping: Duration::ZERO,
        next_check: Duration::ZERO,
    };
    let lines = futures_util::stream::try_unfold(listener, |mut listener| async move {
        Ok(listener.lines().await?.map(|lines| (lines, listener)))
    });
    let mut answer = Answer::empty(StatusCode::OK);
    answer.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    answer.headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    answer.headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    answer.body = AnswerBody::Open(Box::pin(lines));
    Ok(answer)
}

impl Listener {
    /// `None` ends the response. A client then connects again, and learns the reason from that request's error.
    async fn lines(&mut self) -> Result<Option<Bytes>, ObjectError> {
        let mut lines = Vec::new();
        while lines.is_empty() {
            let now = self.shared.env.clock.monotonic();
            if now >= self.next_ping {
                self.next_ping = now + self.ping;
                return Ok(Some(Bytes::from_static(PING_LINE)));
            }
            if self.shared.is_stopping() {
                return Ok(None);
            }
            if now >= self.next_check {
                self.next_check = now + RIGHTS_KEPT;
                if !self.is_still_allowed().await? {
                    return Ok(None);
                }
            }
            for event in self.subscription.next().await? {
                let is_wanted = self.wanted.matches(event.name, &event.key);
                if is_wanted && event.name == EventName::BucketCreated {
                    self.wait_for_bucket(&event.bucket).await;
                }
                if is_wanted && self.may_listen(event.bucket_id, &event.bucket).await? {
                    listened(&event, &self.shared.config.region, &mut lines);
                }
            }
        }
        Ok(Some(lines.into()))
    }

    /// A bucket gets its name in the directory a moment after its group has created it.
    async fn wait_for_bucket(&mut self, name: &BucketName) {
        let clock = &self.shared.env.clock;
        let end = clock.monotonic() + RIGHTS_KEPT;
        while self.shared.backend.bucket(name).await.is_err() && clock.monotonic() < end {
            clock.sleep(Duration::from_millis(20)).await;
        }
    }

    async fn is_still_allowed(&mut self) -> Result<bool, ObjectError> {
        if !self.identity.is_anonymous() {
            match self.shared.backend.credentials(&self.identity.access_key_id, self.token.as_deref()).await {
                Ok(now) => (self.identity.policies, self.identity.scope) = (now.key.policies, now.scope),
                Err(Rejected::Failed(error)) => return Err(error),
                Err(_) => return Ok(false),
            }
        }
        self.allowed.clear();
        let Some((id, name)) = self.bucket.clone() else { return Ok(true) };
        self.may_listen(id, &name).await
    }

    async fn may_listen(&mut self, id: BucketId, name: &BucketName) -> Result<bool, ObjectError> {
        if let Some(allowed) = self.allowed.get(&id) {
            return Ok(*allowed);
        }
        let Self { shared, identity, connection, .. } = &*self;
        let bucket = match shared.place(name).await {
            Ok(bucket) if bucket.info.id == id => bucket,
            Ok(_) => return Ok(false),
            Err(error) if error.code == ErrorCode::NoSuchBucket => return Ok(false),
            Err(_) => return Err(ObjectError::Unavailable("cannot read the settings of a bucket")),
        };
        let (Ok(policies), Ok(limits)) = (shared.policies(identity), shared.limits(identity)) else {
            return Ok(false);
        };
        let request = Request {
            identity,
            policies: &policies,
            limits: &limits,
            bucket: Some(&bucket),
            key: None,
            operation: Operation::ListenBucketNotification,
            version: None,
            key_is_free: false,
            is_initiator: false,
            origin: Origin::Request,
            headers: &self.headers,
            query: &self.query,
            tags: RequestTags::InHeaders,
            client: connection.client,
            security: connection.security,
            now: shared.env.clock.wall(),
            writers_overwrite: false,
        };
        let allowed = request.decide(Action::ListenBucketNotification, None) == Decision::Allowed;
        self.allowed.insert(id, allowed);
        Ok(allowed)
    }
}
