//! One pass of a bucket's rules, a page at a time.
//!
//! At each moment at which something can become due, which is midnight, only the versions of an age that a rule names
//! are read. Between such moments, only the keys that the metadata has queued to be checked again are.
//!
//! ```text
//! without rules for versions:  DropIndex ----------------------------------> Uploads
//! with them:                   Begin -> BuildIndex -> Expire (each span) --> Uploads
//! ```

use super::{DEADLINE, command, now, over, query};
use crate::{context::Context, runner::Batch};
use ashlar_catalog::{
    ask,
    command::{AgeStep, Command, Done, Looked, PartitionCommand},
    query::{Ages, AgesState, Aging},
};
use ashlar_datapath::{object_error, propose_error};
use ashlar_runtime::RngExt;
use ashlar_s3api::expiry::ExpiryRules;
use ashlar_types::{GroupId, ObjectError, ObjectKey, Timestamp, UploadQuery, service::BucketInfo};
use futures_util::{StreamExt, stream};
use metrics::counter;
use std::{
    collections::{BTreeSet, VecDeque},
    sync::{Arc, Weak},
};

/// Rows in one query, and versions in one command.
const AT_ONCE: u32 = 1000;
/// Rows by age in one step. They are processed in batches, two at a time, so that one is read while the other is applied.
const AGED_AT_ONCE: u32 = 4000;
const BATCH: usize = 500;
const BATCHES_AT_ONCE: usize = 2;

/// Ends a pass without being a failure.
pub(super) const OUTDATED: ObjectError =
    ObjectError::Unavailable("the bucket's settings or its group's leader have changed");

/// What later passes need not repeat.
#[derive(Default)]
pub(super) struct Settled {
    /// The bucket's versions have no index by age.
    has_no_index: bool,
    /// When uploads were checked last, and by which rules.
    uploads: Option<Looked>,
}

enum Stage {
    DropIndex,
    Begin,
    BuildIndex,
    Expire,
    Uploads(UploadQuery),
}

pub(super) struct BucketPass {
    /// Its `group` is the one whose keys this pass covers.
    pub(super) info: BucketInfo,
    /// The home aborts the uploads of all ranges.
    is_home: bool,
    /// Set while more versions are known to be due.
    pub(super) due_since: Option<Timestamp>,
    rules: Option<Arc<ExpiryRules>>,
    stage: Stage,
    /// The group's clock when the pass began, and the last moment before it at which something became due.
    clock: Timestamp,
    moment: Timestamp,
    /// The ranges of the index that are left to read.
    spans: VecDeque<Aging>,
    /// The group records that this moment is done.
    is_recorded: bool,
    expired: u64,
    moved: u64,
    aborted: u64,
}

impl BucketPass {
    /// `None`: there is nothing to do.
    pub(super) fn new(
        info: &BucketInfo,
        group: GroupId,
        rules: Option<Arc<ExpiryRules>>,
        settled: &Settled,
    ) -> Option<Self> {
        let stage = match &rules {
            Some(rules) if rules.expire_versions() => Stage::Begin,
            _ if !settled.has_no_index => Stage::DropIndex,
            Some(rules) if rules.abort_uploads() => Stage::Begin,
            Some(_) | None => return None,
        };
        let (clock, spans) = (Timestamp(0), VecDeque::new());
        Some(Self {
            info: BucketInfo { group, ..info.clone() },
            is_home: group == info.group,
            due_since: None,
            rules,
            stage,
            clock,
            moment: clock,
            spans,
            is_recorded: false,
            expired: 0,
            moved: 0,
            aborted: 0,
        })
    }

    /// Returns whether the pass has more steps.
    pub(super) async fn step(
        &mut self,
        context: &Context,
        settled: &mut Settled,
        batch: &mut Batch,
    ) -> Result<bool, ObjectError> {
        let next = match (std::mem::replace(&mut self.stage, Stage::Begin), self.rules.clone()) {
            (Stage::DropIndex, _) => self.drop_index(context, settled).await?,
            (_, None) => None,
            (Stage::Begin, Some(rules)) => self.begin(context, &rules, settled).await?,
            (Stage::BuildIndex, Some(_)) => {
                let built = propose(context, &self.info, AgeStep::Keep { limit: AT_ONCE }).await?;
                Some(if built == (Done::Purged { more: false }) { Stage::Expire } else { Stage::BuildIndex })
            }
            (Stage::Expire, Some(rules)) => self.expire(context, &rules, settled, batch).await?,
            (Stage::Uploads(page), Some(rules)) => {
                self.abort_uploads(context, &rules, page, settled, batch).await?
            }
        };
        Ok(next.map(|next| self.stage = next).is_some())
    }

