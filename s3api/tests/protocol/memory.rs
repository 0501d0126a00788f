//! A model of the object service: buckets, versions and uploads in maps behind one lock.
//!
//! It follows the documents of the `backend` traits, so that the protocol above it can be held to S3's answers. It
//! checks what the object service has to check (digests, conditions, parts) and nothing that is the protocol's.

mod digests;
mod listing;
mod objects;
mod uploads;

use ashlar_runtime::clock::Sleep;
use ashlar_s3api::{
    backend::{BucketPage, Buckets, Health, Identities, Rejected},
    health::{Check, Question},
};
use ashlar_types::{
    BodyFrame, BucketId, BucketName, Checksum, ETagPolicy, FEATURE_LEVEL, GroupId, ObjectError, PartInfo,
    Revision, Sequence, Timestamp, UploadId, UploadInfo, VersionId, VersionInfo, Versioning, WriteCondition,
    identity::Credentials,
    service::{
        AccessKey, BucketInfo, BucketSettings, CreateBucket, ExpectedChecksum, Payload, PolicyDocument, User,
    },
};
use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use digests::{ObjectDigests, ObjectHasher};
use futures_util::StreamExt;
use std::{
    collections::BTreeMap,
    sync::{
        Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
};

pub(crate) const START: Timestamp = Timestamp(1_790_000_000_000);

#[derive(Default)]
pub(crate) struct Memory {
    state: Mutex<State>,
    reads_break: AtomicBool,
    is_full: AtomicBool,
    /// Of every user.
    policies: Mutex<Vec<PolicyDocument>>,
    policy_revisions: AtomicU32,
    refusal: Mutex<Option<&'static str>>,
    /// What the next copy takes.
    copying: Mutex<Option<Sleep>>,
    blocks_new_buckets: AtomicBool,
    encrypts_by_default: AtomicBool,
    lists_usable_buckets: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    buckets: BTreeMap<BucketName, Bucket>,
    sequence: u64,
}

#[derive(Debug)]
struct Bucket {
    info: BucketInfo,
    versioning: Versioning,
    /// Newest first; never empty.
    keys: BTreeMap<String, Vec<Stored>>,
    uploads: BTreeMap<UploadId, Upload>,
    completed: BTreeMap<UploadId, ashlar_types::service::Written>,
    /// What was set.
    documents: BTreeMap<String, String>,
}

#[derive(Clone, Debug)]
struct Stored {
    info: VersionInfo,
    bytes: Bytes,
    parts: Vec<PartInfo>,
}

#[derive(Debug)]
struct Upload {
    info: UploadInfo,
    initiator: String,
    condition: WriteCondition,
    parts: BTreeMap<u16, (PartInfo, Bytes)>,
}

impl Memory {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// How many versions, markers and parts there are in all.
    pub(crate) fn count(&self) -> usize {
        let state = self.state();
        let of = |bucket: &Bucket| {
            bucket.keys.values().map(Vec::len).sum::<usize>()
                + bucket.uploads.values().map(|upload| upload.parts.len()).sum::<usize>()
        };
        state.buckets.values().map(of).sum()
    }

    /// From now on reads fail after half of their bytes.
    pub(crate) fn break_reads(&self) {
        self.reads_break.store(true, Ordering::Relaxed);
    }

    /// From now on every bucket's quota is used up.
    pub(crate) fn fill(&self) {
        self.is_full.store(true, Ordering::Relaxed);
    }

    pub(crate) fn copies_wait_for(&self, sleep: Sleep) {
        *self.copying.lock().unwrap() = Some(sleep);
    }

    async fn copying(&self) {
        let sleep = self.copying.lock().unwrap().take();
        if let Some(sleep) = sleep {
            sleep.await;
        }
    }

    /// From now on new buckets are closed to the public.
    pub(crate) fn block_new_buckets(&self) {
        self.blocks_new_buckets.store(true, Ordering::Relaxed);
    }

    /// As after `ashlar cluster set default-encryption aes256`.
    pub(crate) fn encrypt_by_default(&self) {
        self.encrypts_by_default.store(true, Ordering::Relaxed);
    }

    /// From now on no request is answered, until there is no reason any more.
    pub(crate) fn refuse(&self, reason: Option<&'static str>) {
        *self.refusal.lock().unwrap() = reason;
    }

    /// The policy of every user.
    pub(crate) fn set_policy(&self, text: &str) {
        let revision = Revision(u64::from(self.policy_revisions.fetch_add(1, Ordering::Relaxed)) + 1);
        let policy = PolicyDocument { name: "policy".to_owned(), revision, text: text.to_owned() };
        *self.policies.lock().unwrap() = vec![policy];
    }

    /// Gives all versions this state, as transitions and restores of a store do.
    pub(crate) fn archive(&self, state: ashlar_types::Archived) {
        for bucket in self.state().buckets.values_mut() {
            bucket.keys.values_mut().flatten().for_each(|stored| stored.info.metadata.archived = Some(state));
        }
    }

    /// All there is, to see whether anything was changed.
    pub(crate) fn snapshot(&self) -> String {
        format!("{:?}", self.state().buckets)
    }

    /// Later writes are dated so much later.
    pub(crate) fn skip_days(&self, days: u64) {
        self.state().sequence += days * 86_400;
    }

    pub(crate) fn bucket_count(&self) -> usize {
        self.state().buckets.len()
    }

    /// Forgets all buckets. No later one has the id of an earlier one.
    #[allow(dead_code, reason = "only fuzzing begins anew with the same service")]
    pub(crate) fn clear(&self) {
        self.state().buckets.clear();
    }
}

impl State {
    /// The bucket that a request was judged for, and not another one that has its name by now.
    fn bucket(&mut self, judged: &BucketInfo) -> Result<&mut Bucket, ObjectError> {
        let named = self.buckets.get_mut(&judged.name);
        named.filter(|bucket| bucket.info.id == judged.id).ok_or(ObjectError::NoSuchBucket)
    }

    /// A second passes with each write, so that dates differ.
    fn next(&mut self) -> (Sequence, Timestamp) {
        self.sequence += 1;
        (Sequence(self.sequence), Timestamp(START.0 + self.sequence * 1000))
    }
}

impl Bucket {
    fn latest(&self, key: &str) -> Option<&Stored> {
        self.keys.get(key).and_then(|versions| versions.first()).filter(|stored| !stored.info.delete_marker)
    }

    fn new_version_id(&self, sequence: Sequence) -> VersionId {
        match self.versioning {
            Versioning::Enabled => VersionId::Id { sequence, salt: 7 },
            Versioning::Unversioned | Versioning::Suspended => VersionId::Null,
        }
    }

    /// Puts a version on top; a null version replaces the one there was.
    fn push(&mut self, stored: Stored) {
        let versions = self.keys.entry(stored.info.key.to_string()).or_default();
        if stored.info.version_id == VersionId::Null {
            versions.retain(|old| old.info.version_id != VersionId::Null);
        }
        versions.insert(0, stored);
        relabel(versions);
    }

    fn shown(&self, id: VersionId) -> Option<VersionId> {
        (self.versioning != Versioning::Unversioned).then_some(id)
    }
}

fn relabel(versions: &mut [Stored]) {
    for (index, stored) in versions.iter_mut().enumerate() {
        stored.info.is_latest = index == 0;
    }
}

/// Reads a payload to its end and checks what was declared about it.
async fn receive(payload: Payload) -> Result<(Bytes, ObjectDigests, Option<Checksum>), ObjectError> {
    let Payload { mut body, content_md5, checksum, .. } = payload;
    let mut hasher = ObjectHasher::new(checksum.as_ref().map(|declared| declared.algorithm));
    let mut bytes = BytesMut::new();
    let mut trailers = Vec::new();
    while let Some(frame) = body.next().await {
        match frame? {
            BodyFrame::Data(data) => {
                hasher.update(&data);
                bytes.extend_from_slice(&data);
            }
            BodyFrame::Trailers(pairs) => trailers = pairs,
        }
    }
    let digests = hasher.finish();
    if let Some(expected) = content_md5.filter(|md5| *md5 != digests.md5) {
        return Err(ObjectError::BadContentMd5 { expected, calculated: digests.md5 });
    }
    let actual = digests.declared.clone();
    if let (Some(declared), Some(actual)) = (checksum, &actual) {
        let expected = match declared.expected {
            ExpectedChecksum::Compute => actual.clone(),
            ExpectedChecksum::Value(value) => value,
            ExpectedChecksum::Trailer => trailers
                .iter()
                .find(|(name, _)| name == declared.algorithm.header())
                .and_then(|(_, value)| Checksum::from_base64(declared.algorithm, value))
                .ok_or(ObjectError::InvalidChecksum("no trailer"))?,
        };
        if expected != *actual {
            return Err(ObjectError::BadChecksum(declared.algorithm));
        }
    }
    Ok((bytes.freeze(), digests, actual))
}

pub(crate) const USERS: [(&str, &str, &str); 2] =
    [("AKMAIN", "main-secret", "main"), ("AKOTHER", "other-secret", "other")];

impl Health for Memory {
    fn refusal(&self) -> Option<&'static str> {
        *self.refusal.lock().unwrap()
    }

    /// One node is the whole store.
    fn check(&self, question: Question) -> Check {
        match (self.refusal(), question) {
            (Some(reason), _) => Check::failing(reason),
            (None, Question::ClusterWithoutThisNode) => Check::failing("there is no other node"),
            (None, _) => Check::well("all is well"),
        }
    }
}

