//! Encrypts the data keys of a bucket's versions with the store keys that encrypt now, a page at a time.

use crate::{admin::refused, compose::running::Running};
use ashlar_gateway::position::{self, CALL, UPLOADS_PAGE};
use ashlar_member::key_state::survey::{Ask, Survey};
use ashlar_proto::admin as wire;
use ashlar_types::{BucketName, ListEntry, ObjectError, UploadQuery, service::BucketInfo};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::sync::Arc;
use tonic::Status;

/// Commands that share a flush of the log.
const REWRAPS_AT_ONCE: usize = 32;

enum Outcome {
    Unchanged,
    Rewrapped,
    KeyErased,
}

/// Rewraps for about a second from a [`position`] on.
pub(crate) async fn rewrap(
    running: &Running,
    name: &BucketName,
    after: String,
) -> Result<wire::RewrapKeysReply, Status> {
    // The operator is about to erase the old key: no node may go on encrypting with it, now or after a restart.
    let survey = Survey::take(running, Ask::ThoseUp).await;
    survey.allows_rewrap().map_err(Status::failed_precondition)?;
    let page = page(running, name, after).await.map_err(|error| refused(name, &error))?;
    Ok(wire::RewrapKeysReply {
        compared_nodes: survey.compared(),
        not_compared: survey.not_compared(),
        ..page
    })
}

async fn page(
    running: &Running,
    name: &BucketName,
    mut after: String,
) -> Result<wire::RewrapKeysReply, ObjectError> {
    let info = Arc::new(running.gateway.buckets.get(name).await?);
    // The group follows the map a moment later by itself.
    running.raise_level(info.group).await?;
    let began = running.env.clock.monotonic();
    let mut reply = wire::RewrapKeysReply::default();
    // Uploads first: one that is completed during the walk may become a version behind it.
    if after.is_empty() {
        count_uploads(running, &info, &mut reply).await?;
    }
    loop {
        let page = running.store.list_versions(&info, position::page_at(&after)).await?;
        let rewraps = stream::iter(page.entries).map(|entry| rewrap_entry(running, &info, entry));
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
        if running.env.clock.monotonic() >= began + CALL {
            reply.next = after;
            return Ok(reply);
        }
    }
}

async fn rewrap_entry(
    running: &Running,
    info: &Arc<BucketInfo>,
    entry: ListEntry,
) -> Result<Outcome, ObjectError> {
    let ListEntry::Object(version) = entry else { return Ok(Outcome::Unchanged) };
    if version.metadata.seal.as_ref().is_some_and(|seal| running.store.keyring().is_erased(&seal.by)) {
        return Ok(Outcome::KeyErased);
    }
    Ok(if running.store.rewrap(info, &version).await? { Outcome::Rewrapped } else { Outcome::Unchanged })
}

async fn count_uploads(
    running: &Running,
    info: &BucketInfo,
    reply: &mut wire::RewrapKeysReply,
) -> Result<(), ObjectError> {
    let keyring = running.store.keyring();
    let mut uploads = UploadQuery { max_entries: UPLOADS_PAGE, ..UploadQuery::default() };
    loop {
        let page = running.store.list_uploads(info, uploads.clone()).await?;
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
