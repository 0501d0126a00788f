//! The steps that history adds to a bucket's life: its default at creation, and the time in which it is deleted but recoverable.
//!
//! Group 0 decides between recovery and the end (see [`DirectoryCommand`]), and the home follows. Each step names its
//! deletion, so it may be repeated or late.

use super::Buckets;
use crate::audit::history_command;
use ashlar_catalog::{
    ask,
    command::{Command, Done, PartitionCommand, SystemCommand},
    history::{
        Budget, Deletion, DirectoryCommand, HistoryAnswer, HistoryCommand, HistoryDone, HistoryQuery, Status,
    },
    query::{BucketPhase, BucketRow},
};
use ashlar_member::cluster::{settings::duration::parse_duration, upkeep::NEW_BUCKET_HISTORY};
use ashlar_runtime::sync::lock;
use ashlar_types::{
    BucketId, BucketName, Feature, GroupId, ObjectError,
    history::BucketRef,
    service::{BucketInfo, Quota},
};
use std::collections::BTreeMap;

const WRONG_TYPE: ObjectError = ObjectError::Internal("metadata returned a result of the wrong type");

/// Deleted buckets stay in group 0, so an owner with a quota of buckets may have only so many more of them.
pub const DELETED_BEYOND_QUOTA: u64 = 100;

/// The owners at a limit, as of the last count of history.
#[derive(Debug, Default)]
pub struct Owners {
    /// Their buckets have together reached this limit of history.
    pub full: BTreeMap<String, u64>,
    /// They have so many deleted buckets.
    pub deleting: BTreeMap<String, u64>,
}

impl Buckets {
    /// An active bucket, or by its id also a deleted one. The read is linearizable.
    #[ashlar_runtime::boxed]
    pub async fn find(&self, bucket: &BucketRef) -> Result<BucketRow, ObjectError> {
        let map = self.metadata.map();
        let row = match bucket {
            BucketRef::Name(name) if !name.is_directory() || map.has(Feature::DirectoryBuckets) => {
                self.query(GroupId::SYSTEM, ask::Bucket { name: name.clone() }).await?
            }
            BucketRef::Id(id) if map.has(Feature::History) => self.row(*id).await?,
            BucketRef::Name(_) | BucketRef::Id(_) => None,
        };
        row.filter(|row| row.phase != BucketPhase::Reserved).ok_or(ObjectError::NoSuchBucket)
    }

    /// Gives a deleted bucket a name again. Once it has that, a background job opens it if this call does not.
    #[ashlar_runtime::boxed]
    pub async fn recover(
        &self,
        id: BucketId,
        name: BucketName,
        owner: String,
    ) -> Result<BucketInfo, ObjectError> {
        self.metadata.map().require(Feature::History)?;
        let row =
            self.row(id).await?.filter(|row| row.deletion().is_some()).ok_or(ObjectError::NoSuchBucket)?;
        let status = self.home_history(&row.info).await?.ok_or(ObjectError::NoSuchBucket)?;
        let Done::Bucket(info) = self.tell_directory(id, DirectoryCommand::Recover { name, owner }).await?
        else {
            return Err(WRONG_TYPE);
        };
        // A home that was restored from an older backup is open already.
        if let Some(deletion) = status.settings.deleted {
            self.reopen(&info, deletion).await?;
        }
        Ok(info)
    }

