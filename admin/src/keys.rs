//! The encryption keys of the store.

use crate::{Admin, jobs, limits};
use ashlar_member::{key_state, text::with_causes};
use ashlar_proto::admin as wire;
use tonic::Status;

impl Admin {
    pub(crate) async fn store_keys_copied(
        &self,
        request: wire::StoreKeysCopiedRequest,
    ) -> Result<wire::Changed, Status> {
        let copied = key_state::copied(self.running()?, request.mark).await;
        copied.map_err(Status::from)?;
        Ok(wire::Changed::default())
    }

    pub(crate) async fn unlock_keys(
        &self,
        request: wire::UnlockKeysRequest,
    ) -> Result<wire::Changed, Status> {
        let passphrase = limits::checked_passphrase(request.passphrase)?;
        let unlocked = key_state::unlock(self.running()?, passphrase).await;
        unlocked.map_err(|error| Status::failed_precondition(with_causes(&error)))?;
        Ok(wire::Changed::default())
    }

    pub(crate) async fn rewrap_keys(
        &self,
        request: wire::RewrapKeysRequest,
    ) -> Result<wire::RewrapKeysReply, Status> {
        let wire::RewrapKeysRequest { bucket: name, after } = request;
        jobs::rewrap_page(self.running()?, &name, after).await
    }
}
