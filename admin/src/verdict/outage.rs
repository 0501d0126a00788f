//! Reasons why a cluster cannot read or write, worded for `ashlar status` and for stop checks.

use ashlar_member::text::counted;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    NotBootstrapped,
    /// Metadata groups have no leader.
    Leaderless {
        groups: usize,
    },
    /// A placement group has fewer than k available slots.
    Unreadable,
    /// Missing or crowded shards, together with drives that are down, may exceed the parity.
    PossiblyUnreadable,
    NoMetadataSpace,
    /// Enough drives are up for a write, but too many of them are full.
    Full,
    TooFewDrives {
        available: usize,
        needed: usize,
    },
}

impl Outage {
    /// Whether reads still work.
    pub(super) fn affects_only_writes(self) -> bool {
        matches!(self, Self::NoMetadataSpace | Self::Full | Self::TooFewDrives { .. })
    }

    /// The first line of `ashlar status`, at most 80 columns.
    pub(super) fn line(self) -> String {
        match self {
            Self::NotBootstrapped => "The cluster is not bootstrapped: run `ashlar cluster bootstrap`".into(),
            Self::Leaderless { groups: 1 } => {
                "DANGER: 1 metadata group has no leader; its buckets are unavailable".into()
            }
            Self::Leaderless { groups } => {
                format!("DANGER: {groups} metadata groups have no leader; their buckets are unavailable")
            }
            Self::Unreadable => "DANGER: part of the data cannot be read now".into(),
            Self::PossiblyUnreadable => {
                "DANGER: some data may be unavailable until all drives are back".into()
            }
            Self::NoMetadataSpace => {
                "DANGER: no space for metadata: new objects are refused; reads and deletes work".into()
            }
            Self::Full => "DANGER: the store is full: new objects are refused; reads and deletes work".into(),
            Self::TooFewDrives { available, needed } => {
                format!("DANGER: too few drives to write: {available} available, {needed} needed; reads work")
            }
        }
    }

    /// The reason why a node or rack may not stop, if this outage is what the cluster would have without it.
    pub(crate) fn without(self, name: &str) -> String {
        let effect = match self {
            Self::NotBootstrapped => return "the cluster is not bootstrapped yet".into(),
            Self::Leaderless { groups } => format!(
                "{groups} metadata {} would have no leader, making buckets unavailable",
                counted(groups, "group")
            ),
            Self::Unreadable => "part of the data would be unreadable".into(),
            Self::PossiblyUnreadable => {
                "some data might be unreadable, because other shards are missing or misplaced".into()
            }
            Self::NoMetadataSpace => "writes would fail, because there is no space for metadata".into(),
            Self::Full => "writes would fail, because too many of the other drives are full".into(),
            Self::TooFewDrives { available, needed } => {
                format!("writes would fail: they need {needed} drives, and {available} would be available")
            }
        };
        format!("without {name}, {effect}")
    }
}
