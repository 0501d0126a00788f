//! Random commands against S3 as one would tell it: a list of versions a key.

mod compare;
mod upkeep;

use super::fixture::{BUCKET, Group, blob, completion, if_absent, if_match, inline, of_blob, written};
use super::steps::{Body, Condition, KEYS, Step, step};
use crate::{
    command::{AppendVersion, CompleteUpload, Done, Entry, Outcome, PartitionCommand, Refusal},
    query::{RepairReason, VersionAnswer},
};
use ashlar_types::{
    BlobId, Content, ETag, ShardId, UploadId, VersionId, Versioning, WriteCondition, limits::PART_MIN_LEN,
    service::Quota,
};
use proptest::{collection::vec, prelude::*};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, PartialEq)]
struct Version {
    id: VersionId,
    /// Which write of all made it.
    write: u64,
    /// `None` is a delete marker.
    object: Option<Object>,
}

#[derive(Clone, Debug, PartialEq)]
struct Object {
    etag: ETag,
    size: u64,
    blobs: Vec<BlobId>,
}

#[derive(Clone, Debug)]
struct Upload {
    key: &'static str,
    condition: Condition,
    /// What `IfMatchLatest` meant at the creation.
    tag: Option<ETag>,
    /// The write that made the key's object of then, if it had one. `None`: the group does not keep it yet.
    begun_over: Option<Option<u64>>,
    parts: BTreeMap<u16, Object>,
}

/// S3 by its manual, and the group that is to agree with it.
pub(super) struct Model {
    pub(super) group: Group,
    versioning: Versioning,
    /// The newest version last.
    keys: BTreeMap<&'static str, Vec<Version>>,
    writes: u64,
    uploads: BTreeMap<UploadId, Upload>,
    /// Uploads that were ended, to be asked for again.
    ended: Vec<(UploadId, &'static str)>,
    garbage: BTreeSet<BlobId>,
    quota: Quota,
    raised: bool,
    /// Blobs by reader, and until when.
    holds: BTreeMap<u128, (BTreeSet<BlobId>, u64)>,
}

impl Model {
    pub(super) fn new() -> Self {
        Self {
            group: Group::new(Versioning::Unversioned),
            versioning: Versioning::Unversioned,
            keys: KEYS.into_iter().map(|key| (key, vec![])).collect(),
            writes: 0,
            uploads: BTreeMap::new(),
            ended: vec![],
            garbage: BTreeSet::new(),
            quota: Quota::default(),
            raised: false,
            holds: BTreeMap::new(),
        }
    }

    pub(super) fn step(&mut self, step: &Step) {
        match step {
            Step::Put { key, body, condition } => self.put(KEYS[*key], *body, *condition),
            Step::Append { key, body, stale } => self.append(KEYS[*key], *body, *stale),
            Step::Delete { key, condition } => self.delete(KEYS[*key], *condition),
            Step::DeleteVersion { key, which, condition } => {
                self.delete_version(KEYS[*key], *which, *condition);
            }
            Step::Versioning(versioning) => {
                self.group.set_versioning(*versioning);
                self.versioning = match (self.versioning, versioning) {
                    (Versioning::Unversioned, wanted) => *wanted,
                    (_, Versioning::Enabled) => Versioning::Enabled,
                    (_, Versioning::Unversioned | Versioning::Suspended) => Versioning::Suspended,
                };
            }
            Step::CreateUpload { key, condition } => self.create_upload(KEYS[*key], *condition),
            Step::PutPart { upload, number, body } => self.put_part(*upload, *number, *body),
            Step::Complete { upload, parts, wrong_tag, condition } => {
                self.complete(*upload, parts, *wrong_tag, *condition);
            }
            Step::Abort { upload } => self.abort(*upload),
            Step::FillSlot { which } => self.fill(*which),
            Step::ReportSlot { which } => self.report(*which),
            Step::CollectGarbage => self.collect(),
            Step::Quota { bytes, objects } => {
                self.quota = Quota { bytes: *bytes, objects: *objects };
                let command = PartitionCommand::SetQuota { bucket: BUCKET, quota: self.quota };
                self.group.run(command).unwrap();
            }
            Step::Raise => {
                self.group.raise();
                self.raised = true;
            }
            Step::Walk { which } => self.walk(*which),
            Step::Hold { reader, which, for_ms } => self.hold(*reader, *which, *for_ms),
            Step::Retry => self.retry(),
        }
        self.compare();
    }

    fn latest(&self, key: &str) -> Option<&Object> {
        self.keys[key].last().and_then(|version| version.object.as_ref())
    }