impl Memory {
    fn access_key(&self, id: &str) -> Option<AccessKey> {
        USERS.iter().find(|(key, ..)| *key == id).map(|(key, secret, user)| AccessKey {
            id: (*key).to_owned(),
            secret: (*secret).to_owned(),
            user: User {
                id: (*user).to_owned(),
                display_name: format!("Name of {user}"),
                email: format!("{user}@example.com"),
            },
            policies: self.policies.lock().unwrap().clone(),
        })
    }

    /// As after `ashlar cluster set list-buckets usable`.
    pub(crate) fn list_usable_buckets(&self) {
        self.lists_usable_buckets.store(true, Ordering::Relaxed);
    }
}

#[async_trait]
impl Identities for Memory {
    async fn credentials(&self, id: &str, token: Option<&str>) -> Result<Credentials, Rejected> {
        if token.is_some() {
            return Err(Rejected::InvalidToken);
        }
        self.access_key(id).map(Credentials::from).ok_or(Rejected::NoSuchKey)
    }

    async fn user(&self, id: &str) -> Result<Option<User>, ObjectError> {
        let key = USERS.iter().find(|(_, _, user)| *user == id).map(|(key, ..)| *key);
        Ok(self.access_key(key.unwrap_or_default()).map(|key| key.user))
    }

