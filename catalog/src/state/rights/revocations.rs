//! The revocations of a pair of sites. Either site makes them, and both keep the newer one for each user and key.
//!
//! They outlive a promotion and a restore, so a primary that never learned of one cannot undo it. They are numbered
//! in the order of their arrival, so the other site reads only the new ones.

use super::state;
use crate::{
    command::SystemCommand,
    encoding::encode,
    rights::{KeyState, RightsChange},
    site::{Revocation, Revoked, SiteAnswer},
    state::{
        StateError,
        apply::{Applied, Apply, Halt},
        decode, for_each,
        identities::row_key,
        query::Reader,
    },
    tables::{
        self,
        record::{AccessKeyRecord, DeletedUserRecord},
    },
};
use ashlar_kv::{KeyRange, Table::Identities};
use ashlar_types::{Revision, Timestamp, identity::ROOT_USER};
use std::ops::ControlFlow;

/// Names are cut to this, so that the row of the longest one fits.
const NAME_CHARS_MAX: usize = 8000;
/// A page becomes one command on the other site.
const PAGE_BYTES: usize = 32 << 10;

/// The row with the number of the subject's revocation.
fn row(subject: &Revoked) -> Vec<u8> {
    let (prefix, name) = match subject {
        Revoked::User(name) => (tables::REVOKED_USERS, name),
        Revoked::Key(name) => (tables::REVOKED_KEYS, name),
        Revoked::Sessions(name) => (tables::REVOKED_SESSIONS, name),
    };
    [prefix, format!("{name:.NAME_CHARS_MAX$}").as_bytes()].concat()
}

fn numbered_row(number: Revision) -> Vec<u8> {
    [tables::REVOCATIONS, &number.0.to_be_bytes()].concat()
}

/// Each secret and each policy of a key is revoked separately, so that an old one does not return.
fn of_key(id: &str, key: &AccessKeyRecord) -> Applied<Revoked> {
    let limits = state::<KeyState>(&key.kept)?.service.map(|account| (account.policy, account.expires));
    // Without the format version, which may change.
    let hash = blake3::hash(&encode(&(&key.secret, &key.user, limits))[1..]).to_hex();
    Ok(Revoked::Key(format!("{id}\0{:.16}", hash.as_str())))
}

/// A disabled key stays so under any secret.
fn of_disabled(id: &str) -> Revoked {
    Revoked::Key(format!("{id}\0"))
}

fn is_external(user: &str) -> bool {
    user.starts_with("oidc:") || user.starts_with("ldap:")
}

