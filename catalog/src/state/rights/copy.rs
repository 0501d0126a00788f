//! Reads identities for the other site, and writes those of the primary on a standby.
//!
//! A row whose policies, groups, user or provider are missing is refused, so the invariants of this module's parent hold
//! whatever arrives.

use super::{pair, set_state, state};
use crate::{
    command::{Done, Refusal},
    rights::{BoundUser, ExternalUser, KeyState, PolicyNames, Provider, Secret, UserState},
    site::{Item, Kind, Name, SiteAnswer},
    state::{
        StateError,
        apply::{Applied, Apply, Halt},
        decode, for_each,
        identities::row_key,
        query::Reader,
    },
    tables::{
        self,
        record::{AccessKeyRecord, DeletedUserRecord, UserRecord},
    },
};
use ashlar_kv::{KeyRange, Table::Identities};
use ashlar_types::{
    Revision,
    identity::ROOT_USER,
    service::{PolicyDocument, User},
};
use std::ops::ControlFlow;

const PAGE_BYTES: usize = 512 << 10;
/// In the order of [`Kind`].
const PREFIXES: [(Kind, &[u8]); 9] = [
    (Kind::Policy, tables::POLICIES),
    (Kind::Group, tables::USER_GROUPS),
    (Kind::DisabledGroup, tables::DISABLED_GROUPS),
    (Kind::Mapping, tables::PROVIDER_GROUPS),
    (Kind::User, tables::USERS),
    (Kind::DeletedUser, tables::DELETED_USERS),
    (Kind::External, tables::EXTERNAL_USERS),
    (Kind::Key, tables::ACCESS_KEYS),
    (Kind::Limits, tables::LIMITS),
];

