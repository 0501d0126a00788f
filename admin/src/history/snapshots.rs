//! Taking and deleting snapshots.

use super::{History, show::delayed, time, wrong_outcome};
use ashlar_catalog::history::{Edit, HistoryCommand, HistoryDone, NewSnapshot};
use ashlar_proto::admin as wire;
use ashlar_types::history::{HistoryError, Moment, is_snapshot_name};
use tonic::Status;

impl History<'_> {
    pub(crate) async fn take_snapshot(self, name: String) -> Result<wire::BucketSnapshot, Status> {
        let name = if name.is_empty() { format!("snap{}", Moment::Time(self.now())) } else { name };
        if !is_snapshot_name(&name) {
            return Err(self.refused(HistoryError::SnapshotName));
        }
        if let Some(Moment::Time(_)) = time::parse(&name, self.now()) {
            return Err(Status::invalid_argument(format!(
                "commands read `{name}` as a time; choose another name"
            )));
        }
        let done = self.propose(HistoryCommand::Snapshot(NewSnapshot::Named(name))).await?;
        let HistoryDone::Snapshot(snapshot) = done else { return Err(wrong_outcome()) };
        // The marks in `self.status` are older than the snapshot.
        Ok(wire::BucketSnapshot { broken: false, purged: false, ..self.show_snapshot(&snapshot) })
    }

    pub(crate) async fn drop_snapshot(
        self,
        request: wire::DropSnapshotRequest,
    ) -> Result<wire::HistoryEdited, Status> {
        self.status.settings.snapshot(&request.name).map_err(|error| self.refused(error))?;
        let edit = Edit::DeleteSnapshot(request.name);
        let waiting = self.status.settings.requests.iter().find(|request| request.edit == edit).map(delayed);
        let mut reply =
            self.edit(if waiting.is_some() { Vec::new() } else { vec![edit] }, request.dry_run).await?;
        reply.delayed.extend(waiting);
        Ok(reply)
    }
}
