//! Carries rules out for the buckets whose groups this node leads.
//!
//! At each moment at which something can become due, which is midnight, only versions of an age that a rule names are read. Between
//! such moments only keys are that the metadata ask to look at again.

use super::{
    ANOTHER_ANSWER, DEADLINE, DOCUMENT, command, now, over, plan, query,
    waiting::{NAMED_MAX, Waiting},
};
use crate::{context::Context, housekeeping::give_way};
use ashlar_catalog::{
    command::{AgeStep, Command, Done, FEATURE_LEVEL_SETTINGS, Looked, PartitionCommand},
    query::{Ages, Aging, Answer, BucketPhase, Query},
};
use ashlar_datapath::{object_error, propose_error, query_error};
use ashlar_runtime::RngExt;
use ashlar_s3api::expiry::ExpiryRules;
use ashlar_types::{
    BucketId, GroupId, ObjectError, ObjectKey, Revision, Timestamp, UploadQuery, service::BucketInfo,
};
use futures_util::{StreamExt, stream};
use metrics::{counter, histogram};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
    time::Duration,
};

/// Between two looks, if days are real.
const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// Rows in one question, and versions in one command.
const AT_ONCE: u32 = 1000;
/// Rows by age between two rests. They are worked off in batches, two at a time, so that one is read while the other is applied.
const AGED_AT_ONCE: u32 = 4000;
const BATCH: usize = 500;
const BATCHES_AT_ONCE: usize = 2;

/// The state of buckets since this node leads their groups.
#[derive(Default)]
struct Known {
    rules: BTreeMap<BucketId, (Revision, Option<Arc<ExpiryRules>>)>,
    /// Buckets without rules whose versions have no rows by age.
    bare: BTreeSet<BucketId>,
    /// When uploads were looked at last, and by which rules.
    uploads: BTreeMap<BucketId, Looked>,
    /// Counts of what waiting rules would delete, with the day on which each was begun.
    counts: BTreeMap<BucketId, (Timestamp, Waiting)>,
}

/// Runs until the node is gone.
pub async fn keep(node: Weak<Context>) {
    let mut known = Known::default();
    while let Some(context) = node.upgrade() {
        let interval = context.member.times.calendar().step().min(INTERVAL_MAX);
        let began = context.member.env.clock.monotonic();
        if context.member.map.borrow().feature_level >= FEATURE_LEVEL_SETTINGS
            && let Err(error) = known.look(&context).await
        {
            tracing::debug!(%error, "lifecycle rules are read later");
        }
        let clock = Arc::clone(&context.member.env.clock);
        histogram!("lifecycle_pass_seconds", "node" => context.member.identity.node.to_string())
            .record(clock.monotonic().saturating_sub(began).as_secs_f64());
        drop(context);
        clock.sleep(interval).await;
    }
}

impl Known {
    async fn look(&mut self, context: &Context) -> Result<(), ObjectError> {
        let rows =
            context.member.metadata.local_system(Query::BucketRows, DEADLINE).await.map_err(query_error)?;
        let Answer::Buckets(rows) = rows else { return Err(ANOTHER_ANSWER) };
        let buckets: Vec<BucketInfo> =
            rows.into_iter().filter(|row| row.phase == BucketPhase::Active).map(|row| row.info).collect();
        let ids: BTreeSet<BucketId> = buckets.iter().map(|info| info.id).collect();
        self.rules.retain(|bucket, _| ids.contains(bucket));
        self.counts.retain(|bucket, _| ids.contains(bucket));
        let mut waiting = Vec::new();
        for info in &buckets {
            let rules = self.rules(context, info).await?;
            if rules.as_ref().is_some_and(|rules| !rules.are_in_force()) {
                let is_named = waiting.len() < NAMED_MAX;
                waiting.push(if is_named { self.count(context, info).await } else { Waiting::default() });
            }
            if !leads(context, info) {
                self.bare.remove(&info.id);
                self.uploads.remove(&info.id);
                continue;
            }
            let rules = rules.filter(|rules| rules.are_in_force());
            if let Err(error) = self.carry_out(context, info, rules.as_deref()).await {
                tracing::debug!(%error, bucket = %info.name, "lifecycle rules are carried out later");
            }
        }
        context.waiting_rules.set(waiting);
        Ok(())
    }

