//! Group 0: applies the changes of [`crate::rights`]. `read` answers its questions.
//!
//! Invariants: a user's groups exist; a group and a provider's group have only policies that exist; every service account
//! has a row in the index by user. Every check comes before the first write.

mod copy;
mod external;
mod import;
mod read;
mod revocations;

use super::{
    StateError,
    apply::{Applied, Apply, Halt},
    identities::row_key,
};
use crate::{
    command::{Done, Refusal},
    encoding::{Extensions, decode, encode},
    rights::{
        Disabled, GROUPS_MAX, KeyState, PolicyNames, Provider, RightsChange, RightsRefusal,
        SERVICE_ACCOUNTS_MAX, Secret, ServiceAccount, UserState,
    },
    tables::{
        self,
        record::{AccessKeyRecord, UserRecord},
    },
};
use ashlar_kv::{KeyRange, Table::Identities};
use ashlar_types::{
    BucketId, Feature, Timestamp,
    identity::built_in_policy,
    service::{PolicyDocument, User},
};
use serde::{Serialize, de::DeserializeOwned};

/// The tag of the extension field with the state of a user or key.
const STATE: u32 = 1;
/// The tag of a key's extension field with a number below which its sessions are revoked.
const SESSIONS_FROM: u32 = 2;

impl From<RightsRefusal> for Halt {
    fn from(refusal: RightsRefusal) -> Self {
        Self::Refused(Refusal::Rights(refusal))
    }
}

fn state<S: DeserializeOwned + Default>(kept: &Extensions) -> Result<S, StateError> {
    field(kept, STATE)
}

fn field<S: DeserializeOwned + Default>(kept: &Extensions, tag: u32) -> Result<S, StateError> {
    let state = kept.get(tag).map(decode).transpose();
    Ok(state.map_err(|source| StateError::Row { table: Identities, source })?.unwrap_or_default())
}

fn set_state<S: Serialize + Default + PartialEq>(kept: &mut Extensions, state: &S) {
    if *state == S::default() { kept.remove(STATE) } else { kept.put(STATE, encode(state)) }
}

impl UserRecord {
    pub(super) fn state(&self) -> Result<UserState, StateError> {
        state(&self.kept)
    }

    pub(crate) fn change_state(&mut self, change: impl FnOnce(&mut UserState)) -> Result<(), StateError> {
        let mut state = self.state()?;
        change(&mut state);
        set_state(&mut self.kept, &state);
        Ok(())
    }
}

/// The name of a row that belongs to a user or a provider.
fn pair(owner: &str, name: &str) -> String {
    format!("{owner}\0{name}")
}

fn rows_of(kind: &[u8], owner: &str) -> KeyRange {
    KeyRange::prefix(&tables::identity(kind, &pair(owner, "")))
}

fn set<T: PartialEq>(field: &mut T, value: T) -> Applied<()> {
    if *field == value {
        return Err(RightsRefusal::Unchanged.into());
    }
    *field = value;
    Ok(())
}

fn set_listed(names: &mut Vec<String>, name: &str, listed: bool) -> Applied<()> {
    set(&mut names.iter().any(|known| known == name), listed)?;
    names.retain(|known| known != name);
    names.extend(listed.then(|| name.to_owned()));
    Ok(())
}

