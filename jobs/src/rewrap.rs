//! Rewrap: encrypts the data keys of all versions with the store keys that encrypt now. Runs on the leader of group 0.
//!
//! `ashlar key rewrap` stores a request in group 0 and then only reads the job's record. So the pass continues when
//! the command is interrupted, and on the next leader after a restart. It starts over when the keys change.

use crate::{
    context::Context,
    records,
    runner::{Backlog, Batch, Job, JobError, Pacing, Record, Schedule, Scope, Spec, Step},
};
use ashlar_catalog::{Ask, MetadataError, ask, query::BucketPhase};
use ashlar_datapath::query_error;
use ashlar_member::{member::Member, text::with_causes};
use ashlar_proto::admin as wire;
use ashlar_runtime::RngExt;
use ashlar_types::{Feature, GroupId, ObjectError, service::BucketInfo};
use serde::{Deserialize, Serialize};
use std::{collections::VecDeque, sync::Arc, time::Duration};

mod page;

pub use page::{RewrapError, page};

pub const NAME: &str = "rewrap";
/// Setting with the newest request: a random number, and the mark of the keys that it is for.
const REQUEST: &str = "rewrap-request";
const DEADLINE: Duration = Duration::from_secs(10);

pub(crate) fn spec() -> Spec<Context> {
    let purpose =
        "re-encrypts the data keys of all objects with the newest store key, for `ashlar key rewrap`";
    let make = |_: &Context, _, record: &Record| Rewrap {
        position: record.position(),
        buckets: None,
        left: Backlog::default(),
    };
    Spec {
        schedule: Schedule::OnRequest,
        pacing: Pacing::Share,
        retry_max: Duration::from_secs(10),
        // The command shows the progress from it.
        store_every: Duration::from_secs(2),
        ..Spec::new(NAME, purpose, "versions", Scope::SystemLeader, make)
    }
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Position {
    /// What the pass is for.
    request: Option<String>,
    keys: Option<String>,
    is_in_pass: bool,
    /// Buckets are taken in the order of their ids; those below this one are finished.
    bucket_id: u64,
    bucket: String,
    after: String,
    buckets: u64,
    /// Versions of the pass, as counted when it began.
    versions: u64,
    totals: wire::RewrapKeysReply,
    problem: String,
}

struct Rewrap {
    position: Position,
    /// Those that are left; read again after a restart. A bucket that is created later has no old key.
    buckets: Option<VecDeque<BucketInfo>>,
    left: Backlog,
}

impl Job<Context> for Rewrap {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let (request, keys) = (context.member.upkeep.get(REQUEST), context.member.store.keyring().mark());
        let position = &self.position;
        // Keys that are locked have no mark, and have not changed.
        if !position.is_in_pass || position.request != request || (keys.is_some() && position.keys != keys) {
            (self.position, self.buckets) =
                (Position { request, keys, is_in_pass: true, ..Position::default() }, None);
        }
        let result = self.next_page(context, batch).await;
        self.position.problem = result.as_ref().err().map(|error| with_causes(&**error)).unwrap_or_default();
        result
    }

    fn backlog(&self, _: &Context) -> Backlog {
        self.left
    }

    fn is_triggered(&mut self, context: &Context) -> bool {
        context
            .member
            .upkeep
            .get(REQUEST)
            .is_some_and(|request| Some(&request) != self.position.request.as_ref())
    }

    fn position(&self) -> serde_json::Value {
        serde_json::to_value(&self.position).expect("plain data serialises")
    }
}

