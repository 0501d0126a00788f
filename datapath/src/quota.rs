//! Quotas over all buckets of a user.
//!
//! The buckets are in several groups, so no apply can check the sum. Each gateway counts it about once a second while the
//! user writes, and adds its own commits since. Only a new count proves that a quota is full; if just that estimate
//! says so, the client is asked to retry.

use crate::{
    accounts::{Account, State},
    refusal::query_error,
    store::{Core, ObjectStore},
    version::find_version,
};
use ashlar_catalog::{Ask, ask, query::ContentWanted, ranges::Usage};
use ashlar_runtime::{
    request::{self, Wait},
    sync::lock,
};
use ashlar_types::{
    Feature, GroupId, ObjectError, ObjectKey, ObjectMetadata, UploadId, VersionId, Versioning,
    service::{BucketInfo, Quota},
    tenant::{Limit, Limits},
};
use futures_util::{StreamExt, stream};
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

const FRESH: Duration = Duration::from_secs(1);
const DEADLINE: Duration = Duration::from_secs(2);
/// The pause after a count, in multiples of its duration.
const PAUSE_FACTOR: u32 = 4;
const RECOUNT_WAIT_MAX: Duration = Duration::from_secs(10);
const ACCOUNTS_MAX: usize = 16_384;
const BUCKET_PAGE: u32 = 1000;
const QUERIES_AT_ONCE: usize = 16;

/// The quota that applies to a write.
pub(crate) struct OwnerQuota {
    account: Arc<Account>,
    quota: Quota,
    bucket: BucketInfo,
    kind: WriteKind,
}

/// The kind of a write, which decides what it replaces.
pub(crate) enum WriteKind {
    Version(ObjectKey),
    Part(ObjectKey, UploadId, u16),
    Append,
}

/// A commit in progress, until it is dropped.
pub(crate) struct Charge(Arc<Account>, Usage);

impl Drop for Charge {
    fn drop(&mut self) {
        let mut state = lock(&self.0.state);
        state.ended = state.ended.plus(self.1);
    }
}

/// Whether the paired site sent the version. It has acknowledged it already, so no quota may refuse it.
pub(crate) fn is_of_pair(metadata: &ObjectMetadata) -> bool {
    metadata.lineage.as_ref().is_some_and(|lineage| lineage.details.is_of_pair)
}

impl Core {
    fn account(&self, user: &str) -> Arc<Account> {
        if let Some(account) = self.accounts.0.read().get(user) {
            return Arc::clone(account);
        }
        let mut accounts = self.accounts.0.write();
        if accounts.len().is_multiple_of(ACCOUNTS_MAX) {
            accounts.retain(|_, account| {
                Arc::strong_count(account) > 1 || Arc::strong_count(&account.creating) > 1
            });
        }
        Arc::clone(accounts.entry(user.to_owned()).or_default())
    }

    /// The user's limits as of a second ago, or the last known ones if group 0 cannot be read.
    async fn limits(&self, account: &Account, user: &str) -> Arc<Limits> {
        let known = lock(&account.state).limits.clone();
        if let Some((limits, _)) = known.as_ref().filter(|(_, until)| self.now() < *until) {
            return Arc::clone(limits);
        }
        let mut limits = known.map(|(limits, _)| limits).unwrap_or_default();
        if self.map().has(Feature::Tenants) {
            let read =
                Box::pin(self.metadata.ask_local(ask::Limits { user: user.to_owned() }, DEADLINE)).await;
            limits = read.map_or(limits, Arc::new);
        }
        lock(&account.state).limits = Some((Arc::clone(&limits), self.now() + FRESH));
        limits
    }

    /// The quota of the bucket's owner, if there is one.
    pub(crate) async fn owner_quota(&self, bucket: &BucketInfo, kind: WriteKind) -> Option<Arc<OwnerQuota>> {
        let account = self.account(&bucket.owner);
        let quota = Quota::of(&*self.limits(&account, &bucket.owner).await);
        (quota != Quota::default())
            .then(|| Arc::new(OwnerQuota { account, quota, bucket: bucket.clone(), kind }))
    }
}

