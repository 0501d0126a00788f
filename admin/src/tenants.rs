//! `ashlar usage` and `ashlar limits`.

use crate::{Admin, bucket, history::space, pages, refused};
use ashlar_catalog::{
    ask,
    ranges::Usage,
    rights::RightsChange,
    tenants::{NEW_USERS, Period, USAGE_PAGE, UsageQuery, UsedBy},
};
use ashlar_jobs::tenants::{Message, broadcast, stored};
use ashlar_member::{cluster::error::ChangeError, size::parse_size};
use ashlar_proto::admin as wire;
use ashlar_s3api::{administration::Caller, http_date::parse_iso};
use ashlar_types::{
    BucketName, Feature, Timestamp,
    tenant::{Limit, Limits},
};
use tonic::Status;

/// Below this rate, clients time out while their socket buffers drain.
const BYTE_RATE_MIN: u64 = 64 << 10;

pub(crate) enum Subject {
    /// A user's id, or [`NEW_USERS`].
    User(String),
    Bucket(BucketName),
}

impl Subject {
    fn parse(user: &str, name: &str, is_new_users: bool) -> Result<Self, Status> {
        match (user.is_empty(), name.is_empty(), is_new_users) {
            (false, true, false) => Ok(Self::User(user.to_owned())),
            (true, false, false) => bucket(name).map(Self::Bucket),
            (true, true, true) => Ok(Self::User(NEW_USERS.to_owned())),
            _ => Err(Status::invalid_argument("give exactly one of --user, --bucket and --new-users")),
        }
    }
}

/// The limits that a request sets or removes.
pub(crate) fn changes(request: &wire::SetLimitsRequest) -> Result<Vec<(Limit, Option<u64>)>, String> {
    let wire::SetLimitsRequest {
        quota_bytes,
        quota_objects,
        quota_buckets,
        requests_per_second,
        bytes_per_second,
        ..
    } = request;
    let given = Limit::ALL.into_iter().zip([
        quota_bytes,
        quota_objects,
        quota_buckets,
        requests_per_second,
        bytes_per_second,
    ]);
    let parsed = |(limit, text): (Limit, &String)| {
        Ok((
            limit,
            parse_limit(limit, text.trim())
                .map_err(|problem| format!("`{}`: {problem}; `none` removes the limit", limit.name()))?,
        ))
    };
    given.filter(|(_, text)| !text.is_empty()).map(parsed).collect()
}

fn parse_limit(limit: Limit, text: &str) -> Result<Option<u64>, String> {
    if text.eq_ignore_ascii_case("none") {
        return Ok(None);
    }
    let text = text.strip_suffix("/s").filter(|_| Limit::RATES.contains(&limit)).unwrap_or(text);
    let value = if limit.counts_bytes() {
        parse_size(text).map_err(|error| error.to_string())?
    } else {
        text.parse().map_err(|_| format!("`{text}` is not a whole number"))?
    };
    match (limit, value) {
        (Limit::RequestRate, 0) => Err("the lowest rate is 1".into()),
        (Limit::ByteRate, ..BYTE_RATE_MIN) => Err("the lowest rate is 64 KiB".into()),
        _ => Ok(Some(value)),
    }
}

fn parse_period(text: &str, now: Timestamp) -> Result<(Period, String), Status> {
    let (period, time) = match text.trim() {
        "" => (Period::Month, Some(now)),
        "today" => (Period::Day, Some(now)),
        "yesterday" => (Period::Day, Some(Timestamp(now.0.saturating_sub(86_400_000)))),
        month if month.len() == "2027-01".len() => {
            (Period::Month, parse_iso(&format!("{month}-01T00:00:00Z")))
        }
        day => (Period::Day, parse_iso(&format!("{day}T00:00:00Z"))),
    };
    let unknown = || format!("`{text}` is no day or month; write 2027-01-31, 2027-01, today or yesterday");
    let name = period.name(time.ok_or_else(|| Status::invalid_argument(unknown()))?);
    let (oldest, newest) = (period.oldest(now), period.name(now));
    if name < oldest || name > newest {
        return Err(Status::invalid_argument(format!(
            "there is no usage for {text}: it is kept from {oldest} to {newest}, in UTC"
        )));
    }
    Ok((period, name))
}