    async fn users_by_email(&self, email: &str) -> Result<Vec<User>, ObjectError> {
        let id = email.strip_suffix("@example.com").unwrap_or_default();
        Ok(self.user(id).await?.into_iter().collect())
    }
}

#[async_trait]
impl Buckets for Memory {
    fn check_keys(&self, _: &ashlar_types::SealWith) -> Result<(), ObjectError> {
        Ok(())
    }

    async fn byte_quota(&self, _: &BucketInfo) -> Result<Option<(u64, u64)>, ObjectError> {
        Ok(None)
    }

    async fn list_all_buckets(
        &self,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<BucketInfo>, ObjectError> {
        let is_wanted =
            |info: &BucketInfo| info.name.as_str() > after && info.name.as_str().starts_with(prefix);
        Ok(self
            .state()
            .buckets
            .values()
            .map(|bucket| bucket.info.clone())
            .filter(is_wanted)
            .take(limit)
            .collect())
    }

    fn lists_usable_buckets(&self) -> bool {
        self.lists_usable_buckets.load(Ordering::Relaxed)
    }

    fn feature_level(&self) -> u32 {
        FEATURE_LEVEL
    }

    async fn list_buckets(&self, page: BucketPage<'_>) -> Result<Vec<BucketInfo>, ObjectError> {
        Ok(page.select(self.state().buckets.values().map(|bucket| bucket.info.clone())))
    }

    async fn create_bucket(&self, create: CreateBucket) -> Result<BucketInfo, ObjectError> {
        let CreateBucket { name, owner, location, documents } = create;
        let mut state = self.state();
        if let Some(bucket) = state.buckets.get(&name) {
            let is_own = bucket.info.owner == owner;
            return if is_own { Ok(bucket.info.clone()) } else { Err(ObjectError::BucketAlreadyExists) };
        }
        let (sequence, created) = state.next();
        let info = BucketInfo {
            id: BucketId(sequence.0),
            name: name.clone(),
            owner,
            created,
            location,
            group: GroupId(1),
            etags: ETagPolicy::default(),
            settings: Revision(if documents.is_empty() { 0 } else { sequence.0 }),
            past: None,
        };
        let bucket = Bucket {
            info: info.clone(),
            versioning: Versioning::Unversioned,
            keys: BTreeMap::new(),
            uploads: BTreeMap::new(),
            completed: BTreeMap::new(),
            documents,
        };
        state.buckets.insert(name, bucket);
        Ok(info)
    }

    fn check_locks(&self) -> Result<(), ObjectError> {
        Ok(())
    }

    fn encrypts_by_default(&self) -> bool {
        self.encrypts_by_default.load(Ordering::Relaxed)
    }

    fn blocks_new_buckets(&self) -> bool {
        self.blocks_new_buckets.load(Ordering::Relaxed)
    }

    async fn bucket(&self, name: &BucketName) -> Result<BucketInfo, ObjectError> {
        let state = self.state();
        state.buckets.get(name).map(|bucket| bucket.info.clone()).ok_or(ObjectError::NoSuchBucket)
    }

    async fn settings(&self, bucket: &BucketInfo) -> Result<BucketSettings, ObjectError> {
        let mut state = self.state();
        let bucket = state.bucket(bucket)?;
        Ok(BucketSettings { revision: bucket.info.settings, documents: bucket.documents.clone() })
    }

    async fn set_document(
        &self,
        bucket: &BucketInfo,
        document: &str,
        text: Option<String>,
    ) -> Result<(), ObjectError> {
        let mut state = self.state();
        let (sequence, _) = state.next();
        let bucket = state.bucket(bucket)?;
        bucket.info.settings = Revision(sequence.0);
        match text {
            Some(text) => bucket.documents.insert(document.to_owned(), text),
            None => bucket.documents.remove(document),
        };
        Ok(())
    }

    async fn delete_bucket(&self, bucket: &BucketInfo) -> Result<(), ObjectError> {
        let mut state = self.state();
        if !state.bucket(bucket)?.keys.is_empty() {
            return Err(ObjectError::BucketNotEmpty);
        }
        state.buckets.remove(&bucket.name);
        Ok(())
    }

    async fn versioning(&self, bucket: &BucketInfo) -> Result<Versioning, ObjectError> {
        Ok(self.state().bucket(bucket)?.versioning)
    }

    async fn set_versioning(&self, bucket: &BucketInfo, versioning: Versioning) -> Result<(), ObjectError> {
        self.state().bucket(bucket)?.versioning = versioning;
        Ok(())
    }
}