impl OwnerQuota {
    /// Refuses a write of this size before its body is read.
    pub(crate) async fn check(&self, core: &Core, bytes: u64) -> Result<(), ObjectError> {
        Box::pin(self.admit(core, bytes, |_, _| ())).await
    }

    /// Counts a write that is about to be committed, or refuses it.
    pub(crate) async fn charge(&self, core: &Core, bytes: u64) -> Result<Charge, ObjectError> {
        let add = |state: &mut State, growth| {
            (state.used, state.begun) = (state.used.plus(growth), state.begun.plus(growth));
            Charge(Arc::clone(&self.account), growth)
        };
        Box::pin(self.admit(core, bytes, add)).await
    }

    async fn admit<T>(
        &self,
        core: &Core,
        bytes: u64,
        add: impl Fn(&mut State, Usage) -> T,
    ) -> Result<T, ObjectError> {
        let (arrived, growth) =
            (core.now(), Usage { bytes, objects: matches!(self.kind, WriteKind::Version(_)).into() });
        let attempt = |growth: Usage| {
            let state = &mut *lock(&self.account.state);
            state.used.may_grow(growth, self.quota).then(|| add(state, growth))
        };
        // While one write renews a recent count, the others use that.
        let is_recent = lock(&self.account.state)
            .count
            .is_some_and(|(began, next)| arrived < next + (next - began) + 2 * FRESH);
        if !is_recent || self.account.counting.try_lock().is_ok() {
            self.count(core, arrived.saturating_sub(FRESH), Duration::ZERO).await;
        }
        if let Some(admitted) = attempt(growth) {
            return Ok(admitted);
        }
        self.count(core, arrived, RECOUNT_WAIT_MAX).await;
        let growth = growth.minus(self.replaced(core).await?);
        attempt(growth).ok_or_else(|| self.refusal(growth, arrived))
    }

    fn refusal(&self, growth: Usage, arrived: Duration) -> ObjectError {
        let state = lock(&self.account.state);
        if state.count.is_none_or(|(began, _)| began < arrived) || state.counted.may_grow(growth, self.quota)
        {
            return ObjectError::SlowDown(
                "the quota of the bucket's owner is nearly full, or cannot be counted now",
            );
        }
        match self.quota.bytes.filter(|max| growth.bytes > max.saturating_sub(state.counted.bytes)) {
            Some(max) => ObjectError::UserQuotaExceeded(Limit::Bytes, max),
            None => ObjectError::UserQuotaExceeded(Limit::Objects, self.quota.objects.unwrap_or(0)),
        }
    }

    /// The size of the version or part that this write would overwrite.
    async fn replaced(&self, core: &Core) -> Result<Usage, ObjectError> {
        let key = match &self.kind {
            WriteKind::Version(key) => key.clone(),
            WriteKind::Append => return Ok(Usage::default()),
            WriteKind::Part(key, upload, number) => {
                let after = number.saturating_sub(1);
                let query =
                    ask::Parts { bucket: self.bucket.id, key: key.clone(), upload: *upload, after, limit: 1 };
                let page = core.ask(self.bucket.group, query).await?.ok_or(ObjectError::NoSuchUpload)?;
                let same = page.parts.first().filter(|part| part.part_number == *number);
                return Ok(Usage { bytes: same.map_or(0, |part| part.size), objects: 0 });
            }
        };
        match find_version(core, &self.bucket, key, Some(VersionId::Null), ContentWanted::No).await {
            Ok(found) if found.versioning != Versioning::Enabled => {
                Ok(Usage { bytes: found.info.size, objects: 1 })
            }
            Ok(_)
            | Err(
                ObjectError::NoSuchKey { .. }
                | ObjectError::NoSuchVersion
                | ObjectError::IsDeleteMarker { .. },
            ) => Ok(Usage::default()),
            Err(error) => Err(error),
        }
    }