    /// The write that made it.
    fn latest_write(&self, key: &str) -> Option<u64> {
        self.keys[key].last().filter(|version| version.object.is_some()).map(|version| version.write)
    }

    fn latest_tag(&self, key: &str) -> Option<ETag> {
        self.latest(key).map(|object| object.etag.clone())
    }

    fn condition(&self, condition: Condition, tag: Option<&ETag>) -> WriteCondition {
        match condition {
            Condition::None => WriteCondition::default(),
            // Without an object it names a tag that nothing has.
            Condition::IfMatchLatest => if_match(tag.unwrap_or(&ETag::parse("none"))),
            Condition::IfMatchOther => if_match(&ETag::parse("other")),
            Condition::IfAbsent => if_absent(),
        }
    }

    /// What a write under a condition comes to; `tag` is what `IfMatchLatest` was given.
    fn refusal(&self, key: &str, condition: Condition, tag: Option<&ETag>) -> Option<Refusal> {
        let latest = self.latest_tag(key);
        let absent = || {
            let delete_marker =
                self.keys[key].last().filter(|version| version.object.is_none()).map(|version| version.id);
            Some(Refusal::NoSuchKey { delete_marker })
        };
        match (condition, latest) {
            (Condition::None, _) | (Condition::IfAbsent, None) => None,
            (Condition::IfMatchLatest | Condition::IfMatchOther, None) => absent(),
            (Condition::IfMatchLatest, Some(latest)) if tag == Some(&latest) => None,
            (Condition::IfMatchLatest | Condition::IfMatchOther | Condition::IfAbsent, Some(_)) => {
                Some(Refusal::PreconditionFailed)
            }
        }
    }

    /// Whether a write may be done: `more` is what the bucket would hold then, in bytes and in objects.
    fn quota_refusal(&self, more: (u64, u64)) -> Option<Refusal> {
        let now = self.expected_counters();
        let now = (now.bytes + now.upload_bytes, now.objects + now.noncurrent);
        let over = |max: Option<u64>, now, more| max.is_some_and(|max| more > max && more > now);
        let over = over(self.quota.bytes, now.0, more.0) || over(self.quota.objects, now.1, more.1);
        over.then_some(Refusal::QuotaExceeded)
    }

    /// Bytes and objects that the bucket would hold with one more object at a key.
    fn with_object(&self, key: &str, size: u64) -> (u64, u64) {
        let counters = self.expected_counters();
        let mut bytes = counters.bytes + counters.upload_bytes + size;
        let mut objects = counters.objects + counters.noncurrent + 1;
        if self.versioning != Versioning::Enabled {
            let null = self.keys[key].iter().find(|version| version.id == VersionId::Null);
            if let Some(object) = null.and_then(|version| version.object.as_ref()) {
                bytes -= object.size;
                objects -= 1;
            }
        }
        (bytes, objects)
    }

    fn content(&mut self, body: Body) -> (Content, Vec<BlobId>) {
        let id = self.group.fresh();
        let blob = match body {
            Body::Empty => return (Content::default(), vec![]),
            Body::Inline => return (inline(b"inline"), vec![]),
            Body::Blob => blob(id, 20_000, &[&[true, true, true]]),
            Body::ShortBlob | Body::CrowdedBlob => {
                blob(id, 30_000, &[&[true, false, true], &[true, true, false]])
            }
            Body::LargePart => blob(id, PART_MIN_LEN, &[&[true, true, true]]),
        };
        (of_blob(&blob), vec![blob.id])
    }

    /// A write, which marks the first slot of a crowded blob, and one that is empty, which has a row anyway.
    fn run(&mut self, command: PartitionCommand, body: Body, blobs: &[BlobId]) -> Outcome {
        let slots: Vec<ShardId> = match (body, blobs) {
            (Body::CrowdedBlob, [blob]) => {
                [(0, 0), (1, 2)].map(|(index, slot)| shard(*blob, index, slot)).to_vec()
            }
            _ => vec![],
        };
        let before = self.group.queued().len();
        let outcome = self.group.run(command.with_crowded(slots.clone()));
        if let ([crowded, _], true, Ok(_)) = (slots.as_slice(), self.raised, &outcome) {
            let rows = self.group.queued();
            let of = |shard: &ShardId| (shard.chunk, shard.slot);
            let reason = rows
                .iter()
                .find(|(_, row)| (row.slot.chunk, row.slot.slot) == of(crowded))
                .map(|(is, _)| *is);
            assert_eq!(reason, Some(RepairReason::Crowded), "of {before} rows before");
        }
        outcome
    }

