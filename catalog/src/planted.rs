//! Bugs that can be planted, to see the tests catch them.
//!
//! Only builds with debug assertions have the switch, and only tests set it. In release builds every check is
//! the constant `false`.

/// The metadata plane's rows of the table of mutants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(debug_assertions), allow(dead_code, unreachable_pub, reason = "only debug builds plant them"))]
#[repr(u8)]
pub enum Plant {
    /// A vote is answered before it is durable.
    VoteNotSynced = 1,
    /// Entries are acknowledged before their batch is written.
    AckBeforeFlush,
    /// Any batch of the log that does not verify is taken for its end.
    TornTailSwallowsMiddle,
    /// Batches of a log segment's former use are accepted.
    StaleRecordAccepted,
    /// The log lets go of entries whose effects are not durable yet.
    PurgePastPersisted,
    /// A replica whose log lost records continues under its old name.
    WipedVoterVotes,
    /// A leader answers queries without asking whether it still leads.
    LocalLeaderRead,
    /// The leader's wall clock alone says what time it is.
    LeaderClockDecides,
    /// A completed upload makes its version and stays open.
    CompleteNotAtomic,
    /// A precondition is not evaluated where the write is applied.
    ConditionOutsideLog,
    /// A snapshot leaves out the outcomes of requests.
    SnapshotWithoutTable,
    /// The bytes of a part are garbage while its upload is open.
    GarbageIgnoresUpload,
    /// Only so many outcomes are kept, however young they are.
    OutcomesEvictedByCount,
    /// A request whose write epoch is below the floor is applied like any other.
    ExpiredCommandApplied,
    /// Deletes leave the counters for somebody else to correct.
    CountersOutsideApply,
    /// Shards acknowledged on a superseded drive count as if the slot had not moved.
    FenceIgnored,
    /// Rows that are not those that the digests were kept of pass.
    DigestMismatchIgnored,
    /// Garbage is handed out while a reader holds its blobs.
    HoldIgnored,
    /// Slots that stand crowded are moved by nobody.
    CrowdedRowLost,
    /// Rows that only newer releases know are written before the group's level was raised.
    RowsBeforeLevel,
    /// Whether a user has buckets is looked up before it is deleted, and not where that is applied.
    OwnerOutsideApply,
    /// A metadata directory that was put back from a backup is used.
    OldMetadataUsed,
    /// A request is known by its id alone, whatever command comes with it.
    RequestKnownById,
    /// A recovered group continues from the counters in its tables, without advancing them.
    NumbersComeBack,
    /// A node is known by its address alone: another machine that has it is taken for the node.
    AddressIsNode,
    /// Replicas that stopped on a full device stay so.
    StarvedStaysClosed,
}

#[cfg(debug_assertions)]
impl Plant {
    pub const ALL: [Self; 26] = [
        Self::VoteNotSynced,
        Self::AckBeforeFlush,
        Self::TornTailSwallowsMiddle,
        Self::StaleRecordAccepted,
        Self::PurgePastPersisted,
        Self::WipedVoterVotes,
        Self::LocalLeaderRead,
        Self::LeaderClockDecides,
        Self::CompleteNotAtomic,
        Self::ConditionOutsideLog,
        Self::SnapshotWithoutTable,
        Self::GarbageIgnoresUpload,
        Self::OutcomesEvictedByCount,
        Self::ExpiredCommandApplied,
        Self::CountersOutsideApply,
        Self::FenceIgnored,
        Self::DigestMismatchIgnored,
        Self::HoldIgnored,
        Self::CrowdedRowLost,
        Self::RowsBeforeLevel,
        Self::OwnerOutsideApply,
        Self::OldMetadataUsed,
        Self::RequestKnownById,
        Self::NumbersComeBack,
        Self::AddressIsNode,
        Self::StarvedStaysClosed,
    ];
}

#[cfg(not(debug_assertions))]
pub const fn planted(_plant: Plant) -> bool {
    false
}

#[cfg(debug_assertions)]
static PLANTED: std::sync::atomic::AtomicU8 = std::sync::atomic::AtomicU8::new(0);

#[cfg(debug_assertions)]
pub fn planted(plant: Plant) -> bool {
    PLANTED.load(std::sync::atomic::Ordering::Relaxed) == plant as u8
}

/// Plants a bug in every node of this process, or none.
#[cfg(debug_assertions)]
pub fn plant(plant: Option<Plant>) {
    PLANTED.store(plant.map_or(0, |plant| plant as u8), std::sync::atomic::Ordering::Relaxed);
}
