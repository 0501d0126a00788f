//! The objects of a run with an operator. Each key is written once, so that what it holds is known without a history.

use super::world::{Failed, World};
use crate::{content::bytes_of, objects};
use ashlar_admin::running::Running;
use ashlar_catalog::{
    Ask, ask,
    query::{ContentWanted, VersionAnswer},
};
use ashlar_runtime::ClockExt;
use ashlar_sim::check::history::Value;
use ashlar_types::{
    Bypass, Chunk, ChunkId, ObjectError, ObjectKey, WriteCondition,
    service::{BucketInfo, DeleteKey, Payload},
};
use futures_util::future::join_all;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// Too long to be stored with the metadata.
pub(super) const LEN: usize = 20_000;
const AT_ONCE: usize = 3;
pub(super) const LIMIT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Objects {
    /// Writes that were tried. An object is named by its number among them.
    pub(super) written: usize,
    /// The only chunk of each object that was acknowledged, and that nobody has tried to delete.
    chunks: BTreeMap<u64, ChunkId>,
    /// The same for those that were deleted since. A snapshot may keep them.
    pub(super) deleted: BTreeMap<u64, ChunkId>,
    /// Objects that may or may not exist: their write failed, or their loss was announced.
    pub(super) doubtful: BTreeSet<u64>,
    /// The lengths that differ from `LEN`.
    pub(super) lens: BTreeMap<u64, usize>,
}

impl Objects {
    pub(super) fn chunks(&self) -> BTreeMap<u64, ChunkId> {
        self.chunks.clone()
    }

    pub(super) fn acknowledged(&mut self, object: u64, chunk: ChunkId) {
        self.chunks.insert(object, chunk);
    }

    /// Returns whether an object has another chunk than before.
    pub(super) fn follow(&mut self, chunks: impl Iterator<Item = (u64, ChunkId)>) -> bool {
        let (chunks, mut has_changed) = (Vec::from_iter(chunks), false);
        for known in [&mut self.chunks, &mut self.deleted] {
            let changed = Vec::from_iter(
                chunks
                    .iter()
                    .copied()
                    .filter(|(object, id)| known.get(object).is_some_and(|known| known != id)),
            );
            has_changed |= !changed.is_empty();
            known.extend(changed);
        }
        has_changed
    }

    /// Before they are deleted.
    pub(super) fn forget(&mut self, objects: &[u64]) {
        let certain = objects.iter().filter(|object| !self.doubtful.contains(object));
        self.deleted.extend(certain.filter_map(|object| Some((*object, *self.chunks.get(object)?))));
        self.chunks.retain(|object, _| !objects.contains(object));
        self.doubtful.extend(objects);
    }

    /// The objects that must be readable.
    pub(super) fn expected(&self) -> BTreeSet<u64> {
        self.chunks.keys().copied().filter(|object| !self.doubtful.contains(object)).collect()
    }

    /// After a restore: all other objects are doubtful.
    pub(super) fn expect_only(&mut self, kept: &BTreeSet<u64>) {
        self.doubtful = (0..self.written as u64).filter(|object| !kept.contains(object)).collect();
    }
}

pub(super) fn key(object: u64) -> ObjectKey {
    ObjectKey::parse(&object.to_string()).expect("a number is a key")
}

impl World {
    pub(super) fn bucket(&self) -> Result<Arc<BucketInfo>, Failed> {
        self.cluster.shared.clients.plain().ok_or_else(|| Failed("there is no bucket".into()))
    }

    /// Writes a few objects through any node, and sometimes deletes one. Failures are expected.
    pub(super) fn write(&mut self) -> Result<(), Failed> {
        if self.is_swarm() { self.write_variously().map(drop) } else { self.put_some() }?;
        let expected: Vec<u64> = self.objects.expected().into_iter().collect();
        if let Some(object) = self.seed.pick(&expected).copied().filter(|_| self.seed.chance(30)) {
            self.delete(vec![object])?;
        }
        Ok(())
    }

    pub(super) fn delete_one(&mut self) -> Result<(), Failed> {
        let object = self.seed.pick(&Vec::from_iter(self.objects.expected())).copied();
        object.map_or(Ok(()), |object| self.delete(vec![object]))
    }

