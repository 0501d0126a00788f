//! Values of the tables. A changed field is a new format version; a new one goes behind the others under a tag; see
//! `encoding`. `kept` holds those that this release does not know.
//!
//! `Directory` holds a
//! [`BucketRow`](crate::query::BucketRow) by name, a name by number and what was set for a bucket, `Identities` users, access
//! keys and policies, `Map` the cluster map, `Null` and `Owners` a sequence,
//! `Inline` bytes as they are, `Due` nothing.

use crate::{
    command::{Command, Outcome},
    encoding::{Extensions, Row, decode, encode, kept},
    retired::{EventRecording, OutboxState},
    values::{Counters, RepairReason, Walk},
};
use ashlar_types::{
    Blob, BucketId, Checksum, ChecksumAlgorithm, ChecksumKind, Content, DriveId, DriveUuid, ETag,
    ExtentSource, FEATURE_LEVEL_FIRST, Feature, GroupId, Interval, Manifest, ManifestEntry, NodeId,
    ObjectChecksum, ObjectKey, ObjectMetadata, PartInfo, PgId, PieceTag, Revision, Sequence, ShardOwner,
    SlotIndex, Timestamp, UploadId, UploadInfo, VersionId, VersionInfo, VersionUid, Versioning,
    WriteCondition, WriteEpoch,
    lineage::Lineage,
    service::{BucketInfo, BucketSettings, PolicyDocument, Quota, User},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// `Meta`, row `group`: what is counted for the group as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupRecord {
    /// The greatest stamp applied.
    pub clock: Timestamp,
    pub write_epoch: WriteEpoch,
    /// Number of the next row of `Gc`.
    pub next_garbage: u64,
    /// Group 0: the next bucket.
    pub next_bucket: u64,
    /// Rows of `Requests` of epochs below are gone.
    pub requests_pruned: WriteEpoch,
    /// The same for `Completed`.
    pub completed_pruned: WriteEpoch,
    /// What commands and rows all replicas understand: commands of a higher level are refused.
    pub feature_level: u32,
    pub outbox: OutboxState,
    /// Group 0: of the last document that was changed.
    pub revision: Revision,
    #[serde(skip)]
    pub kept: Extensions,
}

/// `Current` and `Versions`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionRecord {
    pub sequence: Sequence,
    pub version_id: VersionId,
    pub last_modified: Timestamp,
    /// When a newer version took its place; `None` while it is the latest.
    pub noncurrent_since: Option<Timestamp>,
    pub body: VersionBody,
    #[serde(skip)]
    pub kept: Extensions,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VersionBody {
    Object(Box<ObjectRecord>),
    DeleteMarker { owner: String },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectRecord {
    pub uid: VersionUid,
    pub size: u64,
    pub etag: ETag,
    pub crc64: u64,
    pub metadata: ObjectMetadata,
    pub checksum: Option<ObjectChecksum>,
    /// The upload it was made by, and how many parts it has.
    pub upload: Option<(UploadId, u32)>,
    pub stored: Stored,
}

/// In which rows the bytes of a version are found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stored {
    /// There are none.
    Nothing,
    /// `Inline` holds all of them, as one entry of part 0.
    Inline,
    /// `Manifest` has the entries, and `Inline` the bytes of the inline ones, if there are any.
    Manifest,
}

/// `Manifest`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestRecord {
    pub manifest: Manifest,
    /// Of an object uploaded in parts: an empty part has no entry.
    pub parts: Vec<PartInfo>,
    #[serde(skip)]
    pub kept: Extensions,
}

/// `Requests`: what came of a request. Rows of before feature level 3 hold the outcome alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutcomeRecord {
    pub outcome: Outcome,
    #[serde(skip)]
    pub kept: Extensions,
}

/// Tag of the field of an [`OutcomeRecord`] with the CRC-64/NVME of its command, 8 bytes, little-endian.
const COMMAND: u32 = 1;

impl OutcomeRecord {
    pub(crate) fn new(outcome: Outcome, command: &Command) -> Self {
        let mut kept = Extensions::default();
        kept.put(COMMAND, checksum(command).to_vec());
        Self { outcome, kept }
    }

    /// `true` also where it is not known.
    pub(crate) fn is_of(&self, command: &Command) -> bool {
        self.kept.get(COMMAND).is_none_or(|known| known == checksum(command))
    }
}

/// Commands never get new fields, so that all releases encode one the same.
fn checksum(command: &Command) -> [u8; 8] {
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, &encode(command)).to_le_bytes()
}

