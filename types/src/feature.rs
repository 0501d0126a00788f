//! Named features, and the feature level from which each may be used.
//!
//! Owns the only table of levels. Other code asks for a [`Feature`], and compares levels only where the level itself
//! is the subject, as in `ashlar upgrade finalize`.
//!
//! Invariant: a released level never gains or loses a feature, because nodes of that release already claim to
//! support the level. A new feature gets the next unreleased level, and the first one raises [`FEATURE_LEVEL`].

/// The level at which clusters and metadata groups begin. What it contains needs no [`Feature`].
pub const FEATURE_LEVEL_FIRST: u32 = 1;
/// The highest level that this build supports.
pub const FEATURE_LEVEL: u32 = 6;

/// `Variant = level, "name in messages";` declares a feature.
macro_rules! features {
    ($($(#[$doc:meta])* $variant:ident = $level:literal, $name:literal;)+) => {
        /// Something that nodes of an older release would not understand. It is never stored or sent.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $($(#[$doc])* $variant,)+
        }

        impl Feature {
            #[cfg(test)]
            const ALL: &[Self] = &[$(Self::$variant),+];

            /// The lowest level that has this feature.
            pub const fn level(self) -> u32 {
                match self {
                    $(Self::$variant => $level,)+
                }
            }

            const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }
        }
    };
}

features! {
    /// Rows for crowded and moving shards, and the walk and the reconcile that find them.
    Repair = 2, "repair and moving of shards";
    /// Each group counts its repair and garbage rows.
    WorkCounts = 2, "counts of waiting work";
    /// A read keeps its blobs from garbage collection.
    ReadHolds = 2, "holds of running reads";
    /// Garbage rows can be read from a position.
    GarbagePages = 2, "paged garbage collection";

    /// A bucket's owner exists, and the id of a deleted user is not reused by accident.
    BucketOwners = 3, "checks of bucket owners";
    /// An upload records who began it.
    UploadInitiators = 3, "initiators of uploads";
    /// A stored outcome identifies its command.
    RequestDigests = 3, "digests of requests";
    /// A recovered group records the last node and drive that it may have lost.
    RecoveryMarks = 3, "marks of recovered groups";
    AdminPolicies = 3, "policies with admin: actions";

    /// Settings that are not in the map.
    Settings = 4, "cluster settings";
    /// One command fills many slots.
    BatchedFills = 4, "batched repair commits";
    /// Complete refuses missing part checksums, and a conditional one refuses a key that changed meanwhile.
    StrictComplete = 4, "strict completion of uploads";
    /// The algorithms from SHA-512 on.
    MoreChecksums = 4, "checksums of this algorithm";
    ObjectLock = 4, "object lock";
    Encryption = 4, "encryption";
    Lifecycle = 4, "lifecycle rules";
    /// Profiles of classes, transitions, and restores of archived objects.
    StorageClasses = 4, "storage classes and drive labels";
    /// Nothing is deleted until a restore or a recovery is confirmed.
    RestoreHold = 4, "the hold after a restore";

    /// Such a command carries what its proposer relied on, and apply checks it.
    AtomicAdmin = 5, "atomic changes of users, quotas and bucket documents";
    /// An expiry carries the state that the lifecycle rules relied on.
    GuardedExpiry = 5, "guarded expiry";
    /// A conditional delete needs an object, and an upload records whether its key had one.
    StrictConditions = 5, "strict conditional writes";
    Rights = 5, "groups, service accounts, logins, MFA, access checks, disabling users and changing owners";
    BuiltInPolicies = 5, "built-in policies";
    Sessions = 5, "temporary credentials";
    MoreAdminActions = 5, "the newer admin: actions in policies";
    ForeignPolicyElements = 5, "policies with actions or resources that match nothing here";
    Apply = 5, "`ashlar apply`";
    Plan = 5, "`ashlar plan`";
    /// Buckets can be read by id and in pages.
    BucketQueries = 5, "paged bucket listings";
    ListUsableBuckets = 5, "listing the buckets of other owners";
    DirectoryBuckets = 5, "bucket names that end in --x-s3";
    Websites = 5, "websites";
    BlockedEncryptionTypes = 5, "BlockedEncryptionTypes";
    Events = 5, "event notifications and Object Lambda";
    Remotes = 5, "remotes, replication and import";
    Replication = 5, "replication";
    Import = 5, "import";
    SplitBuckets = 5, "split buckets";
    MoreGroups = 5, "adding metadata groups";
    MorePlacementGroups = 5, "adding placement groups";
    PgSizes = 5, "sizes of placement groups";
    Restripe = 5, "re-striping";
    FailureDomains = 5, "changing failure domains and node labels";
    /// The number of voters follows the largest parity of all classes.
    VotersByParity = 5, "voters for the widest profile";
    MapDifferences = 5, "map changes as differences";
    SmallGroupRecovery = 5, "recovering a group of fewer than three voters";
    /// Each node keeps a file of the cluster's members for restores.
    Roster = 5, "the roster";
    /// Every shard outside its placement group has a repair row. Those rows are counted by layout and indexed
    /// by drive.
    ChunkLayouts = 5, "exact margins";
    ChunkBatches = 5, "batched chunk queries";
    /// A slot can return to a drive whose old copy awaits garbage collection.
    KeptShards = 5, "reuse of old shard copies";
    /// A move to a drive that is leaving is given up.
    AbandonedMoves = 5, "abandoning moves";
    SharedRepair = 5, "repair on all nodes";
    DriveWatch = 5, "reconciling single drives";
    DriveIndex = 5, "indexes on the drives";
    DriveCapacity = 5, "the capacity of an added drive";
    GarbageSizes = 5, "sizes of garbage";
    /// A store that is low on space collects garbage before the read grace ends.
    EarlyGarbage = 5, "early garbage collection";
    PagedManifests = 5, "paged manifests";
    /// A short shard is written, and one unit is read, without a stream.
    SmallShardCalls = 5, "small shard calls";
    InlineLimit = 5, "the setting `inline-max`";
    NewClusterDefaults = 5, "the settings of a new cluster";
    JobRecords = 5, "stored positions of jobs";
    JobPauses = 5, "pausing jobs";
    RewrapJob = 5, "the rewrap job";

    /// A key's sessions stay revoked when the key or its old secret comes back.
    KeyGenerations = 6, "revoking the sessions of one key";
    /// Their last login, their directory entry, and whether they were deleted while disabled.
    ExternalUsers = 6, "binding LDAP users and deleting disabled external users";
    KeyPages = 6, "reading access keys in pages";
    /// A group refuses a new copy that lacks a shard, and counts the old copies of transitions.
    CompleteCopies = 6, "checking new copies at their commit";
    ChunkHolders = 6, "finding the version of a chunk";
    /// Older nodes would give such a group keys without first renewing its settings and withdrawing its allowance.
    FormerMembers = 6, "groups that leave a split bucket";
    /// Leaders add a replica to Raft only once it exists, so a member without files has lost them.
    MembersExist = 6, "recognising lost learners";
    FenceBatches = 6, "fencing several placement groups with one command";
    EventsOnlyTargets = 6, "targets that are closed to Object Lambda";
    /// Handshakes, refills, forwarded replicas and deletes, skipped versions, and merges that do not depend on order.
    VerifiedReplication = 6, "verified replication, skipping versions and replicating deletes";
    Sites = 6, "a standby site";
    /// Further options of remotes, identity providers, imports and event targets.
    OutsideServices = 6, "this option for outside services";
    /// Metadata tables keep long values in files that compaction does not rewrite.
    SeparateValues = 6, "storing small objects outside the metadata tables";
    PayloadConnections = 6, "separate connections for shard payloads";
    Tenants = 6, "usage reports, user quotas and rate limits";
    ClientSettings = 6, "the settings `cors-origins`, `new-bucket-acls`, `minio-admin-over-http` and `account-id`";
    MinioAdmin = 6, "users that begin without rights, disabled groups and changing service accounts";
    FanOutAction = 6, "the action s3:PutObjectFanOut";
    MetadataArchive = 6, "the metadata archive";
    History = 6, "bucket history and snapshots";
    CaReplacement = 6, "replacing the CA";
    /// A follower sends its vote with a request for a read index.
    ReadWitnesses = 6, "reads at followers in one round trip";
}

