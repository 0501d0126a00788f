//! Charges an authorised request to its tenant and its bucket, and holds it to their limits.

use crate::{
    call::Call,
    error::{ErrorCode, S3Error, S3Result},
    tenants::{Account, Kind},
};
use ashlar_runtime::{
    request::{self, Wait},
    sync::lock,
};
use ashlar_types::tenant::Limit;
use std::{sync::Arc, time::Duration};

/// The longest wait for a limit. SDKs try three to five times, so clients with few connections must never be refused.
const WAIT_MAX: Duration = Duration::from_secs(5);

impl Call<'_> {
    /// Charges the request and waits for its limits. A second call for the same request has the same result.
    pub(crate) async fn enter(&self) -> S3Result<()> {
        let Some(ticket) = self.body.ticket() else { return Ok(()) };
        if ticket.charged.get().is_some() {
            return ticket.place.get().map(drop).ok_or_else(|| ErrorCode::SlowDown.into());
        }
        let (tenants, shared) = (&ticket.tenants, self.shared);
        let bucket = self.bucket.as_ref().map(|bucket| {
            let account = tenants.account(Kind::Bucket, bucket.info.name.as_str());
            account.set_limits(&bucket.settings.limits());
            account
        });
        let tenant = match self.signer() {
            Some(user) => {
                let account = tenants.account(Kind::User, user);
                account.set_limits(&*shared.backend.limits(user).await);
                account
            }
            None => tenants.account(Kind::Anonymous, bucket.as_ref().map_or("", |bucket| &bucket.name)),
        };
        if let Some(share) = &tenant.share {
            ticket.request.join(share);
        }
        let is_alone = !tenant.share.as_ref().is_some_and(|share| share.has_neighbours());
        ticket.charged.get_or_init(|| (tenant, bucket));
        // The place comes first: a request that waits for a rate occupies its connection too.
        let held = ticket.connection.as_ref().and_then(|connection| lock(&connection.0).upgrade());
        let place = match held {
            Some(held) => held,
            None => Arc::new(
                shared.places.take(&*shared.env.clock, is_alone, WAIT_MAX).await.ok_or_else(no_place)?,
            ),
        };
        ticket.connection.iter().for_each(|connection| *lock(&connection.0) = Arc::downgrade(&place));
        for account in ticket.accounts() {
            for (limit, rate) in account.rates() {
                let Some(value) = rate.limit() else { continue };
                let _timer = request::timer(Wait::RateLimit);
                // No transfer begins while those in flight wait too long for their bytes.
                if !Box::pin(rate.take(&*shared.env.clock, (limit == Limit::RequestRate).into(), WAIT_MAX))
                    .await
                {
                    return Err(exceeded(account, limit, value));
                }
            }
        }
        ticket.place.get_or_init(|| place);
        Ok(())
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
