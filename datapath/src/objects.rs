//! Deletes, changes and listings: one command or query each, decided by metadata.

use crate::{
    refusal::object_error,
    seal::{DataKey, Keyring},
    store::{ObjectStore, WRONG_OUTCOME},
};
use ashlar_catalog::{
    ask,
    command::{ChangeVersion, Done, PartitionCommand},
};
use ashlar_runtime::RngExt;
use ashlar_types::{
    Bypass, Feature, ListPage, ListQuery, ObjectError, VersionId, VersionInfo, VersionPage, VersionQuery,
    service::{BucketInfo, ChangeObject, DeleteKey, Deleted, ObjectChange},
};
use std::sync::Arc;

impl ObjectStore {
    /// Refuses where versions cannot be locked yet: nodes of the release before would delete them.
    pub fn check_locks(&self) -> Result<(), ObjectError> {
        Ok(self.0.map().require(Feature::ObjectLock)?)
    }

    /// Whether it can encrypt where no client brings a key.
    pub fn has_keys(&self) -> bool {
        self.0.settings.keyring.encrypts()
    }

    pub fn keyring(&self) -> &Keyring {
        &self.0.settings.keyring
    }

    /// Has the key of a version encrypted with the store's newest one. `false`: it is already, or is none of the store's.
    #[ashlar_runtime::boxed]
    pub async fn rewrap(&self, bucket: &Arc<BucketInfo>, info: &VersionInfo) -> Result<bool, ObjectError> {
        let Some(seal) = &info.metadata.seal else { return Ok(false) };
        let core = &self.0;
        let Some(seal) = DataKey::rewrapped(&*core.env.rng, &core.settings.keyring, seal)? else {
            return Ok(false);
        };
        let change = ChangeObject {
            bucket: Arc::clone(bucket),
            key: info.key.clone(),
            version: Some(info.version_id),
            seen: Some(info.uid),
            change: ObjectChange::Seal(seal),
        };
        match self.change_object(change).await {
            Ok(_) => Ok(true),
            // It was deleted or replaced meanwhile.
            Err(
                ObjectError::NoSuchKey { .. } | ObjectError::NoSuchVersion | ObjectError::ConditionalConflict,
            ) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// At most 1000 keys, one result each, in order. Not atomic. `owner` owns the delete markers made.
    #[ashlar_runtime::boxed]
    pub async fn delete_objects(
        &self,
        bucket: &BucketInfo,
        keys: Vec<DeleteKey>,
        owner: &str,
        bypass: Bypass,
    ) -> Result<Vec<Result<Deleted, ObjectError>>, ObjectError> {
        let core = &self.0;
        let request = core.begin(bucket.group).await?;
        let (bucket_id, owner, salt) = (bucket.id, owner.to_owned(), core.env.rng.u128());
        // Where nothing can be locked yet, there is nothing to bypass.
        let command = if bypass == Bypass::Governance && core.map().has(Feature::ObjectLock) {
            PartitionCommand::DeleteBypassing { bucket: bucket_id, keys, owner, salt }
        } else {
            PartitionCommand::DeleteVersions { bucket: bucket_id, keys, owner, salt }
        };
        let Done::Deleted(results) = core.propose(bucket.group, Some(request), command).await? else {
            return Err(WRONG_OUTCOME);
        };
        Ok(results.into_iter().map(|result| result.map_err(object_error)).collect())
    }

    /// Answers the id of the version changed, if the bucket shows ids.
    #[ashlar_runtime::boxed]
    pub async fn change_object(&self, change: ChangeObject) -> Result<Option<VersionId>, ObjectError> {
        let ChangeObject { bucket, key, version, seen, change } = change;
        let core = &self.0;
        if matches!(change, ObjectChange::Retention { .. } | ObjectChange::LegalHold(_)) {
            core.map().require(Feature::ObjectLock)?;
        }
        let request = core.begin(bucket.group).await?;
        let change = ChangeVersion { bucket: bucket.id, key, version, seen, change };
        let command = PartitionCommand::ChangeVersion(Box::new(change));
        let Done::Changed(version_id) = core.propose(bucket.group, Some(request), command).await? else {
            return Err(WRONG_OUTCOME);
        };
        Ok(version_id)
    }

    /// Some clients take an empty page for the end, so a listing of the past looks further until the request's deadline.
    pub async fn list_objects(
        &self,
        bucket: &BucketInfo,
        mut query: ListQuery,
    ) -> Result<ListPage, ObjectError> {
        if bucket.past.is_none() {
            return self.0.ask(bucket.group, ask::List { bucket: bucket.id, query }).await;
        }
        let end = self.0.now() + self.0.settings.request_deadline;
        loop {
            let page =
                self.0.ask_objects(bucket, ask::List { bucket: bucket.id, query: query.clone() }).await?;
            match page.next {
                Some(next) if page.entries.is_empty() && self.0.now() < end => query.after = next,
                _ => return Ok(page),
            }
        }
    }

    pub async fn list_versions(
        &self,
        bucket: &BucketInfo,
        query: VersionQuery,
    ) -> Result<VersionPage, ObjectError> {
        // A moment has one version of each key.
        if bucket.past.is_some() {
            let VersionQuery { prefix, delimiter, key_after: after, max_entries, .. } = query;
            let page =
                Box::pin(self.list_objects(bucket, ListQuery { prefix, delimiter, after, max_entries }))
                    .await?;
            return Ok(VersionPage { entries: page.entries, next: page.next.map(|key| (key, None)) });
        }
        let query = ask::Versions { bucket: bucket.id, query };
        self.0.ask(bucket.group, query).await
    }
}
