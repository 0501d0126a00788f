//! Charges an authorised request to its tenant and its bucket, and holds it to their limits.

use crate::{
    access::{Bucket, View},
    auth::Identity,
    call::Call,
    error::{ErrorCode, S3Error, S3Result},
    incoming::Incoming,
    shared::Shared,
    tenants::{
        Account, Kind,
        ticket::{SharedPlaces, micros},
    },
};
use ashlar_runtime::{
    Reservation,
    request::{self, Wait},
    share::CONNECTION_BYTES,
    sync::lock,
};
use ashlar_types::{history::BucketRef, tenant::Limit};
use http_body::Body;
use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

/// The longest wait for a limit. SDKs try three to five times, so clients with few connections must never be refused.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// The lookup of a user's limits takes a lock, so the requests of this interval share one.
const LOOKUP_INTERVAL_US: u64 = 10_000;

impl Shared {
    /// Charges the request and waits for its limits. A second call for the same request has the same result.
    pub(crate) async fn enter(
        &self,
        body: &Incoming,
        bucket: Option<&Bucket>,
        identity: &Identity,
    ) -> S3Result<()> {
        let Some(ticket) = body.ticket() else { return Ok(()) };
        if ticket.charged.get().is_some() {
            return ticket.place.get().map(drop).ok_or_else(|| ErrorCode::SlowDown.into());
        }
        let (tenants, clock) = (&ticket.tenants, &*self.env.clock);
        let bucket = bucket.map(|bucket| {
            let account = match bucket.view {
                View::Present | View::Past => tenants.account(Kind::Bucket, bucket.info.name.as_str()),
                View::Deleted => tenants.account(Kind::Bucket, &BucketRef::Id(bucket.info.id).to_string()),
            };
            account.set_limits(&bucket.settings.limits());
            account
        });
        let tenant = if identity.is_anonymous() {
            tenants.account(Kind::Anonymous, bucket.as_ref().map_or("", |bucket| &bucket.name))
        } else {
            let (account, now) = (tenants.account(Kind::User, &identity.user.id), micros(clock.monotonic()));
            if now >= account.limits_until_us.load(Relaxed) {
                account.set_limits(&*self.backend.limits(&identity.user.id).await);
                account.limits_until_us.store(now + LOOKUP_INTERVAL_US, Relaxed);
            }
            account
        };
        if let Some(share) = &tenant.share {
            ticket.request.join(share);
        }
        let is_alone = !tenant.share.as_ref().is_some_and(|share| share.has_neighbours());
        ticket.charged.get_or_init(|| (tenant, bucket));
        // The place comes first: a request that waits for a rate occupies its connection too.
        let place = self.take_places(body, ticket.connection.as_ref(), is_alone).await?;
        for account in ticket.accounts() {
            for (limit, rate) in account.rates() {
                let Some(value) = rate.limit() else { continue };
                let _timer = request::timer(Wait::RateLimit);
                // No transfer begins while those in flight wait too long for their bytes.
                if !Box::pin(rate.take(clock, (limit == Limit::RequestRate).into(), WAIT_MAX)).await {
                    return Err(exceeded(account, limit, value));
                }
            }
        }
        ticket.place.get_or_init(|| place);
        Ok(())
    }

    /// The places of a request's connection, and the one that a further request on it takes for its response.
    async fn take_places(
        &self,
        body: &Incoming,
        connection: Option<&SharedPlaces>,
        is_alone: bool,
    ) -> S3Result<(Arc<Reservation>, Option<Reservation>)> {
        let held = || lock(&connection?.held).upgrade();
        // A body that waits unread would fill the connection's window, and block the admitted ones.
        if let Some(held) = held().filter(|_| !body.is_end_stream()) {
            return Ok((held, None));
        }
        // Enough for the connection, whose other requests may end meanwhile.
        let count = connection.map_or(1, |connection| connection.count);
        let mut own =
            self.places.take(count, &*self.env.clock, is_alone, WAIT_MAX).await.ok_or_else(no_place)?;
        if let Some(held) = held() {
            own.shrink(CONNECTION_BYTES);
            return Ok((held, Some(own)));
        }
        let own = Arc::new(own);
        connection.iter().for_each(|connection| *lock(&connection.held) = Arc::downgrade(&own));
        Ok((own, None))
    }
}

impl Call<'_> {
    /// Charges a request whose permit was provisional, once it is authorised.
    pub(crate) async fn enter(&self) -> S3Result<()> {
        self.shared.enter(&self.body, self.bucket.as_ref(), &self.identity).await
    }

    /// Waits for the request limits before one of the many writes of an archive or a fan-out.
    pub(crate) async fn pace_entry(&self) {
        let (Some(ticket), _timer) = (self.body.ticket(), request::timer(Wait::RateLimit)) else { return };
        for account in ticket.accounts() {
            if account.requests.limit().is_some() {
                account.requests.take(&*self.shared.env.clock, 1, Duration::MAX).await;
            }
        }
    }
}

fn no_place() -> S3Error {
    S3Error::new(ErrorCode::SlowDown)
        .because("the tenant uses its whole share of this node's connections")
        .closing()
}

fn exceeded(account: &Account, limit: Limit, value: u64) -> S3Error {
    let kind = if account.kind == Kind::User { "user" } else { "bucket" };
    S3Error::new(ErrorCode::SlowDown).because(format!(
        "{kind} {} is over its {} of {value}",
        account.name,
        limit.name()
    ))
}
