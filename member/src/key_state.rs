//! State of the store's encryption keys: locked or not, backed up or not, and the warnings about them.

pub mod survey;

use crate::{
    cluster::error::ChangeError,
    member::Member,
    store_keys::{self, KeyFileError, KeysOfNodes, NodeKeys},
    warning::Warning,
};
use ashlar_proto::admin as wire;
use tokio::sync::oneshot;
use zeroize::Zeroizing;

/// Name of the setting that holds the mark of the keys that were backed up.
const COPIED: &str = "copied-keys";
/// Name of the setting that says that objects were encrypted with keys of the store.
pub const USED: &str = "used-keys";

pub fn keys(member: &Member) -> wire::StoreKeysReply {
    let mark = member.store.keyring().mark();
    // `key backup` runs outside the service, where it cannot locate a systemd credential.
    let file =
        member.key_file.as_ref().map(|path| store_keys::located(path).unwrap_or_else(|_| path.clone()));
    wire::StoreKeysReply {
        file: file.map(|path| path.display().to_string()).unwrap_or_default(),
        copied: mark.is_some() && member.upkeep.get(COPIED) == mark,
        mark: mark.unwrap_or_default(),
    }
}

pub async fn copied(member: &Member, mark: String) -> Result<(), ChangeError> {
    member.put_setting(COPIED.to_owned(), Some(mark)).await
}

/// Unlocks this node's encrypted key file with the passphrase.
pub async fn unlock(member: &Member, passphrase: impl Into<Zeroizing<String>>) -> Result<(), KeyFileError> {
    let passphrase = passphrase.into();
    let keyring = member.store.keyring().clone();
    let Some(path) = member.key_file.clone().filter(|_| keyring.is_locked()) else { return Ok(()) };
    let (sender, opened) = oneshot::channel();
    // Key derivation is deliberately slow and memory-hard.
    let _runs_on = member.env.tasks.worker("key-unlock", move || {
        let _nobody_waits = sender.send(store_keys::unlock(&keyring, &path, &passphrase));
    });
    if let Ok(unlocked) = opened.await {
        unlocked?;
        tracing::info!("the store's keys are unlocked");
    }
    Ok(())
}

/// The keys of this node and of the peers that answer.
pub(crate) fn of_nodes(member: &Member) -> KeysOfNodes {
    let mut nodes = member.health.keys();
    nodes.insert(member.identity.node, NodeKeys::of(member.store.keyring()));
    KeysOfNodes(nodes)
}

/// Warnings about nodes whose keys are locked, incomplete or different from the rest.
pub fn troubles(member: &Member) -> impl Iterator<Item = Warning> {
    let nodes = of_nodes(member);
    let locked = nodes.locked().map(|what| Warning {
        code: "keys-locked",
        fields: [].into(),
        what,
        to_do: match &*member.vault_trouble.borrow() {
            Some(trouble) if member.store.keyring().is_locked() => format!(
                "check Vault; the node keeps \
                retrying: {trouble}"
            ),
            _ => "run `ashlar key unlock` on that node; if Vault holds the passphrase, `ashlar status` on \
                that node shows why unlocking fails"
                .into(),
        },
    });
    let trouble = member.vault_trouble.borrow().clone().filter(|_| !member.store.keyring().is_locked());
    let vault = trouble.map(|trouble| Warning {
        code: "vault-unavailable",
        fields: [].into(),
        what: format!(
            "Vault would not unlock the keys of node {} after a restart: {trouble}",
            member.identity.node
        ),
        to_do: "renew the token in `vault.token_file`, or repair Vault; the node checks again every minute"
            .into(),
    });
    [locked, vault, nodes.lacking(), nodes.different()].into_iter().flatten()
}

/// Warns if objects depend on keys that have no backup.
pub fn warning(member: &Member) -> Option<Warning> {
    let (keyring, keys) = (member.store.keyring(), keys(member));
    let is_needed = keyring.is_needed() || (!keys.mark.is_empty() && member.upkeep.get(USED).is_some());
    (is_needed && !keyring.is_locked() && !keys.copied).then(|| Warning {
        code: "keys-without-backup",
        fields: [].into(),
        what: "the store's keys have no backup, and encrypted objects cannot be read without them".into(),
        to_do: "run `ashlar key backup FILE` and keep the file off these machines".into(),
    })
}
