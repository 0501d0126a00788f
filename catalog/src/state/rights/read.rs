//! Group 0: answers the questions of [`crate::rights`].

use super::{SESSIONS_FROM, field, pair, rows_of, state};
use crate::{
    command::NAME_LEN_MAX,
    encoding::Row,
    rights::{
        Disabled, ExternalUser, KeyRights, KeyState, PolicyNames, Provider, RightsAnswer, RightsQuery,
        Secret, UserRights,
    },
    state::{StateError, decode, for_each, query::Reader},
    tables::{
        self,
        record::{AccessKeyRecord, DeletedUserRecord, UserRecord},
    },
};
use ashlar_kv::{KeyRange, Table::Identities};
use ashlar_types::{
    Timestamp,
    identity::{EVERYONE, Login, built_in_policy, policy_of_disabled},
    service::PolicyDocument,
};
use std::ops::ControlFlow;

/// About 1 MiB with the longest policies.
const KEY_PAGE_LEN: usize = 256;
const MISSING: StateError = StateError::MissingRow { table: Identities };

impl Reader<'_> {
    pub(in crate::state) fn rights(&self, query: &RightsQuery) -> Result<RightsAnswer, StateError> {
        Ok(match query {
            RightsQuery::Key { id } => {
                self.key_rights(id)?.map_or(RightsAnswer::Absent, |key| RightsAnswer::Key(Box::new(key)))
            }
            RightsQuery::User { id, login } => {
                let rights = self.user_rights(id, login.as_ref())?;
                rights.map_or(RightsAnswer::Absent, |rights| RightsAnswer::User(Box::new(rights)))
            }
            RightsQuery::SessionSecret => self
                .named(tables::SESSION_SECRET, "")?
                .map_or(RightsAnswer::Absent, RightsAnswer::SessionSecret),
            RightsQuery::Users => {
                let users = self
                    .identities(tables::USERS, |id, user: UserRecord| Ok((id.to_owned(), user.state()?)))?;
                RightsAnswer::Users(users.into_iter().collect::<Result<_, StateError>>()?)
            }
            RightsQuery::Keys { service_accounts_of: Some(user) } => {
                RightsAnswer::Keys(self.service_accounts(user)?)
            }
            RightsQuery::Keys { service_accounts_of: None } => {
                RightsAnswer::Keys(self.keys_with(super::STATE, "", usize::MAX)?)
            }
            RightsQuery::KeyPage { after } => {
                RightsAnswer::Keys(self.keys_with(super::STATE, after, KEY_PAGE_LEN)?)
            }
            RightsQuery::ImportedKeys { after } => {
                RightsAnswer::Keys(self.keys_with(AccessKeyRecord::IMPORTED, after, KEY_PAGE_LEN)?)
            }
            RightsQuery::Groups => RightsAnswer::Groups(
                self.identities(tables::USER_GROUPS, |name, names| (name.to_owned(), names))?,
            ),
            RightsQuery::DisabledGroups => RightsAnswer::DisabledGroups(
                self.identities(tables::DISABLED_GROUPS, |name, _: Disabled| name.to_owned())?,
            ),
            RightsQuery::Providers => {
                RightsAnswer::Providers(self.identities(tables::PROVIDERS, |_, provider| provider)?)
            }
            RightsQuery::Mappings { provider, groups: None } => {
                RightsAnswer::Groups(self.below(tables::PROVIDER_GROUPS, provider)?)
            }
            RightsQuery::Mappings { provider, groups: Some(groups) } => {
                let mut mapped = Vec::new();
                for group in groups {
                    let names = self.named(tables::PROVIDER_GROUPS, &pair(provider, group))?;
                    mapped.extend(names.map(|names| (group.clone(), names)));
                }
                RightsAnswer::Groups(mapped)
            }
            RightsQuery::External { id } => {
                RightsAnswer::External(Box::new(self.named(tables::EXTERNAL_USERS, id)?.unwrap_or_default()))
            }
            RightsQuery::BoundUser { provider, entry } => self
                .named(tables::BOUND_ENTRIES, &pair(provider, entry))?
                .map_or(RightsAnswer::Absent, RightsAnswer::BoundUser),
            RightsQuery::Bindings => RightsAnswer::Bindings(
                self.identities(tables::EXTERNAL_USERS, |id, user: ExternalUser| {
                    (id.to_owned(), user.binding)
                })?,
            ),
            RightsQuery::WasDeleted { id } => RightsAnswer::WasDeleted(
                self.named::<DeletedUserRecord>(tables::DELETED_USERS, id)?.is_some(),
            ),
            RightsQuery::Policies { names } => {
                let mut existing = Vec::new();
                for name in names {
                    existing.extend(self.policy(name)?.map(|policy| policy.name));
                }
                RightsAnswer::Policies(existing)
            }
        })
    }

    pub(in crate::state) fn key_rights(&self, id: &str) -> Result<Option<KeyRights>, StateError> {
        let Some(key) = self.named::<AccessKeyRecord>(tables::ACCESS_KEYS, id)? else { return Ok(None) };
        let state: KeyState = state(&key.kept)?;
        let login = state.service.as_ref().and_then(|account| account.login.as_ref());
        let mut rights = self.user_rights(&key.user, login)?.ok_or(MISSING)?;
        rights.state.sessions_from = rights.state.sessions_from.max(field(&key.kept, SESSIONS_FROM)?);
        Ok(Some(KeyRights { secret: Secret(key.secret), state, rights }))
    }

    fn user_rights(&self, id: &str, login: Option<&Login>) -> Result<Option<UserRights>, StateError> {
        let Some(record) = self.named::<UserRecord>(tables::USERS, id)? else { return Ok(None) };
        let (state, mut names) = (record.state()?, record.policies);
        let mut policies: Vec<PolicyDocument> = Vec::new();
        for group in &state.groups {
            names.extend(self.named::<PolicyNames>(tables::USER_GROUPS, group)?.ok_or(MISSING)?.0);
            policies.extend(
                self.named::<Disabled>(tables::DISABLED_GROUPS, group)?.map(|_| policy_of_disabled(group)),
            );
        }
        let mut login_ended = false;
        if let Some(login) = login {
            let provider: Option<Provider> = self.named(tables::PROVIDERS, &login.provider)?;
            login_ended = provider.is_none_or(|provider| provider.created != login.provider_created);
            for group in login.groups.iter().map(String::as_str).chain([EVERYONE]) {
                let mapped: Option<PolicyNames> =
                    self.named(tables::PROVIDER_GROUPS, &pair(&login.provider, group))?;
                names.extend(mapped.unwrap_or_default().0);
            }
            // These may have been deleted since the login.
            for name in &login.policies {
                policies.extend(self.policy(name)?);
            }
        }
        for name in &names {
            if policies.iter().all(|known| known.name != *name) {
                policies.push(self.policy(name)?.ok_or(MISSING)?);
            }
        }
        Ok(Some(UserRights { user: record.user, state, policies, login_ended }))
    }

    /// The next keys that have the extension field with this tag.
    fn keys_with(
        &self,
        tag: u32,
        after: &str,
        limit: usize,
    ) -> Result<Vec<(String, String, KeyState)>, StateError> {
        let (mut keys, mut range) = (Vec::new(), KeyRange::prefix(tables::ACCESS_KEYS));
        range.from.extend(after.bytes().take(NAME_LEN_MAX));
        for_each(self.kv, Identities, &range, |row, value| {
            let id = tables::parse_identity(row).ok_or(StateError::Key { table: Identities })?;
            let key: AccessKeyRecord = decode(Identities, value)?;
            if id > after && key.kept.has(tag) {
                keys.push((id.to_owned(), key.user, state(&key.kept)?));
            }
            Ok(if keys.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;
        Ok(keys)
    }

    fn service_accounts(&self, user: &str) -> Result<Vec<(String, String, KeyState)>, StateError> {
        let mut keys = Vec::new();
        for (id, _) in self.below::<Option<Timestamp>>(tables::SERVICE_ACCOUNTS, user)? {
            let key: AccessKeyRecord = self.named(tables::ACCESS_KEYS, &id)?.ok_or(MISSING)?;
            keys.push((id, key.user, state(&key.kept)?));
        }
        Ok(keys)
    }

    fn policy(&self, name: &str) -> Result<Option<PolicyDocument>, StateError> {
        Ok(self.named(tables::POLICIES, name)?.or_else(|| built_in_policy(name)))
    }

    fn named<R: Row>(&self, kind: &[u8], name: &str) -> Result<Option<R>, StateError> {
        if name.len() > NAME_LEN_MAX {
            Ok(None)
        } else {
            self.record(Identities, &tables::identity(kind, name))
        }
    }

    /// The rows that belong to a user or a provider, by the rest of their names.
    fn below<R: Row>(&self, kind: &[u8], owner: &str) -> Result<Vec<(String, R)>, StateError> {
        let mut found = Vec::new();
        if owner.len() < NAME_LEN_MAX {
            for_each(self.kv, Identities, &rows_of(kind, owner), |row, value| {
                let name = tables::parse_identity(row).and_then(|name| name.get(owner.len() + 1..));
                found.push((
                    name.ok_or(StateError::Key { table: Identities })?.to_owned(),
                    decode(Identities, value)?,
                ));
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(found)
    }
}
