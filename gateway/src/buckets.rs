//! Bucket directory: name lookup, and the steps of create and delete across group 0 and the bucket's own
//! group.
//!
//! A bucket found in this node's copy of group 0 is used without asking the leader, and a request stays with
//! the bucket that it was authorised for. Bucket ids are never reused, so a stale copy can only lead to a
//! group that no longer knows the bucket. Group 0 is then queried, the request is refused as busy, and the
//! retry sees a fresh copy. A negative answer always comes from group 0. A deleted bucket is recovered under another name
//! only when no copy has the old one.

mod history;
mod lightest;
mod slow_upload;
#[cfg(test)]
mod tests;

pub use history::{DELETED_BEYOND_QUOTA, Owners};

use ashlar_catalog::{
    Ask, MetadataApi, ask,
    command::{Command, Done, PartitionCommand, SystemCommand},
    query::{BucketPhase, BucketRow},
};
use ashlar_datapath::{object_error, propose_error, query_error};
use ashlar_member::shards::health::Health;
use ashlar_runtime::{
    Env,
    request::metadata_turn,
    sync::{Mutex, lock},
};
use ashlar_s3api::{backend::BucketPage, expiry::ExpiryRules};
use ashlar_types::{
    BucketId, BucketName, ETagPolicy, Feature, GroupId, ObjectError, Versioning,
    service::{BucketInfo, BucketSettings, CreateBucket},
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// Deadline of one step of a directory change; long enough for several elections.
const STEP_DEADLINE: Duration = Duration::from_secs(10);
/// Rows that one purge command drops.
const PURGE_ROWS: u32 = 1000;

#[derive(Clone)]
pub struct Buckets {
    metadata: Arc<dyn MetadataApi>,
    env: Env,
    health: Health,
    counts: Arc<Mutex<lightest::Counts>>,
    owners: Arc<Mutex<Owners>>,
}

impl Buckets {
    pub fn new(metadata: Arc<dyn MetadataApi>, env: Env, health: Health) -> Self {
        Self { metadata, env, health, counts: Arc::default(), owners: Arc::default() }
    }

    /// An active bucket, perhaps from this node's copy of the directory.
    pub async fn get(&self, name: &BucketName) -> Result<BucketInfo, ObjectError> {
        if name.is_directory() && !self.metadata.map().has(Feature::DirectoryBuckets) {
            return Err(ObjectError::NoSuchBucket);
        }
        let question = ask::Bucket { name: name.clone() };
        active(self.metadata.ask_local(question, STEP_DEADLINE).await.map_err(query_error)?)
    }

    /// An active bucket, by a linearizable read.
    pub async fn get_fresh(&self, name: &BucketName) -> Result<BucketInfo, ObjectError> {
        active(self.query(GroupId::SYSTEM, ask::Bucket { name: name.clone() }).await?)
    }

    /// Resolves `NoSuchBucket` from an operation, which may stem from a stale directory copy. Group 0 says
    /// whether the name is free now or belongs to another bucket, for which the caller was not authorised.
    pub async fn settle<T>(
        &self,
        bucket: &BucketInfo,
        result: Result<T, ObjectError>,
    ) -> Result<T, ObjectError> {
        if !matches!(result, Err(ObjectError::NoSuchBucket)) {
            return result;
        }
        self.get_fresh(&bucket.name).await.and(Err(ObjectError::BucketBusy))
    }

    /// The same for a copy, where either bucket may be the missing one.
    pub async fn settle_copy<T>(
        &self,
        source: &BucketInfo,
        bucket: &BucketInfo,
        result: Result<T, ObjectError>,
    ) -> Result<T, ObjectError> {
        if matches!(result, Err(ObjectError::NoSuchBucket)) {
            self.get_fresh(&source.name).await?;
        }
        self.settle(bucket, result).await
    }

    pub async fn list(&self, page: BucketPage<'_>) -> Result<Vec<BucketInfo>, ObjectError> {
        let owner = page.owner.to_owned();
        let rows = if self.metadata.map().has(Feature::BucketQueries) {
            let (prefix, after) = (page.prefix.to_owned(), page.after.to_owned());
            let limit = u32::try_from(page.limit).unwrap_or(u32::MAX);
            self.query(GroupId::SYSTEM, ask::BucketPage { owner, prefix, after, limit }).await?
        } else {
            self.query(GroupId::SYSTEM, ask::Buckets { owner }).await?
        };
        Ok(page.select(rows.into_iter().map(|row| row.info)))
    }

    /// A page of the buckets of all owners. Needs feature level 5.
    pub async fn list_all(
        &self,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<BucketInfo>, ObjectError> {
        let (prefix, after, limit) =
            (prefix.to_owned(), after.to_owned(), u32::try_from(limit).unwrap_or(u32::MAX));
        let rows = self.query(GroupId::SYSTEM, ask::AllBucketsPage { prefix, after, limit }).await?;
        Ok(rows.into_iter().map(|row| row.info).collect())
    }

    /// Reserves the name, creates the bucket in a group, activates the name. Each step can be repeated, by
    /// this gateway or, if it dies, by a background job.
    #[ashlar_runtime::boxed]
    pub async fn create(&self, create: CreateBucket) -> Result<BucketInfo, ObjectError> {
        let CreateBucket { name, owner, location, documents } = create;
        // Older releases cannot decode such a name.
        if name.is_directory() && !self.metadata.map().has(Feature::DirectoryBuckets) {
            return Err(ObjectError::Unavailable("names that end in --x-s3 need `ashlar upgrade finalize`"));
        }
        let group = self.choose_group(&name).await?;
        let reserve = SystemCommand::ReserveBucket { name, owner, location, group, documents };
        let Done::Bucket(info) = self.propose(GroupId::SYSTEM, Command::System(reserve)).await? else {
            return Err(ObjectError::Internal("metadata group 0 returned an outcome of the wrong type"));
        };
        self.finish_create(&info).await?;
        Ok(info)
    }

    /// The second and third step of a create.
    pub async fn finish_create(&self, info: &BucketInfo) -> Result<(), ObjectError> {
        let create = PartitionCommand::CreateBucket { bucket: info.clone() };
        self.propose(info.group, Command::Partition(create)).await?;
        if self.metadata.map().has(Feature::History) {
            self.begin_history(info).await?;
        }
        let activate = SystemCommand::ActivateBucket { bucket: info.id };
        self.propose(GroupId::SYSTEM, Command::System(activate)).await?;
        Ok(())
    }

    /// Seals the bucket, frees the name, purges the rows. Once it is sealed, a background job finishes the
    /// rest if this call does not. A bucket with a past only loses its name.
    #[ashlar_runtime::boxed]
    pub async fn delete(&self, info: &BucketInfo) -> Result<(), ObjectError> {
        // Sealing is idempotent. Without this check, deleting an already deleted bucket would succeed
        // although another bucket has its name now.
        if self.get_fresh(&info.name).await?.id != info.id {
            return Err(ObjectError::BucketBusy);
        }
        let seal = PartitionCommand::SealBucket { bucket: info.id };
        match self.propose(info.group, Command::Partition(seal)).await {
            // A concurrent delete has freed the name and purged the bucket.
            Ok(_) | Err(ObjectError::NoSuchBucket) => {}
            Err(error) => return Err(error),
        }
        if self.metadata.map().has(Feature::History)
            && let Some(status) = self.home_history(info).await?
        {
            return match status.settings.deleted {
                Some(deletion) if self.retain(info, deletion).await? => Ok(()),
                // The delete has raced with a recovery.
                Some(_) | None => Err(ObjectError::BucketBusy),
            };
        }
        self.free_name(info).await?;
        // The name is gone, as the client asked; only unreachable rows are left.
        if let Err(error) = self.purge(info).await {
            tracing::warn!(
                bucket = info.id.0, %error,
                "cannot purge the metadata of a deleted bucket; retrying in the background"
            );
        }
        Ok(())
    }

    /// The second step of a delete. The bucket must be sealed.
    async fn free_name(&self, info: &BucketInfo) -> Result<(), ObjectError> {
        let remove = SystemCommand::RemoveBucket { bucket: info.id };
        self.propose(GroupId::SYSTEM, Command::System(remove)).await?;
        Ok(())
    }

    /// The last step of a delete. The name must be free.
    async fn purge(&self, info: &BucketInfo) -> Result<(), ObjectError> {
        let purge = PartitionCommand::PurgeBucket { bucket: info.id, limit: PURGE_ROWS };
        while let Done::Purged { more: true } =
            self.propose(info.group, Command::Partition(purge.clone())).await?
        {}
        Ok(())
    }

    /// Linearizable read from the bucket's group, which also proves that the bucket exists.
    #[ashlar_runtime::boxed]
    pub async fn versioning(&self, info: &BucketInfo) -> Result<Versioning, ObjectError> {
        if let Some(state) = self.query(info.group, ask::BucketState { bucket: info.id }).await?
            && !state.sealed
        {
            return Ok(state.versioning);
        }
        self.settle(info, Err(ObjectError::NoSuchBucket)).await
    }

    #[ashlar_runtime::boxed]
    pub async fn set_versioning(&self, info: &BucketInfo, versioning: Versioning) -> Result<(), ObjectError> {
        let command = PartitionCommand::SetVersioning { bucket: info.id, versioning };
        let result = self.propose(info.group, Command::Partition(command)).await;
        self.settle(info, result).await.map(|_| ())
    }

    /// Applies to later writes; other nodes follow within moments.
    #[ashlar_runtime::boxed]
    pub async fn set_etag_policy(
        &self,
        name: &BucketName,
        etags: ETagPolicy,
    ) -> Result<BucketInfo, ObjectError> {
        let bucket = self.get_fresh(name).await?.id;
        let command = SystemCommand::SetETagPolicy { bucket, etags };
        let Done::Bucket(info) = self.propose(GroupId::SYSTEM, Command::System(command)).await? else {
            return Err(ObjectError::Internal("metadata group 0 returned an outcome of the wrong type"));
        };
        Ok(info)
    }

    /// The bucket's settings, at the revision in its directory row or a later one.
    pub async fn settings(&self, bucket: BucketId) -> Result<BucketSettings, ObjectError> {
        let question = ask::BucketSettings { bucket };
        let settings = self.metadata.ask_local(question, STEP_DEADLINE).await.map_err(query_error)?;
        // The directory row had settings, so the bucket was deleted meanwhile.
        settings.map(|settings| *settings).ok_or(ObjectError::BucketBusy)
    }

    /// The documents of a bucket's settings, by a linearizable read.
    pub async fn documents(&self, name: &BucketName) -> Result<BTreeMap<String, String>, ObjectError> {
        let info = self.get_fresh(name).await?;
        Ok(if info.settings.0 == 0 { BTreeMap::new() } else { self.settings(info.id).await?.documents })
    }

    /// In force on this node on return; other nodes follow within moments.
    #[ashlar_runtime::boxed]
    pub async fn set_document(
        &self,
        info: &BucketInfo,
        document: &str,
        text: Option<String>,
    ) -> Result<(), ObjectError> {
        let name = document.to_owned();
        let command = SystemCommand::SetBucketDocument { bucket: info.id, name, document: text };
        let result = self.propose(GroupId::SYSTEM, Command::System(command)).await;
        self.settle(info, result).await?;
        // This node's replica answers, so it has applied the change afterwards.
        self.get_fresh(&info.name).await.map(|_| ())
    }

    /// Adds or removes the lifecycle rule that `ashlar site add` offers.
    #[ashlar_runtime::boxed]
    pub(crate) async fn set_site_rule(
        &self,
        info: &BucketInfo,
        days: Option<u32>,
    ) -> Result<(), ObjectError> {
        let before = self.documents(&info.name).await?.remove("lifecycle");
        match ExpiryRules::with_site_rule(before.as_deref(), days) {
            Ok(Some(document)) if Some(&document) != before.as_ref() => {
                let (name, expected) = ("lifecycle".to_owned(), before.unwrap_or_default());
                let command =
                    SystemCommand::ReplaceBucketDocument { bucket: info.id, name, expected, document };
                self.propose(GroupId::SYSTEM, Command::System(command)).await.map(drop)
            }
            Ok(None) if before.is_some() => self.set_document(info, "lifecycle", None).await,
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Finishes creates whose gateway died between two steps, and abandons those that are too old.
    #[ashlar_runtime::boxed]
    pub async fn finish_reserved(&self) -> Result<(), ObjectError> {
        let rows = self.query(GroupId::SYSTEM, ask::BucketRows).await?;
        for row in rows.iter().filter(|row| row.phase == BucketPhase::Reserved) {
            match self.finish_create(&row.info).await {
                Ok(()) => tracing::info!(bucket = row.info.id.0, "finished an interrupted bucket creation"),
                Err(ObjectError::BucketBusy) => {
                    // Does nothing to a bucket that has become active meanwhile.
                    let abandon = SystemCommand::AbandonBucket { bucket: row.info.id };
                    self.propose(GroupId::SYSTEM, Command::System(abandon)).await?;
                    tracing::info!(
                        bucket = row.info.id.0,
                        "released a bucket name whose creation never finished"
                    );
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Finishes deletes in a group whose gateway died after it had sealed the bucket.
    #[ashlar_runtime::boxed]
    pub async fn finish_sealed(&self, group: GroupId) -> Result<(), ObjectError> {
        for info in self.query(group, ask::SealedBuckets).await? {
            self.free_name(&info).await?;
            self.purge(&info).await?;
            tracing::info!(bucket = info.id.0, "finished an interrupted bucket deletion");
        }
        Ok(())
    }

    async fn choose_group(&self, name: &BucketName) -> Result<GroupId, ObjectError> {
        // Some clients create their bucket again before every upload.
        let known = self.metadata.ask_local(ask::Bucket { name: name.clone() }, STEP_DEADLINE).await;
        if let Some(row) = known.map_err(query_error)? {
            return Ok(row.info.group);
        }
        let now = self.env.clock.monotonic();
        if lock(&self.counts).claim_count(now) {
            let rows = self.query(GroupId::SYSTEM, ask::BucketRows).await?;
            lock(&self.counts).count(&rows, now);
        }
        let groups = lightest::candidates(&self.metadata.map(), &self.health);
        let chosen = lock(&self.counts).choose(name, &groups, &*self.env.rng, now);
        chosen.ok_or(ObjectError::Unavailable("the cluster is not bootstrapped"))
    }

    async fn query<Q: ask::Question>(&self, group: GroupId, question: Q) -> Result<Q::Answer, ObjectError> {
        let _turn = metadata_turn().await;
        self.metadata.ask(group, question, STEP_DEADLINE).await.map_err(query_error)
    }

    async fn propose(&self, group: GroupId, command: Command) -> Result<Done, ObjectError> {
        let _turn = metadata_turn().await;
        let request = self.metadata.begin(group).await.map_err(query_error)?;
        let outcome = self.metadata.propose(group, Some(request), command, STEP_DEADLINE).await;
        outcome.map_err(propose_error)?.map_err(object_error)
    }
}

fn active(row: Option<BucketRow>) -> Result<BucketInfo, ObjectError> {
    let active = row.filter(|row| row.phase == BucketPhase::Active);
    active.map(|row| row.info).ok_or(ObjectError::NoSuchBucket)
}
