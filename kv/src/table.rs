//! The tables of a group, and the limit on their keys.

use serde::{Deserialize, Serialize};

/// The longest key of a row. The engine takes 65,535 bytes, and the first is the number of the table.
pub const KEY_LEN_MAX: usize = 65_534;

/// The tables of a group. The number is the first byte of every stored key and part of the format; unused
/// numbers belong to tables that this version does not write. Those from 128 on are the store's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "u8", into = "u8")]
#[repr(u8)]
pub enum Table {
    /// Last applied position, clock, write epoch, counters of the group.
    Meta = 1,
    /// Live latest versions.
    Current = 2,
    /// Noncurrent versions and delete markers.
    Versions = 3,
    /// Null versions that are not in `Current`.
    Null = 4,
    /// Bytes of small objects.
    Inline = 5,
    /// Manifests of the others.
    Manifest = 6,
    /// Which version a blob's owner has become.
    Owners = 7,
    Uploads = 8,
    Parts = 9,
    /// Results of CompleteMultipartUpload.
    Completed = 10,
    /// Chunks by placement group.
    Reverse = 11,
    /// Slots without a good shard.
    Repair = 12,
    /// Blobs whose shards are to be deleted.
    Gc = 13,
    /// Work by time.
    Due = 14,
    Counters = 15,
    /// Events of buckets, in order.
    Outbox = 16,
    /// Outcomes by request id.
    Requests = 17,
    /// Configuration of the buckets of this group.
    Buckets = 18,
    /// Group 0: bucket names.
    Directory = 19,
    /// Group 0: the cluster map.
    Map = 20,
    /// Group 0: access keys.
    Identities = 21,
    /// Group 0: join tokens.
    Tokens = 22,
    /// Drives that slots were moved away from, by placement group.
    Fences = 23,
    /// Deleted buckets, which must not be created again.
    Purged = 24,
    /// Blobs that are being read, and until when they are kept.
    Holds = 25,
    /// Shards that a slot has left, whose deletion waits in `Gc`.
    Left = 26,
    /// The history of buckets: when each version was deleted or overwritten.
    Changes = 27,
    /// Versions that only history has.
    Hidden = 28,
}

impl Table {
    pub const ALL: [Self; 28] = [
        Self::Meta,
        Self::Current,
        Self::Versions,
        Self::Null,
        Self::Inline,
        Self::Manifest,
        Self::Owners,
        Self::Uploads,
        Self::Parts,
        Self::Completed,
        Self::Reverse,
        Self::Repair,
        Self::Gc,
        Self::Due,
        Self::Counters,
        Self::Outbox,
        Self::Requests,
        Self::Buckets,
        Self::Directory,
        Self::Map,
        Self::Identities,
        Self::Tokens,
        Self::Fences,
        Self::Purged,
        Self::Holds,
        Self::Left,
        Self::Changes,
        Self::Hidden,
    ];

    pub fn number(self) -> u8 {
        self as u8
    }

    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|table| table.number() == number)
    }
}

impl From<Table> for u8 {
    fn from(table: Table) -> Self {
        table.number()
    }
}

/// A number that no table has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("there is no table {0}")]
pub struct UnknownTable(pub u8);

impl TryFrom<u8> for Table {
    type Error = UnknownTable;

    fn try_from(number: u8) -> Result<Self, Self::Error> {
        Self::from_number(number).ok_or(UnknownTable(number))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_numbers_are_distinct_and_found_again() {
        for table in Table::ALL {
            assert_eq!(Table::from_number(table.number()), Some(table));
        }
        assert!(Table::ALL.is_sorted_by_key(|table| table.number()));
        assert_eq!(Table::from_number(0), None);
        assert_eq!(Table::from_number(29), None);
    }
}