    fn put_some(&mut self) -> Result<(), Failed> {
        let (machine, bucket) = (self.any()?, self.bucket()?);
        let new: Vec<u64> = (self.objects.written as u64..).take(AT_ONCE).collect();
        self.objects.written += AT_ONCE;
        let written = self.on(machine, move |running| async move {
            join_all(new.into_iter().map(async |object| (object, put(&running, &bucket, object, LEN).await)))
                .await
        })?;
        for (object, chunk) in written {
            match chunk {
                Some((chunk, _)) => self.objects.acknowledged(object, chunk),
                None => drop(self.objects.doubtful.insert(object)),
            }
        }
        Ok(())
    }

    pub(super) fn delete(&mut self, objects: Vec<u64>) -> Result<(), Failed> {
        let (machine, bucket) = (self.any()?, self.bucket()?);
        let readable = &self.objects.expected() & &BTreeSet::from_iter(objects.iter().copied());
        self.objects.forget(&objects);
        let named = |object: &u64| DeleteKey {
            key: key(*object),
            version: None,
            condition: WriteCondition::default(),
        };
        let (keys, journal) = (objects.iter().map(named).collect(), self.history.journal.clone());
        let is_deleted = self.on(machine, move |running| async move {
            let deleting = journal.delete(&running, &bucket, keys, Bypass::Nothing);
            matches!(running.env.clock.timeout(LIMIT, deleting).await, Ok(Ok(_)))
        })?;
        if is_deleted {
            let now = self.true_time();
            self.swarm.ledger.deleted.extend(readable.into_iter().map(|object| (object, now)));
            self.objects.doubtful.retain(|object| !objects.contains(object));
        }
        Ok(())
    }

    /// The objects among these that cannot be read, with the reasons. Wrong bytes are a violation.
    pub(super) fn unreadable(
        &mut self,
        objects: BTreeSet<u64>,
    ) -> Result<BTreeMap<u64, ObjectError>, Failed> {
        let (machine, bucket) = (self.any()?, self.bucket()?);
        let read = self.on(machine, move |running| async move {
            join_all(objects.into_iter().map(async |object| (object, get(&running, &bucket, object).await)))
                .await
        })?;
        let mut unreadable = BTreeMap::new();
        for (object, read) in read {
            let len = self.objects.lens.get(&object).copied().unwrap_or(LEN);
            match read {
                Ok(bytes) if bytes == bytes_of(Value(object), len) => {}
                Ok(_) => return Err(Failed(format!("object {object} has wrong bytes"))),
                Err(error) => drop(unreadable.insert(object, error)),
            }
        }
        Ok(unreadable)
    }

    pub(super) fn check_readable(&mut self, when: &str) -> Result<(), Failed> {
        let expected = self.objects.expected();
        let (count, unreadable) = (expected.len(), self.unreadable(expected)?);
        let Some((object, error)) = unreadable.first_key_value() else { return Ok(()) };
        self.note(format_args!("unreadable: {unreadable:?}"));
        Err(Failed(format!(
            "{when}, {} of {count} objects are unreadable, such as {object}: {error}",
            unreadable.len()
        )))
    }
}

pub(super) async fn put(
    running: &Running,
    bucket: &Arc<BucketInfo>,
    object: u64,
    len: usize,
) -> Option<(ChunkId, Chunk)> {
    put_payload(running, bucket, object, payload(object, len)).await
}

pub(super) fn payload(object: u64, len: usize) -> Payload {
    objects::payload(bytes_of(Value(object), len))
}

pub(super) async fn put_payload(
    running: &Running,
    bucket: &Arc<BucketInfo>,
    object: u64,
    payload: Payload,
) -> Option<(ChunkId, Chunk)> {
    let putting = objects::put_payload(running, bucket, key(object), payload);
    running.env.clock.timeout(LIMIT, putting).await.ok()?.ok()?;
    first_chunk(running, bucket, key(object)).await
}

pub(super) async fn first_chunk(
    running: &Running,
    bucket: &BucketInfo,
    key: ObjectKey,
) -> Option<(ChunkId, Chunk)> {
    let question = ask::Version { bucket: bucket.id, key, version: None, content: ContentWanted::Yes };
    let answer = running.metadata.ask(bucket.group, question, LIMIT).await.ok()?;
    let VersionAnswer::Found { content: Some(content), .. } = *answer else { return None };
    let blob = content.manifest.blobs().next()?;
    Some((ChunkId { blob: blob.id, index: 0 }, blob.chunks.first()?.clone()))
}

pub(super) async fn get(
    running: &Running,
    bucket: &Arc<BucketInfo>,
    object: u64,
) -> Result<Vec<u8>, ObjectError> {
    objects::get(running, bucket, key(object)).await
}