    /// Goes on counting for a second at most. A whole count holds until more can be due.
    async fn count(&mut self, context: &Context, info: &BucketInfo) -> Waiting {
        let today = context.member.times.calendar().latest(context.member.env.clock.wall());
        let known = self.counts.remove(&info.id).filter(|(day, count)| *day == today || count.next.is_some());
        let begun =
            || Waiting { bucket: info.name.to_string(), next: Some(String::new()), ..Waiting::default() };
        let (day, mut count) = known.unwrap_or_else(|| (today, begun()));
        if let Some(after) = count.next.clone()
            && let Ok(page) = plan(context, &info.name, after, "").await
        {
            count.versions += page.versions;
            count.bytes += page.bytes;
            count.next = Some(page.next).filter(|next| !next.is_empty());
        }
        self.counts.insert(info.id, (day, count.clone()));
        count
    }

    async fn rules(
        &mut self,
        context: &Context,
        info: &BucketInfo,
    ) -> Result<Option<Arc<ExpiryRules>>, ObjectError> {
        if info.settings == Revision(0) {
            return Ok(None);
        }
        if let Some((revision, rules)) = self.rules.get(&info.id)
            && *revision == info.settings
        {
            return Ok(rules.clone());
        }
        let settings = context.gateway.buckets.settings(info.id).await?;
        let document = settings.documents.get(DOCUMENT);
        let rules = document.and_then(|text| {
            let rules = ExpiryRules::of(text);
            if rules.is_none() {
                tracing::error!(bucket = %info.name, "lifecycle rules cannot be read; put them again");
            }
            rules.map(Arc::new)
        });
        self.bare.remove(&info.id);
        self.rules.insert(info.id, (settings.revision, rules.clone()));
        Ok(rules)
    }

    async fn carry_out(
        &mut self,
        context: &Context,
        info: &BucketInfo,
        rules: Option<&ExpiryRules>,
    ) -> Result<(), ObjectError> {
        let of_versions = rules.filter(|rules| rules.expire_versions());
        let of_uploads = rules.filter(|rules| rules.abort_uploads());
        if of_versions.is_none() && !self.bare.contains(&info.id) {
            if ages(context, info).await?.0 != Ages::None {
                while step(context, info, AgeStep::Drop { limit: AT_ONCE }).await?
                    == (Done::Purged { more: true })
                {
                    give_way(context, context.member.env.clock.monotonic()).await;
                }
            }
            self.bare.insert(info.id);
        }
        if of_versions.is_none() && of_uploads.is_none() {
            return Ok(());
        }
        let calendar = context.member.times.calendar();
        let clock = now(context, info, calendar).await?;
        let moment = calendar.latest(clock);
        if let Some(rules) = of_versions {
            expire(context, info, rules, clock, moment).await?;
        }
        if let Some(rules) = of_uploads {
            let looked = Looked { rules: rules.digest(), at: moment };
            if self.uploads.get(&info.id) != Some(&looked) {
                abort_uploads(context, info, rules, moment).await?;
                self.uploads.insert(info.id, looked);
            }
        }
        Ok(())
    }
}

fn leads(context: &Context, info: &BucketInfo) -> bool {
    info.group != GroupId::SYSTEM && context.member.leads(info.group)
}

async fn ages(context: &Context, info: &BucketInfo) -> Result<(Ages, Option<Looked>), ObjectError> {
    let Answer::Ages(state) = query(context, info, Query::Ages { bucket: info.id }).await? else {
        return Err(ANOTHER_ANSWER);
    };
    state.map(|state| (state.rows, state.looked)).ok_or(ObjectError::NoSuchBucket)
}

/// A rule that is taken back while it deletes must delete no more.
async fn check_unchanged(context: &Context, info: &BucketInfo) -> Result<(), ObjectError> {
    let known = context.gateway.buckets.get(&info.name).await?;
    if (known.id, known.settings) == (info.id, info.settings) {
        Ok(())
    } else {
        Err(ObjectError::Unavailable("the bucket's settings have changed"))
    }
}

async fn step(context: &Context, info: &BucketInfo, step: AgeStep) -> Result<Done, ObjectError> {
    if !leads(context, info) {
        return Err(ObjectError::Unavailable("another node leads the bucket's group now"));
    }
    check_unchanged(context, info).await?;
    let command = Command::Partition(PartitionCommand::Age { bucket: info.id, step });
    let outcome = context.member.metadata.propose(info.group, None, command, DEADLINE).await;
    outcome.map_err(propose_error)?.map_err(object_error)
}

