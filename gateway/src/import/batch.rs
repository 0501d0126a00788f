//! Some keys of an import, as the leader hands them to a node.

use super::{
    key::KeyImport,
    source::{ImportError, Source, Traits},
};
use crate::{
    gateway::Gateway,
    remotes::{listing::Listed, throttle::is_throttled},
    replication::Failure,
};
use ashlar_catalog::import::{Options, Phase, Position, Progress};
use ashlar_s3api::import::settings;
use ashlar_types::{BucketName, SealWith, service::BucketInfo};
use futures_util::{StreamExt, TryStreamExt, future::BoxFuture, stream};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::sync::OnceCell;

const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(2)];
/// A version fails if the source throttles it for so long while it answers listings. It may have lost the object.
const THROTTLED_MAX: Duration = Duration::from_secs(300);

/// The state that all batches of a run share.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    pub(super) options: Options,
    pub(super) name: BucketName,
    /// `None` only in a dry run, for a bucket that does not exist yet.
    pub bucket: Option<BucketInfo>,
    /// `None`: a dry run.
    pub(super) run: Option<u64>,
    pub(super) traits: Traits,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Batch {
    pub(super) plan: Plan,
    pub(super) phase: Phase,
    /// Each with its versions at the source, the newest first. A key without any is listed by its node.
    pub(super) keys: Vec<(String, Vec<Listed>)>,
    pub(super) to: Position,
}

/// The state that the keys of a batch share.
pub(super) struct Worker<'a> {
    pub(super) gateway: &'a Gateway,
    pub(super) plan: &'a Plan,
    pub(super) source: Source,
    /// The default encryption of the bucket or the cluster.
    pub(super) seal: Option<SealWith>,
    /// Set once a version has passed `Source::check_rights`.
    pub(super) has_rights: OnceCell<()>,
}

impl Plan {
    pub(super) async fn source(&self, gateway: &Gateway) -> Result<Source, Failure> {
        let source = Source::new(gateway, &self.options, self.traits).await?;
        if source.remote.config.url != self.options.url {
            return Err(Failure::refused("the remote has another URL now; run the import again"));
        }
        Ok(source)
    }

    /// `None` in a dry run.
    pub(super) fn target(&self) -> Option<(&BucketInfo, u64)> {
        self.bucket.as_ref().zip(self.run)
    }
}

impl Batch {
    pub fn versions(&self) -> usize {
        self.keys.iter().map(|(_, versions)| versions.len().max(1)).sum()
    }

    /// Fails only if the whole batch must be repeated.
    pub fn run(self, gateway: &Gateway) -> BoxFuture<'_, Result<Progress, Failure>> {
        Box::pin(async move {
            let Self { plan, phase, keys, to } = self;
            let documents = if plan.bucket.is_some() {
                gateway.buckets.documents(&plan.name).await?
            } else {
                Default::default()
            };
            let seal = documents
                .get(settings::ENCRYPTION)
                .and_then(|document| settings::default_encryption(document));
            let worker = &Worker {
                gateway,
                source: plan.source(gateway).await?,
                plan: &plan,
                seal: seal.or(gateway.member.encrypts_by_default().then_some(SealWith::Store)),
                has_rights: OnceCell::new(),
            };
            let keys = stream::iter(keys)
                .map(|(key, versions)| Box::pin(KeyImport::run(worker, phase, key, versions)));
            let (mut keys, mut all) =
                (keys.buffer_unordered(worker.source.remote.at_once()).boxed(), Progress::default());
            while let Some(progress) = keys.try_next().await? {
                all.extend(progress);
            }
            all.exceptions.sort_by(|a, b| a.key.cmp(&b.key));
            Ok(Progress { to, ..all })
        })
    }
}

impl Worker<'_> {
    /// Runs a step like `retrying`, within the concurrency that the source tolerates. Steps must not be nested.
    pub(super) async fn step<T, F: Future<Output = Result<T, ImportError>>>(
        &self,
        step: impl Fn() -> F,
    ) -> Result<T, ImportError> {
        self.retrying(|| async {
            let _permit = self.source.remote.throttle.admit().await;
            step().await
        })
        .await
    }

    /// Repeats a step while the source throttles it, and twice after another outage.
    pub(super) async fn retrying<T, F: Future<Output = Result<T, ImportError>>>(
        &self,
        step: impl Fn() -> F,
    ) -> Result<T, ImportError> {
        let (clock, mut pauses, mut throttled_at) = (&self.source.clock, RETRY_PAUSES.into_iter(), None);
        loop {
            let pause = match Box::pin(step()).await {
                Err(ImportError::Source(error)) if is_throttled(&error) => {
                    if Box::pin(self.source.server()).await.is_err() {
                        return Err(ImportError::Busy(error));
                    }
                    let now = clock.monotonic();
                    if now > *throttled_at.get_or_insert(now) + THROTTLED_MAX {
                        return Err(error.into());
                    }
                    RETRY_PAUSES[0]
                }
                Err(trouble) if trouble.is_outage() => pauses.next().ok_or(trouble)?,
                result => return result,
            };
            clock.sleep(pause).await;
        }
    }

    /// The reason for a version's failure. An outage fails the batch instead, unless the source answers other requests:
    /// an object that it has lost must not stop the import.
    pub(super) async fn reason(&self, trouble: ImportError) -> Result<String, Failure> {
        if trouble.is_outage()
            && (!matches!(trouble, ImportError::Source(_)) || self.source.server().await.is_err())
        {
            return Err(trouble.into());
        }
        Ok(trouble.to_string())
    }
}
