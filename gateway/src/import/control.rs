//! Starts an import, and sends its commands and queries to the bucket's group.

use super::{
    Plan,
    source::{KEY_VERSIONS_MAX, Source, denied},
};
use crate::{gateway::Gateway, replication::Failure};
use ashlar_catalog::{
    Ask, ask,
    command::{Done, PartitionCommand},
    import::{Import, ImportAnswer, ImportCommand, ImportQuery, KeyVersions, Options, Phase},
    query::BucketStats,
    replication::{ReplicationAnswer, ReplicationCommand, ReplicationQuery},
};
use ashlar_datapath::query_error;
use ashlar_member::cluster::credentials::ROOT_USER;
use ashlar_s3api::import::settings;
use ashlar_types::{
    BucketName, ObjectError, ObjectKey, UploadQuery, Versioning,
    service::{BucketInfo, CreateBucket},
};
use std::{collections::BTreeMap, time::Duration};

const DEADLINE: Duration = Duration::from_secs(10);
const WRONG_ANSWER: ObjectError = ObjectError::Internal("metadata returned an answer of the wrong type");

impl Gateway {
    pub async fn import_command(
        &self,
        bucket: &BucketInfo,
        command: ImportCommand,
    ) -> Result<Done, ObjectError> {
        let command = ReplicationCommand::Import(Box::new(command));
        Box::pin(self.propose_guarded(
            bucket.group,
            PartitionCommand::Replication { bucket: bucket.id, command },
            true,
        ))
        .await
    }

    pub async fn ask_import(
        &self,
        bucket: &BucketInfo,
        query: ImportQuery,
    ) -> Result<ImportAnswer, ObjectError> {
        let answer = self.ask_replication(bucket.group, ReplicationQuery::Import(bucket.id, query)).await?;
        if let ReplicationAnswer::Import(answer) = answer { Ok(answer) } else { Err(WRONG_ANSWER) }
    }

    pub async fn import(&self, bucket: &BucketInfo) -> Result<Option<Import>, ObjectError> {
        let ImportAnswer::Records(mut records) = self.ask_import(bucket, ImportQuery::Record).await? else {
            return Err(WRONG_ANSWER);
        };
        Ok(records.pop().map(|(_, import)| import))
    }

    pub(super) async fn key_versions(
        &self,
        bucket: &BucketInfo,
        key: &ObjectKey,
    ) -> Result<KeyVersions, ObjectError> {
        let mut all = KeyVersions::default();
        loop {
            let query = ImportQuery::Key { key: key.clone(), below: all.next };
            let ImportAnswer::Key(page) = self.ask_import(bucket, query).await? else {
                return Err(WRONG_ANSWER);
            };
            (all.is_changed, all.next) = (all.is_changed || page.is_changed, page.next);
            all.versions.extend(page.versions);
            if all.next.is_none() || all.versions.len() > KEY_VERSIONS_MAX {
                return Ok(all);
            }
        }
    }

    pub async fn bucket_stats(&self, bucket: &BucketInfo) -> Result<BucketStats, ObjectError> {
        self.member
            .metadata
            .ask(bucket.group, ask::BucketStats { bucket: bucket.id }, DEADLINE)
            .await
            .map_err(query_error)
    }

    pub(super) fn first_documents(&self, has_lock: bool) -> BTreeMap<String, String> {
        let mut documents = self.member.upkeep.first_documents();
        documents.extend(has_lock.then(|| (settings::OBJECT_LOCK.to_owned(), settings::plain_lock())));
        documents
    }

    /// Checks both sides and changes nothing. The result is the plan of a dry run.
    #[ashlar_runtime::boxed]
    pub async fn plan_import(
        &self,
        mut options: Options,
        name: BucketName,
        owner: Option<&str>,
    ) -> Result<Plan, Failure> {
        let source = Box::pin(Source::open(self, &options)).await?;
        source.server().await.map_err(|error| denied(error, "the listing"))?;
        options.url.clone_from(&source.remote.config.url);
        let bucket = match self.buckets.get_fresh(&name).await {
            Err(ObjectError::NoSuchBucket) => None,
            found => Some(found?),
        };
        if let Some(bucket) = &bucket {
            if options.deletes {
                self.refuse_with_mfa(&name, "import with --delete").await?;
            }
            if source.traits.versioning == Versioning::Enabled {
                self.check_versioning(bucket, Versioning::Enabled).await?;
            }
        }
        match (&bucket, owner) {
            (Some(bucket), _) => self.check_existing(bucket, &options, owner, source.traits.has_lock).await?,
            (None, Some(owner)) if self.identities.user(owner).await?.is_none() => {
                return Err(Failure::refused(format!("there is no user {owner}")));
            }
            (None, _) => {}
        }
        Ok(Plan { options, name, bucket, run: None, traits: source.traits })
    }

