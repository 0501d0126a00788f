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
    #[serde(skip)]
    pub details: Details,
}

/// The fields of a lineage that exist from feature level 6 on. They are stored apart, and only if one is set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Details {
    /// The bucket that sent this replica.
    pub from: Option<Fingerprint>,
    /// The paired site sent it.
    pub is_of_pair: bool,
    /// A replication wrote it with a plain S3 request, so no version id would stop a loop.
    pub is_plain_copy: bool,
    /// For the marker of a lifecycle rule: the version that it has expired, directly above which it ranks.
    pub expired: Option<(Timestamp, VersionId)>,
    /// The last change of the GOVERNANCE retention, while the version has a COMPLIANCE one.
    pub governance_changed: Timestamp,
    /// The last change of the ACL.
    pub access_changed: Timestamp,
}

/// A hash of a [`Peer`](crate::replication::Peer).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint(pub [u8; 8]);

/// The numbers of skipped rows begin here, beyond the queue of their lane.
pub const SKIPPED: u64 = 1 << 63;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    #[default]
    Client,
    /// A delete marker of a lifecycle rule. Only a site that is being filled gets it.
    Lifecycle,
    /// Only its later changes are sent, unless a rule forwards replicas.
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

/// The times of the further copies of a version at a destination. They follow the first line of a `remote_id`.
pub fn copy_times(remote_id: Option<&str>) -> impl Iterator<Item = Timestamp> {
    remote_id.unwrap_or_default().lines().skip(1).filter_map(|time| time.parse().ok().map(Timestamp))
}

impl Delivery {
    pub fn is_skipped(&self) -> bool {
        self.pending.is_some_and(|number| number >= SKIPPED)
    }
}

impl Lineage {
    /// The time by which owners and ACLs are merged. A replica that came without them has the lowest.
    pub fn access_changed(&self) -> Timestamp {
        self.details.access_changed.max(Timestamp((self.source != Source::Replica).into()))
    }

    /// The run of the import that has written the version.
    pub fn import_run(&self) -> Option<u64> {
        if let Source::Import { run, .. } = self.source { Some(run) } else { None }
    }

    pub fn delivery(&self, lane: LaneId) -> Option<&Delivery> {
        self.deliveries.iter().find(|delivery| delivery.lane == lane)
    }

    pub fn is_pending(&self) -> bool {
        self.deliveries.iter().any(|delivery| delivery.pending.is_some() && !delivery.is_skipped())
    }

    /// The value of `x-amz-replication-status`.
    pub fn status(&self) -> Option<&'static str> {
        match self.source {
            Source::Replica => Some("REPLICA"),
            _ if self.details.is_plain_copy => Some("REPLICA"),
            _ if self.deliveries.iter().any(|delivery| delivery.has_failed) => Some("FAILED"),
            _ if self.is_pending() => Some("PENDING"),
            Source::Client | Source::Lifecycle | Source::Import { .. } => {
                (!self.deliveries.is_empty()).then_some("COMPLETED")
            }
        }
    }

    pub(crate) fn to_text(&self) -> String {
        let bytes = match self.details == Details::default() {
            true => postcard::to_vec(self),
            false => postcard::to_vec(&(self, self.details)),
        };
        STANDARD_NO_PAD.encode(bytes.expect("all its lengths are known"))
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        match postcard::take_from_bytes(&STANDARD_NO_PAD.decode(text).ok()?).ok()? {
            (lineage, []) => Some(lineage),
            (lineage, rest) => Some(Self { details: postcard::from_bytes(rest).ok()?, ..lineage }),
        }
    }
}
