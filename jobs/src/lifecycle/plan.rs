//! Previews what lifecycle rules would delete, and starts the rules that an earlier build stored.

use super::{DOCUMENT, DueVersion, now, over, query};
use crate::context::Context;
use ashlar_catalog::{
    ask,
    command::{Refusal, SystemCommand},
    query::Ages,
};
use ashlar_datapath::object_error;
use ashlar_gateway::position;
use ashlar_proto::admin as wire;
use ashlar_s3api::expiry::ExpiryRules;
use ashlar_types::{BucketName, Feature, ListEntry, ObjectError, ObjectKey};
use std::{collections::BTreeSet, time::Duration};

/// Of one call, so that its caller can say how far it is.
const CALL: Duration = Duration::from_secs(1);
const EXAMPLES: usize = 10;

#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    #[error("bucket {0} has no lifecycle rules")]
    NoRules(BucketName),
    #[error("the rules cannot be used: {0}")]
    BadRules(String),
    #[error(transparent)]
    Object(#[from] ObjectError),
}

/// Counts for about a second from a [`position`] on.
#[ashlar_runtime::boxed]
pub async fn plan(
    context: &Context,
    name: &BucketName,
    mut after: String,
    document: &str,
) -> Result<wire::LifecyclePlanReply, PlanError> {
    let info = context.gateway.buckets.get(name).await?;
    let rules = if document.is_empty() {
        let kept = kept(context, name).await?;
        ExpiryRules::of(&kept)
            .ok_or_else(|| PlanError::BadRules("they cannot be read; set them again".into()))?
    } else {
        ExpiryRules::of_client(document).map_err(PlanError::BadRules)?
    };
    let now = now(context, &info, context.member.times.calendar()).await?;
    let mut reply = wire::LifecyclePlanReply { in_force: rules.are_in_force(), ..Default::default() };
    if let Some(state) = query(context, &info, ask::Ages { bucket: info.id }).await?
        && let Ages::Growing { versions } = state.rows
    {
        reply.read_versions = Some(versions);
    }
    let began = context.member.env.clock.monotonic();
    loop {
        let page = query(context, &info, ask::Versions { bucket: info.id, query: position::page_at(&after) })
            .await?;
        reply.looked_at += page.entries.len() as u64;
        let keys: BTreeSet<ObjectKey> = page
            .entries
            .into_iter()
            .filter_map(|entry| match entry {
                ListEntry::Object(version) => Some(version.key),
                ListEntry::CommonPrefix(_) => None,
            })
            .collect();
        let last = keys.last().map(ToString::to_string);
        let concerned: Vec<_> = keys.into_iter().filter(|key| rules.concern(key)).collect();
        let directory =
            context.member.ranges_of(&info).directory().await.map_err(ashlar_datapath::query_error)?;
        let owner = |key: &ObjectKey| {
            directory.as_ref().and_then(|is| is.owners.get(key.as_str())).unwrap_or(info.group)
        };
        let mut due = Vec::new();
        for keys in Vec::from_iter(concerned.chunk_by(|a, b| owner(a) == owner(b))) {
            let share = ashlar_types::service::BucketInfo { group: owner(&keys[0]), ..info.clone() };
            due.extend(over(context, &share, &rules, now, keys.to_vec()).await?);
        }
        for found in due {
            if !found.is_deleted() {
                reply.colder += 1;
                continue;
            }
            let DueVersion { expiry, version, size, rule, .. } = found;
            reply.versions += 1;
            reply.bytes += size;
            if reply.examples.len() < EXAMPLES {
                let (key, version) = (expiry.key.to_string(), version.to_string());
                reply.examples.push(wire::ExpiredVersion { key, version, bytes: size, rule });
            }
        }
        after = match (page.next, last) {
            (None, _) => return Ok(reply),
            // All versions of the last key were seen.
            (Some(_), Some(key)) => position::behind(&key, None),
            // A page is empty where it has passed many deleted rows.
            (Some((key, version)), None) => position::behind(&key, version),
        };
        if context.member.env.clock.monotonic() >= began + CALL {
            reply.next = after;
            return Ok(reply);
        }
    }
}

/// Applies the rules that an earlier build stored from now on.
#[ashlar_runtime::boxed]
pub async fn start(context: &Context, name: &BucketName) -> Result<(), PlanError> {
    let info = context.gateway.buckets.get(name).await?;
    let kept = kept(context, name).await?;
    if context.gateway.has_mfa_delete(name).await? {
        return Err(PlanError::BadRules("a bucket with MFA delete cannot have lifecycle rules".into()));
    }
    let document = ExpiryRules::begun(&kept);
    if !context.member.has(Feature::AtomicAdmin) {
        context.gateway.buckets.set_document(&info, DOCUMENT, Some(document)).await?;
        return Ok(());
    }
    // Rules that their owner changed or deleted meanwhile must not come back.
    let command = SystemCommand::ReplaceBucketDocument {
        bucket: info.id,
        name: DOCUMENT.into(),
        expected: kept,
        document,
    };
    match context.member.propose_system(command).await? {
        Ok(_) => Ok(()),
        Err(Refusal::Conflict) => Err(PlanError::BadRules(
            "the bucket's rules were changed meanwhile; check them with `ashlar bucket lifecycle plan`"
                .into(),
        )),
        Err(refusal) => Err(object_error(refusal).into()),
    }
}

async fn kept(context: &Context, name: &BucketName) -> Result<String, PlanError> {
    let info = context.gateway.buckets.get(name).await?;
    let settings = match info.settings.0 {
        0 => None,
        _ => Some(context.gateway.buckets.settings(info.id).await?),
    };
    settings
        .and_then(|mut settings| settings.documents.remove(DOCUMENT))
        .ok_or_else(|| PlanError::NoRules(name.clone()))
}
