//! The feature that each query needs. No match here has a default arm, so a new query must name its feature.

use super::Query;
use crate::{import::ImportQuery, ranges::RangeQuery, replication::ReplicationQuery, rights::RightsQuery};
use ashlar_types::Feature;

impl Query {
    /// The feature that the cluster map must have before the query is sent, because an older replica cannot decode it.
    /// The caller checks that. `None`: the query is part of the first level.
    pub fn feature(&self) -> Option<Feature> {
        match self {
            Self::Map
            | Self::Bucket { .. }
            | Self::Buckets { .. }
            | Self::BucketRows
            | Self::AccessKey { .. }
            | Self::Users
            | Self::BucketState { .. }
            | Self::Version { .. }
            | Self::List { .. }
            | Self::Versions { .. }
            | Self::Uploads { .. }
            | Self::Upload { .. }
            | Self::Parts { .. }
            | Self::Counters { .. }
            | Self::Garbage { .. }
            | Self::Repairs { .. }
            | Self::GroupState
            | Self::BucketStats { .. }
            | Self::SealedBuckets
            | Self::Reverse { .. }
            | Self::Chunk { .. }
            | Self::Fence { .. }
            | Self::Due { .. }
            | Self::User { .. }
            | Self::Policies
            | Self::BucketSettings { .. } => None,
            Self::Outbox(retired) => match *retired {},
            Self::Work => Some(Feature::WorkCounts),
            Self::GarbageAfter { .. } => Some(Feature::GarbagePages),
            Self::RepairsByReason { .. } | Self::Walk => Some(Feature::Repair),
            Self::Initiator { .. } => Some(Feature::UploadInitiators),
            Self::Settings => Some(Feature::Settings),
            Self::Ages { .. } | Self::Aged { .. } | Self::KeyVersions { .. } => Some(Feature::Lifecycle),
            Self::Transfers { .. } | Self::Transferred(..) => Some(Feature::StorageClasses),
            Self::GarbageSize => Some(Feature::GarbageSizes),
            Self::Layouts | Self::DriveChunks { .. } => Some(Feature::ChunkLayouts),
            Self::LeftShards { .. } => Some(Feature::KeptShards),
            Self::BucketById { .. } | Self::BucketPage { .. } | Self::AllBucketsPage { .. } => {
                Some(Feature::BucketQueries)
            }
            Self::Chunks { .. } | Self::PgChunks { .. } => Some(Feature::ChunkBatches),
            Self::Excerpt { .. } => Some(Feature::PagedManifests),
            Self::Rights { query } => Some(of_rights(query)),
            Self::Targets | Self::Queues | Self::Queued { .. } | Self::NotificationDocument { .. } => {
                Some(Feature::Events)
            }
            Self::Site { .. } => Some(Feature::Sites),
            Self::Limits { .. } | Self::Usage { .. } => Some(Feature::Tenants),
            Self::History { .. }
            | Self::Past { .. }
            | Self::Histories { .. }
            | Self::UsageOfAllBuckets { .. } => Some(Feature::History),
            Self::Archive => Some(Feature::MetadataArchive),
            Self::Remotes => Some(Feature::Remotes),
            Self::Replication { query } => Some(of_replication(query)),
            Self::PgSizes { .. } => Some(Feature::PgSizes),
            Self::Restripes { .. } | Self::OldCopies | Self::AreOldCopies { .. } => Some(Feature::Restripe),
            Self::Holders { .. } => Some(Feature::ChunkHolders),
            Self::Ranges { query } => Some(of_ranges(query)),
            Self::OfShare { query, .. } => query
                .feature()
                .into_iter()
                .chain([Feature::SplitBuckets])
                .max_by_key(|feature| feature.level()),
        }
    }
}

fn of_rights(query: &RightsQuery) -> Feature {
    match query {
        RightsQuery::Key { .. }
        | RightsQuery::User { .. }
        | RightsQuery::SessionSecret
        | RightsQuery::Users
        | RightsQuery::Keys { .. }
        | RightsQuery::Groups
        | RightsQuery::Providers
        | RightsQuery::Mappings { .. }
        | RightsQuery::Policies { .. } => Feature::Rights,
        RightsQuery::External { .. }
        | RightsQuery::BoundUser { .. }
        | RightsQuery::Bindings
        | RightsQuery::WasDeleted { .. } => Feature::ExternalUsers,
        RightsQuery::KeyPage { .. } => Feature::KeyPages,
        RightsQuery::DisabledGroups => Feature::MinioAdmin,
        RightsQuery::ImportedKeys { .. } => Feature::OutsideServices,
    }
}

fn of_replication(query: &ReplicationQuery) -> Feature {
    match query {
        ReplicationQuery::Lanes(..)
        | ReplicationQuery::Rules(..)
        | ReplicationQuery::Document(..)
        | ReplicationQuery::Pending { .. } => Feature::Replication,
        ReplicationQuery::Import(_, query) => of_import(query),
        ReplicationQuery::Settings(_) => Feature::VerifiedReplication,
        ReplicationQuery::Imports => Feature::Import,
    }
}

fn of_import(query: &ImportQuery) -> Feature {
    match query {
        ImportQuery::Record | ImportQuery::Exceptions { .. } | ImportQuery::Key { .. } => Feature::Import,
    }
}

fn of_ranges(query: &RangeQuery) -> Feature {
    match query {
        RangeQuery::Directory(..)
        | RangeQuery::Update(..)
        | RangeQuery::Share(..)
        | RangeQuery::Shares
        | RangeQuery::Cut { .. }
        | RangeQuery::Page { .. }
        | RangeQuery::Fences(..)
        | RangeQuery::Activity
        | RangeQuery::Held(..)
        | RangeQuery::Writes(..)
        | RangeQuery::Heavy { .. } => Feature::SplitBuckets,
    }
}
