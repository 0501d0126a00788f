//! The swarm: a run with an operator in which a random subset of all features is switched on.
//!
//! This file switches the features on and has their commands. `plan` chooses the steps, `clients` writes, `outages`
//! checks availability and progress, `wipes` restores from the drives, `history` reads the past, and `reports`
//! checks the numbers that an operator is shown.

mod admin;
mod before_wipes;
mod clients;
pub(super) mod history;
mod outages;
mod plan;
mod reports;
mod wipes;

use super::world::{Failed, World};
use crate::{
    buckets::BUCKETS,
    events::{self, receiver::Receiver},
    features::{Feature, Features},
    machine::Failure,
};
use ashlar_admin::running::Running;
use ashlar_s3api::{
    expiry::ExpiryRules,
    import::settings::{OBJECT_LOCK, plain_lock},
};
use ashlar_types::{BucketName, Versioning};
use serde_json::json;
use std::{collections::BTreeSet, sync::Arc};

const BUCKET: &str = BUCKETS[0];
const REPLICAS: &str = BUCKETS[1];
/// The transition rule for keys that begin with 1, including small objects.
const TRANSITION: &str = "<Rule><ID>cold</ID><Filter><And><Prefix>1</Prefix><ObjectSizeGreaterThan>1</ObjectSizeGreaterThan>\
    </And></Filter><Status>Enabled</Status><Transition><Days>1</Days><StorageClass>STANDARD_IA</StorageClass></Transition></Rule>";
const EXPIRATION: &str = "<Rule><ID>old</ID><Filter><Prefix>3-</Prefix></Filter><Status>Enabled</Status>\
    <Expiration><Days>1</Days></Expiration>\
    <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule>";
const MOVED_WITHIN_SECONDS: u64 = 20;

#[derive(Default)]
pub(super) struct Swarm {
    /// Those that were switched on, and then did something.
    pub(super) used: Features,
    is_configured: bool,
    receiver: Option<Receiver>,
    /// The objects that were acknowledged since the last restore or recovery.
    pub(super) recent: BTreeSet<u64>,
    pub(super) ledger: wipes::Ledger,
}

impl World {
    pub(super) fn is_swarm(&self) -> bool {
        self.cluster.shared.settings.swarm.is_some()
    }

    fn has(&self, feature: Feature) -> bool {
        self.cluster.shared.settings.has(feature)
    }

    /// Runs work on any node. Its failure is a violation.
    fn must<T: Send + 'static, F: Future<Output = Result<T, Failure>> + Send + 'static>(
        &mut self,
        what: &str,
        work: impl FnOnce(Arc<Running>) -> F + Send + 'static,
    ) -> Result<T, Failed> {
        let machine = self.any()?;
        self.on(machine, work)?.map_err(|error| Failed(format!("cannot {what}: {error}")))
    }

