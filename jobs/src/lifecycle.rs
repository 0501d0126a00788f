//! Lifecycle rules of buckets: applied by the leaders of the buckets' groups, and previewed for operators.
//!
//! `ashlar_s3api::expiry` decides what a rule deletes. The metadata finds it by age, so that nothing is read before
//! it is due, and deletes it only if it has not changed. Time is that of the bucket's group.

mod bucket;
mod command;
mod job;
mod plan;

pub(crate) use job::spec;
pub use plan::{PlanError, plan, start};

use crate::context::Context;
use ashlar_catalog::{
    Ask, ask,
    command::{Command, Expired, Expiry, fingerprint},
    query::{AgingVersion, KeyVersions},
};
use ashlar_datapath::{object_error, propose_error, query_error};
use ashlar_s3api::{
    bucket_log::VersionLine,
    expiry::{Aging, Before, Calendar, ExpiryRules},
};
use ashlar_types::{
    ObjectError, ObjectKey, Sequence, StorageClass, Timestamp, VersionId,
    service::{BucketInfo, Deleted},
};
use std::{sync::Arc, time::Duration};

/// As S3 names the document among a bucket's settings.
const DOCUMENT: &str = "lifecycle";
/// Several leaders' elections fit in it.
const DEADLINE: Duration = Duration::from_secs(30);
/// `NewerNoncurrentVersions` is 100 at most on AWS; rules that were stored with more are checked up to this many.
const KEPT_MAX: usize = 1000;

/// A version whose time is over, or whose storage class is to change.
struct DueVersion {
    expiry: Expiry,
    /// Digest of the version as the rules saw it.
    fingerprint: [u8; 16],
    /// The noncurrent versions of its key that the rules keep, the newest first, as far as a rule can count them.
    kept: Arc<[Sequence]>,
    version: VersionId,
    size: u64,
    rule: String,
}

impl DueVersion {
    /// For the bucket's access log, with S3's name of what was done.
    fn log_line(&self, done: &Deleted) -> VersionLine<'_> {
        let operation = match &self.expiry.what {
            Expired::Latest if done.delete_marker.is_some() => "S3.CREATE.DELETEMARKER",
            Expired::Latest | Expired::Version => "S3.EXPIRE.OBJECT",
            Expired::Class(class) | Expired::Transition(class) => match class.as_str() {
                "STANDARD_IA" => "S3.TRANSITION_SIA.OBJECT",
                "ONEZONE_IA" => "S3.TRANSITION_ZIA.OBJECT",
                "INTELLIGENT_TIERING" => "S3.TRANSITION_INT.OBJECT",
                "GLACIER_IR" => "S3.TRANSITION_GIR.OBJECT",
                "DEEP_ARCHIVE" => "S3.TRANSITION_GDA.OBJECT",
                _ => "S3.TRANSITION.OBJECT",
            },
        };
        VersionLine { operation, key: &self.expiry.key, version: self.version, size: self.size }
    }

    fn is_deleted(&self) -> bool {
        !matches!(self.expiry.what, Expired::Class(_) | Expired::Transition(_))
    }
}

async fn query<Q: ask::Question>(
    context: &Context,
    info: &BucketInfo,
    question: Q,
) -> Result<Q::Answer, ObjectError> {
    context.member.metadata.ask(info.group, question, DEADLINE).await.map_err(query_error)
}

/// The clock of the bucket's group, which stands still while nothing is written.
async fn now(context: &Context, info: &BucketInfo, calendar: Calendar) -> Result<Timestamp, ObjectError> {
    let clock = query(context, info, ask::GroupState).await?.clock;
    if calendar.latest(clock) == calendar.latest(context.member.env.clock.wall()) {
        return Ok(clock);
    }
    let outcome = context.member.metadata.propose(info.group, None, Command::Nothing, DEADLINE).await;
    outcome.map_err(propose_error)?.map_err(object_error)?;
    Ok(query(context, info, ask::GroupState).await?.clock)
}

/// What the rules delete of these keys at that time.
async fn over(
    context: &Context,
    info: &BucketInfo,
    rules: &ExpiryRules,
    now: Timestamp,
    keys: Vec<ObjectKey>,
) -> Result<Vec<DueVersion>, ObjectError> {
    let calendar = context.member.times.calendar();
    let found = versions(context, info, keys.clone(), None).await?;
    let map = context.member.map.borrow().clone();
    let mut over: Vec<DueVersion> = Vec::new();
    for (key, mut found) in keys.into_iter().zip(found) {
        let (mut before, mut kept, first) = (Before::default(), Vec::new(), over.len());
        loop {
            let aging: Vec<Aging<'_>> = found.versions.iter().map(aging).collect();
            let due = rules.due(calendar, now, &key, &aging, &mut before, found.more);
            let is_deleted = |index| due.iter().any(|due| due.index == index && due.class.is_none());
            let staying = found.versions.iter().enumerate().filter(|(index, version)| {
                version.noncurrent_since.is_some() && !version.is_delete_marker && !is_deleted(*index)
            });
            let room = KEPT_MAX - kept.len();
            kept.extend(staying.map(|(_, version)| version.sequence).take(room));
            for due in due {
                let version = &found.versions[due.index];
                let is_latest = version.noncurrent_since.is_none() && !version.is_delete_marker;
                let what = match due.class {
                    Some(class) if map.class_profile(StorageClass::of(Some(class))).is_some() => {
                        Expired::Transition(class.to_owned())
                    }
                    Some(class) => Expired::Class(class.to_owned()),
                    None if is_latest => Expired::Latest,
                    None => Expired::Version,
                };
                over.push(DueVersion {
                    expiry: Expiry { key: key.clone(), sequence: version.sequence, due: due.at, what },
                    fingerprint: fingerprint(version),
                    kept: Arc::default(),
                    version: version.version_id,
                    size: version.size,
                    rule: due.rule.to_owned(),
                });
            }
            let Some(last) = found.versions.last().filter(|_| found.more) else { break };
            let older = versions(context, info, vec![key.clone()], Some(last.sequence)).await?;
            found = older.into_iter().next().unwrap_or_default();
        }
        let kept: Arc<[Sequence]> = kept.into();
        for over in &mut over[first..] {
            over.kept = Arc::clone(&kept);
        }
    }
    Ok(over)
}

async fn versions(
    context: &Context,
    info: &BucketInfo,
    keys: Vec<ObjectKey>,
    before: Option<Sequence>,
) -> Result<Vec<KeyVersions>, ObjectError> {
    if keys.is_empty() {
        return Ok(Vec::new());
    }
    query(context, info, ask::KeyVersions { bucket: info.id, keys, before }).await
}

fn aging(version: &AgingVersion) -> Aging<'_> {
    let AgingVersion { last_modified, noncurrent_since, is_delete_marker, size, tags, storage_class, .. } =
        version;
    Aging {
        last_modified: *last_modified,
        noncurrent_since: *noncurrent_since,
        is_delete_marker: *is_delete_marker,
        size: *size,
        tags,
        storage_class: storage_class.as_deref(),
    }
}
