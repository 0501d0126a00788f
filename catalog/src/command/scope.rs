//! The keys that a command is about, which decide the group that may apply it.

use super::{ContentWrite, PartitionCommand};
use crate::history::HistoryCommand;
use crate::{import::ImportCommand, notify::NotifyCommand, replication::ReplicationCommand};
use ashlar_types::{BucketId, ObjectKey};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope<'a> {
    Key(BucketId, &'a ObjectKey),
    /// Several keys, which may have different owners.
    Keys(BucketId),
    /// All keys, or the settings.
    Bucket(BucketId),
    /// The rows that the group itself has.
    Group,
}

impl Scope<'_> {
    pub fn bucket(self) -> Option<BucketId> {
        match self {
            Self::Key(bucket, _) | Self::Keys(bucket) | Self::Bucket(bucket) => Some(bucket),
            Self::Group => None,
        }
    }
}

impl PartitionCommand {
    /// The key at which a step of a purge begins, whose owner applies it.
    pub fn first_erased(&self) -> Option<&str> {
        let Self::History { command, .. } = self.without_cause() else { return None };
        if let HistoryCommand::Erase { keys, from, .. } = &**command { Some(keys.first(from)) } else { None }
    }

    pub fn scope(&self) -> Scope<'_> {
        match self {
            Self::Caused { command, .. } => command.scope(),
            Self::PutVersion(put) => Scope::Key(put.bucket, &put.key),
            Self::PutPart(part) => Scope::Key(part.bucket, &part.key),
            Self::AppendVersion(append) => Scope::Key(append.bucket, &append.key),
            Self::TransferBlob(blob) => Scope::Key(blob.transfer.bucket, &blob.transfer.key),
            Self::CrowdedWrite(crowded) => match &crowded.write {
                ContentWrite::PutVersion(put) => Scope::Key(put.bucket, &put.key),
                ContentWrite::Undelete(undelete) => Scope::Key(undelete.bucket, &undelete.key),
                ContentWrite::PutPart(part) => Scope::Key(part.bucket, &part.key),
                ContentWrite::AppendVersion(append) => Scope::Key(append.bucket, &append.key),
                ContentWrite::TransferBlob(blob) => Scope::Key(blob.transfer.bucket, &blob.transfer.key),
            },
            Self::Undelete(undelete) => Scope::Key(undelete.bucket, &undelete.key),
            Self::History { bucket, command } => of_history(*bucket, command),
            Self::CreateUpload(create) => Scope::Key(create.bucket, &create.key),
            Self::BeginUpload(begin) => Scope::Key(begin.create.bucket, &begin.create.key),
            Self::CompleteUpload(complete) => Scope::Key(complete.bucket, &complete.key),
            Self::ChangeVersion(change) => Scope::Key(change.bucket, &change.key),
            Self::AbortUpload { bucket, key, .. } | Self::ReportSlots { bucket, key, .. } => {
                Scope::Key(*bucket, key)
            }
            Self::FillSlot(fill) => Scope::Key(fill.bucket, &fill.key),
            Self::FillSlots(slots) | Self::FillMisplaced(slots) => match slots.as_slice() {
                [one] => Scope::Key(one.fill.bucket, &one.fill.key),
                _ => Scope::Group,
            },
            Self::DeleteVersions { bucket, keys, .. } | Self::DeleteBypassing { bucket, keys, .. } => {
                if let [one] = keys.as_slice() {
                    Scope::Key(*bucket, &one.key)
                } else {
                    Scope::Keys(*bucket)
                }
            }
            Self::Replication { bucket, command } => of_replication(*bucket, command),
            Self::SealBucket { bucket }
            | Self::UnsealBucket { bucket }
            | Self::PurgeBucket { bucket, .. }
            | Self::SetVersioning { bucket, .. }
            | Self::SetQuota { bucket, .. }
            | Self::ChangeQuota { bucket, .. }
            | Self::Notify(NotifyCommand::SetRules { bucket, .. }) => Scope::Bucket(*bucket),
            Self::CreateBucket { .. }
            | Self::QueueGarbage { .. }
            | Self::GarbageDone { .. }
            | Self::FencePg(_)
            | Self::FencePgs(_)
            | Self::WalkReverse(_)
            | Self::HoldBlobs { .. }
            | Self::Age { .. }
            | Self::EndTransfer { .. }
            | Self::KeepShards(_)
            | Self::Notify(_)
            | Self::CountSizes
            | Self::RefuseProfile(_)
            | Self::Home { .. }
            | Self::Share { .. }
            | Self::ForAllRanges(_)
            | Self::PauseSlices { .. } => Scope::Group,
            Self::SetEvents(retired) | Self::SetOutboxLimits(retired) | Self::TrimOutbox(retired) => {
                match *retired {}
            }
        }
    }
}

fn of_replication(bucket: BucketId, command: &ReplicationCommand) -> Scope<'_> {
    match command {
        ReplicationCommand::Offer(offer) => Scope::Key(bucket, &offer.key),
        ReplicationCommand::Resend(_, versions) => {
            if let [(key, _)] = versions.as_slice() {
                Scope::Key(bucket, key)
            } else {
                Scope::Keys(bucket)
            }
        }
        ReplicationCommand::Arrive(arrival, _) => Scope::Key(bucket, &arrival.0.key),
        ReplicationCommand::Version(_, key, ..) => Scope::Key(bucket, key),
        ReplicationCommand::Configure(_)
        | ReplicationCommand::Receive
        | ReplicationCommand::Meet(..)
        | ReplicationCommand::Pair(_) => Scope::Bucket(bucket),
        ReplicationCommand::Advance(_)
        | ReplicationCommand::ReportOverdue(_)
        | ReplicationCommand::Acknowledge(..) => Scope::Group,
        ReplicationCommand::Import(command) => match &**command {
            ImportCommand::PutMarker { key, .. } | ImportCommand::Change { key, .. } => {
                Scope::Key(bucket, key)
            }
            ImportCommand::Start(_)
            | ImportCommand::Advance { .. }
            | ImportCommand::Fail { .. }
            | ImportCommand::Finish => Scope::Bucket(bucket),
            ImportCommand::Purge => Scope::Group,
        },
    }
}

fn of_history(bucket: BucketId, command: &HistoryCommand) -> Scope<'_> {
    match command {
        HistoryCommand::Remove { key, .. } | HistoryCommand::Reseal { key, .. } => Scope::Key(bucket, key),
        HistoryCommand::Erase { .. } => Scope::Keys(bucket),
        HistoryCommand::Hold { .. } | HistoryCommand::Release { .. } | HistoryCommand::Expire => Scope::Group,
        HistoryCommand::Edit { .. }
        | HistoryCommand::CancelRequest(_)
        | HistoryCommand::Default { .. }
        | HistoryCommand::SetBudget(_)
        | HistoryCommand::Advance
        | HistoryCommand::Snapshot(_)
        | HistoryCommand::EndSnapshot { .. }
        | HistoryCommand::Start { .. }
        | HistoryCommand::Report { .. }
        | HistoryCommand::CancelJob(_)
        | HistoryCommand::Reopen { .. }
        | HistoryCommand::Abandon { .. } => Scope::Bucket(bucket),
    }
}
