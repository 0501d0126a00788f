//! Rewraps the data keys of one page of a bucket's versions.

use crate::context::Context;
use ashlar_gateway::position::{self, CALL, UPLOADS_PAGE};
use ashlar_member::{
    cluster::error::ChangeError,
    key_state::survey::{self, Survey},
    member::Member,
};
use ashlar_proto::admin as wire;
use ashlar_types::{BucketName, ListEntry, ObjectError, UploadQuery, service::BucketInfo};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::sync::Arc;

/// Commands that share a flush of the log.
const REWRAPS_AT_ONCE: usize = 32;

enum Outcome {
    Unchanged,
    Rewrapped,
    KeyErased,
}

#[derive(Debug, thiserror::Error)]
pub enum RewrapError {
    /// The nodes' keys do not allow it.
    #[error("{0}")]
    Keys(String),
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error(transparent)]
    Change(#[from] ChangeError),
}

/// The operator is about to erase the old key: no node may go on encrypting with it, now or after a restart.
pub(super) async fn check_nodes(member: &Member) -> Result<wire::RewrapKeysReply, RewrapError> {
    let survey = Survey::take(member, survey::Ask::ThoseUp).await;
    survey.allows_rewrap().map_err(RewrapError::Keys)?;
    Ok(wire::RewrapKeysReply {
        compared_nodes: survey.compared(),
        not_compared: survey.not_compared(),
        ..Default::default()
    })
}

/// Rewraps for about a second from a [`position`] on.
#[ashlar_runtime::boxed]
pub async fn page(
    context: &Context,
    name: &BucketName,
    mut after: String,
) -> Result<wire::RewrapKeysReply, RewrapError> {
    let member = &*context.member;
    let mut reply = check_nodes(member).await?;
    let info = Arc::new(context.gateway.buckets.get(name).await?);
    // The group would follow the map a moment later by itself.
    member.raise_level(info.group).await?;
    let began = context.now();
    // Uploads first: one that is completed during the scan may become a version behind it.
    if after.is_empty() {
        count_uploads(member, &info, &mut reply).await?;
    }
    loop {
        let page = member.store.list_versions(&info, position::page_at(&after)).await?;
        let rewraps = stream::iter(page.entries).map(|entry| rewrap_entry(member, &info, entry));
        let mut rewraps = rewraps.buffer_unordered(REWRAPS_AT_ONCE);
        while let Some(outcome) = rewraps.try_next().await? {
            reply.looked_at += 1;
            match outcome {
                Outcome::Unchanged => {}
                Outcome::Rewrapped => reply.rewrapped += 1,
                Outcome::KeyErased => reply.skipped += 1,
            }
        }
        let Some((key, version)) = page.next else { return Ok(reply) };
        after = position::behind(&key, version);
        if context.now() >= began + CALL {
            reply.next = after;
            return Ok(reply);
        }
    }
}

async fn rewrap_entry(
    member: &Member,
    info: &Arc<BucketInfo>,
    entry: ListEntry,
) -> Result<Outcome, ObjectError> {
    let ListEntry::Object(version) = entry else { return Ok(Outcome::Unchanged) };
    if version.metadata.seal.as_ref().is_some_and(|seal| member.store.keyring().is_erased(&seal.by)) {
        return Ok(Outcome::KeyErased);
    }
    Ok(if member.store.rewrap(info, &version).await? { Outcome::Rewrapped } else { Outcome::Unchanged })
}

async fn count_uploads(
    member: &Member,
    info: &BucketInfo,
    reply: &mut wire::RewrapKeysReply,
) -> Result<(), ObjectError> {
    let keyring = member.store.keyring();
    let mut uploads = UploadQuery { max_entries: UPLOADS_PAGE, ..UploadQuery::default() };
    loop {
        let page = member.store.list_uploads(info, uploads.clone()).await?;
        for seal in page.uploads.iter().filter_map(|upload| upload.metadata.seal.as_ref()) {
            if keyring.is_erased(&seal.by) {
                reply.skipped_uploads += 1;
            } else if keyring.is_old(&seal.by) {
                reply.uploads += 1;
            }
        }
        let Some((key_after, upload_after)) = page.next else { return Ok(()) };
        uploads = UploadQuery { key_after, upload_after, ..uploads };
    }
}
