//! The border from metadata's refusals and failures to those of the object service.

use ashlar_catalog::{MetadataError, command::Refusal, replication::ReplicationRefusal};
use ashlar_types::ObjectError;

/// The result of work on a group's own rows whose keys have moved, and of a delete whose owner did not respond.
pub const NOT_OWNER: ObjectError = ObjectError::Unavailable("no metadata group serves the key at the moment");
pub(crate) const WRONG_ANSWER: ObjectError =
    ObjectError::Internal("metadata returned an answer of the wrong type");

/// The error that the S3 front end receives for a refused command.
pub fn object_error(refusal: Refusal) -> ObjectError {
    match refusal {
        // An earlier sending of the same command may have been applied before its outcome was forgotten.
        Refusal::Expired => ObjectError::Ambiguous("the write epoch of the request has expired"),
        Refusal::NoSuchBucket => ObjectError::NoSuchBucket,
        Refusal::BucketTaken => ObjectError::BucketAlreadyExists,
        // Both pass: the name is free, or has another bucket, in a moment.
        Refusal::BucketSealed | Refusal::BucketGone => ObjectError::BucketBusy,
        Refusal::BucketNotEmpty => ObjectError::BucketNotEmpty,
        Refusal::Retry => ObjectError::SlowDown("placement changed while the bytes were written"),
        Refusal::NotOwner | Refusal::AllowanceExceeded(_) => NOT_OWNER,
        Refusal::QuotaExceeded => ObjectError::QuotaExceeded,
        Refusal::NoSuchKey { delete_marker } => ObjectError::NoSuchKey { delete_marker },
        Refusal::NoSuchVersion => ObjectError::NoSuchVersion,
        Refusal::NoSuchUpload => ObjectError::NoSuchUpload,
        Refusal::InvalidPart { part_number } => ObjectError::InvalidPart { part_number },
        Refusal::InvalidPartOrder => ObjectError::InvalidPartOrder,
        Refusal::EntityTooSmall { part_number } => ObjectError::EntityTooSmall { part_number },
        Refusal::EntityTooLarge => ObjectError::EntityTooLarge,
        Refusal::PreconditionFailed => ObjectError::PreconditionFailed,
        Refusal::BadChecksum(algorithm) => ObjectError::BadChecksum(algorithm),
        Refusal::InvalidChecksum => ObjectError::InvalidChecksum(
            "The checksum is not of the kind that the upload was created with, or is missing for a part.",
        ),
        Refusal::SizeMismatch => {
            ObjectError::InvalidChecksum("The object size does not match the sum of the part sizes.")
        }
        Refusal::IsDeleteMarker { version_id } => {
            ObjectError::IsDeleteMarker { version_id, last_modified: None }
        }
        Refusal::Conflict => ObjectError::ConditionalConflict,
        Refusal::NoSuchUser => ObjectError::NoSuchUser,
        Refusal::Standby(primary) => ObjectError::Standby(primary),
        Refusal::History(error) => ObjectError::History(error),
        Refusal::Locked => ObjectError::Locked,
        Refusal::RetentionInPast => ObjectError::RetentionInPast,
        Refusal::NotArchived => ObjectError::NotArchived,
        Refusal::RestoreInProgress => ObjectError::RestoreInProgress,
        Refusal::Replication(why) => ObjectError::Replication(match why {
            ReplicationRefusal::NotVersioned => "Versioning must be 'Enabled' on the bucket for replication.",
            ReplicationRefusal::Configured => {
                "Versioning cannot be suspended while the bucket has a replication configuration."
            }
            ReplicationRefusal::OtherNullVersion => {
                "The key has a different version with the id null at the destination."
            }
            ReplicationRefusal::TooManyNewer => {
                "The key has over 1,000 newer versions from before the bucket took replicas."
            }
            ReplicationRefusal::ImportEnded => {
                "the import has ended, or the bucket's versioning has changed since its start"
            }
            ReplicationRefusal::ChangedHere => "the key was changed here",
            ReplicationRefusal::OtherSource => {
                "the bucket has an import from another source, or one that is still being finished"
            }
            ReplicationRefusal::InvalidTime => "The time of the replica is too far in the future.",
        }),
        Refusal::MapChanged { .. }
        | Refusal::BadToken
        | Refusal::BadLabel(_)
        | Refusal::DriveKnownElsewhere { .. }
        | Refusal::GroupForgotten { .. }
        | Refusal::NoSuchPolicy
        | Refusal::PolicyInUse
        | Refusal::AccessKeyTaken
        | Refusal::OwnsBucket { .. }
        | Refusal::UserWasDeleted
        | Refusal::UserExists
        | Refusal::NoSuchAccessKey
        | Refusal::PolicyAttached
        | Refusal::PolicyNotAttached
        | Refusal::Rights(_)
        | Refusal::NotUnderstood => ObjectError::Internal("metadata did not understand an object command"),
    }
}

/// A query or the begin of a request failed: nothing was proposed.
pub fn query_error(error: MetadataError) -> ObjectError {
    match error {
        MetadataError::Unavailable { reason, .. } => ObjectError::Unavailable(reason),
        MetadataError::Ambiguous { .. } => ObjectError::Unavailable("metadata did not respond"),
        MetadataError::NoSpace { .. } => ObjectError::StoreFull,
        MetadataError::Failed(reason) => ObjectError::Unavailable(reason),
        MetadataError::NoSuchBucket => ObjectError::NoSuchBucket,
        MetadataError::NotOwner => NOT_OWNER,
        MetadataError::WrongAnswer => WRONG_ANSWER,
    }
}

/// A proposal failed. A replica that fails may have sent it on before.
pub fn propose_error(error: MetadataError) -> ObjectError {
    match error {
        MetadataError::Unavailable { reason, .. } => ObjectError::Unavailable(reason),
        MetadataError::Ambiguous { .. } => ObjectError::Ambiguous("metadata did not confirm the command"),
        MetadataError::NoSpace { .. } => ObjectError::StoreFull,
        MetadataError::Failed(reason) => ObjectError::Ambiguous(reason),
        MetadataError::NoSuchBucket => ObjectError::NoSuchBucket,
        MetadataError::NotOwner => NOT_OWNER,
        MetadataError::WrongAnswer => WRONG_ANSWER,
    }
}
