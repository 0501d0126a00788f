//! Rewraps the data keys of hidden versions.

use crate::{seal::DataKey, store::ObjectStore};
use ashlar_catalog::history::{HiddenVersion, HistoryCommand, HistoryDone};
use ashlar_types::{ObjectError, service::BucketInfo};

impl ObjectStore {
    /// Like [`Self::rewrap`]. It also works in a deleted bucket.
    #[ashlar_runtime::boxed]
    pub async fn rewrap_hidden(
        &self,
        bucket: &BucketInfo,
        version: HiddenVersion,
    ) -> Result<bool, ObjectError> {
        let HiddenVersion { sequence, info } = version;
        let Some(seal) = &info.metadata.seal else { return Ok(false) };
        let Some(seal) = DataKey::rewrapped(&*self.0.env.rng, self.keyring(), seal)? else {
            return Ok(false);
        };
        let command = HistoryCommand::Reseal { key: info.key, sequence, uid: info.uid, seal };
        Ok(self.history_command(bucket.group, bucket.id, command).await? != HistoryDone::Unchanged)
    }
}
