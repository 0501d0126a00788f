//! Event notifications: the kinds of events, the rules that select them, and what is recorded of each.
//!
//! All of these are stored from feature level 5 on. New kinds go to the end.

use crate::{BucketId, BucketName, ETag, StorageClass, Timestamp, VersionId};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventName {
    Put,
    Post,
    Copy,
    CompleteUpload,
    Delete,
    DeleteMarker,
    PutTags,
    DeleteTags,
    PutAcl,
    PutRetention,
    PutLegalHold,
    RestoreBegun,
    RestoreCompleted,
    RestoreEnded,
    Expired,
    ExpiredWithMarker,
    Transition,
    /// Only for listeners of all buckets.
    BucketCreated,
    /// This and the following exist from feature level 6 on.
    Replicated,
    ReplicationFailed,
    ReplicationSkipped,
    ReplicationOverdue,
    ReplicatedLate,
    /// Only in the cause of a stored event: its version arrived after a newer one.
    Superseded,
}

/// A set of [`EventName`]s, one bit each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventSet(u64);

impl EventSet {
    pub fn has(self, name: EventName) -> bool {
        self.0 & 1 << name as u32 != 0
    }

    pub fn overlaps(self, other: Self) -> bool {
        self.0 & other.0 != 0
    }

    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl FromIterator<EventName> for EventSet {
    fn from_iter<I: IntoIterator<Item = EventName>>(names: I) -> Self {
        Self(names.into_iter().fold(0, |bits, name| bits | 1 << name as u32))
    }
}

/// A longer prefix or suffix matches only literally.
pub const PATTERN_LEN_MAX: usize = 256;

fn decoded(text: &str) -> Cow<'_, str> {
    percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned().into()
}

/// Which events of a bucket go to a target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRule {
    pub id: String,
    pub target: String,
    pub events: EventSet,
    pub prefix: String,
    pub suffix: String,
}

impl EventRule {
    /// Whether the rule selects the event. Its filter may be literal or URL-encoded, and a single `*` stands for any text.
    ///
    /// Apply calls this, so another result for any input needs a feature level.
    pub fn matches(&self, name: EventName, key: &str) -> bool {
        self.matches_literally(name, key)
            || self.events.has(name)
                && self.may_be_pattern()
                && !self.is_plain()
                && (self.fits(key, |text| text.into()) || self.fits(key, decoded))
    }

    /// Whether the filter is simple enough to be more than a literal. A delete of 1,000 keys tries 100 rules on each.
    pub fn may_be_pattern(&self) -> bool {
        [&self.prefix, &self.suffix]
            .iter()
            .all(|text| text.len() <= PATTERN_LEN_MAX && text.find('*') == text.rfind('*'))
    }

    /// Whether the filter has only its literal meaning.
    pub fn is_plain(&self) -> bool {
        ![&self.prefix, &self.suffix].iter().any(|text| text.contains(['*', '%', '+']))
    }

    /// Compares the key with the pieces between the filter's stars, in linear time.
    fn fits(&self, key: &str, read: fn(&str) -> Cow<'_, str>) -> bool {
        let mut pieces = self.prefix.split('*').chain(self.suffix.split('*')).map(read);
        let (first, last) = (pieces.next().unwrap_or_default(), pieces.next_back().unwrap_or_default());
        let Some(rest) = key.strip_prefix(&*first).filter(|_| key.ends_with(&*last)) else { return false };
        // A prefix and a suffix without a star may overlap.
        let Some(between) = rest.strip_suffix(&*last) else { return pieces.next().is_none() };
        pieces.try_fold(between, |rest, piece| Some(rest.split_once(&*piece)?.1)).is_some()
    }

    /// The meaning of a rule below feature level 6.
    pub fn matches_literally(&self, name: EventName, key: &str) -> bool {
        self.events.has(name) && key.starts_with(&self.prefix) && key.ends_with(&self.suffix)
    }

    /// Whether one event can match both rules literally.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.events.overlaps(other.events)
            && (self.prefix.starts_with(&other.prefix) || other.prefix.starts_with(&self.prefix))
            && (self.suffix.ends_with(&other.suffix) || other.suffix.ends_with(&self.suffix))
    }
}

/// The request that causes a change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cause {
    pub user: String,
    pub bucket_owner: String,
    pub client: String,
    pub user_agent: String,
    pub request_id: String,
    pub host_id: String,
    /// Replaces the name of the event, where the metadata command is the same for several operations.
    pub name: Option<EventName>,
}

/// The `User-Agent` of the plain S3 requests of replication.
pub const REPLICATION_AGENT: &str = "ashlar-replication";

impl Cause {
    /// Whether the replication of Ashlar or MinIO has sent the request.
    pub fn is_replication(&self) -> bool {
        [REPLICATION_AGENT, "minio-replication-target"].iter().any(|agent| self.user_agent.contains(agent))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectEvent {
    pub name: EventName,
    /// Counts the events of its metadata group.
    pub number: u64,
    /// By the group's clock.
    pub time: Timestamp,
    pub bucket_id: BucketId,
    pub bucket: BucketName,
    /// Empty: the default region.
    pub location: String,
    /// Empty for an event of the bucket itself.
    pub key: String,
    /// `None` also for the null version.
    pub version: Option<VersionId>,
    /// `None` for deletions.
    pub object: Option<EventObject>,
    /// The id of the rule that selected it.
    pub rule: String,
    /// Background work has one without a user.
    pub cause: Cause,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventObject {
    pub size: u64,
    pub etag: ETag,
    pub content_type: Option<String>,
    pub user_metadata: Vec<(String, String)>,
    /// As [`StorageClass::name`] has it.
    pub class: String,
    pub restored_until: Option<Timestamp>,
}

impl EventObject {
    pub fn new(size: u64, etag: &ETag, metadata: &crate::ObjectMetadata) -> Self {
        let restored_until = match metadata.archived {
            Some(crate::Archived::Restored { until }) => Some(until),
            Some(_) | None => None,
        };
        Self {
            size,
            etag: etag.clone(),
            content_type: metadata.headers.content_type.clone(),
            user_metadata: metadata.user.clone(),
            class: StorageClass::name(metadata.class()).to_owned(),
            restored_until,
        }
    }
}