impl Reader<'_> {
    pub(in crate::state) fn revocations(&self, after: u64) -> Result<SiteAnswer, StateError> {
        let range = KeyRange {
            from: numbered_row(Revision(after.saturating_add(1))),
            ..KeyRange::prefix(tables::REVOCATIONS)
        };
        let (mut page, mut bytes, mut last) = (Vec::new(), 0, after);
        for_each(self.kv, Identities, &range, |row, value| {
            last = u64::from_be_bytes(*row.last_chunk().ok_or(StateError::Key { table: Identities })?);
            page.push(decode(Identities, value)?);
            bytes += row.len() + value.len();
            Ok(if bytes < PAGE_BYTES { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        Ok(SiteAnswer::Revocations(page, last))
    }
}

impl Apply<'_> {
    fn revocation(&self, subject: &Revoked) -> Applied<Revocation> {
        let Some(number) = self.record(Identities, &row(subject))? else { return Ok(Revocation::default()) };
        Ok(self.promised::<(Revoked, Revocation)>(Identities, &numbered_row(number))?.1)
    }

    fn put_revocation(&mut self, subject: &Revoked, revocation: Revocation) -> Applied<()> {
        if let Some(older) = self.record(Identities, &row(subject))? {
            self.remove(Identities, numbered_row(older));
        }
        let number = self.next_revision();
        self.put(Identities, row(subject), &number);
        self.put(Identities, numbered_row(number), &(subject.clone(), revocation));
        Ok(())
    }

    pub(super) fn is_user_revoked(&self, id: &str) -> Applied<bool> {
        Ok(self.revocation(&Revoked::User(id.to_owned()))?.is_revoked)
    }

    pub(super) fn is_key_revoked(&self, id: &str, key: &AccessKeyRecord) -> Applied<bool> {
        Ok(self.revocation(&of_key(id, key)?)?.is_revoked || self.revocation(&of_disabled(id))?.is_revoked)
    }

    fn key(&self, id: &str) -> Applied<Option<AccessKeyRecord>> {
        Ok(self.record(Identities, &row_key(tables::ACCESS_KEYS, id)?)?)
    }

    /// Reads the keys of a command before it is applied.
    pub(in crate::state) fn keys_before(
        &self,
        keys: &[String],
    ) -> Applied<Vec<(String, Option<AccessKeyRecord>)>> {
        keys.iter().map(|id| Ok((id.clone(), self.key(id)?))).collect()
    }

    /// Makes the primary reserve the name of a user whom it never knew, because objects and grants may have that name.
    pub(super) fn note_discarded(&mut self, id: &str) -> Applied<()> {
        let subject = Revoked::User(id.to_owned());
        let Revocation { time, is_revoked } = self.revocation(&subject)?;
        if !is_revoked && !is_external(id) {
            // Any later decision of the primary wins.
            self.put_revocation(&subject, Revocation { time, is_revoked: true })?;
            self.number_change(None);
        }
        Ok(())
    }

    /// Records what a command has revoked or enabled. `keys` are its keys as they were before it.
    #[allow(clippy::wildcard_enum_match_arm, reason = "no other command disables, enables or deletes a user")]
    pub(in crate::state) fn note_revocations(
        &mut self,
        command: &SystemCommand,
        keys: Vec<(String, Option<AccessKeyRecord>)>,
    ) -> Applied<()> {
        for (id, before) in keys {
            let key = self.key(&id)?;
            if let Some(gone) = before.map(|before| of_key(&id, &before)).transpose()?
                && key.as_ref().map(|key| of_key(&id, key)).transpose()?.as_ref() != Some(&gone)
            {
                self.note(&gone, true)?;
            }
            if let Some(key) = key {
                let is_disabled = state::<KeyState>(&key.kept)?.disabled;
                self.note(&of_disabled(&id), is_disabled)?;
                if !is_disabled {
                    self.note(&of_key(&id, &key)?, false)?;
                }
            }
        }
        let (subject, is_revoked) = match command {
            // An external user may log in again.
            SystemCommand::DeleteUser { id } if is_external(id) => (Revoked::Sessions(id.clone()), true),
            SystemCommand::DeleteUser { id } => (Revoked::User(id.clone()), true),
            SystemCommand::CreateUser { user, .. }
            | SystemCommand::RestoreUser { user }
            | SystemCommand::Rights(RightsChange::CreateRestrictedUser { user, .. }) => {
                (Revoked::User(user.id.clone()), self.user(&user.id)?.state()?.disabled)
            }
            SystemCommand::Rights(
                RightsChange::SetUserDisabled { user, disabled }
                | RightsChange::ImportUser { id: user, disabled, .. },
            ) => (Revoked::User(user.clone()), *disabled),
            SystemCommand::Rights(RightsChange::RevokeSessions { user }) => {
                (Revoked::Sessions(user.clone()), true)
            }
            SystemCommand::Rights(RightsChange::SetSessionSecret { .. }) => {
                (Revoked::Sessions(String::new()), true)
            }
            _ => return Ok(()),
        };
        self.note(&subject, is_revoked)
    }

    fn note(&mut self, subject: &Revoked, is_revoked: bool) -> Applied<()> {
        let known = self.revocation(subject)?;
        if is_revoked || known.is_revoked {
            let time = self.now().max(Timestamp(known.time.0.saturating_add(1)));
            self.put_revocation(subject, Revocation { time, is_revoked })?;
        }
        Ok(())
    }

    /// Returns whether any of them was newer than this site's.
    pub(in crate::state) fn take_revocations(
        &mut self,
        revocations: &[(Revoked, Revocation)],
    ) -> Applied<bool> {
        let mut has_newer = false;
        for (subject, revocation) in revocations {
            let is_root = matches!(subject, Revoked::User(id) | Revoked::Sessions(id) if id == ROOT_USER);
            if !is_root && *revocation > self.revocation(subject)? {
                has_newer = true;
                self.put_revocation(subject, *revocation)?;
                // It is refused if the user or key is absent, or disabled already.
                if let Err(failed @ Halt::Failed(_)) = self.revoke(subject, revocation.is_revoked) {
                    return Err(failed);
                }
            }
        }
        Ok(has_newer)
    }

    /// Ends the sessions even if the revocation was lifted since.
    fn revoke(&mut self, subject: &Revoked, is_revoked: bool) -> Applied<()> {
        match subject {
            Revoked::Key(name) => {
                let id = name.rsplit_once('\0').map_or("", |(id, _)| id);
                if let Some(mut key) = self.key(id)?
                    && key.user != ROOT_USER
                    && [of_key(id, &key)?, of_disabled(id)].contains(subject)
                {
                    self.revoke_sessions_of_key(&mut key);
                    self.put(Identities, tables::identity(tables::ACCESS_KEYS, id), &key);
                    if is_revoked {
                        self.set_key_disabled(id, true)?;
                    }
                }
            }
            Revoked::Sessions(id) if id.is_empty() => {
                self.remove(Identities, tables::SESSION_SECRET.to_vec())
            }
            Revoked::User(id) if is_revoked && is_external(id) && self.user(id).is_err() => {
                self.change_external(id, |external| super::set(&mut external.is_blocked, true))?;
            }
            Revoked::User(id) if is_revoked && self.user(id).is_err() => {
                self.put(
                    Identities,
                    row_key(tables::DELETED_USERS, id)?,
                    &DeletedUserRecord { deleted: self.now() },
                );
            }
            Revoked::User(id) if is_revoked => {
                self.change_rights(&RightsChange::SetUserDisabled { user: id.clone(), disabled: true })?;
            }
            Revoked::User(id) | Revoked::Sessions(id) => drop(self.revoke_sessions(id)?),
        }
        Ok(())
    }
}
