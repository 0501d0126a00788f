//! The commit of a write, and what becomes of its shards.
//!
//! From the proposal on the client no longer decides: the commit runs in a task of its own, so that a client that goes
//! away leaves neither a half-known commit nor shards that nobody names.

use super::{
    blob::BlobWriter,
    target::{Target, Writer},
};
use crate::{
    refusal::{object_error, propose_error},
    store::Core,
    upkeep::throttle::OperationKind,
};
use ashlar_catalog::{
    MetadataError,
    command::{Done, Outcome, PartitionCommand, Refusal},
};
use ashlar_types::{Feature, ObjectError};
use std::sync::Arc;
use tokio::sync::oneshot;

/// Proposes a command that names `blob`.
pub(crate) fn commit(
    core: &Arc<Core>,
    target: &Target,
    command: PartitionCommand,
    blob: Option<BlobWriter>,
) -> impl Future<Output = Result<Done, ObjectError>> {
    let size = size(&command);
    commit_all(core, target, command, size, Vec::from_iter(blob))
}

/// Proposes a command that names all these blobs, and adds `size` bytes to the bucket.
pub(crate) async fn commit_all(
    core: &Arc<Core>,
    target: &Target,
    command: PartitionCommand,
    size: Option<u64>,
    mut blobs: Vec<BlobWriter>,
) -> Result<Done, ObjectError> {
    let charge = match target.quota.as_ref().zip(size) {
        Some((quota, size)) => Some(quota.charge(core, size).await?),
        None => None,
    };
    let began = core.now();
    if blobs.is_empty() {
        let done = core.propose(target.group, Some(target.request), command).await;
        core.felt(OperationKind::Commit, began);
        return done;
    }
    let _turn = ashlar_runtime::request::metadata_turn().await;
    let map = core.map();
    let crowded = || blobs.iter().flat_map(|blob| blob.crowded(&map)).collect();
    // Nodes of an older release could not read it.
    let command = if map.has(Feature::Repair) { command.with_crowded(crowded()) } else { command };
    let command = core.with_cause(command);
    blobs.iter_mut().for_each(BlobWriter::proposed);
    let (done, result) = oneshot::channel();
    let (group, request, worker) = (target.group, target.request, Arc::clone(core));
    let task = async move {
        let deadline = worker.settings.request_deadline;
        let proposed = worker.metadata.propose(group, Some(request), command, deadline).await;
        drop(charge);
        // The client may have gone; the blobs are settled all the same.
        let _ = done.send(settle(proposed, blobs));
    };
    // Bounded by the deadline of the proposal.
    core.env.tasks.spawn("commit", task).detach();
    let result = result.await;
    if target.writer == Writer::Client {
        core.felt(OperationKind::Commit, began);
    }
    result.unwrap_or(Err(ObjectError::Ambiguous("the commit was interrupted")))
}

#[allow(clippy::wildcard_enum_match_arm, reason = "no other command with one blob adds bytes to a bucket")]
fn size(command: &PartitionCommand) -> Option<u64> {
    match command {
        PartitionCommand::PutVersion(version) => Some(version.size),
        PartitionCommand::PutPart(part) => Some(part.size),
        PartitionCommand::AppendVersion(append) => Some(append.size),
        _ => None,
    }
}

fn settle(proposed: Result<Outcome, MetadataError>, blobs: Vec<BlobWriter>) -> Result<Done, ObjectError> {
    match proposed {
        Ok(Ok(done)) => {
            blobs.into_iter().for_each(BlobWriter::keep);
            Ok(done)
        }
        // An earlier sending of the command may have been applied: the shards may be named by a version.
        Ok(Err(refusal @ Refusal::Expired)) => Err(object_error(refusal)),
        // Decided for good under this request id. The apply has queued the blob as garbage; this frees it at once.
        Ok(Err(refusal)) => {
            blobs.into_iter().for_each(BlobWriter::refused);
            Err(object_error(refusal))
        }
        Err(error @ (MetadataError::Unavailable { .. } | MetadataError::NoSpace { .. })) => {
            blobs.into_iter().for_each(BlobWriter::refused);
            Err(propose_error(error))
        }
        Err(
            error @ (MetadataError::Ambiguous { .. }
            | MetadataError::Failed(_)
            | MetadataError::NoSuchBucket
            | MetadataError::NotOwner
            | MetadataError::WrongAnswer),
        ) => Err(propose_error(error)),
    }
}