    async fn check_existing(
        &self,
        bucket: &BucketInfo,
        options: &Options,
        owner: Option<&str>,
        has_lock: bool,
    ) -> Result<(), Failure> {
        let name = &bucket.name;
        Err(Failure::refused(match self.import(bucket).await? {
            Some(before) if before.position.phase == Phase::Finished => {
                format!(
                    "the records of the last import into {name} are still being deleted; try again in a moment"
                )
            }
            Some(Import { options: before, .. })
                if (&before.remote, &before.bucket) != (&options.remote, &options.bucket) =>
            {
                format!(
                    "the bucket {name} is imported from {}/{}; run `ashlar import finish {name}` first",
                    before.remote, before.bucket
                )
            }
            Some(before) if options.deletes && before.options.url != options.url => format!(
                "the last run read {}, and the remote is {} now. If that is the same store, import once without --delete, and check what it reports as vanished",
                before.options.url, options.url
            ),
            // Any user may have taken the name, and would get the data.
            before
                if owner
                    .or(before.is_none().then_some(ROOT_USER))
                    .is_some_and(|owner| owner != bucket.owner) =>
            {
                format!(
                    "the bucket {name} exists and belongs to {0}; confirm that with --owner {0}, or choose another with --to",
                    bucket.owner
                )
            }
            _ if has_lock && !self.buckets.documents(name).await?.contains_key(settings::OBJECT_LOCK) => {
                format!(
                    "the source has object lock, and the bucket {name} does not; enable it, or choose another with --to"
                )
            }
            _ => return Ok(()),
        }))
    }

    /// Creates the bucket if needed, and begins a run.
    #[ashlar_runtime::boxed]
    pub async fn start_import(&self, plan: Plan, owner: Option<&str>) -> Result<BucketInfo, Failure> {
        let bucket = match plan.bucket {
            Some(bucket) => bucket,
            None => {
                let (owner, documents) =
                    (owner.unwrap_or(ROOT_USER).to_owned(), self.first_documents(plan.traits.has_lock));
                self.buckets
                    .create(CreateBucket { name: plan.name, owner, location: String::new(), documents })
                    .await?
            }
        };
        if plan.traits.versioning != Versioning::Unversioned {
            self.allow_foreign_ids(&bucket).await?;
            if self.buckets.versioning(&bucket).await? != Versioning::Enabled {
                self.buckets.set_versioning(&bucket, plan.traits.versioning).await?;
            }
        }
        self.import_command(&bucket, ImportCommand::Start(plan.options)).await?;
        Ok(bucket)
    }

    /// The plan of a run that has begun.
    #[ashlar_runtime::boxed]
    pub async fn resume_import(&self, bucket: &BucketInfo, import: &Import) -> Result<Plan, Failure> {
        let (options, bucket) = (
            import.options.clone(),
            self.buckets
                .get_fresh(&bucket.name)
                .await
                .map(|now| BucketInfo { owner: now.owner, ..bucket.clone() })?,
        );
        let traits = Box::pin(Source::open(self, &options)).await?.traits;
        Ok(Plan { options, name: bucket.name.clone(), bucket: Some(bucket), run: Some(import.run), traits })
    }

    /// Aborts the multipart uploads that runs up to this one have left.
    #[ashlar_runtime::boxed]
    pub async fn abort_import_uploads(&self, bucket: &BucketInfo, run: u64) -> Result<(), ObjectError> {
        let mut query = UploadQuery { max_entries: 1000, ..UploadQuery::default() };
        loop {
            let page = self.member.store.list_uploads(bucket, query.clone()).await?;
            for upload in page.uploads {
                if upload
                    .metadata
                    .lineage
                    .and_then(|lineage| lineage.import_run())
                    .is_some_and(|by| by <= run)
                {
                    match self.member.store.abort_upload(bucket, &upload.key, upload.upload).await {
                        Err(ObjectError::NoSuchUpload) => {}
                        aborted => aborted?,
                    }
                }
            }
            let Some(next) = page.next else { return Ok(()) };
            (query.key_after, query.upload_after) = next;
        }
    }
}
