//! Binds LDAP users to their directory entries. A DN changes when its entry moves, and can be given to a newcomer.

use super::{
    ldap::Lookup,
    login::user_id,
    provider::{Person, unreachable},
    sessions::{denied, not_changed},
    store::{Identities, Read, WRONG_ANSWER},
};
use ashlar_catalog::rights::{Binding, ExternalUser, RightsAnswer, RightsChange, RightsQuery};
use ashlar_s3api::error::S3Result;
use ashlar_types::{Feature, ObjectError};
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;

pub const NO_ENTRY_ID: &str = "the directory shows neither entryUUID nor objectGUID, so the user is known only by the DN: \
    a move makes a new user, and a newcomer with this DN gets its rights";

/// An LDAP user, existing or deleted.
#[derive(Clone, Debug)]
pub struct LdapUser {
    pub id: String,
    pub provider: String,
    /// The user's last known DN.
    pub dn: String,
    pub binding: Option<Binding>,
}

impl LdapUser {
    /// Whether a login at the DN finds this user without a binding.
    pub fn is_named_by_dn(&self) -> bool {
        self.id == user_id("ldap", &self.provider, &self.dn)
    }
}

impl Identities {
    /// The default below feature level 6.
    pub(super) async fn external(&self, id: &str) -> Result<ExternalUser, ObjectError> {
        self.read_external(id, Read::Linearizable).await
    }

    pub(super) async fn read_external(&self, id: &str, read: Read) -> Result<ExternalUser, ObjectError> {
        if !self.member.has(Feature::ExternalUsers) {
            return Ok(ExternalUser::default());
        }
        let answer = self.read(RightsQuery::External { id: id.to_owned() }, read).await?;
        if let RightsAnswer::External(user) = answer { Ok(*user) } else { Err(WRONG_ANSWER) }
    }

    /// The user whom a directory entry stands for. A new one is named by the DN, unless another entry had that first.
    pub(super) async fn id_of_entry(&self, provider: &str, person: &Person) -> S3Result<String> {
        let by_dn = user_id("ldap", provider, &person.subject);
        // Read before the index, so that a concurrent first login of the same entry is not taken for another user.
        let ExternalUser { binding: taken, is_blocked, .. } = self.external(&by_dn).await?;
        let Some(entry) = person.entry.as_ref().filter(|_| self.member.has(Feature::ExternalUsers)) else {
            if taken.is_some() {
                return Err(denied(format!(
                    "The directory no longer shows the user's entryUUID or objectGUID. An administrator must restore that, or run `ashlar idp rebind {provider}`."
                )));
            }
            return Ok(by_dn);
        };
        let bound =
            self.ask(RightsQuery::BoundUser { provider: provider.to_owned(), entry: entry.clone() }).await?;
        if let RightsAnswer::BoundUser(user) = bound {
            return Ok(user.0);
        }
        // An entry that was away when its user was bound may have come back. It must not get past a disable.
        let may_be_disabled = taken.as_ref().is_some_and(|binding| binding.entry.is_none())
            && (is_blocked || self.user(&by_dn).await?.is_some_and(|user| user.state.disabled));
        Ok(if taken.is_none() || may_be_disabled { by_dn } else { user_id("ldap", provider, entry) })
    }

    /// Those of all configured directories, ordered by id. Needs feature level 6.
    #[ashlar_runtime::boxed]
    pub async fn ldap_users(&self) -> S3Result<Vec<LdapUser>> {
        let mut providers = self.configured().await?;
        providers.retain(|(_, config)| config.ldap.is_some());
        if providers.is_empty() {
            return Ok(Vec::new());
        }
        let (RightsAnswer::Users(users), RightsAnswer::Bindings(bindings)) =
            (self.ask(RightsQuery::Users).await?, self.ask(RightsQuery::Bindings).await?)
        else {
            return Err(WRONG_ANSWER.into());
        };
        let external = users.into_iter().filter(|(_, state)| state.provider.is_some());
        let mut all: BTreeMap<_, _> = external.map(|(id, _)| (id, None)).collect();
        all.extend(bindings);
        let users = all.into_iter().filter_map(|(id, binding)| {
            let (provider, subject) = id.strip_prefix("ldap:")?.split_once(':')?;
            let provider = providers.iter().find(|(stored, _)| stored.name == provider)?.0.name.clone();
            let dn = binding.as_ref().map_or_else(
                || percent_decode_str(subject).decode_utf8_lossy().into_owned(),
                |binding| binding.dn.clone(),
            );
            Some(LdapUser { id, provider, dn, binding })
        });
        Ok(users.collect())
    }

    /// The binding to what is now at the user's DN. `None`: that entry shows no id.
    #[ashlar_runtime::boxed]
    pub async fn binding_at_dn(&self, user: &LdapUser) -> S3Result<Option<Binding>> {
        let providers = self.configured().await?;
        let found = providers.iter().find(|(stored, _)| stored.name == user.provider);
        let found = found.and_then(|(stored, config)| self.directory(config, &stored.secret.0));
        let directory = found.ok_or_else(|| denied("The provider was removed."))?;
        let found = directory.look_up(Lookup::Entry(&user.dn)).await;
        Ok(match found.map_err(|error| unreachable(&user.provider, error))? {
            Some(Person { entry: None, .. }) => None,
            found => Some(Binding { entry: found.and_then(|person| person.entry), dn: user.dn.clone() }),
        })
    }

    /// Fails if the user's binding has changed since it was read.
    #[ashlar_runtime::boxed]
    pub async fn bind(&self, user: &LdapUser, binding: Option<Binding>) -> S3Result<()> {
        let LdapUser { id: user, provider, binding: expected, .. } = user.clone();
        self.change(RightsChange::BindUser { provider, user, expected, binding })
            .await
            .map(drop)
            .map_err(not_changed)
    }
}
