//! The clients of the swarm, which write in every way that is switched on.
//!
//! An object that `truth` follows has one blob. The keys that begin with `3-` are overwritten, expire, and have several.

use super::{
    BUCKET, REPLICAS,
    history::{Effect, Journal},
};
use crate::{
    buckets::OWNER,
    content::bytes_of,
    features::{Feature, Features},
    machine::Failure,
    objects::{self, payload},
    operations::{
        objects::{LEN, LIMIT, first_chunk, key},
        world::{Failed, World},
    },
    site,
};
use ashlar_admin::running::Running;
use ashlar_runtime::ClockExt;
use ashlar_sim::check::history::Value;
use ashlar_types::{
    BucketName, Bypass, CompletedPart, LockMode, ObjectError, ObjectKey, ObjectMetadata, Retention, SealWith,
    UploadQuery, VersionInfo, WriteCondition,
    service::{BucketInfo, CompleteUpload, CreateUpload, DeleteKey, PutObject, UploadPart},
};
use bytes::Bytes;
use futures_util::future::join_all;
use std::{sync::Arc, time::Duration};

const PART_LEN_MIN: usize = 5 << 20;
/// Shards of up to four units are sent in one burst, and written as one piece.
const UNIT_LEN: usize = 64 << 10;
/// Each shard of such an object has a long piece after its short ones, even under 4+2.
const LONG_LEN_MIN: usize = 4 << 20;
/// Short enough to be stored with the metadata.
const HEAD_LEN: usize = 100;
/// Longer than a run.
const LOCKED_FOR: Duration = Duration::from_secs(86_400);

/// A version as a client finds it.
pub(super) struct Listed {
    pub(super) bucket: Arc<BucketInfo>,
    pub(super) info: VersionInfo,
    pub(super) is_readable: bool,
}

pub(super) struct Write {
    journal: Journal,
    bucket: Arc<BucketInfo>,
    pub(super) key: ObjectKey,
    /// Parts, or else a put and its appends.
    pub(super) pieces: Vec<Bytes>,
    pub(super) uses: Features,
}

impl Write {
    pub(super) async fn run(self, node: &Running) -> Result<Features, ObjectError> {
        let Self { journal, bucket, key, pieces, uses } = self;
        let whole = Bytes::from(pieces.concat());
        let mut metadata = ObjectMetadata { owner: OWNER.to_owned(), ..ObjectMetadata::default() };
        let until = node.env.clock.wall().plus(LOCKED_FOR);
        metadata.lock.retention =
            uses.contains(&Feature::Locks).then_some(Retention { mode: LockMode::Governance, until });
        let seal = if uses.contains(&Feature::Encryption) { SealWith::Store } else { SealWith::Nothing };
        let place = || (Arc::clone(&bucket), key.clone(), WriteCondition::default());
        if !uses.contains(&Feature::Multipart) {
            let (mut append_at, mut len) = (None, 0);
            for piece in pieces {
                len += piece.len();
                let (begun, payload) =
                    (journal.begin(key.as_str(), Effect::Put(whole.slice(..len))), payload(piece));
                let ((bucket, key, condition), metadata, seal) = (place(), metadata.clone(), seal.clone());
                let put = PutObject { bucket, key, metadata, condition, append_at, seal, payload };
                append_at = Some(node.store.put_object(put).await?.size);
                journal.acknowledge(begun);
            }
            return Ok(uses);
        }
        // Lifecycle may count from the beginning of an upload.
        let begun = journal.begin(key.as_str(), Effect::Put(whole));
        let ((bucket, key, condition), initiator, mut parts) = (place(), OWNER.to_owned(), Vec::new());
        let create = CreateUpload { bucket, key, initiator, metadata, checksum: None, condition, seal };
        let upload = node.store.create_upload(create).await?.upload;
        for (part_number, payload) in (1..).zip(pieces.into_iter().map(payload)) {
            let (bucket, key, _) = place();
            let part = UploadPart { bucket, key, upload, part_number, payload, customer_key: None };
            let etag = node.store.upload_part(part).await?.info.etag;
            parts.push(CompletedPart { part_number, etag, checksum: None });
        }
        let (bucket, key, condition) = place();
        let complete = CompleteUpload {
            bucket,
            key,
            upload,
            parts,
            condition,
            checksum: None,
            checksum_kind: None,
            size: None,
        };
        node.store.complete_upload(complete).await?;
        journal.acknowledge(begun);
        Ok(uses)
    }
}