    pub(super) fn switch_on(&mut self) -> Result<(), Failed> {
        // These become `null` versions. Only they can be appended to in a bucket that gets versions.
        (0..3).try_for_each(|_| self.write())?;
        self.swarm.is_configured = true;
        let (bucket, has_versions) = (self.bucket()?, self.has(Feature::Versions));
        let rules = [(Feature::Transitions, TRANSITION), (Feature::Expiration, EXPIRATION)];
        let rules: String =
            rules.iter().filter(|(feature, _)| self.has(*feature)).map(|(_, rule)| *rule).collect();
        self.has_restriped = self.has(Feature::Transitions);
        self.swarm.receiver = self.has(Feature::Events).then(|| Receiver::start(&mut self.cluster, "hook"));
        let target = self.swarm.receiver.as_ref().map(|receiver| (receiver.name, receiver.url.clone()));
        self.must("configure the bucket", async move |node| {
            if has_versions {
                node.gateway.buckets.set_versioning(&bucket, Versioning::Enabled).await?;
                let replicas = node.gateway.buckets.get_fresh(&BucketName::parse(REPLICAS)?).await?;
                node.gateway.buckets.set_document(&replicas, OBJECT_LOCK, Some(plain_lock())).await?;
            }
            if !rules.is_empty() {
                let rules =
                    ExpiryRules::begun(&format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>"));
                node.gateway.buckets.set_document(&bucket, "lifecycle", Some(rules)).await?;
            }
            if let Some(target) = target {
                events::configure(node, BUCKET, vec![target]).await?;
            }
            Ok(())
        })?;
        self.raise_quota()?;
        if self.has(Feature::Replication) {
            self.answer("ReplicateBucket", json!({ "bucket": BUCKET, "to": REPLICAS }))?;
        }
        if self.has(Feature::History) {
            self.switch_history_on()?;
        }
        if self.has(Feature::Archive) {
            self.must("archive the configuration", async |node| {
                for confirms in [false, true] {
                    node.set_recovery_key(crate::machine::recovery_key().public(), confirms).await?;
                }
                Ok(node.wait_for_archive().await?)
            })?;
        }
        Ok(())
    }

    /// Every change withdraws the allowances of a split bucket.
    fn raise_quota(&mut self) -> Result<(), Failed> {
        let quota =
            json!({ "bucket": BUCKET, "bytes": 1_u64 << 34, "objects": 100_000 + self.objects.written });
        if self.has(Feature::Quota) {
            self.answer("SetBucketQuota", quota)?;
            self.answer("SetLimits", json!({ "user": crate::buckets::OWNER, "quota_bytes": "1 TiB" }))?;
        }
        Ok(())
    }

    /// One range is a merge.
    pub(super) fn split(&mut self, ranges: u32) -> Result<bool, Failed> {
        let request =
            json!({ "bucket": BUCKET, "merge": ranges == 1, "into": if ranges == 1 { 0 } else { ranges } });
        Ok(self.call("SplitBucket", request)?.is_ok_and(|reply| reply["changed"] == true))
    }

    pub(super) fn until_moved(&mut self) -> Result<bool, Failed> {
        for _ in 0..MOVED_WITHIN_SECONDS {
            self.wait(1)?;
            if self.sample()?.directory.is_some_and(|is| is.is_settled() && is.moves.is_empty()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Nodes read the key file when they start.
    pub(super) fn rotate_keys(&mut self) -> Result<bool, Failed> {
        self.cluster.shared.add_store_key();
        self.crash(true)?;
        self.wait(5)?;
        Ok(self.call("RewrapAll", json!({ "start": true }))?.is_ok())
    }

    /// Skips an event that the webhook refuses. All others must still arrive, which `reports` checks.
    pub(super) fn skip_event(&mut self) -> Result<bool, Failed> {
        self.swarm.receiver.iter().for_each(|receiver| receiver.set_refusing(true));
        self.write()?;
        self.write()?;
        self.wait(3)?;
        let is_skipped = match self.swarm.receiver.as_ref().and_then(Receiver::refused) {
            Some(id) => self.call("SkipEvent", json!({ "target": "hook", "id": id }))?.is_ok(),
            None => false,
        };
        self.swarm.receiver.iter().for_each(|receiver| receiver.set_refusing(false));
        Ok(is_skipped)
    }

    /// Follows the advice of `status` that concerns the features.
    pub(super) fn tend_features(&mut self, codes: &[&str]) -> Result<(), Failed> {
        if codes.contains(&"keys-without-backup") {
            let mark = self.answer("StoreKeys", json!({}))?["mark"].clone();
            drop(self.call("StoreKeysCopied", json!({ "mark": mark }))?);
        }
        if codes.contains(&"objects-unreadable") {
            self.delete_unreadable()?;
            if self.has(Feature::History) {
                self.purge_unreadable()?;
            }
        }
        self.abort_uploads(codes.contains(&"objects-unreadable"))
    }
}