    fn put(&mut self, key: &'static str, body: Body, condition: Condition) {
        let (content, blobs) = self.content(body);
        let tag = self.latest_tag(key);
        let wanted = self.condition(condition, tag.as_ref());
        let size = content.manifest.len();
        let put = self.group.put_command(key, content, wanted);
        let result = written(self.run(PartitionCommand::PutVersion(Box::new(put)), body, &blobs));
        let refusal = self.refusal(key, condition, tag.as_ref());
        if let Some(refusal) = refusal.or_else(|| self.quota_refusal(self.with_object(key, size))) {
            assert_eq!(result, Err(refusal));
            self.garbage.extend(blobs);
            return;
        }
        let written = result.unwrap();
        assert_eq!(written.last_modified.0, self.group.now);
        self.push(key, written.version_id, Some(Object { etag: written.etag, size, blobs }));
    }

    fn append(&mut self, key: &'static str, body: Body, stale: bool) {
        let VersionAnswer::Found { info, parts, .. } = self.group.get(key, None) else { return };
        if info.size == 0 && !parts.is_empty() && !self.raised {
            // Leaves rows behind that nothing needs.
            return;
        }
        let (content, blobs) = self.content(body);
        let size = content.manifest.len();
        let seen =
            AppendVersion { offset: info.size + u64::from(stale), ..self.group.appending(&info, content) };
        let etag = seen.etag.clone();
        let result = written(self.run(PartitionCommand::AppendVersion(Box::new(seen)), body, &blobs));
        let now = self.expected_counters();
        let more = (now.bytes + now.upload_bytes + size, now.objects + now.noncurrent);
        let refusal = if stale || self.versioning != Versioning::Unversioned {
            Some(Refusal::Conflict)
        } else {
            self.quota_refusal(more)
        };
        if let Some(refusal) = refusal {
            assert_eq!(result, Err(refusal));
            self.garbage.extend(blobs);
            return;
        }
        let written = result.unwrap();
        assert_eq!((written.size, &written.etag), (info.size + size, &etag));
        let latest = self.keys.get_mut(key).unwrap().last_mut().unwrap();
        let object = latest.object.as_mut().unwrap();
        object.etag = etag;
        object.size += size;
        object.blobs.extend(blobs);
    }

    /// Adds a latest version; `shown` is the id returned to the writer.
    fn push(&mut self, key: &'static str, shown: Option<VersionId>, object: Option<Object>) {
        let id = match self.versioning {
            Versioning::Enabled => {
                let id = shown.expect("a version id is shown");
                assert!(matches!(id, VersionId::Id { .. }));
                let known = self.keys.values().flatten().any(|version| version.id == id);
                assert!(!known, "a version id is given once");
                id
            }
            Versioning::Suspended => {
                assert_eq!(shown, Some(VersionId::Null));
                VersionId::Null
            }
            Versioning::Unversioned => {
                assert_eq!(shown, None);
                VersionId::Null
            }
        };
        if id == VersionId::Null {
            self.remove(key, VersionId::Null);
        }
        self.writes += 1;
        self.keys.get_mut(key).unwrap().push(Version { id, write: self.writes, object });
    }

    fn remove(&mut self, key: &str, id: VersionId) -> Option<Version> {
        let versions = self.keys.get_mut(key).unwrap();
        let index = versions.iter().position(|version| version.id == id)?;
        let removed = versions.remove(index);
        self.garbage.extend(removed.object.iter().flat_map(|object| object.blobs.iter().copied()));
        Some(removed)
    }

    /// A delete under a condition sees a marker as a version that has no tag.
    fn ends_in_marker(&self, key: &str) -> bool {
        self.keys[key].last().is_some_and(|version| version.object.is_none())
    }

    fn delete(&mut self, key: &'static str, condition: Condition) {
        let tag = self.latest_tag(key);
        let wanted = self.condition(condition, tag.as_ref());
        let result = self.group.delete_if(key, None, wanted);
        match self.refusal(key, condition, tag.as_ref()) {
            _ if condition != Condition::None && self.ends_in_marker(key) => {
                assert_eq!(result, Err(Refusal::PreconditionFailed));
                return;
            }
            Some(Refusal::NoSuchKey { .. }) if !self.raised => {
                assert_eq!(result.unwrap().delete_marker, None);
                return;
            }
            Some(refusal) => {
                assert_eq!(result, Err(refusal));
                return;
            }
            None => {}
        }
        let deleted = result.unwrap();
        assert_eq!((deleted.key, deleted.version_id), (super::fixture::key(key), None));
        match self.versioning {
            Versioning::Unversioned => {
                assert_eq!(deleted.delete_marker, None);
                self.remove(key, VersionId::Null);
            }
            Versioning::Enabled | Versioning::Suspended => self.push(key, deleted.delete_marker, None),
        }
    }

