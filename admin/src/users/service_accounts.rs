//! Service accounts: keys that have their parent's rights at most.

use super::given;
use crate::{Admin, bucket, refused};
use ashlar_catalog::rights::{RightsChange, Secret, ServiceAccount};
use ashlar_gateway::{
    identities::provider,
    users::{allow::bucket_policy, syntax},
};
use ashlar_member::cluster::{
    credentials::{access_key, root_user},
    error::ChangeError,
    settings::duration::show_duration,
};
use ashlar_proto::admin as wire;
use ashlar_s3api::{
    administration::{Caller, Signer},
    policy::{Policy, PolicyOf, minio},
};
use ashlar_types::identity::Login;
use std::time::Duration;
use tonic::Status;

/// It is read with every request.
pub(crate) const POLICY_LEN_MAX: usize = 4096;
/// The length of the access keys that Ashlar and MinIO's clients generate.
const GENERATED_KEY_LEN: usize = 20;
const NOT_PERSONAL: &str = "a service account, a session from AssumeRole or GetSessionToken, and a session with a policy \
    cannot manage service accounts: use the user's own key or login";
const OF_OTHERS: &str = "the service accounts of other users need a policy that allows this method";
const NO_SUCH_ACCOUNT: ChangeError =
    ChangeError::NotFound("no such service account; `ashlar service-account list` shows them");

fn looks_generated(access_key: &str) -> bool {
    access_key.len() == GENERATED_KEY_LEN
        && access_key.bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit())
}

fn to_wire(
    access_key: String,
    user: String,
    account: ServiceAccount,
    disabled: bool,
) -> wire::ServiceAccount {
    let ServiceAccount { description, policy, expires, .. } = account;
    let (document, expires_ms) = (policy.unwrap_or_default(), expires.map(|expires| expires.0));
    wire::ServiceAccount { user, access_key, description, document, expires_ms, disabled }
}

impl Admin {
    /// The signer, if the user is the signer's own.
    fn own(&self, user: &str) -> Option<&Signer> {
        self.signer.as_ref().filter(|signer| user.is_empty() || signer.user == user)
    }

    fn may_manage(&self, user: &str) -> Result<(), Status> {
        match self.own(user) {
            _ if self.caller != Caller::SelfService => Ok(()),
            Some(signer) if signer.scope.is_personal() => Ok(()),
            Some(_) => Err(Status::permission_denied(NOT_PERSONAL)),
            None => Err(Status::permission_denied(OF_OTHERS)),
        }
    }

    async fn disabled_warning(&self, user: &str) -> Result<Option<String>, ChangeError> {
        let is_disabled = self.identities()?.user(user).await?.is_some_and(|known| known.state.disabled);
        Ok(is_disabled
            .then(|| format!("{user} is disabled, so the key does not work until `ashlar user enable`")))
    }

    fn new_key(&self) -> Result<(String, Secret), ChangeError> {
        let key = access_key(&*self.running()?.env.rng, root_user(), "", "");
        Ok((key.id, Secret(key.secret)))
    }

    /// An external user's account keeps the groups of one login, so it must not outlive the provider's limit.
    async fn life(&self, asked_ms: u64, login: Option<&Login>) -> Result<Option<Duration>, Status> {
        let asked = (asked_ms > 0).then(|| Duration::from_millis(asked_ms));
        let Some(login) = login else { return Ok(asked) };
        let config = provider::parse(&self.provider(&login.provider).await?.config);
        let max = Duration::from_millis(config.map_or(0, |config| config.key_life_ms));
        if asked.is_some_and(|asked| asked > max) {
            return Err(Status::invalid_argument(format!(
                "service accounts of this provider's users live at most {}",
                show_duration(max)
            )));
        }
        Ok(asked.or(Some(max)))
    }

    /// The user for whom the caller may make a key, and the login that the key keeps.
    fn parent(&self, user: String, for_another: &str) -> Result<(String, Option<Login>), Status> {
        match self.own(&user) {
            // Whatever policies allow: the new key would outlive these credentials, or escape their limits.
            Some(signer) if !signer.scope.is_personal() => Err(Status::permission_denied(NOT_PERSONAL)),
            Some(signer) => Ok((signer.user.clone(), signer.scope.login.as_deref().cloned())),
            None => {
                given(&user, "the user (--user)")?;
                self.may_change(&user)?;
                self.may_issue_keys(for_another)?;
                Ok((user, None))
            }
        }
    }