async fn expire(
    context: &Context,
    info: &BucketInfo,
    rules: &ExpiryRules,
    clock: Timestamp,
    moment: Timestamp,
) -> Result<(), ObjectError> {
    let (mut rows, looked) = ages(context, info).await?;
    if rows != Ages::Whole {
        tracing::info!(bucket = %info.name, "the bucket's versions are read once for its lifecycle rules");
    }
    while rows != Ages::Whole {
        let began = context.member.env.clock.monotonic();
        if step(context, info, AgeStep::Keep { limit: AT_ONCE }).await? == (Done::Purged { more: false }) {
            rows = Ages::Whole;
        }
        give_way(context, began).await;
    }
    let last = looked.filter(|looked| looked.rules == rules.digest()).map(|looked| looked.at);
    let spans = if last == Some(moment) {
        Vec::new()
    } else {
        rules.spans(context.member.times.calendar(), last, moment)
    };
    let awaited = (true, Timestamp(0), clock);
    let (mut expired, mut moved) = (0, 0);
    for (awaited, from, until) in spans.into_iter().map(|(from, until)| (false, from, until)).chain([awaited])
    {
        let mut after = None;
        loop {
            let began = context.member.env.clock.monotonic();
            // Awaited rows are removed by one command.
            let limit = if awaited { AT_ONCE } else { AGED_AT_ONCE };
            let aged = Aging { awaited, from, until, after };
            let Answer::Aged(page) =
                query(context, info, Query::Aged { bucket: info.id, aged, limit }).await?
            else {
                return Err(ANOTHER_ANSWER);
            };
            if page.keys.is_empty() {
                break;
            }
            let keys: BTreeSet<ObjectKey> =
                page.keys.iter().map(|(_, key)| key).filter(|key| rules.concern(key)).cloned().collect();
            let keys = Vec::from_iter(keys);
            let batches: Vec<_> = keys
                .chunks(BATCH)
                .map(|keys| expire_keys(context, info, rules, clock, keys.to_vec()))
                .collect();
            let mut batches = stream::iter(batches).buffer_unordered(BATCHES_AT_ONCE);
            while let Some((deleted, colder)) = batches.next().await.transpose()? {
                (expired, moved) = (expired + deleted, moved + colder);
            }
            if awaited {
                let (looked, salt) = (page.keys, 0);
                step(context, info, AgeStep::Expire { versions: Vec::new(), looked, salt }).await?;
            }
            after = page.next;
            // Clients come first; where there are none, nothing is waited for.
            context.member.store.rest(context.member.env.clock.monotonic().saturating_sub(began)).await;
            if after.is_none() {
                break;
            }
        }
    }
    if expired > 0 {
        tracing::info!(bucket = %info.name, versions = expired, "lifecycle rules deleted versions");
    }
    if moved > 0 {
        tracing::info!(bucket = %info.name, versions = moved, "lifecycle rules changed storage classes");
    }
    if last != Some(moment) {
        step(context, info, AgeStep::Looked(Looked { rules: rules.digest(), at: moment })).await?;
    }
    Ok(())
}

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
        let level = context.member.map.borrow().feature_level;
        let expire = command::step(versions, level, context.member.env.rng.u128());
        let Done::Deleted(results) = step(context, info, expire).await? else { return Err(ANOTHER_ANSWER) };
        // Apply queues the keys of locked and of changed versions to be checked again.
        let done = || versions.iter().zip(&results).filter(|(_, result)| result.is_ok());
        let expired = done().filter(|(over, _)| over.is_deleted()).count() as u64;
        counter!("lifecycle_expired_versions_total", "node" => context.member.identity.node.to_string())
            .increment(expired);
        deleted += expired;
        colder += done().count() as u64 - expired;
    }
    Ok((deleted, colder))
}

async fn abort_uploads(
    context: &Context,
    info: &BucketInfo,
    rules: &ExpiryRules,
    moment: Timestamp,
) -> Result<(), ObjectError> {
    let mut uploads = UploadQuery { max_entries: AT_ONCE, ..UploadQuery::default() };
    let mut aborted = 0;
    loop {
        let began = context.member.env.clock.monotonic();
        let page = context.member.store.list_uploads(info, uploads.clone()).await?;
        check_unchanged(context, info).await?;
        for upload in &page.uploads {
            let end = rules.end_of_upload(context.member.times.calendar(), &upload.key, upload.initiated);
            if end.is_some_and(|(at, _)| at <= moment) {
                match context.member.store.abort_upload(info, &upload.key, upload.upload).await {
                    Ok(()) => aborted += 1,
                    // Its client was faster.
                    Err(ObjectError::NoSuchUpload) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        give_way(context, began).await;
        let Some((key_after, upload_after)) = page.next else { break };
        uploads = UploadQuery { key_after, upload_after, ..uploads };
    }
    if aborted > 0 {
        counter!("lifecycle_aborted_uploads_total", "node" => context.member.identity.node.to_string())
            .increment(aborted);
        tracing::info!(bucket = %info.name, uploads = aborted, "lifecycle rules aborted uploads");
    }
    Ok(())
}
