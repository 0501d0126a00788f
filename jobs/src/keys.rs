//! Unlocks the store's keys through Vault, checks hourly that Vault would do so again, and records their first use.

use crate::{
    context::Context,
    runner::{Batch, Job, JobError, Pausing, Record, Scope, Spec, Step, Urgency},
};
use ashlar_member::{
    config::VaultConfig,
    key_state::{USED, unlock},
    member::Member,
    store_keys::{self, KeyFileError},
    text::with_causes,
};
use ashlar_types::Feature;
use std::{path::Path, time::Duration};

const INTERVAL: Duration = Duration::from_secs(1);
/// After a power cut Vault may come up, or be unsealed, long after the nodes.
const RETRY_MAX: Duration = Duration::from_secs(3);
/// Between two checks of Vault while the keys are unlocked, after a success and after a failure.
const CHECK_INTERVAL: Duration = Duration::from_secs(3600);
const CHECK_RETRY: Duration = Duration::from_secs(60);

pub(crate) fn spec(vault: &VaultConfig) -> Spec<Context> {
    let (purpose, vault) =
        ("unlocks the encryption keys through Vault, and records their first use", vault.clone());
    let make = move |context: &Context, _, _: &Record| Keys {
        vault: Some(vault.clone()),
        next_check: context.now() + CHECK_INTERVAL,
    };
    Spec {
        pausing: Pausing::Never,
        retry_max: RETRY_MAX,
        ..Spec::new("keys", purpose, "changes", Scope::Node, make)
    }
}

struct Keys {
    /// `None` once the key file has turned out to need a passphrase instead.
    vault: Option<VaultConfig>,
    /// By the monotonic clock.
    next_check: Duration,
}

impl Keys {
    async fn unlock(&mut self, member: &Member, path: &Path) -> Result<(), KeyFileError> {
        let Some(vault) = &self.vault else { return Ok(()) };
        if let Some(passphrase) = store_keys::ask_vault(path, vault, &member.outbound).await? {
            unlock(member, passphrase).await?;
            member.vault_trouble.send_replace(None);
            return Ok(());
        }
        tracing::warn!(
            "the store's keys are locked; encrypted objects are unavailable until `ashlar key unlock`"
        );
        self.vault = None;
        Ok(())
    }

    /// An expired token would otherwise be noticed only when the node starts again.
    async fn check_vault(&mut self, context: &Context, path: &Path) {
        self.next_check = context.now() + CHECK_INTERVAL;
        let Some(vault) = self.vault.as_ref().filter(|_| store_keys::transit_key(path).is_some()) else {
            context.member.vault_trouble.send_replace(None);
            return;
        };
        let error = store_keys::ask_vault(path, vault, &context.member.outbound)
            .await
            .err()
            .map(|error| with_causes(&error));
        let before = context.member.vault_trouble.send_replace(error.clone());
        let Some(error) = error else { return };
        self.next_check = context.now() + CHECK_RETRY;
        if before.as_ref() != Some(&error) {
            tracing::warn!(error, "Vault would not unlock the keys after a restart");
        }
    }
}

impl Job<Context> for Keys {
    async fn step(&mut self, context: &Context, batch: &mut Batch) -> Result<Step, JobError> {
        let (member, keyring) = (&context.member, context.member.store.keyring());
        let Some(path) = &member.key_file else { return Ok(Step::Passed { again: INTERVAL }) };
        if keyring.is_locked()
            && let Err(error) = self.unlock(member, path).await
        {
            let error = with_causes(&error);
            if member.vault_trouble.send_replace(Some(error.clone())).as_ref() != Some(&error) {
                tracing::error!(
                    error,
                    "the store's keys are locked; encrypted objects are unavailable until Vault unlocks them"
                );
            }
            return Err(error.into());
        }
        if context.now() >= self.next_check {
            self.check_vault(context, path).await;
        }
        // So that every node warns of a missing key backup, also after a restart.
        if keyring.is_needed() && member.upkeep.get(USED).is_none() && context.has(Feature::Settings) {
            member.put_setting(USED.to_owned(), Some("yes".to_owned())).await?;
            batch.done = 1;
        }
        Ok(Step::Passed { again: INTERVAL })
    }

    fn urgency(&self, _: &Context) -> Urgency {
        Urgency::Prompt
    }
}