    /// The policy of an account, unless the document is empty, and the warnings about it.
    fn reviewed(&self, document: String) -> Result<(Option<String>, Vec<String>), Status> {
        let (document, rewritten) = minio::normalise(document, PolicyOf::User);
        if document.is_empty() {
            return Ok((None, Vec::new()));
        } else if document.len() > POLICY_LEN_MAX {
            return Err(Status::invalid_argument(format!(
                "the policy of a service account can have at most {POLICY_LEN_MAX} bytes"
            )));
        }
        let (policy, warnings) = Policy::review(&document, PolicyOf::User)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        self.identities()?.check_readable(&policy).map_err(ChangeError::from)?;
        Ok((Some(document), [rewritten, warnings].concat()))
    }

    /// Limits the commits and audit entries that a user without admin rights can cause.
    fn count_change(&self, user: &str) -> Result<(), Status> {
        if self.caller != Caller::SelfService {
            return Ok(());
        }
        let counted = self.identities()?.count_new("service accounts", user);
        counted.map_err(|error| Status::resource_exhausted(error.message))
    }

    /// The account with this key, if the caller may see it, with its user and whether it is disabled.
    async fn account(&self, access_key: &str) -> Result<Option<(ServiceAccount, String, bool)>, Status> {
        let key = self.identities()?.key(access_key).await.map_err(ChangeError::from)?;
        let found = key.and_then(|key| Some((key.state.service?, key.rights.user.id, key.state.disabled)));
        let found =
            found.filter(|(_, user, _)| self.caller != Caller::SelfService || self.own(user).is_some());
        found.iter().try_for_each(|(_, user, _)| self.may_manage(user))?;
        Ok(found)
    }

    pub(crate) async fn add_account(
        &self,
        request: wire::CreateServiceAccountRequest,
    ) -> Result<wire::NewServiceAccount, Status> {
        let wire::CreateServiceAccountRequest {
            user,
            description,
            document,
            life_ms,
            access_key,
            secret_key,
        } = request;
        access_key.iter().chain(&secret_key).try_for_each(|chosen| given(chosen, "the value of the key"))?;
        // Any user could otherwise take the id of somebody else's future key. Nobody can predict a random one.
        if access_key.as_deref().is_some_and(|id| !looks_generated(id)) {
            self.may_issue_keys("choosing the access key")?;
        }
        access_key.as_deref().map(syntax::access_key).transpose()?;
        secret_key.as_deref().map(syntax::secret_key).transpose()?;
        let (user, login) = self.parent(user, "creating a service account for another user")?;
        syntax::text("a description", &description)?;
        let (policy, warnings) = self.reviewed(document)?;
        self.count_change(&user)?;
        let now = self.running()?.env.clock.wall();
        let expires = self.life(life_ms, login.as_ref()).await?.map(|life| now.plus(life));
        let (id, secret) = self.new_key()?;
        let (id, secret) = (access_key.unwrap_or(id), secret_key.map_or(secret, Secret));
        let reply = wire::NewServiceAccount {
            user: user.clone(),
            access_key: id.clone(),
            secret_key: secret.0.clone(),
            expires_ms: expires.map(|expires| expires.0),
            warnings: warnings.into_iter().chain(self.disabled_warning(&user).await?).collect(),
        };
        let account = Box::new(ServiceAccount { description, policy, expires, login });
        self.update(RightsChange::CreateServiceAccount { id, secret, user, account }).await?;
        Ok(reply)
    }

    pub(crate) async fn change_account(
        &self,
        request: wire::UpdateServiceAccountRequest,
    ) -> Result<wire::Updated, Status> {
        let wire::UpdateServiceAccountRequest { access_key: id, description, document, life_ms, secret_key } =
            request;
        let (expected, user, _) = self.account(&id).await?.ok_or(NO_SUCH_ACCOUNT)?;
        let (user, login) = self.parent(user, "changing a service account of another user")?;
        // A user who has lost a group since could otherwise use it again.
        if expected.login.is_some() && expected.login != login && (document.is_some() || secret_key.is_some())
        {
            return Err(Status::failed_precondition(
                "the account has the groups of another login, so its policy and secret cannot be changed: create a new one",
            ));
        }
        let (mut account, mut warnings) = (expected.clone(), Vec::new());
        if let Some(secret) = &secret_key {
            given(secret, "the secret key")?;
            syntax::secret_key(secret)?;
        }
        if let Some(description) = description {
            syntax::text("a description", &description)?;
            account.description = description;
        }
        if let Some(document) = document {
            (account.policy, warnings) = self.reviewed(document)?;
        }
        if let Some(life_ms) = life_ms {
            let now = self.running()?.env.clock.wall();
            account.expires = self.life(life_ms, None).await?.map(|life| now.plus(life));
            if account.login.is_some() && (life_ms == 0 || account.expires > expected.expires) {
                return Err(Status::failed_precondition(
                    "the account has the groups of one login, so it cannot be extended: create a new one",
                ));
            }
        }
        self.count_change(&user)?;
        let (expected, account, secret) = (Box::new(expected), Box::new(account), secret_key.map(Secret));
        let updated =
            self.update(RightsChange::UpdateServiceAccount { id, user, expected, account, secret }).await?;
        Ok(wire::Updated { warnings, ..updated })
    }