    fn delete_version(&mut self, key: &'static str, which: usize, condition: Condition) {
        // Sometimes a version that is not there.
        let mut ids: Vec<VersionId> = self.keys[key].iter().map(|version| version.id).collect();
        ids.extend([VersionId::Null, VersionId::Id { sequence: ashlar_types::Sequence(1), salt: 9 }]);
        let id = ids[which % ids.len()];
        let found = self.keys[key].iter().find(|version| version.id == id).cloned();
        let tag =
            found.as_ref().and_then(|version| version.object.as_ref()).map(|object| object.etag.clone());
        let wanted = self.condition(condition, tag.as_ref());
        let result = self.group.delete_if(key, Some(id), wanted);
        let is_marker = found.is_some_and(|version| version.object.is_none());
        let applies = match (condition, &tag) {
            _ if is_marker && condition != Condition::None => {
                assert_eq!(result, Err(Refusal::PreconditionFailed));
                return;
            }
            (Condition::None, _) | (Condition::IfMatchLatest, Some(_)) | (Condition::IfAbsent, None) => true,
            (Condition::IfMatchLatest | Condition::IfMatchOther, None) => false,
            (Condition::IfMatchOther | Condition::IfAbsent, Some(_)) => {
                assert_eq!(result, Err(Refusal::PreconditionFailed));
                return;
            }
        };
        let deleted = result.unwrap();
        assert_eq!(deleted.version_id, Some(id));
        let removed = if applies { self.remove(key, id) } else { None };
        let marker = removed.filter(|version| version.object.is_none()).map(|version| version.id);
        assert_eq!(deleted.delete_marker, marker);
    }

    fn create_upload(&mut self, key: &'static str, condition: Condition) {
        let tag = self.latest_tag(key);
        let wanted = self.condition(condition, tag.as_ref());
        let result = self.group.try_create_upload(key, None, wanted);
        if let Some(refusal) = self.refusal(key, condition, tag.as_ref()) {
            assert_eq!(result, Err(refusal));
            return;
        }
        let upload = result.unwrap();
        let later = self.uploads.keys().all(|known| *known < upload);
        assert!(later, "upload ids order by initiation");
        let begun_over = self.raised.then(|| self.latest_write(key));
        self.uploads.insert(upload, Upload { key, condition, tag, begun_over, parts: BTreeMap::new() });
    }

    /// One of the uploads that are open, or were.
    fn pick_upload(&self, which: usize) -> Option<(UploadId, &'static str)> {
        let open = self.uploads.iter().map(|(id, upload)| (*id, upload.key));
        let all: Vec<_> = open.chain(self.ended.iter().copied()).collect();
        (!all.is_empty()).then(|| all[which % all.len()])
    }

    fn put_part(&mut self, which: usize, number: u16, body: Body) {
        let Some((upload, key)) = self.pick_upload(which) else { return };
        let (content, blobs) = self.content(body);
        let size = content.manifest.len();
        let part = self.group.part(key, upload, number, content);
        let result = match self.run(PartitionCommand::PutPart(Box::new(part)), body, &blobs) {
            Ok(Done::Part(info)) => Ok(info.etag),
            Ok(other) => panic!("{other:?}"),
            Err(refusal) => Err(refusal),
        };
        let Some(open) = self.uploads.get(&upload) else {
            assert_eq!(result, Err(Refusal::NoSuchUpload));
            self.garbage.extend(blobs);
            return;
        };
        let replaced = open.parts.get(&number).map_or(0, |part| part.size);
        let now = self.expected_counters();
        let bytes = now.bytes + now.upload_bytes - replaced + size;
        if let Some(refusal) = self.quota_refusal((bytes, now.objects + now.noncurrent)) {
            assert_eq!(result, Err(refusal));
            self.garbage.extend(blobs);
            return;
        }
        let part = Object { etag: result.unwrap(), size, blobs };
        let open = self.uploads.get_mut(&upload).expect("it was found above");
        if let Some(replaced) = open.parts.insert(number, part) {
            self.garbage.extend(replaced.blobs);
        }
    }

