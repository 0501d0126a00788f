//! What replication records about a version: where it came from, and how far it has been sent.

use crate::{ETag, ObjectChecksum, Timestamp, VersionId};
use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use serde::{Deserialize, Serialize};

/// One destination of one bucket. A group never uses a number twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LaneId(pub u64);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    pub source: Source,
    /// Only until the version is committed.
    pub origin: Option<Origin>,
    pub changed: Changed,
    pub deliveries: Vec<Delivery>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    #[default]
    Client,
    /// A delete marker of a lifecycle rule. It is never sent.
    Lifecycle,
    /// Only its later changes are sent.
    Replica,
    /// Copied by this run of an import, from a version with this time. It is sent like a client's.
    Import { run: u64, time: Timestamp },
}

/// What an arriving version keeps from its source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub version_id: VersionId,
    pub time: Timestamp,
    pub size: u64,
    pub etag: ETag,
    pub crc64: u64,
    pub checksum: Option<ObjectChecksum>,
    /// Store it even if it was deleted here.
    pub is_resent: bool,
}

/// When each changeable part of a version was last changed; 0: never. Of two changes, the later one wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changed {
    pub tags: Timestamp,
    pub retention: Timestamp,
    pub legal_hold: Timestamp,
}

/// The state of a version for one destination.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    pub lane: LaneId,
    /// The number of its pending row, while it has one.
    pub pending: Option<u64>,
    /// Counts its changes, so that an acknowledgement of an older state leaves it pending.
    pub revision: u32,
    /// The destination has had the version, so only its changes are due.
    pub is_sent: bool,
    pub has_failed: bool,
    /// The id that the destination gave it, if that is not Ashlar.
    pub remote_id: Option<String>,
}

impl Lineage {
    /// The run of the import that has written the version.
    pub fn import_run(&self) -> Option<u64> {
        if let Source::Import { run, .. } = self.source { Some(run) } else { None }
    }

    pub fn delivery(&self, lane: LaneId) -> Option<&Delivery> {
        self.deliveries.iter().find(|delivery| delivery.lane == lane)
    }

    pub fn is_pending(&self) -> bool {
        self.deliveries.iter().any(|delivery| delivery.pending.is_some())
    }

    /// The value of `x-amz-replication-status`.
    pub fn status(&self) -> Option<&'static str> {
        match self.source {
            Source::Replica => Some("REPLICA"),
            _ if self.deliveries.iter().any(|delivery| delivery.has_failed) => Some("FAILED"),
            _ if self.is_pending() => Some("PENDING"),
            Source::Client | Source::Lifecycle | Source::Import { .. } => {
                (!self.deliveries.is_empty()).then_some("COMPLETED")
            }
        }
    }

    pub(crate) fn to_text(&self) -> String {
        STANDARD_NO_PAD.encode(postcard::to_stdvec(self).expect("all its lengths are known"))
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        postcard::from_bytes(&STANDARD_NO_PAD.decode(text).ok()?).ok()
    }
}
