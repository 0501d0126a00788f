//! Performs the transitions, restores and releases that a group's leader gives this node.

use crate::context::{Context, TRANSFER_PERMITS};
use ashlar_catalog::command::{Transfer, TransferKind};
use ashlar_proto::node::WorkReply;
use ashlar_types::{GroupId, ObjectError};
use futures_util::{StreamExt, stream};
use metrics::counter;
use std::time::Duration;
use tokio::sync::Semaphore;

/// No further row is begun after this time.
const PAGE_TIME: Duration = Duration::from_secs(5);

pub(crate) fn label(kind: TransferKind) -> &'static str {
    match kind {
        TransferKind::Transition => "transition",
        TransferKind::Restore => "restore",
        TransferKind::Release => "release",
        TransferKind::Restripe => "restripe",
    }
}

/// Performs transfers of one kind on this node, in order, for some seconds.
pub(crate) async fn work(context: &Context, group: GroupId, rows: Vec<Transfer>) -> WorkReply {
    let mut reply = WorkReply { left: rows.len() as u64, ..WorkReply::default() };
    let Some(kind) = rows.first().map(|row| row.kind) else { return reply };
    let (member, end, own) = (&context.member, context.now() + PAGE_TIME, Semaphore::new(TRANSFER_PERMITS));
    // The transitions of all groups share this node's limit. Clients wait for restores, so those do not queue there.
    let turns = if matches!(kind, TransferKind::Transition | TransferKind::Restripe) {
        &context.transitions
    } else {
        &own
    };
    let permits = u32::try_from(TRANSFER_PERMITS / context.at_once()).unwrap_or(1).max(1);
    let labels = [("node", member.identity.node.to_string()), ("kind", label(kind).to_owned())];
    let begun = stream::unfold(rows.into_iter().enumerate(), |mut rows| async move {
        let ((index, row), turn) = (rows.next()?, turns.acquire_many(permits).await);
        (index == 0 || context.now() < end).then_some(((row, turn), rows))
    });
    let work = begun.map(|(row, turn)| async move {
        let _turn = turn;
        (member.store.transfer(group, &row).await, row)
    });
    let mut work = work.buffer_unordered(TRANSFER_PERMITS).boxed();
    while let Some((result, Transfer { bucket, key, .. })) = work.next().await {
        reply.left -= 1;
        match result {
            Ok(written) => {
                (reply.done, reply.written_bytes) = (reply.done + 1, reply.written_bytes + written);
                counter!("transfer_bytes_total", &labels).increment(written);
            }
            // A client or another leader was faster; the next pass sees what is left.
            Err(ObjectError::ConditionalConflict) => {}
            Err(error) => {
                (reply.failed, reply.failure) =
                    (reply.failed + 1, format!("{key} in bucket number {bucket}: {error}"));
                counter!("transfer_failures_total", &labels).increment(1);
            }
        }
    }
    reply
}
