//! Keys of the store: whether they are locked, whether there is a copy of them elsewhere, and objects that still need an old one.

mod rewrap;
mod survey;
mod usage;

pub(crate) use rewrap::rewrap;
pub(crate) use usage::key_use;

use crate::{
    cluster::error::ChangeError,
    compose::running::Running,
    config::VaultConfig,
    store_keys::{self, KeyFileError, KeysOfNodes, NodeKeys},
    text::with_causes,
    warning::Warning,
};
use ashlar_proto::admin as wire;
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::sync::oneshot;
use zeroize::Zeroizing;

/// Name of the setting with the mark of the keys of which there is a copy.
const COPIED: &str = "copied-keys";
/// Name of the setting that says that objects were encrypted with keys of the store.
const USED: &str = "used-keys";
const USE_INTERVAL: Duration = Duration::from_secs(1);
/// Of one call, so that its caller can say how far it is.
const CALL: Duration = Duration::from_secs(1);
const UPLOADS_PAGE: u32 = 1000;
/// Between two tries: after a power cut Vault may come up, or be unsealed, long after the nodes.
const VAULT_PAUSE: Duration = Duration::from_secs(3);

pub(crate) fn keys(running: &Running) -> wire::StoreKeysReply {
    let mark = running.store.keyring().mark();
    wire::StoreKeysReply {
        file: running.key_file.as_ref().map(|path| path.display().to_string()).unwrap_or_default(),
        copied: mark.is_some() && running.upkeep.get(COPIED) == mark,
        mark: mark.unwrap_or_default(),
    }
}

pub(crate) async fn copied(running: &Running, mark: String) -> Result<(), ChangeError> {
    running.put_setting(COPIED.to_owned(), Some(mark)).await
}

/// Gives this node the keys of its file, if it lies encrypted with that passphrase.
pub(crate) async fn unlock(
    running: &Running,
    passphrase: impl Into<Zeroizing<String>>,
) -> Result<(), KeyFileError> {
    let passphrase = passphrase.into();
    let keyring = running.store.keyring().clone();
    let Some(path) = running.key_file.clone().filter(|_| keyring.is_locked()) else { return Ok(()) };
    let (sender, opened) = oneshot::channel();
    // It takes the time and the memory that make guessing expensive.
    let _runs_on = running.env.tasks.worker("key-unlock", move || {
        let _nobody_waits = sender.send(store_keys::unlock(&keyring, &path, &passphrase));
    });
    if let Ok(unlocked) = opened.await {
        unlocked?;
        tracing::info!("the store's keys are unlocked");
    }
    Ok(())
}

/// Asks the Vault that the key file names until the keys are unlocked.
pub(crate) async fn unlock_by_vault(node: Weak<Running>, config: VaultConfig) {
    while let Some(running) = node.upgrade() {
        let Some(path) = running.key_file.as_ref().filter(|_| running.store.keyring().is_locked()) else {
            return;
        };
        let unlocked = match store_keys::ask_vault(path, &config).await {
            Ok(Some(passphrase)) => unlock(&running, passphrase).await,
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
        if running.vault_trouble.send_replace(Some(error.clone())).as_ref() != Some(&error) {
            tracing::error!(
                error,
                "the store's keys are locked: no encrypted object is served until Vault opens them"
            );
        }
        let clock = Arc::clone(&running.env.clock);
        drop(running);
        clock.sleep(VAULT_PAUSE).await;
    }
}

/// The keys of this node and of the peers that answer.
pub(crate) fn of_nodes(running: &Running) -> KeysOfNodes {
    let mut nodes = running.health.keys();
    nodes.insert(running.identity.node, NodeKeys::of(running.store.keyring()));
    KeysOfNodes(nodes)
}

/// Nodes wait for a passphrase, lack a key, or have other keys than the rest.
pub(crate) fn troubles(running: &Running) -> impl Iterator<Item = Warning> {
    let nodes = of_nodes(running);
    let locked = nodes.locked().map(|what| Warning {
        what,
        to_do: match &*running.vault_trouble.borrow() {
            Some(trouble) if running.store.keyring().is_locked() => format!("see to Vault, which is asked again and again: {trouble}"),
            _ => "run `ashlar key unlock` there; where Vault keeps the keys, `ashlar status` there says why it does not open them".into(),
        },
    });
    [locked, nodes.lacking(), nodes.different()].into_iter().flatten()
}

/// Notes the first use of the keys in the cluster, so that every node warns, and does so after a restart too.
pub(crate) async fn note_use(node: Weak<Running>) {
    while let Some(running) = node.upgrade().filter(|running| running.upkeep.get(USED).is_none()) {
        if running.store.keyring().is_needed()
            && let Err(error) = running.put_setting(USED.to_owned(), Some("yes".to_owned())).await
        {
            tracing::debug!(%error, "the use of the store's keys is noted later");
        }
        let clock = Arc::clone(&running.env.clock);
        drop(running);
        clock.sleep(USE_INTERVAL).await;
    }
}

/// Objects need keys that may be on these machines alone.
pub(crate) fn warning(running: &Running) -> Option<Warning> {
    let (keyring, keys) = (running.store.keyring(), keys(running));
    let is_needed = keyring.is_needed() || (!keys.mark.is_empty() && running.upkeep.get(USED).is_some());
    (is_needed && !keyring.is_locked() && !keys.copied).then(|| Warning {
        what: "encrypted objects are lost without the store's keys, of which there is no copy elsewhere"
            .into(),
        to_do: "run `ashlar key backup FILE`, and keep the file apart from these machines".into(),
    })
}
