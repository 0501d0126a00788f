//! Creates imported identities. Each is whole or absent, so that no key ever works without its limits.

use super::set;
use crate::{
    command::{Done, Refusal},
    rights::{GROUPS_MAX, PolicyNames, RightsRefusal, Secret, UserState},
    state::{
        apply::{Applied, Apply},
        identities::row_key,
    },
    tables::{self, record::AccessKeyRecord},
};
use ashlar_kv::{KvRead, Table::Identities};
use ashlar_types::{Feature, identity::built_in_policy, service::User};

impl AccessKeyRecord {
    /// The tag of the empty extension field of a key whose secret was imported.
    pub(in crate::state) const IMPORTED: u32 = 3;
}

impl Apply<'_> {
    pub(super) fn mark_key_imported(&mut self, id: &str) -> Applied {
        let row = row_key(tables::ACCESS_KEYS, id)?;
        if self.group.has(Feature::OutsideServices)
            && let Some(mut key) = self.record::<AccessKeyRecord>(Identities, &row)?
        {
            key.kept.put(AccessKeyRecord::IMPORTED, Vec::new());
            self.put(Identities, row, &key);
        }
        Ok(Done::Nothing)
    }
    /// The key of a row that must not exist.
    fn free_row(&self, kind: &[u8], name: &str) -> Applied<Vec<u8>> {
        let row = row_key(kind, name)?;
        if self.tables.get(Identities, &row)?.is_some() {
            Err(RightsRefusal::Unchanged.into())
        } else {
            Ok(row)
        }
    }

    pub(super) fn import_policy(&mut self, name: &str, text: &str) -> Applied {
        self.free_row(tables::POLICIES, name)?;
        if built_in_policy(name).is_some() {
            Err(RightsRefusal::Unchanged.into())
        } else {
            self.put_policy(name, text)
        }
    }

    pub(super) fn import_group(&mut self, name: &str, policies: &[String]) -> Applied {
        let row = self.free_row(tables::USER_GROUPS, name)?;
        policies.iter().try_for_each(|policy| self.check_policy(policy))?;
        self.put(Identities, row, &PolicyNames(policies.to_vec()));
        Ok(Done::Nothing)
    }

    pub(super) fn import_user(
        &mut self,
        id: &str,
        secret: Option<&Secret>,
        policies: &[String],
        state: UserState,
    ) -> Applied {
        self.free_row(tables::USERS, id)?;
        policies.iter().try_for_each(|policy| self.check_policy(policy))?;
        state.groups.iter().try_for_each(|group| self.user_group(group).map(drop))?;
        if state.groups.len() > GROUPS_MAX {
            return Err(Refusal::Rights(RightsRefusal::TooManyGroups).into());
        }
        let user = User { id: id.to_owned(), display_name: id.to_owned(), email: String::new() };
        match secret {
            Some(secret) => {
                self.create_user(&user, id, &secret.0, false)?;
                self.mark_key_imported(id)
            }
            None => self.put_user(&user),
        }?;
        self.set_user_policies(id, policies)?;
        self.change_user(id, |known| set(known, state))
    }
}