impl Admin {
    /// The only user whom the caller may see, unless a policy allows the method.
    fn confined_to(&self, user: &str) -> Result<Option<&str>, Status> {
        match self.signer.as_ref().filter(|_| self.caller == Caller::SelfService) {
            None => Ok(None),
            // Narrower credentials must not learn the names of the user's other buckets.
            Some(signer) if signer.scope.is_personal() && (user.is_empty() || user == signer.user) => {
                Ok(Some(&signer.user))
            }
            Some(_) => Err(not_own()),
        }
    }

    pub(crate) async fn usage(&self, request: wire::UsageRequest) -> Result<wire::UsageReply, Status> {
        let (running, own) = (self.running()?, self.confined_to(&request.user)?);
        let (now, limit) = (running.env.clock.wall(), pages::bounded(request.limit, USAGE_PAGE)?);
        let ((period, name), mut missing_nodes) = (parse_period(&request.period, now)?, Vec::new());
        // Tenants cannot cause commits this way, so their figures are up to a minute old.
        if own.is_none() && request.after().is_empty() && name == period.name(now) {
            missing_nodes = broadcast::<()>(&running.jobs, &Message::StoreUsage).await.1;
            let sampled = stored::sample_few(&running.jobs).await;
            missing_nodes
                .extend(sampled.err().map(|error| format!("sizes are from earlier samples: {error}")));
        }
        let user = own.map(str::to_owned).or(Some(request.user.clone()).filter(|user| !user.is_empty()));
        let after = request.after().rsplit_once('/').map(|(user, bucket)| UsedBy::new(user, bucket));
        let query = UsageQuery { period, name: name.clone(), user, after };
        let is_current = name == period.name(now);
        let found = if is_current && running.has(Feature::History) {
            // An empty or deleted bucket can have history, although the period has no stored row for it.
            running.system_query(ask::UsageOfAllBuckets { query }).await?
        } else {
            running.system_query(ask::Usage { query }).await?
        };
        if found.is_empty() && request.after().is_empty() && !request.user.is_empty() {
            running.system_query(ask::User { id: request.user }).await?.ok_or(ChangeError::NoSuchUser)?;
        }
        let next =
            found.get(limit - 1).map(|(by, _)| format!("{}/{}", by.user, by.bucket)).unwrap_or_default();
        let rows = found.into_iter().take(limit).map(|(UsedBy { user, bucket }, used)| wire::UsageRow {
            user,
            bucket,
            stored_bytes: used.stored.bytes,
            stored_objects: used.stored.objects,
            requests: used.requests,
            received_bytes: used.received_bytes,
            sent_bytes: used.sent_bytes,
            history_bytes: None,
        });
        let mut rows = Vec::from_iter(rows);
        if is_current {
            let added = space::add_to_usage(running, &mut rows).await;
            missing_nodes
                .extend(added.err().map(|error| format!("some sizes of history are missing: {error}")));
            rows.retain(|row| {
                let counts =
                    [row.stored_bytes, row.stored_objects, row.requests, row.received_bytes, row.sent_bytes];
                counts != [0; 5] || row.history_bytes.is_some()
            });
        }
        Ok(wire::UsageReply { period: name, rows, missing_nodes, next })
    }

    /// The limits in group 0, by a linearizable read.
    pub(crate) async fn stored_limits(&self, subject: &Subject) -> Result<Limits, Status> {
        let running = self.running()?;
        Ok(match subject {
            Subject::User(user) => running.system_query(ask::Limits { user: user.clone() }).await?,
            Subject::Bucket(name) => Limits::of_bucket(
                &running.gateway.buckets.documents(name).await.map_err(|error| refused(name, &error))?,
            ),
        })
    }

