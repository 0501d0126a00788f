//! The proof that keys may be erased: a paged scan of all uploads and versions that finds none with one of
//! them.
//!
//! The scan is a proof because nothing can get one of the keys once it has begun:
//!  - A node's keys change only with a restart. Every node encrypts with another key before the scan, and
//!    each page checks that the same processes still run.
//!  - A write in flight with an old key therefore belongs to a process that has ended. If it had proposed its
//!    command, an entry in the log of every group decides that command before the scan.
//!  - A multipart upload keeps its key and may become a version at any time, so a bucket's uploads are
//!    scanned before its versions. Hidden versions follow for the same reason, also those of deleted buckets.
//!  - Nothing else moves a key: a copy or an undeleted version is sealed with the newest one.

use crate::{refused, running::Running};
use ashlar_catalog::{ask, command::Command, query::BucketRow};
use ashlar_datapath::{object_error, propose_error, query_error};
use ashlar_gateway::position::{self, CALL, UPLOADS_PAGE};
use ashlar_member::{
    key_state::survey::{Ask, Erasure, Survey},
    store_keys::Fingerprint,
};
use ashlar_proto::admin as wire;
use ashlar_types::{
    BucketId, FEATURE_LEVEL_FIRST, Feature, GroupId, ObjectError, ObjectKey, ObjectMetadata, UploadId,
    UploadQuery, service::BucketInfo,
};
use futures_util::future::try_join_all;
use std::{fmt, time::Duration};
use tonic::Status;

const EXAMPLES_MAX: usize = 10;
/// Long enough for several elections.
const BARRIER_DEADLINE: Duration = Duration::from_secs(10);

/// Where the scan continues.
#[derive(Debug, PartialEq, Eq)]
struct Cursor {
    /// [`Survey::roster`] when the scan began.
    roster: u64,
    bucket: BucketId,
    step: Step,
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Uploads { key_after: String, upload_after: Option<UploadId> },
    Versions { position: String },
}

impl Step {
    const FIRST: Self = Self::Uploads { key_after: String::new(), upload_after: None };
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} ", self.roster, self.bucket)?;
        match &self.step {
            Step::Uploads { key_after, upload_after: Some(upload) } => {
                write!(f, "uploads {upload} {key_after}")
            }
            Step::Uploads { key_after, upload_after: None } => write!(f, "uploads  {key_after}"),
            Step::Versions { position } => write!(f, "versions {position}"),
        }
    }
}

impl Cursor {
    fn parse(text: &str) -> Option<Self> {
        let mut words = text.splitn(4, ' ');
        let (roster, bucket) = (words.next()?.parse().ok()?, BucketId(words.next()?.parse().ok()?));
        let step = match (words.next()?, words.next()?) {
            ("uploads", rest) => {
                let (upload, key) = rest.split_once(' ')?;
                let upload_after = if upload.is_empty() { None } else { Some(upload.parse().ok()?) };
                Step::Uploads { key_after: key.to_owned(), upload_after }
            }
            ("versions", position) => Step::Versions { position: position.to_owned() },
            _ => return None,
        };
        Some(Self { roster, bucket, step })
    }
}

/// Scans for about a second.
pub(crate) async fn key_use(
    running: &Running,
    request: wire::KeyUseRequest,
) -> Result<wire::KeyUseReply, Status> {
    let fingerprint = |text: &String| {
        text.parse::<Fingerprint>().map_err(|error| Status::invalid_argument(error.to_string()))
    };
    let erasure = Erasure {
        keys: request.keys.iter().map(fingerprint).collect::<Result<_, _>>()?,
        successor: fingerprint(&request.successor)?,
    };
    if erasure.keys.is_empty() {
        return Err(Status::invalid_argument("`keys` is empty"));
    }
    let from = if request.after.is_empty() {
        let roster = roster(running, &erasure).await?;
        barrier(running).await?;
        Cursor { roster, bucket: BucketId(0), step: Step::FIRST }
    } else {
        Cursor::parse(&request.after)
            .ok_or_else(|| Status::invalid_argument("`after` is not the `next` of the previous page"))?
    };
    let began_with = from.roster;
    let mut scan = Scan { running, erasure: &erasure, found: wire::KeyUseReply::default() };
    let next = scan.buckets(from).await?;
    if next.is_none() && scan.found.versions + scan.found.uploads == 0 {
        // Until then a restore from the drives could bring back versions with the keys.
        running.wait_for_archive().await.map_err(|error| Status::unavailable(error.to_string()))?;
    }
    if roster(running, &erasure).await? != began_with {
        return Err(Status::failed_precondition(
            "a node restarted, joined or left during the scan: run the command again",
        ));
    }
    Ok(wire::KeyUseReply { next: next.map(|cursor| cursor.to_string()).unwrap_or_default(), ..scan.found })
}

async fn roster(running: &Running, erasure: &Erasure) -> Result<u64, Status> {
    let survey = Survey::take(running, Ask::All).await;
    survey.allows(erasure).map_err(Status::failed_precondition)?;
    Ok(survey.roster())
}

