//! Bugs that can be planted in the data path, to see the simulation of whole nodes catch them.
//!
//! Only builds with debug assertions have the switch, and only tests set it. In release builds every check is
//! the constant `false`.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(debug_assertions), allow(dead_code, reason = "only debug builds plant them"))]
#[repr(u8)]
pub enum Plant {
    /// A write is acknowledged with as many shards as a read needs, and waits for no others.
    AckAtK = 1,
    /// Writes of one key name their shards alike.
    SharedNames,
    /// A move ends without a look for shards that have not followed.
    MovedUnseen,
    /// Re-striping and transitions write like a client, with handoff and a short quorum.
    CopiesLikeClients,
    /// Garbage is collected although the metadata archive lacks the delete.
    GarbageBeforeArchive,
    /// The orphan sweep, the retirement of a profile and `key erase` do not wait for the metadata archive.
    ArchiveNotAwaited,
}

#[cfg(debug_assertions)]
impl Plant {
    pub const ALL: [Self; 6] = [
        Self::AckAtK,
        Self::SharedNames,
        Self::MovedUnseen,
        Self::CopiesLikeClients,
        Self::GarbageBeforeArchive,
        Self::ArchiveNotAwaited,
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