impl World {
    /// `None`: of a key that `truth` does not follow.
    pub(super) fn draw_write(&mut self, object: Option<u64>) -> Result<Write, Failed> {
        use Feature::{Appends, Encryption, FewRows, Locks, LongWrites, Multipart, Quota, Versions};
        let chances =
            [(Multipart, 35), (Appends, 30), (Locks, 20), (Encryption, 60), (Quota, 100), (Versions, 100)];
        let drawn =
            chances.into_iter().filter(|(feature, percent)| self.has(*feature) && self.seed.chance(*percent));
        let mut uses: Features = drawn.map(|(feature, _)| feature).collect();
        if !self.swarm.is_configured {
            uses.retain(|feature| ![Versions, Locks, Quota].contains(feature));
        }
        if uses.contains(&Multipart) || uses.contains(&Versions) {
            uses.remove(&Appends);
        }
        let bytes = bytes_of(Value(object.unwrap_or_default()), LEN);
        let pieces = match object {
            Some(_) if uses.contains(&Appends) => vec![bytes.slice(..HEAD_LEN), bytes.slice(HEAD_LEN..)],
            None if uses.contains(&Appends) => vec![bytes; 3],
            None if uses.contains(&Multipart) && self.seed.chance(10) => {
                vec![vec![7; PART_LEN_MIN].into(), bytes]
            }
            None if self.seed.chance(20) => vec![bytes.slice(..HEAD_LEN)],
            None if self.has(FewRows) && self.seed.chance(25) => {
                uses.insert(FewRows);
                // One byte in a last row leaves its other data units empty.
                let len = (self.seed.index(16) + 1) * UNIT_LEN + [0, 1, LEN][self.seed.index(3)];
                vec![Bytes::from(bytes.repeat(len.div_ceil(LEN))).slice(..len)]
            }
            None if self.has(LongWrites) && self.seed.chance(15) => {
                uses.insert(LongWrites);
                vec![bytes.repeat(LONG_LEN_MIN.div_ceil(LEN)).into()]
            }
            Some(_) | None => vec![bytes],
        };
        let other = || ObjectKey::parse(&format!("3-{}", self.seed.below(12))).expect("it is a key");
        Ok(Write {
            key: object.map_or_else(other, key),
            journal: self.history.journal.clone(),
            bucket: self.bucket()?,
            pieces,
            uses,
        })
    }

    /// Returns the new objects whose writes have failed, with the reasons.
    pub(in crate::operations) fn write_variously(&mut self) -> Result<Vec<(u64, String)>, Failed> {
        let (machine, bucket, mut writes) = (self.any()?, self.bucket()?, Vec::new());
        for object in (self.objects.written as u64..).map(Some).take(2).chain([None]) {
            writes.push((object, self.draw_write(object)?));
        }
        self.objects.written += 2;
        let written = self.on(machine, async move |node| {
            let (node, bucket) = (&*node, &bucket);
            let writing = writes.into_iter().map(|(object, write)| async move {
                let outcome = async {
                    let (key, writing) = (write.key.clone(), Box::pin(write.run(node)));
                    let uses = node.env.clock.timeout(LIMIT, writing).await??;
                    Ok::<_, Failure>((uses, first_chunk(node, bucket, key).await))
                };
                (object, outcome.await)
            });
            join_all(Vec::from_iter(writing)).await
        })?;
        let mut failed = Vec::new();
        for (object, outcome) in written {
            self.swarm.used.extend(outcome.iter().flat_map(|(uses, _)| uses));
            let Some(object) = object else { continue };
            if let Ok((_, Some((chunk, _)))) = outcome {
                self.objects.acknowledged(object, chunk);
                self.swarm.ledger.written.insert(object, self.true_time());
                self.swarm.recent.extend(self.swarm.is_configured.then_some(object));
            } else {
                self.objects.doubtful.insert(object);
                failed.extend(outcome.err().map(|error| (object, error.to_string())));
            }
        }
        if !failed.is_empty() {
            self.note(format_args!("writes have failed: {failed:?}"));
        }
        Ok(failed)
    }

    /// The machine in focus, or every machine, loses power in the middle of some writes.
    pub(in crate::operations) fn crash(&mut self, all: bool) -> Result<bool, Failed> {
        for machine in self.up() {
            let write = self.draw_write(None)?;
            crate::orders::order(&self.cluster.machines[machine], async move |node| write.run(&node).await);
        }
        self.cluster.run_for(Duration::from_millis(self.seed.between(10, 70)))?;
        let machines = if all { self.up() } else { vec![self.focus] };
        machines.iter().for_each(|machine| self.cluster.cut_power(*machine));
        machines.into_iter().try_for_each(|machine| self.boot(machine)).map(|()| true)
    }

