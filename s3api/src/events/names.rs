//! The names of events in the two dialects, and the patterns that select them.

use super::Dialect;
use crate::error::{S3Error, S3Result};
use ashlar_types::event::{
    EventName::{self, *},
    EventSet,
};

/// Each event with its name at AWS, and at MinIO if that differs. Without the prefix `s3:`.
const NAMES: [(EventName, &str, Option<&str>); 23] = [
    (Put, "ObjectCreated:Put", None),
    (Post, "ObjectCreated:Post", None),
    (Copy, "ObjectCreated:Copy", None),
    (CompleteUpload, "ObjectCreated:CompleteMultipartUpload", None),
    (Delete, "ObjectRemoved:Delete", None),
    (DeleteMarker, "ObjectRemoved:DeleteMarkerCreated", None),
    (PutTags, "ObjectTagging:Put", Some("ObjectCreated:PutTagging")),
    (DeleteTags, "ObjectTagging:Delete", Some("ObjectCreated:DeleteTagging")),
    (PutAcl, "ObjectAcl:Put", None),
    (PutRetention, "ObjectRetention:Put", Some("ObjectCreated:PutRetention")),
    (PutLegalHold, "ObjectLegalHold:Put", Some("ObjectCreated:PutLegalHold")),
    (RestoreBegun, "ObjectRestore:Post", None),
    (RestoreCompleted, "ObjectRestore:Completed", None),
    (RestoreEnded, "ObjectRestore:Delete", None),
    (Expired, "LifecycleExpiration:Delete", Some("ObjectRemoved:Delete")),
    (ExpiredWithMarker, "LifecycleExpiration:DeleteMarkerCreated", Some("ObjectRemoved:DeleteMarkerCreated")),
    (Transition, "LifecycleTransition", Some("ObjectTransition:Complete")),
    (BucketCreated, "BucketCreated:*", None),
    (Replicated, "Replication:OperationCompletedReplication", None),
    (ReplicationFailed, "Replication:OperationFailedReplication", None),
    (ReplicationSkipped, "Replication:OperationNotTracked", None),
    (ReplicationOverdue, "Replication:OperationMissedThreshold", None),
    (ReplicatedLate, "Replication:OperationReplicatedAfterThreshold", None),
];

/// `mc` asks for these by default, so they are accepted beside others. A read has no commit, and no event.
const READS: &str = "ObjectAccessed:";
/// Beginnings of names that are valid elsewhere, of events that never happen here.
const NEVER: [&str; 7] = [
    READS,
    "BucketRemoved:",
    "IntelligentTiering",
    "LifecycleDelMarkerExpiration:",
    "ObjectTransition:Failed",
    "ReducedRedundancyLostObject",
    "Scanner:",
];

pub fn name(event: EventName, dialect: Dialect) -> String {
    let (_, aws, minio) = NAMES[event as usize];
    match dialect {
        Dialect::Aws => aws.to_owned(),
        Dialect::Minio => format!("s3:{}", minio.unwrap_or(aws)),
    }
}

/// The warning for a valid pattern whose events never happen.
pub(super) fn never_sent(pattern: &str) -> Option<String> {
    let wanted = pattern.strip_prefix("s3:")?;
    let never = NEVER.into_iter().find(|never| wanted.starts_with(never))?;
    let advice = if never == READS { ": use the access log of the bucket for reads" } else { "" };
    Some(format!("{pattern} is never sent{advice}"))
}

/// The events that patterns such as `s3:ObjectCreated:*` select.
pub(crate) fn select<'a>(patterns: impl Iterator<Item = &'a str>, dialect: Dialect) -> S3Result<EventSet> {
    let (mut selected, mut has_reads) = (EventSet::default(), None);
    for pattern in patterns {
        let unknown =
            || S3Error::invalid_argument("Event", pattern, "The event is not supported for notifications");
        let wanted = pattern.strip_prefix("s3:").ok_or_else(unknown)?;
        let kind = wanted.strip_suffix('*').filter(|kind| kind.ends_with(':'));
        let fits = |name: &str| kind.map_or(name == wanted, |kind| name.starts_with(kind));
        // MinIO's names count for a target in AWS's dialect only where they mean nothing at AWS.
        let with_minio = dialect == Dialect::Minio || !NAMES.iter().any(|(_, aws, _)| fits(aws));
        let events =
            NAMES.iter().filter(|(_, aws, minio)| fits(aws) || with_minio && minio.is_some_and(fits));
        let events: EventSet = events.map(|(event, ..)| *event).collect();
        if events == EventSet::default() && !NEVER.iter().any(|never| wanted.starts_with(never)) {
            return Err(unknown());
        }
        has_reads = has_reads.or(wanted.starts_with(READS).then_some(pattern));
        selected = selected.union(events);
    }
    match has_reads.filter(|_| selected == EventSet::default()) {
        Some(pattern) => Err(S3Error::invalid_argument(
            "Event",
            pattern,
            "Reads have no events: use the bucket's access log.",
        )),
        None => Ok(selected),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_in_the_order_of_the_events() {
        assert!(NAMES.iter().enumerate().all(|(index, (event, ..))| *event as usize == index));
    }

    #[test]
    fn a_pattern_selects_what_its_dialect_means_by_it() {
        let of = |patterns: &[&str], dialect| select(patterns.iter().copied(), dialect).ok();
        let set = |events: &[EventName]| Some(events.iter().copied().collect());
        assert_eq!(of(&["s3:ObjectRemoved:*"], Dialect::Aws), set(&[Delete, DeleteMarker]));
        assert_eq!(of(&["s3:ObjectRemoved:Delete"], Dialect::Minio), set(&[Delete, Expired]));
        assert_eq!(
            of(&["s3:ObjectCreated:PutTagging", "s3:ObjectAccessed:*"], Dialect::Aws),
            set(&[PutTags])
        );
        for refused in ["s3:ObjectAccessed:*", "ObjectCreated:*", "s3:*", "s3:ObjectCreated:", "s3:Object*"] {
            assert_eq!(of(&[refused], Dialect::Minio), None, "{refused}");
        }
    }
}