impl Rewrap {
    async fn next_page(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        if context.member.store.keyring().is_locked() {
            return Err("the keys of this node are locked; run `ashlar key unlock` on it".into());
        }
        let buckets = match &mut self.buckets {
            Some(buckets) => buckets,
            None => self.buckets.insert(buckets_left(&context.member, &mut self.position).await?),
        };
        let position = &mut self.position;
        let Some(info) = buckets.front() else {
            (position.is_in_pass, self.left) = (false, Backlog::default());
            let wire::RewrapKeysReply { looked_at, rewrapped, skipped, .. } = position.totals;
            tracing::info!(versions = looked_at, rewrapped, skipped, "rewrap is complete");
            return Ok(Step::Passed { again: Duration::ZERO });
        };
        if position.bucket_id != info.id.0 {
            (position.bucket_id, position.after) = (info.id.0, String::new());
        }
        position.bucket = info.name.to_string();
        let page = match page(context, Arc::new(info.clone()), position.after.clone()).await {
            Ok(page) => page,
            Err(RewrapError::Object(ObjectError::NoSuchBucket)) => wire::RewrapKeysReply::default(),
            Err(error) => return Err(format!("bucket {}: {error}", info.name).into()),
        };
        batch.done = page.looked_at;
        position.after = add(&mut position.totals, page);
        if position.after.is_empty() {
            (position.bucket_id, position.buckets) = (position.bucket_id + 1, position.buckets + 1);
            buckets.pop_front();
        }
        self.left = match position.versions.saturating_sub(position.totals.looked_at) {
            0 => Backlog::at_least(buckets.len() as u64),
            left => Backlog::exactly(left),
        };
        Ok(Step::More)
    }
}

/// Also counts the versions of a pass that begins.
async fn buckets_left(member: &Member, position: &mut Position) -> Result<VecDeque<BucketInfo>, JobError> {
    let rows = member.metadata.ask(GroupId::SYSTEM, ask::BucketRows, DEADLINE).await?;
    let left = rows
        .into_iter()
        .filter(|row| row.phase != BucketPhase::Reserved && row.info.id.0 >= position.bucket_id);
    let mut buckets: Vec<BucketInfo> = left.map(|row| row.info).collect();
    buckets.sort_by_key(|info| info.id);
    if position.versions == 0 {
        for info in &buckets {
            // Only for the estimate: a group that does not respond fails the pass when its bucket is reached.
            match member.metadata.ask(info.group, ask::Counters { bucket: info.id }, DEADLINE).await {
                Ok(counters) => position.versions += counters.versions(),
                Err(MetadataError::NoSuchBucket) => {}
                Err(_) => break,
            }
            if member.has(Feature::History)
                && let Ok(history) = member.store.history(info).await
            {
                position.versions += history.usage.hidden_versions;
            }
        }
    }
    Ok(buckets.into())
}

/// Adds a page to the totals, and returns the position after it.
pub fn add(totals: &mut wire::RewrapKeysReply, page: wire::RewrapKeysReply) -> String {
    totals.looked_at += page.looked_at;
    totals.rewrapped += page.rewrapped;
    totals.uploads += page.uploads;
    totals.skipped += page.skipped;
    totals.skipped_uploads += page.skipped_uploads;
    totals.not_compared.extend(page.not_compared);
    totals.not_compared.sort_unstable();
    totals.not_compared.dedup();
    if !page.compared_nodes.is_empty() {
        totals.compared_nodes = page.compared_nodes;
    }
    page.next
}

/// The newest request, and how far the job is with it.
async fn read(member: &Member) -> Result<(Option<String>, wire::RewrapAllReply), ObjectError> {
    let settings =
        member.metadata.ask(GroupId::SYSTEM, ask::Settings, DEADLINE).await.map_err(query_error)?;
    let (request, record) = (settings.get(REQUEST).cloned(), records::in_settings(&settings, NAME, 0));
    let position =
        record.map(|record| record.position::<Position>()).filter(|position| position.request == request);
    let state = match (&request, &position) {
        (None, None) => "none",
        (_, Some(position)) if !position.is_in_pass => "done",
        _ => "running",
    };
    let Position { bucket, buckets, totals, problem, .. } = position.unwrap_or_default();
    Ok((
        request,
        wire::RewrapAllReply { state: state.into(), totals: Some(totals), bucket, buckets, problem },
    ))
}

pub async fn progress(member: &Member) -> Result<wire::RewrapAllReply, ObjectError> {
    Ok(read(member).await?.1)
}

/// Requests a pass, unless one for the present keys is running.
#[ashlar_runtime::boxed]
pub async fn start(member: &Member) -> Result<(), RewrapError> {
    page::check_nodes(member).await?;
    let keys = member.store.keyring().mark().unwrap_or_default();
    let (request, progress) = read(member).await?;
    let is_for_keys =
        request.as_ref().and_then(|request| request.split_once(' ')).is_some_and(|(_, mark)| mark == keys);
    if progress.state != "running" || !is_for_keys {
        member.put_setting(REQUEST.into(), Some(format!("{:016x} {keys}", member.env.rng.u64()))).await?;
    }
    Ok(())
}