impl Feature {
    pub const fn is_enabled_at(self, level: u32) -> bool {
        level >= self.level()
    }

    /// Fails unless a cluster at the level `current` has this feature.
    pub const fn require(self, current: u32) -> Result<(), MissingFeature> {
        if self.is_enabled_at(current) { Ok(()) } else { Err(MissingFeature { feature: self, current }) }
    }
}

/// The cluster's feature level is too low for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "feature level {} is required for {}, but the cluster is at level {}: run `ashlar upgrade finalize` once \
     all nodes are upgraded",
    .feature.level(),
    .feature.name(),
    .current
)]
pub struct MissingFeature {
    feature: Feature,
    current: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The features of each released level, from the first on. A release appends its level; no entry ever changes.
    const RELEASED: &[&str] = &[
        "",
        "Repair WorkCounts ReadHolds GarbagePages",
        "BucketOwners UploadInitiators RequestDigests RecoveryMarks AdminPolicies",
        "Settings BatchedFills StrictComplete MoreChecksums ObjectLock Encryption Lifecycle \
         StorageClasses RestoreHold",
        "AtomicAdmin GuardedExpiry StrictConditions Rights BuiltInPolicies Sessions MoreAdminActions \
         ForeignPolicyElements Apply Plan BucketQueries ListUsableBuckets DirectoryBuckets Websites \
         BlockedEncryptionTypes Events Remotes Replication Import SplitBuckets MoreGroups \
         MorePlacementGroups PgSizes Restripe FailureDomains VotersByParity MapDifferences \
         SmallGroupRecovery Roster ChunkLayouts ChunkBatches KeptShards AbandonedMoves SharedRepair \
         DriveWatch DriveIndex DriveCapacity GarbageSizes EarlyGarbage PagedManifests SmallShardCalls \
         InlineLimit NewClusterDefaults JobRecords JobPauses RewrapJob",
    ];

    #[test]
    fn released_levels_are_frozen() {
        for (level, released) in (FEATURE_LEVEL_FIRST..).zip(RELEASED) {
            let features = Feature::ALL.iter().filter(|feature| feature.level() == level);
            let names: Vec<String> = features.map(|feature| format!("{feature:?}")).collect();
            assert_eq!(names.join(" "), *released, "level {level} is released: use the next unreleased one");
        }
    }

    #[test]
    fn the_highest_level_is_that_of_the_newest_feature() {
        let levels = || Feature::ALL.iter().map(|feature| feature.level());
        assert_eq!(levels().min(), Some(FEATURE_LEVEL_FIRST + 1));
        assert_eq!(levels().max(), Some(FEATURE_LEVEL));
    }

    #[test]
    fn a_refusal_names_the_feature_both_levels_and_the_remedy() {
        assert_eq!(Feature::ObjectLock.require(4), Ok(()));
        assert_eq!(
            Feature::ObjectLock.require(3).unwrap_err().to_string(),
            "feature level 4 is required for object lock, but the cluster is at level 3: run \
             `ashlar upgrade finalize` once all nodes are upgraded"
        );
    }
}