    pub(super) fn log(&self) {
        let Self { info, expired, moved, aborted, .. } = self;
        if expired + moved + aborted > 0 {
            tracing::info!(bucket = %info.name, expired, transitioned = moved, aborted_uploads = aborted, "lifecycle rules were applied");
        }
    }

    async fn drop_index(
        &self,
        context: &Context,
        settled: &mut Settled,
    ) -> Result<Option<Stage>, ObjectError> {
        if ages(context, &self.info).await?.rows != Ages::None
            && propose(context, &self.info, AgeStep::Drop { limit: AT_ONCE }).await?
                == (Done::Purged { more: true })
        {
            return Ok(Some(Stage::DropIndex));
        }
        settled.has_no_index = true;
        Ok(self.rules.as_ref().filter(|rules| rules.abort_uploads()).map(|_| Stage::Begin))
    }

    async fn begin(
        &mut self,
        context: &Context,
        rules: &ExpiryRules,
        settled: &Settled,
    ) -> Result<Option<Stage>, ObjectError> {
        let calendar = context.member.times.calendar();
        self.clock = now(context, &self.info, calendar).await?;
        self.moment = calendar.latest(self.clock);
        if !rules.expire_versions() {
            return Ok(self.uploads(rules, settled));
        }
        let AgesState { rows, looked } = ages(context, &self.info).await?;
        let last = looked.filter(|looked| looked.rules == rules.digest()).map(|looked| looked.at);
        self.is_recorded = last == Some(self.moment);
        let spans = if self.is_recorded { Vec::new() } else { rules.spans(calendar, last, self.moment) };
        let spans = spans.into_iter().map(|(from, until)| Aging { awaited: false, from, until, after: None });
        self.spans = spans
            .chain([Aging { awaited: true, from: Timestamp(0), until: self.clock, after: None }])
            .collect();
        if rows == Ages::Whole {
            return Ok(Some(Stage::Expire));
        }
        tracing::info!(bucket = %self.info.name, "indexing the bucket's versions by age for its lifecycle rules");
        Ok(Some(Stage::BuildIndex))
    }

    /// One page of the first span.
    async fn expire(
        &mut self,
        context: &Context,
        rules: &ExpiryRules,
        settled: &Settled,
        batch: &mut Batch,
    ) -> Result<Option<Stage>, ObjectError> {
        let info = &self.info;
        let Some(span) = self.spans.pop_front() else {
            if !self.is_recorded {
                propose(context, info, AgeStep::Looked(self.looked(rules))).await?;
            }
            return Ok(self.uploads(rules, settled));
        };
        // Awaited rows are removed by one command.
        let limit = if span.awaited { AT_ONCE } else { AGED_AT_ONCE };
        let page = query(context, info, ask::Aged { bucket: info.id, aged: span.clone(), limit }).await?;
        self.due_since = None;
        if page.keys.is_empty() {
            return Ok(Some(Stage::Expire));
        }
        let keys: BTreeSet<ObjectKey> =
            page.keys.iter().map(|(_, key)| key).filter(|key| rules.concern(key)).cloned().collect();
        let keys = Vec::from_iter(keys);
        let batches: Vec<_> = keys
            .chunks(BATCH)
            .map(|keys| expire_keys(context, info, rules, self.clock, keys.to_vec()))
            .collect();
        let mut batches = stream::iter(batches).buffer_unordered(BATCHES_AT_ONCE);
        while let Some((deleted, colder)) = batches.next().await.transpose()? {
            (self.expired, self.moved, batch.done) =
                (self.expired + deleted, self.moved + colder, batch.done + deleted + colder);
        }
        if span.awaited {
            propose(context, info, AgeStep::Expire { versions: Vec::new(), looked: page.keys, salt: 0 })
                .await?;
        }
        if page.next.is_some() {
            self.due_since = Some(self.moment);
            self.spans.push_front(Aging { after: page.next, ..span });
        }
        Ok(Some(Stage::Expire))
    }

    fn looked(&self, rules: &ExpiryRules) -> Looked {
        Looked { rules: rules.digest(), at: self.moment }
    }