impl Apply<'_> {
    pub(super) fn change_rights(&mut self, change: &RightsChange) -> Applied {
        match change {
            RightsChange::SetUserDisabled { user, disabled: false } if self.external(user)?.is_blocked => {
                self.change_external(user, |external| set(&mut external.is_blocked, false))
            }
            RightsChange::SetUserDisabled { user, disabled } => {
                self.change_user(user, |state| set(&mut state.disabled, *disabled))?;
                if *disabled { self.revoke_sessions(user) } else { Ok(Done::Nothing) }
            }
            RightsChange::SetDefaultRights { user, allowed } => self.change_user(user, |state| match state {
                UserState { provider: Some(_), .. } if *allowed => Err(RightsRefusal::ExternalUser.into()),
                _ if *allowed && !state.groups.is_empty() => Err(RightsRefusal::InGroup.into()),
                _ => set(&mut state.restricted, !allowed),
            }),
            RightsChange::SetLimits { user, changes } => self.set_limits(user, changes),
            RightsChange::RevokeSessions { user } => self.revoke_sessions(user),
            RightsChange::SetKeyDisabled { id, disabled } => self.set_key_disabled(id, *disabled),
            RightsChange::SetMfaDevice { user, device } => self.change_user(user, |state| {
                if state.mfa.is_some() && device.is_some() {
                    return Err(RightsRefusal::HasMfaDevice.into());
                }
                set(&mut state.mfa, device.clone())
            }),
            RightsChange::CreateGroup { name } => {
                let row = row_key(tables::USER_GROUPS, name)?;
                set(&mut self.record::<PolicyNames>(Identities, &row)?.is_some(), true)?;
                self.put(Identities, row, &PolicyNames::default());
                Ok(Done::Nothing)
            }
            RightsChange::DeleteGroup { name } => self.delete_group(name),
            RightsChange::SetGroupDisabled { name, disabled } => self.set_group_disabled(name, *disabled),
            RightsChange::CreateRestrictedUser { user, id, secret, restore } => {
                self.create_user(user, id, &secret.0, *restore)?;
                self.change_user(&user.id, |state| set(&mut state.restricted, true))
            }
            RightsChange::UpdateServiceAccount { id, user, expected, account, secret } => {
                self.update_service_account((id, user), expected, account, secret.as_ref())
            }
            RightsChange::SetGroupMember { group, user, member } => {
                self.user_group(group)?;
                self.change_user(user, |state| {
                    set_listed(&mut state.groups, group, *member)?;
                    state.restricted = true;
                    if state.groups.len() > GROUPS_MAX {
                        Err(RightsRefusal::TooManyGroups.into())
                    } else {
                        Ok(())
                    }
                })
            }
            RightsChange::SetGroupPolicy { group, policy, attached } => {
                let (row, mut names) = self.user_group(group)?;
                self.check_policy(policy)?;
                set_listed(&mut names.0, policy, *attached)?;
                self.put(Identities, row, &names);
                Ok(Done::Nothing)
            }
            RightsChange::CreateServiceAccount { id, secret, user, account } => {
                let provider = self.user(user)?.state()?.provider;
                if provider.as_ref() != account.login.as_ref().map(|login| &login.provider) {
                    return Err(RightsRefusal::ExternalUser.into());
                }
                self.create_service_account(id, secret, user, account)
            }
            RightsChange::AllowBucket { bucket, user, policy, text, id, secret } => {
                self.allow_bucket(*bucket, user, (policy, text), (id, secret))
            }
            RightsChange::SetBucketOwner { bucket, owner } => {
                let (row, mut known) = self.active_bucket(*bucket)?;
                self.user(owner)?;
                set(&mut known.info.owner, owner.clone())?;
                self.put(ashlar_kv::Table::Directory, row, &known);
                Ok(Done::Nothing)
            }
            RightsChange::PutProvider { name, config, secret, replace } => {
                let row = row_key(tables::PROVIDERS, name)?;
                let created = match self.record::<Provider>(Identities, &row)? {
                    Some(_) if !replace => return Err(RightsRefusal::ProviderExists.into()),
                    Some(known) => known.created,
                    None => self.next_revision(),
                };
                let (name, config, secret) = (name.clone(), config.clone(), secret.clone());
                self.put(Identities, row, &Provider { name, created, config, secret });
                Ok(Done::Nothing)
            }
            RightsChange::DeleteProvider { name } => {
                let row = self.provider_row(name)?;
                for group in self.keys(Identities, &rows_of(tables::PROVIDER_GROUPS, name), usize::MAX)? {
                    self.remove(Identities, group);
                }
                self.remove(Identities, row);
                Ok(Done::Nothing)
            }
            RightsChange::MapProviderGroup { provider, group, policy, mapped } => {
                self.provider_row(provider)?;
                self.check_policy(policy)?;
                let row = row_key(tables::PROVIDER_GROUPS, &pair(provider, group))?;
                let mut names: PolicyNames = self.record(Identities, &row)?.unwrap_or_default();
                set_listed(&mut names.0, policy, *mapped)?;
                if names.0.is_empty() {
                    self.remove(Identities, row)
                } else {
                    self.put(Identities, row, &names)
                }
                Ok(Done::Nothing)
            }
            RightsChange::ImportPolicy { name, text } => self.import_policy(name, text),
            RightsChange::ImportGroup { name, policies } => self.import_group(name, policies),
            RightsChange::ImportUser { id, secret, policies, groups, disabled } => {
                let state = UserState {
                    disabled: *disabled,
                    restricted: true,
                    groups: groups.clone(),
                    ..UserState::default()
                };
                self.import_user(id, secret.as_ref(), policies, state)
            }
            RightsChange::ImportServiceAccount { id, secret, user, account, disabled } => {
                self.user(user)?;
                self.create_service_account(id, secret, user, account)?;
                self.mark_key_imported(id)?;
                if *disabled { self.set_key_disabled(id, true) } else { Ok(Done::Nothing) }
            }
            RightsChange::RegisterUser { user, provider } => self.register_user(user, provider),
            RightsChange::RecordLogin { user, login } => {
                self.user(user)?;
                self.change_external(user, |external| set(&mut external.login, Some(*login.clone())))
            }
            RightsChange::BindUser { provider, user, expected, binding } => {
                self.bind_user(provider, user, expected.as_ref(), binding.as_ref())
            }
            RightsChange::SetSessionSecret { secret, replace } => {
                if !replace && self.record::<Secret>(Identities, tables::SESSION_SECRET)?.is_some() {
                    return Err(RightsRefusal::Unchanged.into());
                }
                self.put(Identities, tables::SESSION_SECRET.to_vec(), secret);
                Ok(Done::Nothing)
            }
        }
    }

    pub(super) fn has_rights(&self) -> bool {
        self.group.has(Feature::Rights)
    }

    /// Refuses a policy that is neither stored nor built in.
    pub(super) fn check_policy(&self, name: &str) -> Applied<()> {
        let is_stored =
            self.record::<PolicyDocument>(Identities, &row_key(tables::POLICIES, name)?)?.is_some();
        if is_stored || self.has_rights() && built_in_policy(name).is_some() {
            Ok(())
        } else {
            Err(Refusal::NoSuchPolicy.into())
        }
    }

    pub(super) fn is_policy_of_a_group(&self, policy: &str) -> Applied<bool> {
        for kind in [tables::USER_GROUPS, tables::PROVIDER_GROUPS] {
            let groups = self.rows::<PolicyNames>(Identities, &KeyRange::prefix(kind))?;
            if groups.iter().flat_map(|(_, names)| &names.0).any(|name| name == policy) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn revoke_sessions(&mut self, user: &str) -> Applied {
        self.user(user)?;
        let from = self.next_revision().0;
        self.change_user(user, |state| set(&mut state.sessions_from, from))
    }

    /// Revokes the sessions of this key, and of any earlier key with its id.
    pub(super) fn revoke_sessions_of_key(&mut self, key: &mut AccessKeyRecord) {
        if self.group.has(Feature::KeyGenerations) {
            key.kept.put(SESSIONS_FROM, encode(&self.next_revision().0));
        }
    }

    pub(super) fn unlist_service_account(&mut self, id: &str, key: &AccessKeyRecord) -> Applied<()> {
        if state::<KeyState>(&key.kept)?.service.is_some() {
            self.remove(Identities, tables::identity(tables::SERVICE_ACCOUNTS, &pair(&key.user, id)));
        }
        Ok(())
    }

    fn change_user(&mut self, id: &str, change: impl FnOnce(&mut UserState) -> Applied<()>) -> Applied {
        let mut record = self.user(id)?;
        let mut state = record.state()?;
        change(&mut state)?;
        set_state(&mut record.kept, &state);
        self.put(Identities, row_key(tables::USERS, id)?, &record);
        Ok(Done::Nothing)
    }

    fn set_key_disabled(&mut self, id: &str, disabled: bool) -> Applied {
        let row = row_key(tables::ACCESS_KEYS, id)?;
        let mut key: AccessKeyRecord = self.record(Identities, &row)?.ok_or(Refusal::NoSuchAccessKey)?;
        let mut state: KeyState = state(&key.kept)?;
        set(&mut state.disabled, disabled)?;
        set_state(&mut key.kept, &state);
        self.revoke_sessions_of_key(&mut key);
        self.put(Identities, row, &key);
        Ok(Done::Nothing)
    }

    fn user_group(&self, name: &str) -> Applied<(Vec<u8>, PolicyNames)> {
        let row = row_key(tables::USER_GROUPS, name)?;
        let names = self.record(Identities, &row)?.ok_or(RightsRefusal::NoSuchGroup)?;
        Ok((row, names))
    }

    fn delete_group(&mut self, name: &str) -> Applied {
        let (row, _) = self.user_group(name)?;
        for (_, user) in self.rows::<UserRecord>(Identities, &KeyRange::prefix(tables::USERS))? {
            if user.state()?.groups.iter().any(|group| group == name) {
                return Err(RightsRefusal::GroupNotEmpty.into());
            }
        }
        self.remove(Identities, row);
        if self.group.has(Feature::MinioAdmin) {
            self.remove(Identities, tables::identity(tables::DISABLED_GROUPS, name));
        }
        Ok(Done::Nothing)
    }

    fn set_group_disabled(&mut self, name: &str, disabled: bool) -> Applied {
        self.user_group(name)?;
        let row = tables::identity(tables::DISABLED_GROUPS, name);
        set(&mut self.record::<Disabled>(Identities, &row)?.is_some(), disabled)?;
        if disabled {
            self.put(Identities, row, &Disabled)
        } else {
            self.remove(Identities, row)
        }
        Ok(Done::Nothing)
    }

    fn update_service_account(
        &mut self,
        (id, user): (&str, &str),
        expected: &ServiceAccount,
        account: &ServiceAccount,
        secret: Option<&Secret>,
    ) -> Applied {
        let (row, entry) =
            (row_key(tables::ACCESS_KEYS, id)?, row_key(tables::SERVICE_ACCOUNTS, &pair(user, id))?);
        let mut key: AccessKeyRecord = self.record(Identities, &row)?.ok_or(Refusal::NoSuchAccessKey)?;
        let mut state: KeyState = state(&key.kept)?;
        if key.user != user || state.service.as_ref() != Some(expected) {
            return Err(Refusal::Conflict.into());
        }
        if let Some(Secret(secret)) = secret.filter(|secret| secret.0 != key.secret) {
            key.secret.clone_from(secret);
            key.kept.remove(AccessKeyRecord::IMPORTED);
        } else if account == expected {
            return Err(RightsRefusal::Unchanged.into());
        }
        state.service = Some(account.clone());
        set_state(&mut key.kept, &state);
        self.revoke_sessions_of_key(&mut key);
        self.put(Identities, row, &key);
        self.put(Identities, entry, &account.expires);
        Ok(Done::Nothing)
    }

    fn provider_row(&self, name: &str) -> Applied<Vec<u8>> {
        let row = row_key(tables::PROVIDERS, name)?;
        self.record::<Provider>(Identities, &row)?.ok_or(RightsRefusal::NoSuchProvider)?;
        Ok(row)
    }

    fn create_service_account(
        &mut self,
        id: &str,
        secret: &Secret,
        user: &str,
        account: &ServiceAccount,
    ) -> Applied {
        let (row, entry) =
            (row_key(tables::ACCESS_KEYS, id)?, row_key(tables::SERVICE_ACCOUNTS, &pair(user, id))?);
        if self.has_access_key(id)? {
            return Err(Refusal::AccessKeyTaken.into());
        }
        let listed = self.rows::<Option<Timestamp>>(Identities, &rows_of(tables::SERVICE_ACCOUNTS, user))?;
        let (expired, live): (Vec<_>, Vec<_>) =
            listed.into_iter().partition(|(_, expires)| expires.is_some_and(|expires| expires < self.now()));
        if live.len() >= SERVICE_ACCOUNTS_MAX {
            return Err(RightsRefusal::TooManyServiceAccounts.into());
        }
        for (old, _) in expired {
            let old = tables::parse_identity(&old).and_then(|name| name.strip_prefix(&pair(user, "")));
            self.delete_access_key(old.unwrap_or_default())?;
        }
        let mut key =
            AccessKeyRecord { secret: secret.0.clone(), user: user.to_owned(), kept: Extensions::default() };
        set_state(&mut key.kept, &KeyState { disabled: false, service: Some(account.clone()) });
        self.revoke_sessions_of_key(&mut key);
        self.put(Identities, row, &key);
        self.put(Identities, entry, &account.expires);
        Ok(Done::Nothing)
    }

    fn allow_bucket(
        &mut self,
        bucket: BucketId,
        user: &str,
        (policy, text): (&str, &str),
        (id, secret): (&str, &Secret),
    ) -> Applied {
        let (_, bucket) = self.active_bucket(bucket)?;
        let known: Option<UserRecord> = self.record(Identities, &row_key(tables::USERS, user)?)?;
        let stored: Option<PolicyDocument> = self.record(Identities, &row_key(tables::POLICIES, policy)?)?;
        let state = known.as_ref().map(UserRecord::state).transpose()?.unwrap_or_default();
        let mut policies = known.as_ref().map(|known| known.policies.clone()).unwrap_or_default();
        let has_defaults = known.is_some() && policies.is_empty() && !state.restricted;
        let needs_policy = !(has_defaults && bucket.info.owner == user);
        if known.is_none() && self.was_deleted(user)? {
            return Err(Refusal::UserWasDeleted.into());
        } else if state.provider.is_some() {
            return Err(RightsRefusal::ExternalUser.into());
        } else if needs_policy && has_defaults && self.bucket_of(user)?.is_some() {
            return Err(RightsRefusal::WouldLoseDefaults.into());
        } else if needs_policy && stored.as_ref().is_some_and(|stored| stored.text != text) {
            return Err(RightsRefusal::PolicyDiffers.into());
        }
        let account = ServiceAccount {
            description: policy.to_owned(),
            policy: Some(text.to_owned()),
            ..Default::default()
        };
        self.create_service_account(id, secret, user, &account)?;
        if known.is_none() {
            self.put_user(&User {
                id: user.to_owned(),
                display_name: user.to_owned(),
                email: String::new(),
            })?;
            self.change_user(user, |state| set(&mut state.restricted, true))?;
        }
        if needs_policy && stored.is_none() {
            self.put_policy(policy, text)?;
        }
        if needs_policy && set_listed(&mut policies, policy, true).is_ok() {
            self.set_user_policies(user, &policies)?;
        }
        Ok(Done::Nothing)
    }

    /// Never takes over the id of a local user, existing or deleted.
    fn register_user(&mut self, user: &User, provider: &str) -> Applied {
        self.provider_row(provider)?;
        let known: Option<UserRecord> = self.record(Identities, &row_key(tables::USERS, &user.id)?)?;
        if let Some(mut known) = known {
            if known.state()?.provider.as_deref() != Some(provider) {
                return Err(Refusal::UserExists.into());
            }
            set(&mut known.user, user.clone())?;
            return self.put_user(user);
        }
        if self.external(&user.id)?.is_blocked {
            return Err(Refusal::UserWasDeleted.into());
        }
        self.put_user(user)?;
        let (sessions_from, provider) = (self.next_revision().0, Some(provider.to_owned()));
        self.change_user(&user.id, |state| {
            set(state, UserState { restricted: true, sessions_from, provider, ..UserState::default() })
        })
    }
}