    /// Lists and reads every version that is no delete marker.
    pub(super) fn read_everything(&mut self) -> Result<Result<Vec<Listed>, Failure>, Failed> {
        let machine = self.any()?;
        self.on(machine, async |node| {
            let (node, mut reading) = (&*node, Vec::new());
            for bucket in buckets(node).await? {
                for info in
                    site::versions(node, &bucket).await?.into_iter().filter(|info| !info.delete_marker)
                {
                    let bucket = Arc::clone(&bucket);
                    reading.push(async move {
                        let opening =
                            objects::open_version(node, &bucket, info.key.clone(), Some(info.version_id));
                        let read = async { objects::read(opening.await?).await }.await;
                        let is_gone =
                            matches!(read, Err(ObjectError::NoSuchKey { .. } | ObjectError::NoSuchVersion));
                        (!is_gone).then_some(Listed { bucket, info, is_readable: read.is_ok() })
                    });
                }
            }
            Ok(join_all(reading).await.into_iter().flatten().collect())
        })
    }

    /// Deletes a third of the versions for good. The locked ones must stay.
    pub(in crate::operations) fn purge(&mut self) -> Result<bool, Failed> {
        let Ok(mut listed) = self.read_everything()? else { return Ok(false) };
        listed.retain(|version| version.bucket.name.as_str() == BUCKET && self.seed.chance(33));
        let unlocked = listed.iter().filter(|version| version.info.metadata.lock.is_unset());
        self.objects
            .forget(&Vec::from_iter(unlocked.filter_map(|version| version.info.key.as_str().parse().ok())));
        match self
            .delete_versions(listed, Bypass::Nothing)?
            .iter()
            .find(|info| !info.metadata.lock.is_unset())
        {
            Some(locked) => Err(Failed(format!("a locked version of {} was deleted", locked.key))),
            None => Ok(true),
        }
    }

    /// Those that a restore has brought back without their shards.
    pub(super) fn delete_unreadable(&mut self) -> Result<(), Failed> {
        let (mut listed, expected) = (self.read_everything()?.unwrap_or_default(), self.objects.expected());
        listed.retain(|Listed { bucket, info, is_readable }| {
            let is_expected = info.key.as_str().parse().is_ok_and(|object| expected.contains(&object));
            !(*is_readable || is_expected && bucket.name.as_str() == BUCKET)
        });
        self.delete_versions(listed, Bypass::Governance).map(drop)
    }

    /// Returns those that were deleted.
    fn delete_versions(&mut self, versions: Vec<Listed>, bypass: Bypass) -> Result<Vec<VersionInfo>, Failed> {
        let (machine, journal) = (self.any()?, self.history.journal.clone());
        self.on(machine, async move |node| {
            let (node, journal) = (&*node, &journal);
            let deleting = versions.into_iter().map(|Listed { bucket, info, .. }| async move {
                let (key, version) = (info.key.clone(), Some(info.version_id));
                let keys = vec![DeleteKey { key, version, condition: WriteCondition::default() }];
                if bucket.name.as_str() == BUCKET {
                    return journal.delete(node, &bucket, keys, bypass).await.ok()?.pop()?.then_some(info);
                }
                node.store.delete_objects(&bucket, keys, OWNER, bypass).await.ok()?.pop()?.ok().map(|_| info)
            });
            join_all(Vec::from_iter(deleting)).await.into_iter().flatten().collect()
        })
    }

    /// Aborts the uploads of failed writes, and with `all` those of replication. A failure is left to the next call.
    pub(super) fn abort_uploads(&mut self, all: bool) -> Result<(), Failed> {
        let machine = self.any()?;
        self.on(machine, async move |node| {
            let buckets = buckets(&node).await.unwrap_or_default();
            for bucket in buckets.iter().filter(|bucket| all || bucket.name.as_str() == BUCKET) {
                let query = UploadQuery { max_entries: 100, ..UploadQuery::default() };
                let page = node.store.list_uploads(bucket, query).await;
                for open in page.map(|page| page.uploads).unwrap_or_default() {
                    drop(node.store.abort_upload(bucket, &open.key, open.upload).await);
                }
            }
        })
    }
}

pub(super) async fn buckets(node: &Running) -> Result<Vec<Arc<BucketInfo>>, Failure> {
    let mut buckets = Vec::new();
    for name in [BUCKET, REPLICAS] {
        buckets.push(Arc::new(node.gateway.buckets.get_fresh(&BucketName::parse(name)?).await?));
    }
    Ok(buckets)
}