/// `Uploads`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadRecord {
    pub uid: VersionUid,
    pub initiated: Timestamp,
    pub metadata: ObjectMetadata,
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    pub condition: WriteCondition,
    #[serde(skip)]
    pub kept: Extensions,
}

/// Tag of the [`GroupRecord`] field of a recovered group: the last lost node and drive numbers, 4 bytes each,
/// little-endian.
const BEGUN_ANEW: u32 = 1;

/// Tag of the field of an [`UploadRecord`] with the id of the user who began it.
const INITIATOR: u32 = 1;
/// Tag of the field of an [`UploadRecord`] with the sequence number of the object that its key had when it was begun, 8 bytes,
/// little-endian; 0 where there was none.
const BEGUN_OVER: u32 = 2;
/// Tag of the field that marks an [`UploadRecord`] whose key had an object, which may have the number 0. From feature level 5 on.
const BEGUN_OVER_OBJECT: u32 = 3;

impl UploadRecord {
    /// `None`: it was begun before that was kept.
    pub fn initiator(&self) -> Option<&str> {
        self.kept.get(INITIATOR).and_then(|id| std::str::from_utf8(id).ok())
    }

    #[must_use]
    pub fn begun_by(mut self, initiator: &str) -> Self {
        self.kept.put(INITIATOR, initiator.as_bytes().to_vec());
        self
    }

    #[must_use]
    pub fn begun_over(mut self, object: Option<Sequence>) -> Self {
        self.kept.put(BEGUN_OVER, object.map_or(0, |sequence| sequence.0).to_le_bytes().to_vec());
        self
    }

    #[must_use]
    pub fn begun_over_object(mut self) -> Self {
        self.kept.set(BEGUN_OVER_OBJECT);
        self
    }

    /// Whether the key has another object now than when the upload was begun, or none in its place. `false` also where that was
    /// not kept.
    pub fn is_overtaken(&self, object: Option<Sequence>) -> bool {
        let now = object.map_or(0, |sequence| sequence.0).to_le_bytes();
        self.kept.get(BEGUN_OVER).is_some_and(|then| then != now)
            || self.kept.has(BEGUN_OVER_OBJECT) && object.is_none()
    }
}

/// `Parts`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartRecord {
    pub size: u64,
    pub tag: PieceTag,
    pub crc64: u64,
    pub checksum: Option<Checksum>,
    pub last_modified: Timestamp,
    pub content: Content,
    #[serde(skip)]
    pub kept: Extensions,
}

/// `Completed`: a Complete that names the same parts gets the same answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompletedRecord {
    /// BLAKE3 over part numbers and tags.
    pub parts_digest: [u8; 32],
    pub written: crate::command::WrittenVersion,
}

/// `Reverse`: what the chunk is a part of; the owner is in the key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReverseRecord {
    pub bucket: BucketId,
    pub key: ObjectKey,
}

/// `Repair`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairRecord {
    pub pg: PgId,
    pub interval: Interval,
    pub bucket: BucketId,
    pub key: ObjectKey,
    pub owner: ShardOwner,
    /// The drive that the manifest names, where a reader found no good shard, or where the shard stands crowded; `None`
    /// for a slot that was never acknowledged.
    pub bad_drive: Option<DriveId>,
    #[serde(skip)]
    pub kept: Extensions,
}

/// Tag of the field that marks a row of `Repair` whose slot has a good shard on `bad_drive`, which is in a failure domain
/// that holds too many of the chunk.
const CROWDED: u32 = 1;

impl RepairRecord {
    pub fn reason(&self) -> RepairReason {
        if self.kept.has(CROWDED) { RepairReason::Crowded } else { RepairReason::Missing }
    }

    pub fn set_reason(&mut self, reason: RepairReason) {
        match reason {
            RepairReason::Missing => self.kept.remove(CROWDED),
            RepairReason::Crowded => self.kept.set(CROWDED),
        }
    }
}

/// `Meta`, row `work`: the rows of `Repair` and `Gc` in numbers, and how far the walk over `Reverse` is. There from
/// feature level 2 on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkRecord {
    /// How many chunks with a row of `Repair` there are, by the number of their missing slots. 0: all their rows are of
    /// crowded slots.
    pub chunks: BTreeMap<u8, u64>,
    pub crowded_slots: u64,
    pub garbage_rows: u64,
    /// Rows of `Repair` from this key on are not counted yet; `None`: all are. Never between rows of one chunk.
    pub repairs_uncounted: Option<Vec<u8>>,
    /// The same for `Gc`.
    pub garbage_uncounted: Option<Vec<u8>>,
    pub walk: Walk,
    /// No hold runs out before; `None`: there is none.
    pub holds_end: Option<Timestamp>,
    #[serde(skip)]
    pub kept: Extensions,
}

