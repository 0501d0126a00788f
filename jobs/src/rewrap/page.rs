//! Rewraps the data keys of one page of a bucket's versions, including the hidden ones.

use crate::context::Context;
use ashlar_gateway::position::{self, CALL, Stored, UPLOADS_PAGE};
use ashlar_member::{
    cluster::error::ChangeError,
    key_state::survey::{self, Survey},
    member::Member,
};
use ashlar_proto::admin as wire;
use ashlar_types::{ObjectError, UploadQuery, service::BucketInfo};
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

/// The operator is about to erase the old key: no node may still encrypt with it, now or after a restart.
pub(super) async fn check_nodes(member: &Member) -> Result<wire::RewrapKeysReply, RewrapError> {
    let survey = Survey::take(member, survey::Ask::ThoseUp).await;
    survey.allows_rewrap().map_err(RewrapError::Keys)?;
    Ok(wire::RewrapKeysReply {
        compared_nodes: survey.compared(),
        not_compared: survey.not_compared(),
        ..Default::default()
    })
}

/// Rewraps for about a second from a [`position`] on. The bucket may be deleted or recovered at any time.
#[ashlar_runtime::boxed]
pub async fn page(
    context: &Context,
    info: Arc<BucketInfo>,
    mut after: String,
) -> Result<wire::RewrapKeysReply, RewrapError> {
    let member = &*context.member;
    let mut reply = check_nodes(member).await?;
    // The group would follow the map a moment later by itself.
    member.raise_level(info.group).await?;
    let began = context.now();
    // Uploads first: one that is completed during the scan may become a version behind it.
    if after.is_empty() {
        count_uploads(member, &info, &mut reply).await?;
    }
    loop {
        let (versions, next) = position::stored_at(member, &info, &after).await?;
        let rewraps = stream::iter(versions).map(|version| rewrap_version(member, &info, version));
        let mut rewraps = rewraps.buffer_unordered(REWRAPS_AT_ONCE);
        while let Some(outcome) = rewraps.try_next().await? {
            reply.looked_at += 1;
            match outcome {
                Outcome::Unchanged => {}
                Outcome::Rewrapped => reply.rewrapped += 1,
                Outcome::KeyErased => reply.skipped += 1,
            }
        }
        let Some(next) = next else { return Ok(reply) };
        after = next;
        if context.now() >= began + CALL {
            reply.next = after;
            return Ok(reply);
        }
    }
}

async fn rewrap_version(
    member: &Member,
    info: &Arc<BucketInfo>,
    version: Stored,
) -> Result<Outcome, ObjectError> {
    if version.info().metadata.seal.as_ref().is_some_and(|seal| member.store.keyring().is_erased(&seal.by)) {
        return Ok(Outcome::KeyErased);
    }
    let rewrapped = match version {
        Stored::Visible(version) => member.store.rewrap(info, &version).await,
        Stored::Hidden(version) => member.store.rewrap_hidden(info, version).await,
    };
    match rewrapped {
        Ok(true) => Ok(Outcome::Rewrapped),
        // If the bucket was deleted meanwhile, the version is gone or comes again as a hidden one.
        Ok(false) | Err(ObjectError::NoSuchBucket) => Ok(Outcome::Unchanged),
        Err(error) => Err(error),
    }
}

async fn count_uploads(
    member: &Member,
    info: &BucketInfo,
    reply: &mut wire::RewrapKeysReply,
) -> Result<(), ObjectError> {
    let keyring = member.store.keyring();
    let mut uploads = UploadQuery { max_entries: UPLOADS_PAGE, ..UploadQuery::default() };
    loop {
        let page = match member.store.list_uploads(info, uploads.clone()).await {
            Err(ObjectError::NoSuchBucket) => return Ok(()),
            page => page?,
        };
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
