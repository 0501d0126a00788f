//! Group 0: users, their access keys, the policies that operators give them, and settings of the cluster.
//!
//! Invariants: an access key belongs to a user that is there; a user has only policies that are there; from
//! [`Feature::BucketOwners`] on a user that is deleted owns no bucket, and gets none, and its id is given again only by
//! [`SystemCommand::RestoreUser`](crate::command::SystemCommand::RestoreUser).

use super::{
    StateError,
    apply::{Applied, Apply, Halt},
    for_each,
    query::Reader,
};
use crate::{
    command::{Done, NAME_LEN_MAX, Refusal},
    encoding::Extensions,
    planted::{Plant, planted},
    query::UserRow,
    rights::{KeyRights, KeyState, RightsRefusal},
    tables::{
        self,
        record::{AccessKeyRecord, DeletedUserRecord, SettingRecord, UserRecord},
    },
};
use ashlar_kv::{KeyRange, Table};
use ashlar_types::{
    Feature,
    service::{AccessKey, PolicyDocument, User},
};
use std::{collections::BTreeMap, ops::ControlFlow};

/// Refuses a name that is too long for the key of a row. Callers ask before they write anything, and no earlier
/// than they use the row: releases that panic on such a name answer other refusals up to that point.
pub(super) fn row_key(kind: &[u8], name: &str) -> Applied<Vec<u8>> {
    if name.len() > NAME_LEN_MAX {
        Err(Refusal::EntityTooLarge.into())
    } else {
        Ok(tables::identity(kind, name))
    }
}

