//! Group 0: what is kept about external users beside their rows, and beyond their deletion.
//!
//! Invariant: a directory entry is bound to one user at most, and has a row in the index exactly then.

use super::{pair, set};
use crate::{
    command::{Done, Refusal},
    rights::{Binding, BoundUser, ExternalUser},
    state::{
        apply::{Applied, Apply},
        identities::row_key,
    },
    tables,
};
use ashlar_kv::Table::Identities;

impl Apply<'_> {
    pub(super) fn external(&self, id: &str) -> Applied<ExternalUser> {
        Ok(self.record(Identities, &row_key(tables::EXTERNAL_USERS, id)?)?.unwrap_or_default())
    }

    pub(in crate::state) fn change_external(
        &mut self,
        id: &str,
        change: impl FnOnce(&mut ExternalUser) -> Applied<()>,
    ) -> Applied {
        let (row, mut external) = (row_key(tables::EXTERNAL_USERS, id)?, self.external(id)?);
        change(&mut external)?;
        if external == ExternalUser::default() {
            self.remove(Identities, row)
        } else {
            self.put(Identities, row, &external)
        }
        Ok(Done::Nothing)
    }

    pub(super) fn bind_user(
        &mut self,
        provider: &str,
        user: &str,
        expected: Option<&Binding>,
        binding: Option<&Binding>,
    ) -> Applied {
        self.provider_row(provider)?;
        self.rebind_user(provider, user, expected, binding)
    }

    pub(super) fn rebind_user(
        &mut self,
        provider: &str,
        user: &str,
        expected: Option<&Binding>,
        binding: Option<&Binding>,
    ) -> Applied {
        let known = self.external(user)?.binding;
        set(&mut known.as_ref(), binding)?;
        let index = |binding: Option<&Binding>| {
            let entry = binding.and_then(|binding| binding.entry.as_ref());
            entry.map(|entry| row_key(tables::BOUND_ENTRIES, &pair(provider, entry))).transpose()
        };
        let (old, new) = (index(known.as_ref())?, index(binding)?);
        let holder = new.as_ref().map(|row| self.record::<BoundUser>(Identities, row)).transpose()?.flatten();
        if known.as_ref() != expected || holder.is_some_and(|holder| holder.0 != user) {
            return Err(Refusal::Conflict.into());
        }
        old.into_iter().for_each(|row| self.remove(Identities, row));
        new.into_iter().for_each(|row| self.put(Identities, row, &BoundUser(user.to_owned())));
        self.change_external(user, |external| set(&mut external.binding, binding.cloned()))
    }
}