    /// The history as the bucket's home group has it. `None`: the bucket is deleted for good.
    #[ashlar_runtime::boxed]
    pub async fn home_history(&self, info: &BucketInfo) -> Result<Option<Status>, ObjectError> {
        match self.query(info.group, ask::History { bucket: info.id, query: HistoryQuery::GroupStatus }).await
        {
            Ok(HistoryAnswer::Status(status)) => Ok((!status.is_sealed).then_some(*status)),
            Ok(_) => Err(WRONG_TYPE),
            Err(ObjectError::NoSuchBucket) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Proposes to the bucket's home group, through the audit log.
    #[ashlar_runtime::boxed]
    pub async fn tell_home(
        &self,
        info: &BucketInfo,
        command: HistoryCommand,
    ) -> Result<HistoryDone, ObjectError> {
        history_command(&*self.metadata, info.group, info.id, command).await
    }

    pub fn set_owners(&self, owners: Owners) {
        *lock(&self.owners) = owners;
    }

    /// Whether the owner has too many recoverable buckets for this quota of buckets.
    pub(crate) fn has_deleted_too_many(&self, owner: &str, quota: u64) -> bool {
        lock(&self.owners)
            .deleting
            .get(owner)
            .is_some_and(|count| *count >= quota.saturating_add(DELETED_BEYOND_QUOTA))
    }

    /// Applies `new-bucket-history`, unless the bucket is active already.
    #[ashlar_runtime::boxed]
    pub(super) async fn begin_history(&self, info: &BucketInfo) -> Result<(), ObjectError> {
        if self.row(info.id).await?.is_none_or(|row| row.phase != BucketPhase::Reserved) {
            return Ok(());
        }
        // This node's copy of the settings may be seconds old.
        let setting = self.query(GroupId::SYSTEM, ask::Settings).await?.remove(NEW_BUCKET_HISTORY);
        let Some(keep) = setting.and_then(|text| parse_duration(&text).ok()) else { return Ok(()) };
        let keep_ms = u64::try_from(keep.as_millis()).unwrap_or(u64::MAX);
        self.tell_home(info, HistoryCommand::Default { keep_ms }).await?;
        // Otherwise a bucket that is filled and deleted between two counts would never meet the limit.
        let limits = self.query(GroupId::SYSTEM, ask::Limits { user: info.owner.clone() }).await?;
        let (owner_quota, is_full) =
            (Quota::of(&limits).bytes, lock(&self.owners).full.contains_key(&info.owner));
        if owner_quota.is_some() {
            self.tell_home(info, HistoryCommand::SetBudget(Budget { owner_quota, is_full })).await?;
        }
        Ok(())
    }

    /// Frees the name of a bucket that stays recoverable. `false`: it was recovered from this deletion, and is open.
    pub(super) async fn retain(&self, info: &BucketInfo, deletion: Deletion) -> Result<bool, ObjectError> {
        match self.tell_directory(info.id, DirectoryCommand::Retain(deletion)).await {
            Ok(Done::Bucket(recovered)) => self.reopen(&recovered, deletion).await.map(|()| false),
            Ok(_) | Err(ObjectError::NoSuchBucket) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Finishes an interrupted delete or recovery, or seals a deleted bucket whose time is over. Returns whether it did.
    #[ashlar_runtime::boxed]
    pub async fn finish_deleted(&self, info: &BucketInfo) -> Result<bool, ObjectError> {
        let Some(Status { settings, .. }) = self.home_history(info).await? else { return Ok(false) };
        let Some(deletion) = settings.deleted else { return Ok(false) };
        if let Some(row) = self.row(info.id).await? {
            // A restored home may know only an earlier deletion.
            let Some(retained) = row.deletion().filter(|retained| retained.number >= deletion.number) else {
                return self.retain(info, deletion).await.map(|_| true);
            };
            let is_due = settings.recoverable_until().is_some_and(|until| until <= self.env.clock.wall());
            if !(is_due && self.is_over(info).await? && self.forget(info.id, retained).await?) {
                return Ok(false);
            }
        }
        // Without its row nothing can recover the bucket. `finish_sealed` purges it.
        self.tell_home(info, HistoryCommand::Abandon { deletion: deletion.number }).await?;
        self.propose(info.group, Command::Partition(PartitionCommand::SealBucket { bucket: info.id }))
            .await?;
        tracing::info!(bucket = info.id.0, name = %info.name, "a deleted bucket is no longer recoverable");
        Ok(true)
    }

    /// Finishes a deletion that only group 0 knows, as after a restore. The home may have the bucket open, or not at all.
    #[ashlar_runtime::boxed]
    pub async fn reconcile_deleted(&self, info: &BucketInfo, deletion: Deletion) -> Result<(), ObjectError> {
        let Some(status) = self.home_history(info).await? else {
            return self.forget(info.id, deletion).await.map(drop);
        };
        // Objects are never deleted here: group 0 may be the older one, and lack a recovery.
        if status.settings.deleted.is_some()
            || self.query(info.group, ask::BucketStats { bucket: info.id }).await?.counters.versions() > 0
        {
            return Ok(());
        }
        // A recovery changes the row before it opens the home, so the row is checked last. Without history the seal is
        // final, so the row is removed first: no recovery can succeed after that.
        let is_still_deleted = if status.settings.has_past() {
            self.row(info.id).await?.and_then(|row| row.deletion()) == Some(deletion)
        } else {
            self.forget(info.id, deletion).await?
        };
        if !is_still_deleted {
            return Ok(());
        }
        // `finish_deleted` or `finish_sealed` continues from here.
        let seal = PartitionCommand::SealBucket { bucket: info.id };
        match self.propose(info.group, Command::Partition(seal)).await {
            Ok(_)
            | Err(ObjectError::BucketNotEmpty | ObjectError::NoSuchBucket | ObjectError::Standby(_)) => {
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Whether the time for a recovery is over by the group's clock, because this node's may be wrong.
    async fn is_over(&self, info: &BucketInfo) -> Result<bool, ObjectError> {
        self.propose(info.group, Command::Nothing).await?;
        let now = self.query(info.group, ask::GroupState).await?.clock;
        let until = self.home_history(info).await?.and_then(|status| status.settings.recoverable_until());
        Ok(until.is_some_and(|until| until <= now))
    }

    /// `false`: a recovery was faster.
    async fn forget(&self, id: BucketId, deletion: Deletion) -> Result<bool, ObjectError> {
        match self.tell_directory(id, DirectoryCommand::Forget { deletion: deletion.number }).await {
            Err(ObjectError::ConditionalConflict) => Ok(false),
            result => result.map(|_| true),
        }
    }

    async fn reopen(&self, info: &BucketInfo, deletion: Deletion) -> Result<(), ObjectError> {
        let reopen = HistoryCommand::Reopen { deletion: deletion.number, name: info.name.clone() };
        self.tell_home(info, reopen).await.map(drop)
    }

    async fn row(&self, bucket: BucketId) -> Result<Option<BucketRow>, ObjectError> {
        self.query(GroupId::SYSTEM, ask::BucketById { bucket }).await
    }

    async fn tell_directory(&self, bucket: BucketId, command: DirectoryCommand) -> Result<Done, ObjectError> {
        self.propose(GroupId::SYSTEM, Command::System(SystemCommand::History { bucket, command })).await
    }
}