    pub(crate) async fn limits(&self, mut request: wire::LimitsRequest) -> Result<wire::LimitsReply, Status> {
        let (running, own) = (self.running()?, self.confined_to(&request.user)?);
        if let Some(signer) = self.signer.as_ref().filter(|_| request == wire::LimitsRequest::default()) {
            request.user.clone_from(&signer.user);
        }
        let subject = Subject::parse(&request.user, &request.bucket, request.new_users)?;
        let (mut limits, mut buckets) = (self.stored_limits(&subject).await?, None);
        let used = match &subject {
            Subject::User(_) if request.new_users => own.map_or(Ok(None), |_| Err(not_own()))?,
            Subject::User(user) => {
                running.system_query(ask::User { id: user.clone() }).await?.ok_or(ChangeError::NoSuchUser)?;
                // Admin calls have no rate limit, so one user's calls read the buckets one after the other.
                let _turn = match own {
                    Some(own) => Some(running.store.exclude_creation(own).await),
                    None => None,
                };
                let owned = running.store.owned_buckets(user).await.map_err(ChangeError::from)?;
                buckets = Some(owned.len() as u64);
                let stats = running.store.bucket_stats(&owned).await;
                stats
                    .into_iter()
                    .try_fold(Usage::default(), |sum, stats| Some(sum.plus(stats?.counters.into())))
            }
            Subject::Bucket(name) => {
                let info = running.gateway.buckets.get(name).await.map_err(|error| refused(name, &error))?;
                if own.is_some_and(|own| own != info.owner) {
                    return Err(not_own());
                }
                let stats = crate::buckets::read_stats(running, &info)
                    .await
                    .map_err(|error| refused(name, &error))?;
                limits.0.extend(stats.quota.bytes.map(|max| (Limit::Bytes, max)));
                limits.0.extend(stats.quota.objects.map(|max| (Limit::Objects, max)));
                Some(stats.counters.into())
            }
        };
        let all = Limit::ALL.into_iter().zip([
            used.map(|used| used.bytes),
            used.map(|used| used.objects),
            buckets,
            None,
            None,
        ]);
        let states = all.filter(|(limit, _)| *limit != Limit::Buckets || request.bucket.is_empty()).map(
            |(limit, used)| wire::LimitState {
                name: limit.name().to_owned(),
                limit: limits.get(limit),
                used,
            },
        );
        Ok(wire::LimitsReply { limits: states.collect() })
    }

    pub(crate) async fn set_limits(&self, request: wire::SetLimitsRequest) -> Result<wire::Updated, Status> {
        let (gateway, mut changes) =
            (&self.running()?.gateway, changes(&request).map_err(Status::invalid_argument)?);
        let subject = Subject::parse(&request.user, &request.bucket, request.new_users)?;
        let changed = match &subject {
            _ if changes.is_empty() => return Err(Status::invalid_argument("no limit is given")),
            Subject::User(user) => {
                let changed = gateway
                    .identities
                    .change(RightsChange::SetLimits { user: user.clone(), changes })
                    .await?;
                gateway.member.store.forget_limits(user);
                changed
            }
            Subject::Bucket(_) if changes.iter().any(|(limit, _)| !Limit::RATES.contains(limit)) => {
                return Err(Status::invalid_argument(
                    "set the quotas of a bucket with `ashlar bucket quota`",
                ));
            }
            Subject::Bucket(name) => {
                let (before, failed) = (self.stored_limits(&subject).await?, |error| refused(name, &error));
                let info = gateway.buckets.get(name).await.map_err(failed)?;
                changes.retain(|(limit, value)| before.get(*limit) != *value);
                for (limit, value) in &changes {
                    gateway
                        .buckets
                        .set_document(&info, limit.name(), value.map(|value| value.to_string()))
                        .await
                        .map_err(failed)?;
                }
                !changes.is_empty()
            }
        };
        Ok(wire::Updated { changed, warnings: Vec::new() })
    }
}

fn not_own() -> Status {
    Status::permission_denied(
        "without a policy that allows this method, users see only their own figures, with their own key or login",
    )
}
