//! From an access key, and a session token if there is one, to the secret and the rights behind them.

use super::{
    claims,
    store::{DEADLINE, Identities, Read},
    token::{Parent, Token, fingerprint},
};
use ashlar_catalog::{
    Ask, ask,
    rights::{KeyRights, RightsAnswer, RightsQuery, Secret, UserRights},
};
use ashlar_datapath::query_error;
use ashlar_s3api::backend::Rejected;
use ashlar_types::{
    ObjectError, Timestamp,
    identity::{CredentialKind, Credentials, Login, Scope},
    service::AccessKey,
};

const REVOKED: Rejected = Rejected::EndedToken("The session was revoked.");

impl Identities {
    pub async fn credentials(&self, id: &str, token: Option<&str>) -> Result<Credentials, Rejected> {
        let mut found = self.stored_credentials(id, token).await?;
        if let Some(login) = &mut found.scope.login
            && let groups = self.complete_groups(&found.key.user.id, login).await?
            && !groups.is_empty()
        {
            let others = Login { groups, ..Login::clone(login) };
            let rights = self.read_user(&found.key.user.id, Some(&others), Read::Local).await?;
            found.scope.denies = rights.ok_or(Rejected::NoSuchKey)?.policies;
            found.scope.denies.retain(|policy| !found.key.policies.contains(policy));
        }
        Ok(found)
    }

    /// Restores the groups that did not fit the login's token, and returns those that had no mapping at the login. If
    /// they cannot be restored, it returns those of the user's latest login.
    async fn complete_groups(&self, user: &str, login: &mut Login) -> Result<Vec<String>, ObjectError> {
        if !claims::lacks_groups(login) {
            return Ok(login.other_groups());
        }
        let latest = self.read_external(user, Read::Local).await?.login;
        let mut groups = latest.map(|latest| latest.groups).unwrap_or_default();
        claims::restore_groups(login, &groups);
        groups.retain(|group| !login.groups.contains(group));
        Ok(groups)
    }

    async fn stored_credentials(&self, id: &str, token: Option<&str>) -> Result<Credentials, Rejected> {
        match token {
            Some(token) => Ok(self.session(id, token, Read::Local).await?.0),
            None if self.are_enabled() => {
                let key = self.read_key(id, Read::Local).await?.ok_or(Rejected::NoSuchKey)?;
                of_key(id, key, self.member.env.clock.wall())
            }
            None => {
                let key =
                    self.member.metadata.ask_local(ask::AccessKey { id: id.to_owned() }, DEADLINE).await;
                key.map_err(query_error)?.map(Credentials::from).ok_or(Rejected::NoSuchKey)
            }
        }
    }

    /// The rights of a user's plain key, without its secret. `None`: there is no such user.
    pub async fn rights_of(&self, user: &str) -> Result<Option<Credentials>, Rejected> {
        self.user(user).await?.map(|rights| of_user("", String::new(), rights, Scope::default())).transpose()
    }

    /// A user's rights for work that runs without a request, with the Denies of the user's last login.
    pub(crate) async fn standing_rights(&self, user: &str) -> Result<Credentials, Rejected> {
        let own = self.user(user).await?.ok_or(Rejected::NoSuchKey)?;
        let Some(provider) = &own.state.provider else {
            return of_user("", String::new(), own, Scope::default());
        };
        let recorded = self.external(user).await?.login;
        let is_recorded = recorded.is_some();
        let mut login = match recorded {
            Some(login) => login,
            None => self.unknown_login(provider).await?,
        };
        let with_login =
            self.read_user(user, Some(&login), Read::Linearizable).await?.ok_or(Rejected::NoSuchKey)?;
        if !is_recorded {
            // Conditions would take these groups for certain.
            login.groups.clear();
        }
        let scope = Scope { login: Some(Box::new(login)), denies: with_login.policies, ..Scope::default() };
        let own = UserRights { login_ended: with_login.login_ended, ..own };
        of_user("", String::new(), own, scope)
    }

