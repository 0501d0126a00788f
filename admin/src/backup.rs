//! Metadata backups, to a directory of the node or to the caller.

use crate::{Admin, check_lasting};
use ashlar_jobs::backup_grace::note_backup;
use ashlar_member::{
    archive::recovery_key,
    backup::{BackupError, Kept},
    text::with_causes,
};
use ashlar_proto::admin as wire;
use ashlar_types::Timestamp;
use std::path::PathBuf;
use tonic::Status;

impl Admin {
    pub(crate) async fn backup_metadata(
        &self,
        request: wire::BackupMetadataRequest,
    ) -> Result<wire::BackupMetadataReply, Status> {
        let dir = PathBuf::from(request.dir);
        if !dir.is_absolute() {
            return Err(Status::invalid_argument("`dir` must be an absolute path on the node"));
        }
        check_lasting(&dir)?;
        let made = self.running()?.back_up(&dir, Kept::Verified).await;
        let made = made.map_err(|error| Status::failed_precondition(with_causes(&error)))?;
        note_backup(self.running()?, made.at).await;
        Ok(made.into())
    }

    pub(crate) async fn set_recovery_key(
        &self,
        request: wire::SetRecoveryKeyRequest,
    ) -> Result<wire::Changed, Status> {
        let running = self.running()?;
        let key = recovery_key::parse_public(&request.public_key)
            .filter(|key| recovery_key::seal(&*running.env.rng, key, Vec::new()).is_some())
            .ok_or_else(|| {
                Status::invalid_argument("`public_key` is not the public half of a recovery key")
            })?;
        let set = running.set_recovery_key(key, request.confirm).await;
        set.map(|()| wire::Changed::default())
            .map_err(|error| Status::failed_precondition(with_causes(&error)))
    }

    pub(crate) async fn receive_backup(
        &self,
        request: wire::ReceiveBackupRequest,
    ) -> Result<wire::ReceiveBackupReply, Status> {
        let wire::ReceiveBackupRequest { session, kept, stored_ms } = request;
        let running = self.running()?;
        Ok(match stored_ms {
            Some(made) => {
                note_backup(running, Timestamp(made).min(running.env.clock.wall())).await;
                wire::ReceiveBackupReply { done: true, ..Default::default() }
            }
            None if session.is_empty() => {
                if !kept.is_empty() && running.is_held().await {
                    return Err(Status::failed_precondition(BackupError::Held.to_string()));
                }
                running.gateway.audit.note(serde_json::json!({ "ReceiveBackup": {} }));
                running.sent_backups.begin(running, kept)
            }
            None => running.sent_backups.next(&running.env, session).await?,
        })
    }
}