    /// Counts the user's buckets, unless a count began after `since` or the pause lasts longer than `wait_max`.
    async fn count(&self, core: &Core, since: Duration, wait_max: Duration) {
        let due_in = || match lock(&self.account.state).count {
            Some((began, next)) => {
                Some(next.saturating_sub(core.now())).filter(|left| began <= since && *left <= wait_max)
            }
            None => Some(Duration::ZERO),
        };
        let Some(_timer) = due_in().map(|_| request::timer(Wait::Metadata)) else { return };
        let _counting = self.account.counting.lock().await;
        let Some(pause) = due_in() else { return };
        core.env.clock.sleep(pause).await;
        let (began, ended) = (core.now(), lock(&self.account.state).ended);
        let stats = match owned_buckets(core, &self.bucket.owner).await {
            Ok(buckets) => stats(core, &buckets).await,
            Err(_) => vec![None],
        };
        let (state, now) = (&mut *lock(&self.account.state), core.now());
        state.counted =
            stats.iter().flatten().fold(Usage::default(), |sum, stats| sum.plus(stats.counters.into()));
        let used = state.counted.plus(state.begun.minus(ended));
        // An incomplete count can only raise the estimate.
        state.used = if stats.iter().all(Option::is_some) { used } else { used.plus(state.used.minus(used)) };
        state.count = Some((began, now + (now - began) * PAUSE_FACTOR));
    }
}

async fn owned_buckets(core: &Core, user: &str) -> Result<Vec<BucketInfo>, ObjectError> {
    let mut buckets: Vec<BucketInfo> = Vec::new();
    loop {
        let after = buckets.last().map(|last| last.name.to_string()).unwrap_or_default();
        let question =
            ask::BucketPage { owner: user.to_owned(), prefix: String::new(), after, limit: BUCKET_PAGE };
        let page = core.metadata.ask(GroupId::SYSTEM, question, DEADLINE).await.map_err(query_error)?;
        let is_last = page.len() < BUCKET_PAGE as usize;
        buckets.extend(page.into_iter().map(|row| row.info));
        if is_last {
            return Ok(buckets);
        }
    }
}

type Stats = Vec<Option<ashlar_catalog::query::BucketStats>>;

async fn stats(core: &Core, buckets: &[BucketInfo]) -> Stats {
    let silent = &Mutex::new(BTreeSet::new());
    let read = |index: usize| async move {
        let BucketInfo { id: bucket, group, .. } = buckets[index];
        if lock(silent).contains(&group) {
            return None;
        }
        let stats = core.metadata.ask(group, ask::BucketStats { bucket }, DEADLINE).await;
        if let Err(ashlar_catalog::MetadataError::Unavailable { group, .. }) = stats {
            lock(silent).insert(group);
        }
        stats.ok()
    };
    stream::iter(0..buckets.len()).map(read).buffered(QUERIES_AT_ONCE).collect().await
}

impl ObjectStore {
    /// The limits of a user, at most a second old.
    pub async fn user_limits(&self, user: &str) -> Arc<Limits> {
        self.0.limits(&self.0.account(user), user).await
    }

    /// Makes the next request read the user's limits again.
    pub fn forget_limits(&self, user: &str) {
        lock(&self.0.account(user).state).limits = None;
    }

    /// The active buckets of a user. Needs feature level 5.
    #[ashlar_runtime::boxed]
    pub async fn owned_buckets(&self, user: &str) -> Result<Vec<BucketInfo>, ObjectError> {
        owned_buckets(&self.0, user).await
    }

    /// The counters and the quota of each bucket; `None` if it is gone or its group does not answer.
    #[ashlar_runtime::boxed]
    pub async fn bucket_stats(&self, buckets: &[BucketInfo]) -> Stats {
        stats(&self.0, buckets).await
    }

    /// Waits until this node creates no other bucket for the user.
    pub async fn exclude_creation(&self, user: &str) -> tokio::sync::OwnedMutexGuard<()> {
        Arc::clone(&self.0.account(user).creating).lock_owned().await
    }
}
