//! Bugs that can be planted, to see the tests catch them.
//!
//! Only builds with debug assertions have the switch, and only tests set it. In release builds every check is
//! the constant `false`.

/// The drive store's rows of the table of mutants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(debug_assertions), allow(dead_code, unreachable_pub, reason = "only debug builds plant them"))]
#[repr(u8)]
pub enum Plant {
    /// Jobs are answered before their batch is written.
    AckBeforeFlush = 1,
    /// Neither log nor extents are flushed.
    NoFlush,
    /// New segments' names are not flushed.
    NoDirectorySync,
    /// Units are returned unverified.
    NoChecksumOnRead,
    /// Only the first of the units read is verified.
    ChecksumOverWrongRange,
    /// Any batch that does not verify is taken for the end of the log.
    TornTailSwallowsMiddle,
    /// Compaction brings back what was deleted or replaced meanwhile.
    DeleteLostInCompaction,
    /// Batches of a segment's former use are accepted.
    StaleRecordAccepted,
    /// A large shard's record does not wait for its data.
    LargeBeforeItsData,
    /// A checkpoint lists a run that was not flushed.
    RunNotFlushed,
    /// Pages of runs are used unverified.
    IndexNotVerified,
    /// A lookup continues to older runs after a tombstone.
    TombstoneIgnored,
    /// A merge drops tombstones although older runs exist.
    TombstoneDroppedEarly,
    /// The runs that only the older checkpoint lists are removed.
    OlderRunsRemoved,
}

#[cfg(not(debug_assertions))]
pub(crate) const fn planted(_plant: Plant) -> bool {
    false
}

#[cfg(debug_assertions)]
static PLANTED: std::sync::atomic::AtomicU8 = std::sync::atomic::AtomicU8::new(0);

#[cfg(debug_assertions)]
pub(crate) fn planted(plant: Plant) -> bool {
    PLANTED.load(std::sync::atomic::Ordering::Relaxed) == plant as u8
}

/// Plants a bug in every drive of this process, or none.
#[cfg(debug_assertions)]
pub fn plant(plant: Option<Plant>) {
    PLANTED.store(plant.map_or(0, |plant| plant as u8), std::sync::atomic::Ordering::Relaxed);
}
