//! Unlocks the store's keys through Vault, and records their first use.

use crate::context::Context;
use ashlar_member::{
    config::VaultConfig,
    key_state::{USED, unlock},
    store_keys,
    text::with_causes,
};
use std::{
    sync::{Arc, Weak},
    time::Duration,
};

const USE_INTERVAL: Duration = Duration::from_secs(1);
/// Between two tries: after a power cut Vault may come up, or be unsealed, long after the nodes.
const VAULT_PAUSE: Duration = Duration::from_secs(3);

/// Asks the Vault that the key file names until the keys are unlocked.
pub(crate) async fn unlock_by_vault(node: Weak<Context>, config: VaultConfig) {
    while let Some(context) = node.upgrade() {
        let Some(path) =
            context.member.key_file.as_ref().filter(|_| context.member.store.keyring().is_locked())
        else {
            return;
        };
        let unlocked = match store_keys::ask_vault(path, &config).await {
            Ok(Some(passphrase)) => unlock(&context.member, passphrase).await,
            Ok(None) => {
                tracing::warn!(
                    "the store's keys are locked: no encrypted object is served before `ashlar key unlock`"
                );
                return;
            }
            Err(error) => Err(error),
        };
        let Err(error) = unlocked else { return };
        let error = with_causes(&error);
        if context.member.vault_trouble.send_replace(Some(error.clone())).as_ref() != Some(&error) {
            tracing::error!(
                error,
                "the store's keys are locked: no encrypted object is served until Vault opens them"
            );
        }
        let clock = Arc::clone(&context.member.env.clock);
        drop(context);
        clock.sleep(VAULT_PAUSE).await;
    }
}

/// Notes the first use of the keys in the cluster, so that every node warns, and does so after a restart too.
pub(crate) async fn note_use(node: Weak<Context>) {
    while let Some(context) = node.upgrade().filter(|context| context.member.upkeep.get(USED).is_none()) {
        if context.member.store.keyring().is_needed()
            && let Err(error) = context.member.put_setting(USED.to_owned(), Some("yes".to_owned())).await
        {
            tracing::debug!(%error, "the use of the store's keys is noted later");
        }
        let clock = Arc::clone(&context.member.env.clock);
        drop(context);
        clock.sleep(USE_INTERVAL).await;
    }
}
