//! The revocations of a pair of sites. Either site makes them, and both keep the newer one for each user and key.
//!
//! They outlive a promotion and a restore, so a primary that never learned of one cannot undo it.

use super::{copy::prefix, state};
use crate::{
    command::SystemCommand,
    rights::{KeyState, RightsChange},
    site::{Kind, Name, Revocation},
    state::{
        apply::{Applied, Apply, Halt},
        identities::row_key,
    },
    tables::{self, record::AccessKeyRecord},
};
use ashlar_kv::Table::Identities;
use ashlar_types::{Timestamp, identity::ROOT_USER};

/// Names are cut to this, so that the row of the longest one fits.
const NAME_CHARS_MAX: usize = 8000;

fn row(Name(kind, name): &Name) -> Vec<u8> {
    [prefix(*kind), format!("{name:.NAME_CHARS_MAX$}").as_bytes()].concat()
}

/// Each secret of a key is revoked separately, so that an old one does not return.
fn of_key(id: &str, secret: &str) -> Name {
    Name(Kind::RevokedKey, format!("{id}\0{:.16}", blake3::hash(secret.as_bytes()).to_hex().as_str()))
}

/// A disabled key stays so under any secret.
fn of_disabled(id: &str) -> Name {
    Name(Kind::RevokedKey, format!("{id}\0"))
}

fn is_external(user: &str) -> bool {
    user.starts_with("oidc:") || user.starts_with("ldap:")
}

impl Apply<'_> {
    fn revocation(&self, name: &Name) -> Applied<Revocation> {
        Ok(self.record(Identities, &row(name))?.unwrap_or_default())
    }

    pub(super) fn is_user_revoked(&self, id: &str) -> Applied<bool> {
        Ok(self.revocation(&Name(Kind::RevokedUser, id.to_owned()))?.is_revoked)
    }

    pub(super) fn is_key_revoked(&self, id: &str, secret: &str) -> Applied<bool> {
        Ok(self.revocation(&of_key(id, secret))?.is_revoked || self.revocation(&of_disabled(id))?.is_revoked)
    }

    fn key(&self, id: &str) -> Applied<Option<AccessKeyRecord>> {
        Ok(self.record(Identities, &row_key(tables::ACCESS_KEYS, id)?)?)
    }

    /// Each key with its secret, if it exists.
    pub(in crate::state) fn secrets_of(&self, keys: &[String]) -> Applied<Vec<(String, Option<String>)>> {
        keys.iter().map(|id| Ok((id.clone(), self.key(id)?.map(|key| key.secret)))).collect()
    }

    /// Records what a command has revoked or enabled. `secrets` are those of its keys before it.
    #[allow(clippy::wildcard_enum_match_arm, reason = "no other command disables, enables or deletes a user")]
    pub(in crate::state) fn note_revocations(
        &mut self,
        command: &SystemCommand,
        secrets: Vec<(String, Option<String>)>,
    ) -> Applied<()> {
        for (id, before) in secrets {
            let key = self.key(&id)?;
            if let Some(gone) = before.filter(|before| key.as_ref().is_none_or(|key| key.secret != *before)) {
                self.note(&of_key(&id, &gone), true)?;
            }
            if let Some(key) = key {
                let is_disabled = state::<KeyState>(&key.kept)?.disabled;
                self.note(&of_disabled(&id), is_disabled)?;
                if !is_disabled {
                    self.note(&of_key(&id, &key.secret), false)?;
                }
            }
        }
        let (kind, name, is_revoked) = match command {
            // An external user may log in again.
            SystemCommand::DeleteUser { id } if is_external(id) => (Kind::RevokedSessions, id.as_str(), true),
            SystemCommand::DeleteUser { id } => (Kind::RevokedUser, id.as_str(), true),
            SystemCommand::CreateUser { user, .. } | SystemCommand::RestoreUser { user } => {
                (Kind::RevokedUser, user.id.as_str(), self.user(&user.id)?.state()?.disabled)
            }
            SystemCommand::Rights(
                RightsChange::SetUserDisabled { user, disabled }
                | RightsChange::ImportUser { id: user, disabled, .. },
            ) => (Kind::RevokedUser, user.as_str(), *disabled),
            SystemCommand::Rights(RightsChange::RevokeSessions { user }) => {
                (Kind::RevokedSessions, user.as_str(), true)
            }
            SystemCommand::Rights(RightsChange::SetSessionSecret { .. }) => (Kind::RevokedSessions, "", true),
            _ => return Ok(()),
        };
        self.note(&Name(kind, name.to_owned()), is_revoked)
    }

    fn note(&mut self, name: &Name, is_revoked: bool) -> Applied<()> {
        let known = self.revocation(name)?;
        if is_revoked || known.is_revoked {
            let time = self.now().max(Timestamp(known.time.0.saturating_add(1)));
            self.put(Identities, row(name), &Revocation { time, is_revoked });
        }
        Ok(())
    }

    pub(in crate::state) fn take_revocations(&mut self, revocations: &[(Name, Revocation)]) -> Applied<()> {
        for (name, revocation) in
            revocations.iter().filter(|(name, _)| name.0 >= Kind::RevokedUser && name.1 != ROOT_USER)
        {
            if *revocation > self.revocation(name)? {
                self.put(Identities, row(name), revocation);
                // It is refused if the user or key is absent, or disabled already.
                if let Err(failed @ Halt::Failed(_)) = self.revoke(name, revocation.is_revoked) {
                    return Err(failed);
                }
            }
        }
        Ok(())
    }

    /// Ends the sessions even if the revocation was lifted since.
    fn revoke(&mut self, name @ Name(kind, text): &Name, is_revoked: bool) -> Applied<()> {
        if *kind == Kind::RevokedKey {
            let id = text.rsplit_once('\0').map_or("", |(id, _)| id);
            if let Some(mut key) = self.key(id)?.filter(|key| {
                key.user != ROOT_USER && [of_key(id, &key.secret), of_disabled(id)].contains(name)
            }) {
                self.revoke_sessions_of_key(&mut key);
                self.put(Identities, tables::identity(tables::ACCESS_KEYS, id), &key);
                if is_revoked {
                    self.set_key_disabled(id, true)?;
                }
            }
        } else if text.is_empty() {
            self.remove(Identities, tables::SESSION_SECRET.to_vec());
        } else if *kind == Kind::RevokedSessions || !is_revoked {
            self.revoke_sessions(text)?;
        } else if is_external(text) && self.user(text).is_err() {
            self.change_external(text, |external| super::set(&mut external.is_blocked, true))?;
        } else {
            self.change_rights(&RightsChange::SetUserDisabled { user: text.clone(), disabled: true })?;
        }
        Ok(())
    }
}