/// `Meta`: the chunks with rows in `Repair` that have one layout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayoutRecord {
    pub layout: ashlar_placement::ChunkLayout,
    pub chunks: u64,
}

/// `Holds`: a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldRecord {
    pub since: Timestamp,
    pub until: Timestamp,
}

/// `Gc`.
pub type GarbageRecord = Vec<Blob>;

/// `Counters`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CounterRecord {
    /// Of the next version or upload.
    pub next_sequence: Sequence,
    pub counters: Counters,
    #[serde(skip)]
    pub kept: Extensions,
}

/// `Buckets`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketRecord {
    pub info: BucketInfo,
    pub versioning: Versioning,
    pub sealed: bool,
    pub quota: Quota,
    pub events: EventRecording,
    #[serde(skip)]
    pub kept: Extensions,
}

/// `Directory`: what was set for a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsRecord {
    pub settings: BucketSettings,
    #[serde(skip)]
    pub kept: Extensions,
}

/// `Identities`: an access key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessKeyRecord {
    pub secret: String,
    /// Its id.
    pub user: String,
    #[serde(skip)]
    pub kept: Extensions,
}

impl std::fmt::Debug for AccessKeyRecord {
    /// The secret is never shown.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AccessKeyRecord").field("user", &self.user).finish_non_exhaustive()
    }
}

/// `Identities`: a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserRecord {
    pub user: User,
    /// Names.
    pub policies: Vec<String>,
    #[serde(skip)]
    pub kept: Extensions,
}

/// A row of `Identities` in place of the [`UserRecord`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedUserRecord {
    pub deleted: Timestamp,
}

/// A row of `Identities` with a setting of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingRecord {
    pub value: String,
}

/// `Purged`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgedRecord {
    pub purged: Timestamp,
}

/// `Fences`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceRecord {
    /// Of the last fence.
    pub interval: Interval,
    /// Shards that a chunk needs to be committed.
    pub quorum: u8,
    /// In order of slot and drive.
    pub superseded: Vec<Superseded>,
    #[serde(skip)]
    pub kept: Extensions,
}

/// A drive that a slot was moved away from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Superseded {
    pub slot: SlotIndex,
    pub drive: DriveId,
    /// Shards written there under older intervals do not count.
    pub since: Interval,
}

/// `Tokens`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRecord {
    pub expires: Timestamp,
    pub used: Option<TokenUse>,
    #[serde(skip)]
    pub kept: Extensions,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenUse {
    pub node: NodeId,
    /// In order.
    pub drives: Vec<DriveUuid>,
}

kept!(
    GroupRecord,
    VersionRecord,
    ManifestRecord,
    PartRecord,
    RepairRecord,
    FenceRecord,
    CounterRecord,
    BucketRecord,
    TokenRecord,
    SettingsRecord,
    OutcomeRecord,
    UploadRecord,
    AccessKeyRecord,
    UserRecord,
    WorkRecord,
);

// Written once.
impl Row for CompletedRecord {}
impl Row for ReverseRecord {}
impl Row for PurgedRecord {}
impl Row for DeletedUserRecord {}
impl Row for SettingRecord {}
impl Row for HoldRecord {}
impl Row for LayoutRecord {}
impl Row for ashlar_placement::ChunkLayout {}
impl Row for PolicyDocument {}

/// Tag of the field of a [`VersionRecord`] with its [`Lineage`].
const LINEAGE: u32 = 1;
/// Tag of the field with the details of that lineage.
const DETAILS: u32 = 2;

impl VersionRecord {
    pub fn lineage(&self) -> Option<Lineage> {
        let lineage = decode(self.kept.get(LINEAGE)?).ok()?;
        let details = self.kept.get(DETAILS).and_then(|field| decode(field).ok()).unwrap_or_default();
        Some(Lineage { details, ..lineage })
    }

    pub(crate) fn set_lineage(&mut self, lineage: &Lineage) {
        if lineage.details == Default::default() {
            self.kept.remove(DETAILS);
        } else {
            self.kept.put(DETAILS, encode(&lineage.details));
        }
        if *lineage == Lineage::default() {
            self.kept.remove(LINEAGE)
        } else {
            self.kept.put(LINEAGE, encode(lineage))
        }
    }

    pub fn is_null(&self) -> bool {
        self.version_id == VersionId::Null
    }

    pub fn is_delete_marker(&self) -> bool {
        self.object().is_none()
    }