    fn complete(&mut self, which: usize, numbers: &[u16], wrong_tag: bool, condition: Condition) {
        let Some((upload, key)) = self.pick_upload(which) else { return };
        let parts = self.uploads.get(&upload).map(|open| open.parts.clone()).unwrap_or_default();
        let mut listed: Vec<(u16, ETag)> = numbers
            .iter()
            .map(|number| (*number, parts.get(number).map_or(ETag::parse("none"), |part| part.etag.clone())))
            .collect();
        if let (true, Some(last)) = (wrong_tag, listed.last_mut()) {
            last.1 = ETag::parse("wrong");
        }
        let tag = self.latest_tag(key);
        let wanted = self.condition(condition, tag.as_ref());
        let complete = CompleteUpload { condition: wanted, ..completion(key, upload, &listed) };
        let result = self.group.complete(complete.clone());
        let Some(open) = self.uploads.get(&upload).cloned() else {
            assert_eq!(result, Err(Refusal::NoSuchUpload));
            return;
        };
        let bad_part =
            listed.iter().find(|(number, etag)| parts.get(number).is_none_or(|part| part.etag != *etag));
        let objects: Vec<_> = numbers.iter().filter_map(|number| parts.get(number).cloned()).collect();
        let refusal = if numbers.is_empty() {
            Some(Refusal::InvalidPart { part_number: 0 })
        } else if numbers.windows(2).any(|pair| pair[0] >= pair[1]) {
            Some(Refusal::InvalidPartOrder)
        } else if let Some((part_number, _)) = bad_part {
            Some(Refusal::InvalidPart { part_number: *part_number })
        } else if let Some(small) =
            objects[..objects.len() - 1].iter().position(|part| part.size < PART_MIN_LEN)
        {
            Some(Refusal::EntityTooSmall { part_number: numbers[small] })
        } else {
            self.refusal(key, open.condition, open.tag.as_ref())
                .or_else(|| self.refusal(key, condition, tag.as_ref()))
                .or_else(|| {
                    let is_overtaken = open.begun_over.is_some_and(|then| then != self.latest_write(key));
                    (condition != Condition::None && is_overtaken).then_some(Refusal::Conflict)
                })
                // Its bytes are in the bucket already.
                .or_else(|| self.quota_refusal((0, self.with_object(key, 0).1)))
        };
        if let Some(refusal) = refusal {
            assert_eq!(result, Err(refusal));
            return;
        }
        let written = result.unwrap();
        assert!(written.etag.as_str().ends_with(&format!("-{}", numbers.len())));
        self.uploads.remove(&upload);
        self.ended.push((upload, key));
        for (number, part) in open.parts {
            if !numbers.contains(&number) {
                self.garbage.extend(part.blobs);
            }
        }
        let object = Object {
            etag: written.etag.clone(),
            size: objects.iter().map(|part| part.size).sum(),
            blobs: objects.into_iter().flat_map(|part| part.blobs).collect(),
        };
        self.push(key, written.version_id, Some(object));
        // Asked again, whatever the condition would say now.
        assert_eq!(self.group.complete(complete), Ok(written));
    }

    fn abort(&mut self, which: usize) {
        let Some((upload, key)) = self.pick_upload(which) else { return };
        let result = self.group.abort(key, upload);
        let Some(open) = self.uploads.remove(&upload) else {
            assert_eq!(result, Err(Refusal::NoSuchUpload));
            return;
        };
        assert_eq!(result, Ok(Done::Nothing));
        self.ended.push((upload, key));
        self.garbage.extend(open.parts.into_values().flat_map(|part| part.blobs));
    }

    /// The same request again changes nothing and answers the same.
    fn retry(&mut self) {
        let Some(entry) = self.group.entries.last().cloned() else { return };
        let before = super::fixture::dump(&self.group.kv);
        let replay = Entry { stamp: ashlar_types::Timestamp(0), ..entry.clone() };
        let outcome = self.group.apply(replay);
        self.group.entries.pop();
        let mut after = super::fixture::dump(&self.group.kv);
        let position = (ashlar_kv::Table::Meta, crate::tables::POSITION.to_vec());
        after.insert(position.clone(), before[&position].clone());
        assert_eq!(after, before);
        let row = (ashlar_kv::Table::Requests, crate::tables::request(entry.request.unwrap()));
        assert_eq!(crate::encoding::decode_row(&before[&row]), Ok(outcome));
    }
}

fn shard(blob: BlobId, index: u32, slot: u8) -> ShardId {
    ShardId { chunk: ashlar_types::ChunkId { blob, index }, slot: ashlar_types::SlotIndex(slot) }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, ..ProptestConfig::default() })]
    #[test]
    fn random_commands_do_what_the_manual_of_s3_says(steps in vec(step(), 1..60)) {
        let mut model = Model::new();
        for step in &steps {
            model.step(step);
        }
    }
}
