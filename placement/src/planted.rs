//! Bugs that can be planted in the rules of growth, to see the simulation of whole nodes catch them.
//!
//! Only builds with debug assertions have the switch, and only tests set it. In release builds every check is
//! the constant `false`.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(debug_assertions), allow(dead_code, reason = "only debug builds plant them"))]
#[repr(u8)]
pub enum Plant {
    /// Voters are placed without regard to racks.
    VotersIgnoreRacks = 1,
    /// A node without the label of the failure domain may join.
    UnlabelledJoins,
    /// Margins are counted in nodes, and stated in the failure domain.
    LevelClaimedEarly,
    /// The timer gives up the nodes of a silent rack.
    SilentRackRebuilt,
    /// A write leaves out a slow drive although the loss of one rack then makes it unreadable.
    ShortCommitExposed,
    /// A handoff counts the drive that has failed as a holder of the chunk.
    HandoffLeavesRack,
    /// Groups accept writes that name a sealed profile.
    SealedProfileAccepted,
    /// A profile is retired without a look for its chunks.
    RetiredUnseen,
    /// New placement groups get the numbers of removed ones.
    PgNumbersComeBack,
    /// Old copies are deleted without waiting for a backup.
    OldCopiesNotKept,
    /// The number of voters follows STANDARD while data with more parity is left.
    VotersByStandard,
    /// A new metadata group is opened before it has a leader.
    GroupOpenedEarly,
    /// After a restore, new metadata groups get the numbers of those that the backup lacks.
    GroupNumbersComeBack,
    /// A new metadata group starts only when every node answers.
    NewGroupWaitsForAll,
    /// Free space is the sum of all drives, whatever the sizes of the racks.
    SmallRackIgnored,
    /// The plan counts slots, and not their bytes.
    BytesIgnored,
    /// Re-striping keeps any amount of old copies.
    OldCopiesUnlimited,
    /// No placement groups are added with the drives.
    PgsNotAdded,
    /// A learner that lost its files is created again under its old id.
    LostLearnerReturns,
    /// The same, if the map has just promoted it.
    PromotedLearnerReturns,
    /// The same, if its node started with a map that lacks it.
    UnknownLearnerReturns,
}

#[cfg(debug_assertions)]
impl Plant {
    pub const ALL: &[Self] = &[
        Self::VotersIgnoreRacks,
        Self::UnlabelledJoins,
        Self::LevelClaimedEarly,
        Self::SilentRackRebuilt,
        Self::ShortCommitExposed,
        Self::HandoffLeavesRack,
        Self::SealedProfileAccepted,
        Self::RetiredUnseen,
        Self::PgNumbersComeBack,
        Self::OldCopiesNotKept,
        Self::VotersByStandard,
        Self::GroupOpenedEarly,
        Self::GroupNumbersComeBack,
        Self::NewGroupWaitsForAll,
        Self::SmallRackIgnored,
        Self::BytesIgnored,
        Self::OldCopiesUnlimited,
        Self::PgsNotAdded,
        Self::LostLearnerReturns,
        Self::PromotedLearnerReturns,
        Self::UnknownLearnerReturns,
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
