//! The users and buckets that this node serves: their rate limits, their shares of the node, and their requests.
//!
//! A *tenant* is a user, or all anonymous requests to one bucket. Only authorised requests are charged, because anybody can
//! name an access key or a bucket. Memory follows the requests of the last seconds, not the number of users.

pub mod activity;
pub mod journal;
pub(crate) mod pacer;
pub(crate) mod places;
pub mod rate;
pub(crate) mod ticket;

use activity::Activity;
use ashlar_runtime::{
    Clock,
    share::{self, Share},
    sync::ReadMostly,
};
use ashlar_types::tenant::{Limit, Limits};
use journal::Journal;
use rate::{Demand, Rate};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

/// An account without requests is dropped after so many seconds.
const IDLE_SECONDS: u64 = 10;

/// The kind of subject that an account belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    User,
    Bucket,
    /// The anonymous requests to a bucket.
    Anonymous,
}

/// One node's use of the rate limits that matter to the others.
pub type Demands = BTreeMap<(Kind, String, Limit), Demand>;

/// Shared by the S3 port and the website port of a node.
#[derive(Debug, Default)]
pub struct Tenants {
    accounts: [ReadMostly<HashMap<Arc<str>, Arc<Account>>>; 3],
    pub activity: Activity,
    pub journal: Journal,
}

/// The state of one active user or bucket.
#[derive(Debug)]
pub struct Account {
    pub kind: Kind,
    pub name: Arc<str>,
    /// `None` for a bucket, which is no tenant.
    pub(crate) share: Option<Arc<Share>>,
    pub(crate) requests: Rate,
    bytes: Rate,
    idle_seconds: AtomicU64,
    /// The time of the monotonic clock, in microseconds, until which a user's limits are not looked up again.
    pub(crate) limits_until_us: AtomicU64,
}

impl Account {
    pub fn set_limits(&self, limits: &Limits) {
        self.rates().into_iter().for_each(|(limit, rate)| rate.set_limit(limits.get(limit)));
    }

    pub(crate) fn rates(&self) -> [(Limit, &Rate); 2] {
        [(Limit::RequestRate, &self.requests), (Limit::ByteRate, &self.bytes)]
    }
}

impl Tenants {
    pub(crate) fn account(&self, kind: Kind, name: &str) -> Arc<Account> {
        let accounts = &self.accounts[kind as usize];
        if let Some(account) = accounts.read().get(name) {
            if account.idle_seconds.load(Relaxed) > 0 {
                account.idle_seconds.store(0, Relaxed);
            }
            return Arc::clone(account);
        }
        let (share, (requests, bytes, idle_seconds, limits_until_us)) =
            ((kind != Kind::Bucket).then(Arc::default), Default::default());
        let new = Account { kind, name: name.into(), share, requests, bytes, idle_seconds, limits_until_us };
        Arc::clone(accounts.write().entry(Arc::clone(&new.name)).or_insert(Arc::new(new)))
    }

    fn select<T>(&self, pick: impl Fn(&Arc<Account>) -> Option<T>) -> Vec<T> {
        self.accounts
            .iter()
            .flat_map(|accounts| Vec::from_iter(accounts.read().values().filter_map(&pick)))
            .collect()
    }

    /// The accounts with only long requests in flight. No new request brings them a changed limit.
    pub fn with_long_requests(&self) -> Vec<Arc<Account>> {
        self.select(|account| {
            (Arc::strong_count(account) > 1 && account.idle_seconds.load(Relaxed) > 1)
                .then(|| Arc::clone(account))
        })
    }

    /// Sets this node's part of each rate limit from what the other nodes use, and returns its own use.
    pub fn divide_rates(&self, others: &[Arc<Demands>], nodes: usize, elapsed: Duration) -> Demands {
        let is_limited = |account: &Account| account.rates().iter().any(|(_, rate)| rate.limit().is_some());
        let mut own = Demands::new();
        for account in self.select(|account| is_limited(account).then(|| Arc::clone(account))) {
            for (limit, rate) in account.rates() {
                let key = (account.kind, account.name.to_string(), limit);
                let others = others.iter().filter_map(|demands| demands.get(&key).copied()).collect();
                own.extend(rate.divide(others, nodes, elapsed).map(|demand| (key, demand)));
            }
        }
        own
    }

    /// Adjusts the shares and sums up the activity, until it is dropped.
    pub async fn run(&self, clock: &dyn Clock, processors: usize) {
        loop {
            let before = clock.monotonic();
            share::divide(&self.select(|account| account.share.clone()), processors, before);
            clock.sleep(share::TICK).await;
            let now = clock.monotonic();
            if now.as_secs() == before.as_secs() {
                continue;
            }
            self.activity.collect(now);
            self.journal.end_abandoned_traces(now);
            for accounts in &self.accounts {
                accounts.write().retain(|_, account| {
                    account.idle_seconds.fetch_add(1, Relaxed) < IDLE_SECONDS
                        || Arc::strong_count(account) > 1
                        || account.rates().iter().any(|(_, rate)| rate.has_debt())
                });
            }
        }
    }
}