impl Reader<'_> {
    pub(in crate::state) fn site_items(&self, from: &Name) -> Result<SiteAnswer, StateError> {
        let (mut items, mut bytes, mut next) = (Vec::new(), 0, None);
        let providers = self.identities(tables::PROVIDERS, |_, provider: Provider| provider.created)?;
        for (kind, prefix) in PREFIXES.into_iter().filter(|(kind, _)| *kind >= from.0) {
            let mut range = KeyRange::prefix(prefix);
            range.from.extend(from.1.bytes().take(if kind == from.0 {
                crate::command::NAME_LEN_MAX
            } else {
                0
            }));
            for_each(self.kv, Identities, &range, |row, value| {
                let name = Name(kind, String::from_utf8_lossy(&row[prefix.len()..]).into_owned());
                if bytes >= PAGE_BYTES {
                    next.get_or_insert(name);
                    return Ok(ControlFlow::Break(()));
                }
                bytes += row.len() + value.len();
                items.extend(item(&name, value, &providers)?.map(|item| (name, item)));
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(SiteAnswer::Items(items, next))
    }
}

/// `providers`: when each existing one was created.
fn item(Name(kind, name): &Name, value: &[u8], providers: &[Revision]) -> Result<Option<Item>, StateError> {
    Ok(match kind {
        Kind::User | Kind::DeletedUser if name == ROOT_USER => None,
        Kind::Policy => Some(Item::Policy(decode::<PolicyDocument>(Identities, value)?.text)),
        Kind::Group | Kind::Mapping => Some(Item::Policies(decode::<PolicyNames>(Identities, value)?.0)),
        Kind::User => {
            let record: UserRecord = decode(Identities, value)?;
            let state = UserState { sessions_from: 0, ..record.state()? };
            Some(Item::User(Box::new((record.user, record.policies, state))))
        }
        Kind::DeletedUser => Some(Item::DeletedUser),
        Kind::DisabledGroup => Some(Item::DisabledGroup),
        Kind::Limits => Some(Item::Limits(decode(Identities, value)?)),
        Kind::External => {
            let ExternalUser { binding, is_blocked, .. } = decode(Identities, value)?;
            (binding.is_some() || is_blocked).then_some(Item::External { binding, is_blocked })
        }
        Kind::Key => {
            let AccessKeyRecord { secret, user, kept } = decode(Identities, value)?;
            let mut state: Box<KeyState> = state(&kept)?;
            if let Some(login) = state.service.as_mut().and_then(|account| account.login.as_mut()) {
                login.provider_created = Revision(providers.contains(&login.provider_created).into());
            }
            (user != ROOT_USER).then_some(Item::Key { secret: Secret(secret), user, state })
        }
    })
}

impl Apply<'_> {
    pub(in crate::state) fn copy_items(&mut self, items: &[(Name, Option<Item>)]) -> Applied {
        let copied = items.iter().map(|(name, item)| match self.copy_item(name, item.as_ref()) {
            Err(Halt::Refused(_)) => Ok(false),
            copied => copied.map(|_| true),
        });
        Ok(Done::Filled(copied.collect::<Applied<_>>()?))
    }

    fn copy_item(&mut self, Name(kind, name): &Name, item: Option<&Item>) -> Applied {
        let row = row_key(PREFIXES[*kind as usize].1, name)?;
        let key: Option<AccessKeyRecord> =
            if *kind == Kind::Key { self.record(Identities, &row)? } else { None };
        if *kind == Kind::User && name == ROOT_USER || key.as_ref().is_some_and(|key| key.user == ROOT_USER) {
            return Err(Refusal::Conflict.into());
        }
        match (kind, item) {
            (Kind::Policy, Some(Item::Policy(text))) => return self.put_policy(name, text),
            (Kind::Policy, None) => return self.delete_policy(name),
            (Kind::Group | Kind::Mapping, Some(Item::Policies(names))) => {
                names.iter().try_for_each(|name| self.check_policy(name))?;
                self.put(Identities, row, &PolicyNames(names.clone()));
            }
            (Kind::Group, None) => return self.delete_group(name),
            (Kind::DisabledGroup, Some(Item::DisabledGroup)) => return self.set_group_disabled(name, true),
            (Kind::DisabledGroup | Kind::Mapping | Kind::DeletedUser | Kind::Limits, None) => {
                self.remove(Identities, row)
            }
            (Kind::Limits, Some(Item::Limits(limits))) => {
                self.check_limited(name)?;
                return self.put_limits(name, limits);
            }
            (Kind::User, Some(Item::User(user))) if user.0.id == *name => self.copy_user(row, user)?,
            (Kind::User, None) => {
                self.note_discarded(name)?;
                return self.delete_user(name);
            }
            (Kind::DeletedUser, Some(Item::DeletedUser)) => {
                self.put(Identities, row, &DeletedUserRecord { deleted: self.now() })
            }
            (Kind::External, Some(Item::External { binding, is_blocked })) => {
                self.copy_external(
                    name,
                    ExternalUser { login: None, binding: binding.clone(), is_blocked: *is_blocked },
                )?;
            }
            (Kind::Key, Some(Item::Key { secret, user, state })) if user != ROOT_USER => {
                let new = AccessKeyRecord {
                    secret: secret.0.clone(),
                    user: user.clone(),
                    kept: Default::default(),
                };
                self.copy_key(name, new, *state.clone())?;
            }
            (Kind::Key, None) => return self.delete_access_key(name),
            _ => return Err(Refusal::NotUnderstood.into()),
        }
        Ok(Done::Nothing)
    }

    fn copy_user(
        &mut self,
        row: Vec<u8>,
        (user, policies, wanted): &(User, Vec<String>, UserState),
    ) -> Applied<()> {
        policies.iter().try_for_each(|name| self.check_policy(name))?;
        wanted.groups.iter().try_for_each(|name| self.user_group(name).map(drop))?;
        let disabled = wanted.disabled || self.is_user_revoked(&user.id)?;
        let known =
            self.record::<UserRecord>(Identities, &row)?.as_ref().map(UserRecord::state).transpose()?;
        let sessions_from =
            known.filter(|_| !disabled).map_or_else(|| self.next_revision().0, |known| known.sessions_from);
        let mut record =
            UserRecord { user: user.clone(), policies: policies.clone(), kept: Default::default() };
        set_state(&mut record.kept, &UserState { disabled, sessions_from, ..wanted.clone() });
        self.put(Identities, row, &record);
        Ok(())
    }

    fn copy_key(&mut self, id: &str, mut key: AccessKeyRecord, mut state: KeyState) -> Applied<()> {
        let entry = row_key(tables::SERVICE_ACCOUNTS, &pair(&key.user, id))?;
        self.user(&key.user)?;
        if let Some(login) = state
            .service
            .as_mut()
            .and_then(|account| account.login.as_mut())
            .filter(|login| login.provider_created.0 > 0)
        {
            login.provider_created =
                self.promised::<Provider>(Identities, &self.provider_row(&login.provider)?)?.created;
        }
        set_state(&mut key.kept, &state);
        state.disabled |= self.is_key_revoked(id, &key)?;
        self.delete_access_key(id)?;
        set_state(&mut key.kept, &state);
        self.revoke_sessions_of_key(&mut key);
        self.put(Identities, tables::identity(tables::ACCESS_KEYS, id), &key);
        state.service.iter().for_each(|account| self.put(Identities, entry.clone(), &account.expires));
        Ok(())
    }

    /// The primary's binding wins over one that a login here has made.
    fn copy_external(&mut self, id: &str, wanted: ExternalUser) -> Applied<()> {
        // The id of an external user is `KIND:PROVIDER:NAME`.
        let (provider, known) = (id.split(':').nth(1).unwrap_or_default(), self.external(id)?.binding);
        if known != wanted.binding {
            if let Some(entry) = wanted.binding.as_ref().and_then(|binding| binding.entry.as_ref())
                && let Some(BoundUser(other)) =
                    self.record(Identities, &row_key(tables::BOUND_ENTRIES, &pair(provider, entry))?)?
                && other != id
            {
                self.rebind_user(provider, &other, self.external(&other)?.binding.as_ref(), None)?;
            }
            self.rebind_user(provider, id, known.as_ref(), wanted.binding.as_ref())?;
        }
        let is_blocked = wanted.is_blocked || self.is_user_revoked(id)? && self.user(id).is_err();
        self.change_external(id, |external| {
            external.is_blocked = is_blocked;
            Ok(())
        })?;
        Ok(())
    }
}
