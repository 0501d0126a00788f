//! The feature that each command needs.
//!
//! No match here has a default arm, so a new command does not compile until it names its feature. A command that
//! was given too low a level would reach replicas that cannot decode it.

use super::{AgeStep, Command, PartitionCommand, SystemCommand};
use crate::{
    import::ImportCommand,
    notify::NotifyCommand,
    ranges::{HomeCommand, ShareCommand},
    replication::ReplicationCommand,
    rights::RightsChange,
};
use ashlar_types::{FEATURE_LEVEL_FIRST, Feature, service::ObjectChange};

#[derive(Clone, Copy)]
enum Gate {
    /// Accepted at any level, because a group needs it to make progress at all.
    Always,
    /// Part of the first level. No new command belongs here.
    First,
    /// Refused with `NotUnderstood` until the group has the feature.
    Group(Feature),
    /// Proposed only once the cluster map has the feature, and accepted by a group whose own level still lags.
    Map(#[expect(dead_code, reason = "names the feature that the proposer checks")] Feature),
}

impl Gate {
    fn group_level(self) -> u32 {
        match self {
            Self::Always => 0,
            Self::First | Self::Map(_) => FEATURE_LEVEL_FIRST,
            Self::Group(feature) => feature.level(),
        }
    }
}

impl Command {
    /// The level that a group must have to accept the command.
    pub fn feature_level(&self) -> u32 {
        let gate = match self {
            Self::System(command) => of_system(command),
            Self::Partition(command) => of_partition(command),
            Self::Nothing | Self::AdvanceWriteEpoch { .. } | Self::SetFeatureLevel { .. } => Gate::Always,
            Self::DigestMark { .. } => Gate::First,
            Self::SetArchive(_) => Gate::Group(Feature::MetadataArchive),
        };
        gate.group_level()
    }
}

fn of_system(command: &SystemCommand) -> Gate {
    match command {
        SystemCommand::Form { .. }
        | SystemCommand::UpdateMap { .. }
        | SystemCommand::JoinNode(..)
        | SystemCommand::PutJoinToken { .. }
        | SystemCommand::ReserveBucket { .. }
        | SystemCommand::ActivateBucket { .. }
        | SystemCommand::RemoveBucket { .. }
        | SystemCommand::PutAccessKey { .. }
        | SystemCommand::DeleteAccessKey { .. }
        | SystemCommand::AbandonBucket { .. }
        | SystemCommand::SetETagPolicy { .. }
        | SystemCommand::SetBucketDocument { .. }
        | SystemCommand::PutUser { .. }
        | SystemCommand::DeleteUser { .. }
        | SystemCommand::PutPolicy { .. }
        | SystemCommand::DeletePolicy { .. }
        | SystemCommand::SetUserPolicies { .. } => Gate::First,
        SystemCommand::RestoreUser { .. } => Gate::Map(Feature::BucketOwners),
        SystemCommand::PutSetting { .. } => Gate::Group(Feature::Settings),
        SystemCommand::CreateUser { .. }
        | SystemCommand::AddAccessKey { .. }
        | SystemCommand::RemoveAccessKey { .. }
        | SystemCommand::RemovePolicy { .. }
        | SystemCommand::AttachPolicy { .. }
        | SystemCommand::DetachPolicy { .. }
        | SystemCommand::ReplaceBucketDocument { .. } => Gate::Group(Feature::AtomicAdmin),
        SystemCommand::ListRecovered { .. } => Gate::Group(Feature::SmallGroupRecovery),
        SystemCommand::Rights(change) => of_rights(change),
        SystemCommand::PutTarget { .. } | SystemCommand::DeleteTarget { .. } => Gate::Group(Feature::Events),
        SystemCommand::PutRemote { .. }
        | SystemCommand::DeleteRemote { .. }
        | SystemCommand::ChangeRemote { .. } => Gate::Group(Feature::Remotes),
        SystemCommand::ReplaceRemote { .. } => Gate::Group(Feature::VerifiedReplication),
        SystemCommand::Site(_) | SystemCommand::Following { .. } => Gate::Group(Feature::Sites),
        SystemCommand::History { .. } => Gate::Group(Feature::History),
        SystemCommand::AddUsage(..) => Gate::Group(Feature::Tenants),
        SystemCommand::ChangeMap(..) => Gate::Map(Feature::MapDifferences),
    }
}

fn of_partition(command: &PartitionCommand) -> Gate {
    match command {
        PartitionCommand::CreateBucket { .. }
        | PartitionCommand::SealBucket { .. }
        | PartitionCommand::UnsealBucket { .. }
        | PartitionCommand::PurgeBucket { .. }
        | PartitionCommand::SetVersioning { .. }
        | PartitionCommand::PutVersion(..)
        | PartitionCommand::DeleteVersions { .. }
        | PartitionCommand::CreateUpload(..)
        | PartitionCommand::PutPart(..)
        | PartitionCommand::CompleteUpload(..)
        | PartitionCommand::AbortUpload { .. }
        | PartitionCommand::FillSlot(..)
        | PartitionCommand::ReportSlots { .. }
        | PartitionCommand::QueueGarbage { .. }
        | PartitionCommand::GarbageDone { .. }
        | PartitionCommand::SetQuota { .. }
        | PartitionCommand::FencePg(..)
        | PartitionCommand::AppendVersion(..) => Gate::First,
        PartitionCommand::SetEvents(retired)
        | PartitionCommand::SetOutboxLimits(retired)
        | PartitionCommand::TrimOutbox(retired) => match *retired {},
        PartitionCommand::ChangeVersion(version) => of_change(&version.change),
        PartitionCommand::CrowdedWrite(..) => Gate::Map(Feature::Repair),
        PartitionCommand::WalkReverse(..) => Gate::Group(Feature::Repair),
        PartitionCommand::HoldBlobs { .. } => Gate::Group(Feature::ReadHolds),
        PartitionCommand::BeginUpload(..) => Gate::Map(Feature::UploadInitiators),
        PartitionCommand::FillSlots(..) => Gate::Group(Feature::BatchedFills),
        PartitionCommand::DeleteBypassing { .. } => Gate::Group(Feature::ObjectLock),
        PartitionCommand::Age { step, .. } => of_age(step),
        PartitionCommand::TransferBlob(..) | PartitionCommand::EndTransfer { .. } => {
            Gate::Group(Feature::StorageClasses)
        }
        PartitionCommand::ChangeQuota { .. } => Gate::Group(Feature::AtomicAdmin),
        PartitionCommand::FillMisplaced(..) => Gate::Group(Feature::ChunkLayouts),
        PartitionCommand::KeepShards(..) => Gate::Group(Feature::KeptShards),
        PartitionCommand::Notify(command) => of_notify(command),
        // The proposer adds a cause only once the map has `Feature::Events`.
        PartitionCommand::Caused { command, .. } => of_partition(command),
        PartitionCommand::Replication { command, .. } => of_replication(command),
        PartitionCommand::FencePgs(..) => Gate::Group(Feature::FenceBatches),
        PartitionCommand::History { .. } | PartitionCommand::Undelete(_) => Gate::Group(Feature::History),
        PartitionCommand::CountSizes => Gate::Group(Feature::PgSizes),
        PartitionCommand::RefuseProfile(..) => Gate::Group(Feature::Restripe),
        PartitionCommand::Home { command, .. } => of_home(command),
        PartitionCommand::Share { command, .. } => of_share(command),
        PartitionCommand::ForAllRanges(command) => {
            std::cmp::max_by_key(of_partition(command), Gate::Group(Feature::SplitBuckets), |gate| {
                gate.group_level()
            })
        }
        PartitionCommand::PauseSlices { .. } => Gate::Group(Feature::SplitBuckets),
    }
}

fn of_change(change: &ObjectChange) -> Gate {
    match change {
        ObjectChange::Acl(_) | ObjectChange::Tags(_) => Gate::First,
        ObjectChange::Retention { .. } | ObjectChange::LegalHold(_) => Gate::Group(Feature::ObjectLock),
        ObjectChange::Seal(_) => Gate::Group(Feature::Encryption),
        ObjectChange::Restore(_) => Gate::Group(Feature::StorageClasses),
    }
}

fn of_age(step: &AgeStep) -> Gate {
    match step {
        AgeStep::Keep { .. } | AgeStep::Drop { .. } | AgeStep::Looked(..) | AgeStep::Expire { .. } => {
            Gate::Group(Feature::Lifecycle)
        }
        AgeStep::ExpireSeen { .. } => Gate::Group(Feature::GuardedExpiry),
    }
}

fn of_rights(change: &RightsChange) -> Gate {
    match change {
        RightsChange::SetUserDisabled { .. }
        | RightsChange::SetDefaultRights { .. }
        | RightsChange::RevokeSessions { .. }
        | RightsChange::SetKeyDisabled { .. }
        | RightsChange::SetMfaDevice { .. }
        | RightsChange::CreateGroup { .. }
        | RightsChange::DeleteGroup { .. }
        | RightsChange::SetGroupMember { .. }
        | RightsChange::SetGroupPolicy { .. }
        | RightsChange::CreateServiceAccount { .. }
        | RightsChange::AllowBucket { .. }
        | RightsChange::SetBucketOwner { .. }
        | RightsChange::PutProvider { .. }
        | RightsChange::DeleteProvider { .. }
        | RightsChange::MapProviderGroup { .. }
        | RightsChange::RegisterUser { .. }
        | RightsChange::SetSessionSecret { .. }
        | RightsChange::ImportPolicy { .. }
        | RightsChange::ImportGroup { .. }
        | RightsChange::ImportUser { .. }
        | RightsChange::ImportServiceAccount { .. } => Gate::Group(Feature::Rights),
        RightsChange::SetLimits { .. } => Gate::Group(Feature::Tenants),
        RightsChange::CreateRestrictedUser { .. }
        | RightsChange::SetGroupDisabled { .. }
        | RightsChange::UpdateServiceAccount { .. } => Gate::Group(Feature::MinioAdmin),
        RightsChange::RecordLogin { .. } | RightsChange::BindUser { .. } => {
            Gate::Group(Feature::ExternalUsers)
        }
    }
}

fn of_notify(command: &NotifyCommand) -> Gate {
    match command {
        NotifyCommand::SetRules { .. }
        | NotifyCommand::Listen { .. }
        | NotifyCommand::Remove { .. }
        | NotifyCommand::SetLimit { .. }
        | NotifyCommand::Release(..) => Gate::Group(Feature::Events),
    }
}

fn of_replication(command: &ReplicationCommand) -> Gate {
    match command {
        ReplicationCommand::Configure(Some((rules, _))) if rules.has_later_fields() => {
            Gate::Group(Feature::VerifiedReplication)
        }
        ReplicationCommand::Meet(..)
        | ReplicationCommand::Arrive(..)
        | ReplicationCommand::Version(..)
        | ReplicationCommand::ReportOverdue(_) => Gate::Group(Feature::VerifiedReplication),
        ReplicationCommand::Pair(_) => Gate::Group(Feature::Sites),
        ReplicationCommand::Configure(..)
        | ReplicationCommand::Advance(..)
        | ReplicationCommand::Acknowledge(..)
        | ReplicationCommand::Resend(..)
        | ReplicationCommand::Receive
        | ReplicationCommand::Offer(..) => Gate::Group(Feature::Replication),
        ReplicationCommand::Import(command) => of_import(command),
    }
}

fn of_import(command: &ImportCommand) -> Gate {
    match command {
        ImportCommand::Start(..)
        | ImportCommand::Advance { .. }
        | ImportCommand::Fail { .. }
        | ImportCommand::PutMarker { .. }
        | ImportCommand::Change { .. }
        | ImportCommand::Finish
        | ImportCommand::Purge => Gate::Group(Feature::Import),
    }
}

fn of_home(command: &HomeCommand) -> Gate {
    match command {
        HomeCommand::Plan { .. }
        | HomeCommand::AddMember(..)
        | HomeCommand::BeginSlice { .. }
        | HomeCommand::EndSlice { .. }
        | HomeCommand::Synced { .. }
        | HomeCommand::BeginRound
        | HomeCommand::EndRound(..)
        | HomeCommand::BeginDelete
        | HomeCommand::EndDelete { .. }
        | HomeCommand::BeginCheck
        | HomeCommand::EndCheck { .. } => Gate::Group(Feature::SplitBuckets),
    }
}

fn of_share(command: &ShareCommand) -> Gate {
    match command {
        ShareCommand::UpdateWithHistory(..) => Gate::Group(Feature::History),
        ShareCommand::Update(..)
        | ShareCommand::AddFences(..)
        | ShareCommand::Seal { .. }
        | ShareCommand::Take { .. }
        | ShareCommand::Drop { .. }
        | ShareCommand::Freeze { .. }
        | ShareCommand::Grant { .. }
        | ShareCommand::Inspect { .. }
        | ShareCommand::Assign { .. }
        | ShareCommand::Purge { .. } => Gate::Group(Feature::SplitBuckets),
    }
}