    fn uploads(&self, rules: &ExpiryRules, settled: &Settled) -> Option<Stage> {
        let is_due = self.is_home && rules.abort_uploads() && settled.uploads != Some(self.looked(rules));
        is_due.then(|| Stage::Uploads(UploadQuery { max_entries: AT_ONCE, ..UploadQuery::default() }))
    }

    async fn abort_uploads(
        &mut self,
        context: &Context,
        rules: &ExpiryRules,
        uploads: UploadQuery,
        settled: &mut Settled,
        batch: &mut Batch,
    ) -> Result<Option<Stage>, ObjectError> {
        let (member, info) = (&context.member, &self.info);
        let page = member.store.list_uploads(info, uploads.clone()).await?;
        check_current(context, info).await?;
        for upload in &page.uploads {
            let end = rules.end_of_upload(member.times.calendar(), &upload.key, upload.initiated);
            if end.is_none_or(|(at, _)| at > self.moment) {
                continue;
            }
            match member.store.abort_upload(info, &upload.key, upload.upload).await {
                Ok(()) => (self.aborted, batch.done) = (self.aborted + 1, batch.done + 1),
                // Its client was faster.
                Err(ObjectError::NoSuchUpload) => continue,
                Err(error) => return Err(error),
            }
            counter!("lifecycle_aborted_uploads_total", "node" => member.identity.node.to_string())
                .increment(1);
        }
        let Some((key_after, upload_after)) = page.next else {
            settled.uploads = Some(self.looked(rules));
            return Ok(None);
        };
        Ok(Some(Stage::Uploads(UploadQuery { key_after, upload_after, ..uploads })))
    }
}

async fn ages(context: &Context, info: &BucketInfo) -> Result<AgesState, ObjectError> {
    query(context, info, ask::Ages { bucket: info.id }).await?.ok_or(ObjectError::NoSuchBucket)
}

/// A rule that is removed while it deletes must delete no more.
async fn check_current(context: &Context, info: &BucketInfo) -> Result<(), ObjectError> {
    let known = context.gateway.buckets.get(&info.name).await?;
    let is_current =
        (known.id, known.settings) == (info.id, info.settings) && context.member.leads(info.group);
    if is_current { Ok(()) } else { Err(OUTDATED) }
}

async fn propose(context: &Context, info: &BucketInfo, step: AgeStep) -> Result<Done, ObjectError> {
    check_current(context, info).await?;
    let command = Command::Partition(PartitionCommand::Age { bucket: info.id, step });
    let outcome = context.member.metadata.propose(info.group, None, command, DEADLINE).await;
    outcome.map_err(propose_error)?.map_err(object_error)
}

const UNCONFIRMED: ObjectError =
    ObjectError::Replication("its rules wait until the primary site confirms them; see `ashlar site status`");

/// Applies the rules to these keys. Gives how many versions were deleted, and how many got another class.
async fn expire_keys(
    context: &Context,
    info: &BucketInfo,
    rules: &ExpiryRules,
    clock: Timestamp,
    keys: Vec<ObjectKey>,
) -> Result<(u64, u64), ObjectError> {
    let over = over(context, info, rules, clock, keys).await?;
    let (mut deleted, mut colder) = (0, 0);
    for versions in over.chunks(usize::try_from(AT_ONCE).unwrap_or(usize::MAX)) {
        context.gateway.confirm_lifecycle(info).await.map_err(|_| UNCONFIRMED)?;
        let level = context.member.map.borrow().feature_level;
        let expire = command::step(versions, level, context.member.env.rng.u128());
        let Done::Deleted(results) = propose(context, info, expire).await? else {
            return Err(ObjectError::Internal("an expiry had an unexpected outcome"));
        };
        // Apply queues the keys of locked and of changed versions to be checked again.
        let done = || versions.iter().zip(&results).filter(|(_, result)| result.is_ok());
        let expired = done().filter(|(over, _)| over.is_deleted()).count() as u64;
        counter!("lifecycle_expired_versions_total", "node" => context.member.identity.node.to_string())
            .increment(expired);
        if let Some(service) = context.gateway.s3.get().and_then(Weak::upgrade) {
            let lines: Vec<_> =
                done().filter_map(|(over, result)| Some(over.log_line(result.as_ref().ok()?))).collect();
            service.log_versions(info, "", &lines).await;
        }
        deleted += expired;
        colder += done().count() as u64 - expired;
    }
    Ok((deleted, colder))
}
