//! ListenBucketNotification and ListenNotification, MinIO's operations behind `mc watch`: a response without end, with
//! a line of JSON for each event.

use crate::{
    access::{Bucket, Decision, Origin, Request, RequestTags},
    action::Action,
    admit::Wanted,
    answer::{Answer, AnswerBody},
    auth::Identity,
    backend::Rejected,
    call::Call,
    connection::Connection,
    error::{ErrorCode, S3Error, S3Result, denied, tells_of_keys},
    events::{Dialect, Sender, Subscription, listened, names, seats::Seat},
    policy::{Known, Policy},
    shared::Shared,
    table::Operation,
    target::Query,
};
use ashlar_runtime::buf::counted;
use ashlar_types::{
    BucketId, BucketName, ObjectError, ObjectKey, Sealer, VersionInfo,
    event::{Cause, EventName, EventRule, ObjectEvent},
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

/// Stands for the writer's id and address, which only the bucket's owner sees.
const WITHHELD: &str = "withheld";

struct Listener {
    _seat: Seat,
    shared: Arc<Shared>,
    subscription: Box<dyn Subscription>,
    wanted: EventRule,
    sender: Sender,
    identity: Identity,
    policies: Vec<Arc<Policy>>,
    limits: Vec<Arc<Policy>>,
    /// As it was when the listener began.
    secret: Option<String>,
    token: Option<String>,
    connection: Connection,
    headers: HeaderMap,
    query: Query,
    /// `None`: all that it may listen to.
    bucket: Option<(BucketId, BucketName)>,
    /// The buckets that were looked up since the last check. `None`: it may not listen there.
    allowed: BTreeMap<BucketId, Option<Bucket>>,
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
    let mut listener = Listener {
        _seat: call.shared.listeners.take(&call.identity.user.id, call.shared.config.connections.open_max)?,
        shared: call.shared.owned(),
        subscription: call.shared.events()?.listen(bucket).await?,
        bucket: bucket.map(|bucket| (bucket.id, bucket.name.clone())),
        token: call.session_token(),
        wanted,
        sender: call.shared.events()?.sender()?,
        identity: call.identity,
        policies: call.policies,
        limits: call.limits,
        secret: None,
        connection: call.connection,
        headers: call.headers,
        query: call.query,
        allowed: BTreeMap::new(),
        ping: Duration::from_secs(ping.min(PING_MAX)),
        // The first ping shows the client, through any proxy, that it listens.
        next_ping: Duration::ZERO,
        next_check: Duration::ZERO,
    };
    if !listener.is_still_allowed().await? {
        return Err(denied());
    }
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
        loop {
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
            let (events, mut memory) = self.subscription.next(&self.shared.listener_memory).await?;
            let mut lines = Vec::new();
            for event in events {
                let is_wanted = self.wanted.matches(event.name, &event.key);
                if is_wanted && event.name == EventName::BucketCreated {
                    self.wait_for_bucket(&event.bucket).await;
                }
                if is_wanted && let Some(event) = self.disclosed(event).await? {
                    listened(&event, &self.sender, &mut lines);
                }
            }
            if !lines.is_empty() {
                lines.shrink_to_fit();
                memory.iter_mut().for_each(|memory| memory.shrink(lines.len() as u64));
                return Ok(Some(counted(lines.into(), memory)));
            }
        }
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
                Ok(now) if now.key.user.id != self.identity.user.id => return Ok(false),
                Ok(now) if *self.secret.get_or_insert_with(|| now.key.secret.clone()) != now.key.secret => {
                    return Ok(false);
                }
                Ok(now) => (self.identity.policies, self.identity.scope) = (now.key.policies, now.scope),
                Err(Rejected::Failed(error)) => return Err(error),
                Err(_) => return Ok(false),
            }
        }
        let (Ok(policies), Ok(limits)) =
            (self.shared.policies(&self.identity), self.shared.limits(&self.identity))
        else {
            return Ok(false);
        };
        (self.policies, self.limits) = (policies, limits);
        self.allowed.clear();
        let Some((id, name)) = self.bucket.clone() else { return Ok(true) };
        Ok(self.listened_bucket(id, &name).await?.is_some())
    }

    async fn listened_bucket(
        &mut self,
        id: BucketId,
        name: &BucketName,
    ) -> Result<Option<Bucket>, ObjectError> {
        if let Some(allowed) = self.allowed.get(&id) {
            return Ok(allowed.clone());
        }
        let bucket = match self.shared.place(name).await {
            Ok(bucket) if bucket.info.id == id => bucket,
            Ok(_) => return Ok(None),
            Err(error) if error.code == ErrorCode::NoSuchBucket => return Ok(None),
            Err(_) => return Err(ObjectError::Unavailable("cannot read the settings of a bucket")),
        };
        let is_allowed =
            self.request(&bucket).decide(Action::ListenBucketNotification, None) == Decision::Allowed;
        Ok(self.allowed.entry(id).or_insert(is_allowed.then_some(bucket)).clone())
    }

    /// The event as this listener may see it. It shows what a listing and a HEAD of its key would.
    async fn disclosed(&mut self, mut event: ObjectEvent) -> Result<Option<ObjectEvent>, ObjectError> {
        let Some(bucket) = self.listened_bucket(event.bucket_id, &event.bucket).await? else {
            return Ok(None);
        };
        let (shared, key) = (&self.shared, ObjectKey::parse(&event.key).ok());
        let request =
            Request { key: key.as_ref(), key_is_free: event.object.is_none(), ..self.request(&bucket) };
        let is_plain_owner =
            request.owns_bucket() && request.has_default_rights() && request.limits.is_empty();
        let only_denies_count =
            |action| is_plain_owner || request.is_granted_by_name(Action::ListenBucketNotification, action);
        if request.denies(Action::ListBucket) || !only_denies_count(Action::ListBucket) && !request.may_list()
        {
            return Ok(None);
        }
        let may = |action, object: Option<&VersionInfo>| match request.decide(action, object) {
            _ if only_denies_count(action) => !request.denial(action, object),
            Decision::Allowed => Known::Yes,
            Decision::Depends => Known::Unknown,
            Decision::Denied => Known::No,
        };
        let mut readable = if key.is_some() { may(Action::GetObject, None) } else { Known::Yes };
        let sees_all_metadata =
            only_denies_count(Action::GetObject) && may(Action::GetObjectVersion, None) == Known::Yes;
        if let (Some(key), Some(object)) = (&key, &mut event.object)
            && (readable == Known::Unknown
                || readable == Known::Yes && !sees_all_metadata && !object.user_metadata.is_empty())
        {
            let found = match shared
                .look_up(&Wanted { rights: &[], bucket: &bucket.info, key, version: event.version })
                .await
            {
                Err(error) if tells_of_keys(&error) => None,
                // A later overwrite says nothing about the tags and the ACL of this one.
                found => Some(found?)
                    .filter(|found| found.etag == object.etag && found.metadata.user == object.user_metadata),
            };
            readable = may(Action::GetObject, found.as_ref());
            let is_shown = |found: &VersionInfo| {
                (found.is_latest || may(Action::GetObjectVersion, Some(found)) == Known::Yes)
                    && !found
                        .metadata
                        .seal
                        .as_ref()
                        .is_some_and(|seal| matches!(seal.by, Sealer::Customer { .. }))
            };
            if !sees_all_metadata && !found.as_ref().is_some_and(is_shown) {
                object.user_metadata.clear();
            }
        }
        if !request.owns_bucket() {
            event.cause = Cause {
                user: WITHHELD.into(),
                client: WITHHELD.into(),
                user_agent: String::new(),
                ..event.cause
            };
        }
        Ok((readable == Known::Yes).then_some(event))
    }

    fn request<'a>(&'a self, bucket: &'a Bucket) -> Request<'a> {
        Request {
            identity: &self.identity,
            policies: &self.policies,
            limits: &self.limits,
            bucket: Some(bucket),
            key: None,
            operation: Operation::ListenBucketNotification,
            version: None,
            key_is_free: false,
            is_initiator: false,
            origin: Origin::Request,
            headers: &self.headers,
            query: &self.query,
            tags: RequestTags::InHeaders,
            client: self.connection.client,
            security: self.connection.security,
            now: self.shared.env.clock.wall(),
            writers_overwrite: false,
        }
    }
}
