//! The facts about one request that its body, its admission and its log line share.

use super::{Account, Kind, Tenants, activity::Source, rate::Rate};
use crate::{auth::Identity, error::S3Error, metrics::name_of, table::Operation, target::Target};
use ashlar_proto::admin::TracedRequest;
use ashlar_runtime::{Reservation, request::Request, sync::lock};
use ashlar_types::BucketName;
use http::request::Parts;
use std::{
    net::IpAddr,
    sync::{Arc, Mutex, OnceLock, Weak},
    time::Duration,
};

const TEXT_LEN_MAX: usize = 1024;
/// The bytes of a long transfer are counted at this interval.
const COUNT_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Received,
    Sent,
}

/// The places of an HTTP/2 connection, which also cover its uploads and one other request; in their extensions.
#[derive(Clone, Debug)]
pub(crate) struct SharedPlaces {
    pub(crate) count: u32,
    /// Charged to a tenant while any request runs.
    pub(crate) held: Arc<Mutex<Weak<Reservation>>>,
}

#[derive(Debug)]
pub(crate) struct Ticket {
    pub(crate) tenants: Arc<Tenants>,
    pub(crate) request: Arc<Request>,
    pub(crate) client: Option<IpAddr>,
    /// `None`: it is no operation of the table.
    pub(crate) operation: Option<Operation>,
    /// That of an alias is known only later.
    pub(crate) bucket: OnceLock<BucketName>,
    /// The object key, or the prefix of a listing. Forms and websites know it only later.
    pub(crate) key: OnceLock<String>,
    pub(crate) traceparent: Option<String>,
    /// The user and the access key, once the signature is verified.
    pub(crate) signer: OnceLock<(String, String)>,
    /// The first error code, and its reason for operators.
    pub(crate) error: OnceLock<(&'static str, String)>,
    /// The accounts of the tenant and the bucket, once the request is authorised.
    pub(crate) charged: OnceLock<(Arc<Account>, Option<Arc<Account>>)>,
    pub(crate) connection: Option<SharedPlaces>,
    /// The places of its connection among the busy ones, and any of its own, once it has passed the limits.
    pub(crate) place: OnceLock<(Arc<Reservation>, Option<Reservation>)>,
    /// The bytes that are not counted yet, and since when.
    uncounted: Mutex<([u64; 2], Duration)>,
}

impl Ticket {
    pub(crate) fn new(
        tenants: Arc<Tenants>,
        request: Arc<Request>,
        parts: &Parts,
        routed: Option<(Operation, &Target)>,
    ) -> Arc<Self> {
        let (operation, target) = routed.unzip();
        let key = target
            .and_then(|target| target.resource.key().map(|key| key.as_str()).or(target.query.get("prefix")));
        let traceparent = parts.headers.get("traceparent").and_then(|value| value.to_str().ok());
        Arc::new(Self {
            client: crate::connection::Connection::of(parts).client,
            operation,
            connection: parts.extensions.get().cloned(),
            bucket: target
                .and_then(|target| target.resource.bucket().cloned())
                .map(OnceLock::from)
                .unwrap_or_default(),
            key: key.map(|key| cut(key).into()).unwrap_or_default(),
            traceparent: traceparent.filter(|value| is_traceparent(value)).map(str::to_owned),
            signer: OnceLock::new(),
            error: OnceLock::new(),
            charged: OnceLock::new(),
            place: OnceLock::new(),
            uncounted: Mutex::new(([0; 2], request.clock.monotonic())),
            tenants,
            request,
        })
    }

    pub(crate) fn signed_by(&self, identity: &Identity) {
        if !identity.is_anonymous() {
            self.signer.get_or_init(|| (identity.user.id.clone(), identity.access_key_id.clone()));
        }
    }

    pub(crate) fn refused(&self, error: &S3Error) {
        self.error
            .get_or_init(|| (error.code.name(), cut(error.reason.as_deref().unwrap_or(&error.message))));
    }

    pub(crate) fn accounts(&self) -> impl Iterator<Item = &Arc<Account>> {
        self.charged.get().into_iter().flat_map(|(tenant, bucket)| [tenant].into_iter().chain(bucket))
    }

    /// The limits that pace its bodies. A refusal is not paced.
    pub(super) fn byte_rates(&self) -> impl Iterator<Item = &Rate> {
        self.accounts()
            .map(|account| &account.bytes)
            .filter(|rate| rate.limit().is_some() && self.place.get().is_some())
    }

    pub(super) fn moved(&self, direction: Direction, len: usize) {
        let (now, (bytes, since)) = (self.request.clock.monotonic(), &mut *lock(&self.uncounted));
        bytes[direction as usize] += len as u64;
        if now >= *since + COUNT_INTERVAL {
            self.tenants.activity.count(self.source(), std::mem::take(bytes), None);
            *since = now;
        }
    }

    pub(crate) fn ended(&self, status: u16, duration: Duration) {
        let bytes = std::mem::take(&mut lock(&self.uncounted).0);
        self.tenants.activity.count(self.source(), bytes, Some((status, duration)));
    }

    fn source(&self) -> Source {
        let name = |kind| {
            self.accounts().find(|account| account.kind == kind).map(|account| Arc::clone(&account.name))
        };
        let charged = self
            .charged
            .get()
            .map(|_| (name(Kind::User).unwrap_or_default(), name(Kind::Bucket).unwrap_or_default()));
        Source { charged, client: self.client, operation: name_of(self.operation) }
    }

    /// The key for logs. A client that encodes a presigned URL twice has the signature and the token in it.
    pub(crate) fn shown_key(&self) -> Option<String> {
        let key = self.key.get()?;
        let lower = key.to_ascii_lowercase();
        let end = ["x-amz-", "signature=", "signature%"].iter().filter_map(|mark| lower.find(mark)).min();
        Some(end.map_or_else(|| key.clone(), |end| format!("{}XXX", &key[..end])))
    }

    /// All fields but those of the response.
    pub(crate) fn describe(&self) -> TracedRequest {
        let (waits, (user, access_key)) =
            (self.request.waits(), self.signer.get().cloned().unwrap_or_default());
        let (error, reason) = self.error.get().cloned().unwrap_or_default();
        let slowest = waits.by_drive.iter().max_by_key(|(_, time)| *time);
        TracedRequest {
            end_ms: self.request.clock.wall().0,
            user: cut(&user),
            access_key: cut(&access_key),
            client: self.client.map(|client| client.to_string()).unwrap_or_default(),
            operation: name_of(self.operation).to_owned(),
            bucket: self.bucket.get().map(ToString::to_string).unwrap_or_default(),
            key: self.shown_key().unwrap_or_default(),
            error: error.to_owned(),
            reason,
            rate_limit_us: micros(waits.rate_limit),
            queue_us: micros(waits.queue),
            metadata_us: micros(waits.metadata),
            drives_us: micros(waits.drives),
            client_us: micros(waits.client),
            slowest_drive: slowest.map_or(0, |(drive, _)| drive.0),
            slowest_drive_us: slowest.map_or(0, |(_, time)| micros(*time)),
            traceparent: self.traceparent.clone().unwrap_or_default(),
            ..Default::default()
        }
    }
}

pub(crate) fn micros(time: Duration) -> u64 {
    time.as_micros().try_into().unwrap_or(u64::MAX)
}

fn cut(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_LEN_MAX)].to_owned()
}

/// Whether a header has the form of <https://www.w3.org/TR/trace-context/#traceparent-header-field-values>.
fn is_traceparent(value: &str) -> bool {
    value.split('-').map(str::len).eq([2, 32, 16, 2])
        && value.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
}