    /// Stands for a login from before feature level 6, which may have had any group and any claim.
    async fn unknown_login(&self, provider: &str) -> Result<Login, Rejected> {
        let stored = self
            .providers()
            .await?
            .into_iter()
            .find(|stored| stored.name == provider)
            .ok_or(Rejected::NoSuchKey)?;
        let mapped =
            self.groups(RightsQuery::Mappings { provider: stored.name.clone(), groups: None }).await?;
        Ok(Login {
            provider: stored.name,
            provider_created: stored.created,
            groups: mapped.into_iter().map(|(group, _)| group).collect(),
            policies: Vec::new(),
            claims: ashlar_s3api::claim_keys().map(|key| (key.to_owned(), None)).collect(),
        })
    }

    pub(super) async fn session_secret(&self, read: Read) -> Result<Option<Secret>, ObjectError> {
        let answer = self.read(RightsQuery::SessionSecret, read).await?;
        Ok(if let RightsAnswer::SessionSecret(secret) = answer { Some(secret) } else { None })
    }

    pub(super) async fn session(
        &self,
        id: &str,
        text: &str,
        read: Read,
    ) -> Result<(Credentials, Token), Rejected> {
        let secret = self.session_secret(read).await?;
        let (token, secret_key) =
            secret.and_then(|secret| Token::open(text, &secret, id)).ok_or(Rejected::InvalidToken)?;
        let now = self.member.env.clock.wall();
        if token.expires < now {
            return Err(Rejected::EndedToken("The provided token has expired."));
        }
        let (sessions_from, mut credentials) = match &token.parent {
            Parent::Key { id, fingerprint: known } => {
                let key = self.read_key(id, read).await?;
                let key =
                    key.filter(|key| key.rights.user.id == token.user && fingerprint(&key.secret) == *known);
                let key = key.ok_or(REVOKED)?;
                (key.rights.state.sessions_from, of_key(id, key, now)?)
            }
            Parent::Login(login) => {
                let rights = self.read_user(&token.user, Some(login), read).await?.ok_or(REVOKED)?;
                let scope = Scope { login: Some(Box::new(login.clone())), ..Scope::default() };
                (rights.state.sessions_from, of_user(id, String::new(), rights, scope)?)
            }
        };
        // A higher generation is newer than this node's copy.
        if token.generation < sessions_from {
            return Err(REVOKED);
        }
        (credentials.key.id, credentials.key.secret) = (id.to_owned(), secret_key);
        credentials.scope.kind = token.kind.clone();
        credentials.scope.expires = Some(token.expires);
        credentials.scope.limits.extend_from_slice(&token.limits);
        Ok((credentials, token))
    }
}

pub(super) fn of_key(id: &str, key: KeyRights, now: Timestamp) -> Result<Credentials, Rejected> {
    if key.state.disabled {
        return Err(Rejected::Unusable("The access key is disabled."));
    }
    let scope = key.state.service.map_or_else(Scope::default, |account| Scope {
        kind: CredentialKind::ServiceAccount,
        restricted: false,
        denies: Vec::new(),
        limits: account.policy.into_iter().collect(),
        login: account.login.map(Box::new),
        expires: account.expires,
    });
    if scope.expires.is_some_and(|expires| expires < now) {
        return Err(Rejected::Unusable("The service account has expired."));
    }
    of_user(id, key.secret.0, key.rights, scope)
}

fn of_user(id: &str, secret: String, rights: UserRights, scope: Scope) -> Result<Credentials, Rejected> {
    if rights.state.disabled {
        return Err(Rejected::Unusable("The user is disabled."));
    }
    if rights.login_ended {
        return Err(Rejected::Unusable("The user's identity provider was removed."));
    }
    let key = AccessKey { id: id.to_owned(), secret, user: rights.user, policies: rights.policies };
    Ok(Credentials { key, scope: Scope { restricted: rights.state.restricted, ..scope } })
}