    pub fn object(&self) -> Option<&ObjectRecord> {
        match &self.body {
            VersionBody::Object(object) => Some(object),
            VersionBody::DeleteMarker { .. } => None,
        }
    }

    /// Bytes it counts for.
    pub fn size(&self) -> u64 {
        self.object().map_or(0, |object| object.size)
    }

    pub fn into_info(self, key: ObjectKey, is_latest: bool) -> VersionInfo {
        let lineage = self.lineage().map(Box::new);
        let Self { version_id, last_modified, body, sequence: _, noncurrent_since: _, kept: _ } = self;
        match body {
            VersionBody::Object(object) => VersionInfo {
                key,
                version_id,
                uid: object.uid,
                is_latest,
                delete_marker: false,
                size: object.size,
                etag: object.etag,
                last_modified,
                metadata: ObjectMetadata { lineage, ..object.metadata },
                checksum: object.checksum,
                crc64: Some(object.crc64),
                parts_count: object.upload.map(|(_, parts)| parts),
            },
            VersionBody::DeleteMarker { owner } => VersionInfo {
                key,
                version_id,
                uid: VersionUid::default(),
                is_latest,
                delete_marker: true,
                size: 0,
                etag: ETag::parse(""),
                last_modified,
                metadata: ObjectMetadata { owner, lineage, ..ObjectMetadata::default() },
                checksum: None,
                crc64: None,
                parts_count: None,
            },
        }
    }
}

impl ObjectRecord {
    /// What the shards of an entry of this version were written for. What was appended has no part number.
    pub fn owner(&self, part_number: u16) -> ShardOwner {
        match self.upload {
            Some((upload, _)) if part_number > 0 => ShardOwner::Part { upload, part_number },
            Some(_) | None => ShardOwner::Version(self.uid),
        }
    }

    /// Of an object that is `Stored::Inline`.
    pub fn inline_manifest(&self) -> Manifest {
        let source = ExtentSource::Inline { offset: 0 };
        let entry = ManifestEntry { part_number: 0, len: self.size, crc64: self.crc64, source };
        Manifest { entries: vec![entry] }
    }

    /// One for each row of `Owners`: all parts of an upload share theirs.
    pub fn owners(&self, manifest: &Manifest) -> impl Iterator<Item = ShardOwner> + use<> {
        let of_upload = self.upload.map(|_| self.owner(1));
        let in_one_piece = of_upload.is_none() || manifest.entries.iter().any(|entry| entry.part_number == 0);
        of_upload.into_iter().chain(in_one_piece.then(|| self.owner(0)))
    }
}

impl UploadRecord {
    pub fn into_info(self, key: ObjectKey, upload: UploadId) -> UploadInfo {
        UploadInfo {
            key,
            upload,
            initiated: self.initiated,
            metadata: self.metadata,
            checksum: self.checksum,
        }
    }
}

impl PartRecord {
    pub fn info(&self, part_number: u16) -> PartInfo {
        PartInfo {
            part_number,
            size: self.size,
            etag: self.tag.into(),
            last_modified: self.last_modified,
            checksum: self.checksum.clone(),
        }
    }
}

impl GroupRecord {
    pub fn new(group: GroupId) -> Self {
        // Buckets are numbered from 1; other groups make none.
        Self {
            next_bucket: u64::from(group == GroupId::SYSTEM),
            feature_level: FEATURE_LEVEL_FIRST,
            ..Self::default()
        }
    }

    /// Whether the group's own log has reached the feature's level, so that all replicas apply it alike.
    pub fn has(&self, feature: Feature) -> bool {
        feature.is_enabled_at(self.feature_level)
    }

    /// Nodes and drives are numbered after these from now on.
    pub(crate) fn set_recovered(&mut self, node: u32, drive: u32) {
        self.kept.put(BEGUN_ANEW, [node.to_le_bytes(), drive.to_le_bytes()].concat());
    }

    /// The last numbers that a node and a drive may have had in a history that is lost.
    pub(crate) fn lost_numbers(&self) -> (u32, u32) {
        let field = self.kept.get(BEGUN_ANEW).unwrap_or_default();
        let number = |bytes: Option<&[u8; 4]>| bytes.map_or(0, |bytes| u32::from_le_bytes(*bytes));
        (number(field.first_chunk()), number(field.last_chunk()))
    }

    /// The oldest write epoch whose requests are still applied.
    pub fn floor(&self) -> WriteEpoch {
        WriteEpoch(self.write_epoch.0.saturating_sub(FLOOR_DISTANCE))
    }
}

/// Write epochs are about ten minutes long: the floor is a day behind.
pub const FLOOR_DISTANCE: u64 = 144;