/// Returns when every command that was in a group's log has been applied or dropped. A read does not wait for
/// entries that are not committed yet.
async fn barrier(running: &Running) -> Result<(), Status> {
    let groups: Vec<GroupId> = running.map.borrow().groups.keys().copied().collect();
    let entries = groups.into_iter().map(|group| async move {
        // Levels never fall, so this changes nothing.
        let command = Command::SetFeatureLevel { level: FEATURE_LEVEL_FIRST };
        let outcome = running.metadata.propose(group, None, command, BARRIER_DEADLINE).await;
        let outcome = outcome.map_err(propose_error).and_then(|outcome| outcome.map_err(object_error));
        outcome.map_err(|error| Status::unavailable(format!("metadata group {group}: {error}")))
    });
    try_join_all(entries).await.map(drop)
}

struct Scan<'a> {
    running: &'a Running,
    erasure: &'a Erasure,
    found: wire::KeyUseReply,
}

impl Scan<'_> {
    /// Goes through the buckets in the order of their ids. `None`: all were scanned.
    async fn buckets(&mut self, from: Cursor) -> Result<Option<Cursor>, Status> {
        // Not from this node's cache, where a name may still refer to a deleted bucket.
        let rows = self.running.system_query(ask::BucketRows).await?;
        let Cursor { roster, bucket: first, step } = from;
        let mut rows: Vec<BucketRow> = rows.into_iter().filter(|row| row.info.id >= first).collect();
        rows.sort_by_key(|row| row.info.id);
        let mut resumed = Some(step);
        let end = self.running.env.clock.monotonic() + CALL;
        for row in &rows {
            let bucket = &row.info;
            self.found.bucket = position::name_of(row).to_string();
            let mut next = Some(resumed.take().filter(|_| bucket.id == first).unwrap_or(Step::FIRST));
            while let Some(step) = next {
                if self.running.env.clock.monotonic() >= end {
                    return Ok(Some(Cursor { roster, bucket: bucket.id, step }));
                }
                next = match self.page(bucket, step).await {
                    Err(ObjectError::NoSuchBucket) => None,
                    page => page.map_err(|error| refused(&bucket.name, &error))?,
                };
            }
        }
        Ok(None)
    }

    /// `None`: this was the last page of the bucket.
    async fn page(&mut self, bucket: &BucketInfo, step: Step) -> Result<Option<Step>, ObjectError> {
        match step {
            Step::Uploads { key_after, upload_after } => {
                let query = UploadQuery {
                    key_after,
                    upload_after,
                    max_entries: UPLOADS_PAGE,
                    ..UploadQuery::default()
                };
                let page = match self.running.store.list_uploads(bucket, query).await {
                    Err(ObjectError::NoSuchBucket) if self.running.has(Feature::History) => {
                        return self.after_deletion(bucket).await;
                    }
                    page => page?,
                };
                for upload in &page.uploads {
                    let needs_key = self.inspect(&upload.key, &upload.metadata);
                    self.found.uploads += u64::from(needs_key);
                }
                Ok(Some(match page.next {
                    Some((key_after, upload_after)) => Step::Uploads { key_after, upload_after },
                    None => Step::Versions { position: String::new() },
                }))
            }
            Step::Versions { position } => {
                let (versions, next) = position::stored_at(self.running, bucket, &position).await?;
                for version in versions.iter().map(position::Stored::info) {
                    let needs_key = self.inspect(&version.key, &version.metadata);
                    self.found.versions += u64::from(needs_key);
                }
                Ok(next.map(|position| Step::Versions { position }))
            }
        }
    }

    /// The uploads of a deleted bucket cannot be listed, but a recovery would bring back those that are not removed yet.
    async fn after_deletion(&self, bucket: &BucketInfo) -> Result<Option<Step>, ObjectError> {
        if self.running.store.history(bucket).await?.is_sealed {
            return Ok(None);
        }
        let ranges = self.running.ranges_of(bucket);
        for group in ranges.members().await.map_err(query_error)? {
            if ranges.state(group).await.map_err(query_error)?.is_some_and(|state| state.counters.uploads > 0)
            {
                return Err(ObjectError::Unavailable(
                    "the job `history` has not removed the uploads of this deleted bucket yet",
                ));
            }
        }
        Ok(Some(Step::Versions { position: String::new() }))
    }

    /// Whether it needs one of the keys.
    fn inspect(&mut self, key: &ObjectKey, metadata: &ObjectMetadata) -> bool {
        self.found.looked_at += 1;
        let used = metadata.seal.as_ref().and_then(|seal| Fingerprint::of(&seal.by));
        let needs_key = used.is_some_and(|used| self.erasure.keys.contains(&used));
        if needs_key && self.found.examples.len() < EXAMPLES_MAX {
            self.found
                .examples
                .push(wire::ObjectName { bucket: self.found.bucket.clone(), key: key.to_string() });
        }
        needs_key
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_types::{Sequence, VersionId};

    #[test]
    fn a_cursor_comes_back_whatever_the_object_key_is() {
        let key = " versions uploads \n ";
        let upload = UploadId { sequence: Sequence(3), salt: 4 };
        for step in [
            Step::FIRST,
            Step::Uploads { key_after: key.into(), upload_after: None },
            Step::Uploads { key_after: key.into(), upload_after: Some(upload) },
            Step::Versions { position: String::new() },
            Step::Versions { position: position::behind(key, Some(VersionId::Null)) },
        ] {
            let cursor = Cursor { roster: u64::MAX, bucket: BucketId(5), step };
            assert_eq!(Cursor::parse(&cursor.to_string()), Some(cursor));
        }
        for text in ["x", "1 2", "1 2 parts x", "1 2 uploads nonsense key"] {
            assert_eq!(Cursor::parse(text), None, "{text}");
        }
    }
}
