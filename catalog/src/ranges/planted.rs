//! Bugs that can be planted in the rules of split buckets, to see the tests catch them.
//!
//! Only builds with debug assertions have the switch. It is per thread: a simulated cluster runs on one, and unit tests
//! run beside each other.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plant {
    /// A command is applied in a group that does not own its key.
    WriteWithoutOwner,
    /// A query is answered by a group that does not own its key.
    ReadWithoutOwner,
    /// A `Take` of an earlier generation is applied.
    LateTakeApplied,
    /// Ownership is checked before the stored outcome of a request.
    OwnerBeforeOutcome,
    /// The blobs of a write that went to the wrong group become garbage.
    NotOwnerFreesBlobs,
    /// The blobs of a dropped slice become garbage.
    DropMakesGarbage,
    /// A member accepts shards from before the home's floor.
    ForeignEpochAccepted,
    /// The target keeps its own next sequence.
    SequenceStaysBehind,
    /// The target takes a slice before its clock has passed the seal.
    ClockStaysBehind,
    /// The target takes a slice with older settings than the source's.
    SettingsStayBehind,
    /// A slice moves while old copies of its shards wait for garbage collection.
    OldCopiesIgnored,
    /// Moved versions get no rows for lifecycle rules and transfers.
    DueNotRebuilt,
    /// The target delivers a key's events without waiting for the source.
    EventsOvertake,
    /// The recovery point ignores the age of moved pending rows.
    PendingTimeLost,
    /// A recovered group serves its ranges without a check.
    RecoveredShareServes,
    /// A check gives a range to the older claim.
    OlderClaimWins,
    /// Every group admits the whole quota.
    WholeQuotaEverywhere,
    /// Backups and scans neither pause slices nor notice them.
    MovesUnnoticed,
    /// A listing ends with its first range.
    ListingEndsWithRange,
    /// The target does not count the versions that it takes.
    CountersStayBehind,
    /// Garbage collection ignores the holds of readers in the bucket's home.
    ForeignHoldsIgnored,
    /// A bucket is deleted if its home is empty.
    DeleteChecksHomeOnly,
    /// DeleteObjects sends all keys again if one got `NotOwner`.
    DeletedKeysSentAgain,
    /// The source drops a slice before the target's archive has it.
    DropBeforeArchive,
    SnapshotHoldsNothing,
    HistoryStaysBehind,
    ExpiryIgnoresSnapshots,
}

#[cfg(debug_assertions)]
impl Plant {
    pub const ALL: &[Self] = &[
        Self::WriteWithoutOwner,
        Self::ReadWithoutOwner,
        Self::LateTakeApplied,
        Self::OwnerBeforeOutcome,
        Self::NotOwnerFreesBlobs,
        Self::DropMakesGarbage,
        Self::ForeignEpochAccepted,
        Self::SequenceStaysBehind,
        Self::ClockStaysBehind,
        Self::SettingsStayBehind,
        Self::OldCopiesIgnored,
        Self::DueNotRebuilt,
        Self::EventsOvertake,
        Self::PendingTimeLost,
        Self::RecoveredShareServes,
        Self::OlderClaimWins,
        Self::WholeQuotaEverywhere,
        Self::MovesUnnoticed,
        Self::ListingEndsWithRange,
        Self::CountersStayBehind,
        Self::ForeignHoldsIgnored,
        Self::DeleteChecksHomeOnly,
        Self::DeletedKeysSentAgain,
        Self::DropBeforeArchive,
        Self::SnapshotHoldsNothing,
        Self::HistoryStaysBehind,
        Self::ExpiryIgnoresSnapshots,
    ];
}

#[cfg(not(debug_assertions))]
pub const fn planted(_plant: Plant) -> bool {
    false
}

#[cfg(debug_assertions)]
thread_local! {
    static PLANTED: std::cell::Cell<Option<Plant>> = const { std::cell::Cell::new(None) };
}

#[cfg(debug_assertions)]
pub fn planted(plant: Plant) -> bool {
    PLANTED.get() == Some(plant)
}

#[cfg(debug_assertions)]
pub fn plant(plant: Option<Plant>) {
    PLANTED.set(plant);
}