impl Apply<'_> {
    pub(super) fn put_user(&mut self, user: &User) -> Applied {
        let row = row_key(tables::USERS, &user.id)?;
        let known: Option<UserRecord> = self.record(Table::Identities, &row)?;
        let record = match known {
            Some(known) => UserRecord { user: user.clone(), ..known },
            None if self.was_deleted(&user.id)? => return Err(Refusal::UserWasDeleted.into()),
            None => {
                self.give_default_limits(&user.id)?;
                UserRecord { user: user.clone(), policies: Vec::new(), kept: Extensions::default() }
            }
        };
        self.put(Table::Identities, row, &record);
        Ok(Done::Nothing)
    }

    /// The rows of objects, bucket documents and policies name users by their id alone, so there is no telling a new user from
    /// the one who had its id before.
    pub(super) fn was_deleted(&self, id: &str) -> Applied<bool> {
        let row = row_key(tables::DELETED_USERS, id)?;
        Ok(self.record::<DeletedUserRecord>(Table::Identities, &row)?.is_some())
    }

    pub(super) fn restore_user(&mut self, user: &User) -> Applied {
        let was_deleted = self.was_deleted(&user.id)?;
        self.remove(Table::Identities, row_key(tables::DELETED_USERS, &user.id)?);
        self.put_user(user)?;
        if was_deleted && self.has_rights() { self.revoke_sessions(&user.id) } else { Ok(Done::Nothing) }
    }

    pub(super) fn delete_user(&mut self, id: &str) -> Applied {
        let state = self.user(id)?.state()?;
        let is_external = state.provider.is_some();
        if self.owners_are_users()
            && let Some(bucket) = self.bucket_of(id)?
        {
            return Err(Refusal::OwnsBucket { bucket }.into());
        }
        let range = KeyRange::prefix(tables::ACCESS_KEYS);
        for (row, key) in self.rows::<AccessKeyRecord>(Table::Identities, &range)? {
            if key.user == id {
                self.unlist_service_account(tables::parse_identity(&row).unwrap_or_default(), &key)?;
                self.remove(Table::Identities, row);
            }
        }
        self.remove(Table::Identities, row_key(tables::USERS, id)?);
        self.put_limits(id, &Default::default())?;
        if is_external && self.group.has(Feature::ExternalUsers) {
            self.change_external(id, |external| {
                (external.login, external.is_blocked) = (None, state.disabled);
                Ok(())
            })?;
        }
        // Only the same person can get an external id again.
        if self.owners_are_users() && !is_external {
            let deleted = DeletedUserRecord { deleted: self.now() };
            self.put(Table::Identities, row_key(tables::DELETED_USERS, id)?, &deleted);
        }
        Ok(Done::Nothing)
    }

    pub(super) fn put_setting(&mut self, name: &str, value: Option<&str>) -> Applied {
        let row = row_key(tables::SETTINGS, name)?;
        match value {
            Some(value) => self.put(Table::Identities, row, &SettingRecord { value: value.to_owned() }),
            None => self.remove(Table::Identities, row),
        }
        Ok(Done::Nothing)
    }

    pub(super) fn put_access_key(&mut self, id: &str, secret: &str, user: &str) -> Applied {
        if self.user(user)?.state()?.provider.is_some() {
            return Err(RightsRefusal::ExternalUser.into());
        }
        let row = row_key(tables::ACCESS_KEYS, id)?;
        let known: Option<AccessKeyRecord> = self.record(Table::Identities, &row)?;
        if known.as_ref().is_some_and(|known| known.user != user) {
            return Err(Refusal::AccessKeyTaken.into());
        }
        let is_new = known.as_ref().is_none_or(|known| known.secret != secret);
        // A new secret must not enable a key, or lift the limits of a service account.
        let kept = known.map(|known| known.kept).unwrap_or_default();
        let mut record = AccessKeyRecord { secret: secret.to_owned(), user: user.to_owned(), kept };
        if is_new {
            self.revoke_sessions_of_key(&mut record);
            record.kept.remove(AccessKeyRecord::IMPORTED);
        }
        self.put(Table::Identities, row, &record);
        Ok(Done::Nothing)
    }

    pub(super) fn delete_access_key(&mut self, id: &str) -> Applied {
        let row = row_key(tables::ACCESS_KEYS, id)?;
        if let Some(key) = self.record(Table::Identities, &row)? {
            self.unlist_service_account(id, &key)?;
        }
        self.remove(Table::Identities, row);
        Ok(Done::Nothing)
    }

    pub(super) fn put_policy(&mut self, name: &str, text: &str) -> Applied {
        let row = row_key(tables::POLICIES, name)?;
        let revision = self.next_revision();
        let policy = PolicyDocument { name: name.to_owned(), revision, text: text.to_owned() };
        self.put(Table::Identities, row, &policy);
        Ok(Done::Nothing)
    }

    pub(super) fn delete_policy(&mut self, name: &str) -> Applied {
        let users = self.rows::<UserRecord>(Table::Identities, &KeyRange::prefix(tables::USERS))?;
        if users.iter().any(|(_, user)| user.policies.iter().any(|policy| policy == name))
            || self.is_policy_of_a_group(name)?
        {
            return Err(Refusal::PolicyInUse.into());
        }
        self.remove(Table::Identities, row_key(tables::POLICIES, name)?);
        Ok(Done::Nothing)
    }

    pub(super) fn set_user_policies(&mut self, id: &str, policies: &[String]) -> Applied {
        let mut record = self.user(id)?;
        for name in policies {
            self.check_policy(name)?;
        }
        record.policies = policies.to_vec();
        self.put(Table::Identities, row_key(tables::USERS, id)?, &record);
        Ok(Done::Nothing)
    }

    pub(super) fn create_user(&mut self, user: &User, key: &str, secret: &str, restore: bool) -> Applied {
        if self.record::<UserRecord>(Table::Identities, &row_key(tables::USERS, &user.id)?)?.is_some() {
            return Err(Refusal::UserExists.into());
        }
        if self.has_access_key(key)? {
            return Err(Refusal::AccessKeyTaken.into());
        }
        if restore { self.restore_user(user) } else { self.put_user(user) }?;
        self.put_access_key(key, secret, &user.id)
    }

    pub(super) fn add_access_key(&mut self, user: &User, key: &str, secret: &str) -> Applied {
        let known = self.user(&user.id)?.user;
        self.put_access_key(key, secret, &user.id)?;
        let or_known = |given: &String, known: String| if given.is_empty() { known } else { given.clone() };
        self.put_user(&User {
            display_name: or_known(&user.display_name, known.display_name),
            email: or_known(&user.email, known.email),
            id: known.id,
        })
    }

    pub(super) fn remove_access_key(&mut self, id: &str) -> Applied {
        if self.has_access_key(id)? {
            self.delete_access_key(id)
        } else {
            Err(Refusal::NoSuchAccessKey.into())
        }
    }

    pub(super) fn has_access_key(&self, id: &str) -> Applied<bool> {
        Ok(self.record::<AccessKeyRecord>(Table::Identities, &row_key(tables::ACCESS_KEYS, id)?)?.is_some())
    }

    pub(super) fn remove_policy(&mut self, name: &str) -> Applied {
        let row = row_key(tables::POLICIES, name)?;
        self.record::<PolicyDocument>(Table::Identities, &row)?.ok_or(Refusal::NoSuchPolicy)?;
        self.delete_policy(name)
    }

    pub(super) fn attach_policy(&mut self, user: &str, policy: &str) -> Applied {
        let mut policies = self.user(user)?.policies;
        if policies.iter().any(|name| name == policy) {
            return Err(Refusal::PolicyAttached.into());
        }
        policies.push(policy.to_owned());
        self.set_user_policies(user, &policies)
    }

    pub(super) fn detach_policy(&mut self, user: &str, policy: &str) -> Applied {
        let mut policies = self.user(user)?.policies;
        if !policies.iter().any(|name| name == policy) {
            return Err(Refusal::PolicyNotAttached.into());
        }
        policies.retain(|name| name != policy);
        self.set_user_policies(user, &policies)
    }

    /// Older releases, which may apply the same entries below this level, ask nothing of owners.
    pub(super) fn owners_are_users(&self) -> bool {
        self.group.has(Feature::BucketOwners) && !planted(Plant::OwnerOutsideApply)
    }

    pub(super) fn user(&self, id: &str) -> Applied<UserRecord> {
        let row = row_key(tables::USERS, id)?;
        self.record(Table::Identities, &row)?.ok_or(Halt::Refused(Refusal::NoSuchUser))
    }
}

