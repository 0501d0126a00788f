//! Copies a version out of a bucket's history, as a new version of its key.
//!
//! Like a transfer, it handles the bytes as stored, so it needs no customer's key. One commit names all new blobs, and a
//! copy that fails or is dropped before it leaves no shards.

use crate::{
    quota::WriteKind,
    refusal::query_error,
    seal::DataKey,
    store::{Core, ObjectStore, WRONG_OUTCOME},
    upkeep::transfer::rewrite,
    write::{BlobWriter, Body, Target, Writer, commit_all, written_version},
};
use ashlar_catalog::{
    ask::{self, Question},
    command::{Done, PartitionCommand},
    history::{ChangeId, HistoryQuery, Undelete},
    query::{Query, VersionAnswer},
};
use ashlar_runtime::RngExt;
use ashlar_types::{
    Content, Lock, ManifestEntry, ObjectError, ObjectKey, ShardOwner, VersionInfo, VersionUid,
    history::HistoryError,
    service::{BucketInfo, Written},
};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::{sync::Arc, time::Duration};

const ENTRIES_AT_ONCE: usize = 4;
/// The job paces shorter copies, between its steps.
const PACED_AFTER: Duration = Duration::from_secs(5);
/// The write epoch of a longer copy would expire before its commit, in every attempt.
const COPY_TIME_MAX: Duration = Duration::from_hours(23);

/// The bucket's present settings that apply to a new object.
#[derive(Clone, Copy, Debug, Default)]
pub struct Terms {
    pub lock: Lock,
    pub blocks_public_acls: bool,
}

impl ObjectStore {
    /// Writes the version of a change for this job, like a new object. `EntityTooLarge`: its copy takes too
    /// long, or has too many chunks for one commit.
    #[ashlar_runtime::boxed]
    pub async fn undelete(
        &self,
        bucket: &BucketInfo,
        job: u64,
        key: ObjectKey,
        change: ChangeId,
        Terms { lock, blocks_public_acls }: Terms,
    ) -> Result<Written, ObjectError> {
        let core = &self.0;
        let (old, mut content) = find_change(core, bucket, key.clone(), change).await?;
        if blocks_public_acls && old.metadata.acl.is_public() {
            return Err(HistoryError::PublicAcl.into());
        }
        let (class, mut seal) = (old.metadata.class(), old.metadata.seal.clone());
        // `key erase` relies on no new version getting an old key.
        if let Some(old) = &seal {
            seal = DataKey::rewrapped(&*core.env.rng, &core.settings.keyring, old)?.or(seal);
        }
        let uid = VersionUid(core.env.rng.u128());
        let target = Target {
            quota: core.owner_quota(bucket, WriteKind::Version(key.clone())).await,
            inline_max: 0,
            bucket: bucket.id,
            group: bucket.group,
            key: key.clone(),
            owner: ShardOwner::Version(uid),
            profile: core.profile(class)?,
            writer: Writer::Job,
            request: core.begin(bucket.group).await?,
        };
        if let Some(quota) = &target.quota {
            quota.check(core, old.size).await?;
        }
        let source = old.parts_count.is_none().then_some(ShardOwner::Version(old.uid));
        let blobs = copy_blobs(core, &target, uid, source, &mut content.manifest.entries).await?;
        let (salt, archived) = (core.env.rng.u128(), core.archived(class));
        let undelete =
            Undelete { bucket: bucket.id, job, key, change, uid, salt, lock, seal, archived, content };
        let command = PartitionCommand::Undelete(Box::new(undelete));
        let Done::Written(written) = commit_all(core, &target, command, Some(old.size), blobs).await? else {
            return Err(WRONG_OUTCOME);
        };
        Ok(written_version(*written))
    }
}

async fn find_change(
    core: &Core,
    bucket: &BucketInfo,
    key: ObjectKey,
    change: ChangeId,
) -> Result<(Box<VersionInfo>, Content), ObjectError> {
    let query = Query::History { bucket: bucket.id, query: HistoryQuery::Version { key, change } };
    match ask::Excerpt::unpack(core.ask_past(bucket.group, query).await?).map_err(query_error)?.version {
        VersionAnswer::Found { info, content: Some(content), .. } if !info.delete_marker => {
            Ok((info, content))
        }
        VersionAnswer::NoSuchBucket => Err(ObjectError::NoSuchBucket),
        VersionAnswer::Found { .. } | VersionAnswer::NoSuchKey { .. } | VersionAnswer::NoSuchVersion => {
            Err(HistoryError::NoSuchChange.into())
        }
    }
}

/// Replaces each blob with a copy for the version `uid`.
async fn copy_blobs(
    core: &Arc<Core>,
    target: &Target,
    uid: VersionUid,
    source: Option<ShardOwner>,
    entries: &mut Vec<ManifestEntry>,
) -> Result<Vec<BlobWriter>, ObjectError> {
    let began = core.now();
    let copy = |entry: ManifestEntry| async move {
        if entry.blob().is_none() {
            return Ok((entry, None));
        }
        let target = Target { owner: Undelete::owner(uid, entry.part_number), ..target.clone() };
        let entry_began = core.now();
        let Body { mut content, blob, .. } = Box::pin(rewrite(core, &target, source, entry)).await?;
        if core.now() > began + COPY_TIME_MAX {
            return Err(ObjectError::EntityTooLarge);
        } else if core.now() > began + PACED_AFTER {
            core.rest(core.now().saturating_sub(entry_began)).await;
        }
        Ok((
            content.manifest.entries.pop().ok_or(ObjectError::Internal("a manifest has an empty blob"))?,
            blob,
        ))
    };
    let at_once = if core.throttle.is_throttling(began) { 1 } else { ENTRIES_AT_ONCE };
    let (mut copies, mut blobs) =
        (stream::iter(std::mem::take(entries)).map(copy).buffered(at_once), Vec::new());
    while let Some((entry, blob)) = copies.try_next().await? {
        entries.push(entry);
        blobs.extend(blob);
    }
    Ok(blobs)
}