    pub(crate) async fn accounts(
        &self,
        request: wire::ListServiceAccountsRequest,
    ) -> Result<wire::ListServiceAccountsReply, Status> {
        if !request.access_key.is_empty() {
            let (account, user, disabled) =
                self.account(&request.access_key).await?.ok_or(NO_SUCH_ACCOUNT)?;
            let accounts = vec![to_wire(request.access_key, user, account, disabled)];
            return Ok(wire::ListServiceAccountsReply { accounts, next: String::new() });
        }
        if request.all_users && self.caller == Caller::SelfService {
            return Err(Status::permission_denied(OF_OTHERS));
        }
        self.may_manage(&request.user)?;
        let user = self
            .own(&request.user)
            .map(|signer| signer.user.clone())
            .or(Some(request.user).filter(|user| !user.is_empty()))
            .filter(|_| !request.all_users);
        let identities = self.identities()?;
        if let Some(user) = user.as_ref().filter(|_| identities.are_enabled()) {
            identities.user(user).await.map_err(ChangeError::from)?.ok_or(ChangeError::NoSuchUser)?;
        }
        let (mut accounts, mut after) = (Vec::new(), Some(request.after.unwrap_or_default()));
        while request.limit.is_none_or(|limit| accounts.len() <= limit as usize)
            && let Some(keys) =
                identities.next_keys(user.clone(), &mut after).await.map_err(ChangeError::from)?
        {
            for (access_key, user, state) in keys {
                accounts
                    .extend(state.service.map(|account| to_wire(access_key, user, account, state.disabled)));
            }
        }
        Ok(wire::ListServiceAccountsReply { accounts, next: String::new() })
    }

    pub(crate) async fn remove_account(
        &self,
        request: wire::DeleteServiceAccountRequest,
    ) -> Result<wire::Updated, Status> {
        self.account(&request.access_key).await?.ok_or(NO_SUCH_ACCOUNT)?;
        let deleted = self.delete_access_key(wire::DeleteAccessKeyRequest { id: request.access_key }).await?;
        Ok(wire::Updated { changed: true, warnings: deleted.warnings })
    }

    pub(crate) async fn add_bucket_account(
        &self,
        request: wire::AllowBucketRequest,
    ) -> Result<wire::NewServiceAccount, Status> {
        let wire::AllowBucketRequest { bucket: name, user, read, write } = request;
        let name = bucket(&name)?;
        let (policy, text) = bucket_policy(&name, read, write)
            .ok_or_else(|| Status::invalid_argument("give --read, --write or both"))?;
        self.may_change(&user)?;
        self.may_issue_keys("giving a user a key")?;
        let gateway = &self.running()?.gateway;
        let info = gateway.buckets.get_fresh(&name).await.map_err(|error| refused(&name, &error))?;
        let mut warnings = Vec::from_iter(self.disabled_warning(&user).await?);
        match gateway.identities.user(&user).await.map_err(ChangeError::from)? {
            None => {
                syntax::user_id(&user)?;
                warnings.push(format!("the user {user} did not exist, and was created"));
            }
            Some(known) if known.policies.is_empty() && !known.state.restricted && info.owner != user => {
                warnings.push(format!(
                    "{user} now has the policy {policy}, and so can no longer create other buckets"
                ));
            }
            Some(_) => {}
        }
        let (id, secret) = self.new_key()?;
        let reply = wire::NewServiceAccount {
            user: user.clone(),
            access_key: id.clone(),
            secret_key: secret.0.clone(),
            expires_ms: None,
            warnings,
        };
        self.update(RightsChange::AllowBucket { bucket: info.id, user, policy, text, id, secret }).await?;
        Ok(reply)
    }
}