impl Reader<'_> {
    pub(super) fn user(&self, id: &str) -> Result<Option<UserRecord>, StateError> {
        self.record(Table::Identities, &tables::identity(tables::USERS, id))
    }

    /// With its user, and that with its policies. The answer cannot express a state, so a key that has one, or whose user
    /// has one, counts as absent.
    pub(super) fn access_key(&self, id: &str) -> Result<Option<AccessKey>, StateError> {
        let is_plain = |key: &KeyRights| {
            key.state == KeyState::default() && !key.rights.state.disabled && !key.rights.state.restricted
        };
        Ok(self.key_rights(id)?.filter(is_plain).map(|KeyRights { secret, rights, .. }| AccessKey {
            id: id.to_owned(),
            secret: secret.0,
            user: rights.user,
            policies: rights.policies,
        }))
    }

    pub(super) fn policies(&self) -> Result<Vec<PolicyDocument>, StateError> {
        self.identities(tables::POLICIES, |_, policy| policy)
    }

    pub(super) fn settings(&self) -> Result<BTreeMap<String, String>, StateError> {
        let rows =
            self.identities(tables::SETTINGS, |name, row: SettingRecord| (name.to_owned(), row.value))?;
        Ok(rows.into_iter().collect())
    }

    pub(super) fn users(&self) -> Result<Vec<UserRow>, StateError> {
        let mut keys: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (id, user) in
            self.identities(tables::ACCESS_KEYS, |id, key: AccessKeyRecord| (id.to_owned(), key.user))?
        {
            keys.entry(user).or_default().push(id);
        }
        self.identities(tables::USERS, |id, record: UserRecord| UserRow {
            access_keys: keys.remove(id).unwrap_or_default(),
            user: record.user,
            policies: record.policies,
        })
    }

    pub(super) fn identities<R: crate::encoding::Row, T>(
        &self,
        kind: &[u8],
        mut each: impl FnMut(&str, R) -> T,
    ) -> Result<Vec<T>, StateError> {
        let mut found = Vec::new();
        for_each(self.kv, Table::Identities, &KeyRange::prefix(kind), |row, value| {
            let name = tables::parse_identity(row).ok_or(StateError::Key { table: Table::Identities })?;
            found.push(each(name, super::decode(Table::Identities, value)?));
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(found)
    }
}
