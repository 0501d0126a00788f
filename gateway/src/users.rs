//! Changes to users, access keys and policies.
//!
//! Each change is one command that checks its preconditions when applied, from feature level 5 on. Below that
//! level the same checks run before the older commands are proposed, one change at a time on each node.

pub mod allow;
pub mod syntax;

use crate::gateway::Gateway;
use ashlar_catalog::{
    ask,
    command::SystemCommand,
    query::UserRow,
    rights::{RightsChange, Secret},
};
use ashlar_member::cluster::{credentials::access_key, error::ChangeError};
use ashlar_s3api::backend::BucketPage;
use ashlar_types::{
    Feature,
    service::{AccessKey, User},
};

/// The handling of a new user that has the id of a deleted one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deleted {
    /// Another id has to be chosen.
    Refused,
    /// The user inherits everything that still refers to the id.
    Restored,
}

/// Whether a new user can create and use buckets without a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefaultRights {
    Given,
    Withheld,
}

impl Gateway {
    /// A key for a user, who is created if there is none of this id.
    #[ashlar_runtime::boxed]
    pub async fn create_user(
        &self,
        user: User,
        deleted: Deleted,
        access: &str,
        secret: &str,
    ) -> Result<AccessKey, ChangeError> {
        match self.create_new_user(user.clone(), deleted, DefaultRights::Given, access, secret).await {
            Err(ChangeError::UserExists) => self.add_access_key(user, access, secret).await,
            created => created,
        }
    }

    /// Fails with `UserExists` if the id is taken. An empty display name becomes the id.
    #[ashlar_runtime::boxed]
    pub async fn create_new_user(
        &self,
        mut user: User,
        deleted: Deleted,
        rights: DefaultRights,
        access: &str,
        secret: &str,
    ) -> Result<AccessKey, ChangeError> {
        let _turn = self.changing_users.lock().await;
        if self.user(&user.id).await?.is_some() {
            return Err(ChangeError::UserExists);
        }
        match deleted {
            Deleted::Refused => syntax::user_id(&user.id)?,
            Deleted::Restored if ["oidc:", "ldap:"].iter().any(|kind| user.id.starts_with(kind)) => {
                return Err(ChangeError::Invalid(
                    "this id is reserved for users of an identity provider".into(),
                ));
            }
            // The deleted user may have had an id from before there was a syntax.
            Deleted::Restored => syntax::text("a user id", &user.id)?,
        }
        syntax::names(&user)?;
        self.check_key(&user.id, access, secret).await?;
        if user.display_name.is_empty() {
            user.display_name.clone_from(&user.id);
        }
        let key = access_key(&*self.member.env.rng, user.clone(), access, secret);
        let (id, secret, restore) = (key.id.clone(), key.secret.clone(), deleted == Deleted::Restored);
        if rights == DefaultRights::Withheld {
            self.member.require(Feature::MinioAdmin)?;
            let secret = Secret(secret);
            self.identities.change(RightsChange::CreateRestrictedUser { user, id, secret, restore }).await?;
            return Ok(key);
        }
        if self.member.has(Feature::AtomicAdmin) {
            self.member.system(SystemCommand::CreateUser { user, access_key: id, secret, restore }).await?;
            return Ok(key);
        }
        match self.member.system(SystemCommand::PutUser { user: user.clone() }).await {
            Err(ChangeError::UserWasDeleted) if restore => {
                self.member.system(SystemCommand::RestoreUser { user }).await
            }
            put => put,
        }?;
        self.member.system(SystemCommand::PutAccessKey { id, secret, user: key.user.id.clone() }).await?;
        Ok(key)
    }

    /// Names of `user` that are empty stay as they are.
    #[ashlar_runtime::boxed]
    pub async fn add_access_key(
        &self,
        user: User,
        access: &str,
        secret: &str,
    ) -> Result<AccessKey, ChangeError> {
        let _turn = self.changing_users.lock().await;
        let known = self.user(&user.id).await?.ok_or(ChangeError::NoSuchUser)?;
        let changed = |given: String, known: &str| if given == known { String::new() } else { given };
        let change = User {
            display_name: changed(user.display_name, &known.display_name),
            email: changed(user.email, &known.email),
            id: user.id,
        };
        syntax::names(&change)?;
        self.check_key(&known.id, access, secret).await?;
        let or_known = |given: &String, known: &String| if given.is_empty() { known } else { given }.clone();
        let user = User {
            display_name: or_known(&change.display_name, &known.display_name),
            email: or_known(&change.email, &known.email),
            id: known.id.clone(),
        };
        let key = access_key(&*self.member.env.rng, user.clone(), access, secret);
        let (id, secret) = (key.id.clone(), key.secret.clone());
        if self.member.has(Feature::AtomicAdmin) {
            self.member.system(SystemCommand::AddAccessKey { user: change, access_key: id, secret }).await?;
            return Ok(key);
        }
        if user != known {
            self.member.system(SystemCommand::PutUser { user }).await?;
        }
        self.member.system(SystemCommand::PutAccessKey { id, secret, user: known.id }).await?;
        Ok(key)
    }

    /// A key that the user has already keeps its id, and its secret if that is given again, whatever their
    /// syntax.
    async fn check_key(&self, user: &str, access: &str, secret: &str) -> Result<(), ChangeError> {
        match self.stored_key(access).await? {
            Some(known) if known.user.id != user => Err(ChangeError::AccessKeyTaken),
            Some(known) if known.secret == secret => Ok(()),
            Some(_) => syntax::secret_key(secret),
            None => syntax::access_key(access).and_then(|()| syntax::secret_key(secret)),
        }
    }

    /// Refuses to delete a user who owns buckets, since nobody could use them afterwards. At a high enough
    /// feature level group 0 enforces that when it applies the command; below it, this is the only check.
    #[ashlar_runtime::boxed]
    pub async fn delete_user(&self, id: &str) -> Result<(), ChangeError> {
        if self.user(id).await?.is_none() {
            return Err(ChangeError::NotFound("no such user; `ashlar user list` shows the existing users"));
        }
        // Below this level the next login would create the user again, enabled.
        if self
            .identities
            .user(id)
            .await?
            .is_some_and(|user| user.state.disabled && user.state.provider.is_some())
        {
            self.member.require(Feature::ExternalUsers)?;
            self.member.raise_level(ashlar_types::GroupId::SYSTEM).await?;
        }
        if let Some(owned) = self
            .buckets
            .list(BucketPage { owner: id, prefix: "", after: "", limit: 1 })
            .await?
            .into_iter()
            .next()
        {
            return Err(ChangeError::OwnsBucket { bucket: owned.name });
        }
        self.member.system(SystemCommand::DeleteUser { id: id.to_owned() }).await.map(|_| ())
    }

    #[ashlar_runtime::boxed]
    pub async fn delete_access_key(&self, id: String) -> Result<(), ChangeError> {
        if self.member.has(Feature::AtomicAdmin) {
            return self.member.system(SystemCommand::RemoveAccessKey { id }).await.map(|_| ());
        }
        self.stored_key(&id).await?.ok_or(ChangeError::NO_SUCH_ACCESS_KEY)?;
        self.member.system(SystemCommand::DeleteAccessKey { id }).await.map(|_| ())
    }

    #[ashlar_runtime::boxed]
    pub async fn delete_policy(&self, name: String) -> Result<(), ChangeError> {
        if !self.has_policy(&name).await? {
            if self.member.has(Feature::BuiltInPolicies)
                && ashlar_types::identity::built_in_policy(&name).is_some()
            {
                return Err(ChangeError::Identities("a built-in policy cannot be deleted"));
            }
            return Err(ChangeError::NotFound(
                "no such policy; `ashlar policy list` shows the existing policies",
            ));
        }
        let command = if self.member.has(Feature::AtomicAdmin) {
            SystemCommand::RemovePolicy { name }
        } else {
            SystemCommand::DeletePolicy { name }
        };
        self.member.system(command).await.map(|_| ())
    }

    /// Fails with `PolicyAttached` if the user has it already.
    #[ashlar_runtime::boxed]
    pub async fn attach_policy(&self, user: String, policy: String) -> Result<(), ChangeError> {
        // Read first: a finalize during this call must not let a built-in policy take the older path.
        let built_in = self.member.require(Feature::BuiltInPolicies);
        if self.member.has(Feature::AtomicAdmin) {
            // Built-in policies exist once group 0 has the level too.
            self.member.raise_level(ashlar_types::GroupId::SYSTEM).await?;
            return self.member.system(SystemCommand::AttachPolicy { user, policy }).await.map(|_| ());
        }
        if ashlar_types::identity::built_in_policy(&policy).is_some() && !self.has_policy(&policy).await? {
            built_in?;
        }
        let _turn = self.changing_users.lock().await;
        let mut policies = self.policies_of(&user).await?;
        if policies.contains(&policy) {
            return Err(ChangeError::PolicyAttached);
        }
        policies.push(policy);
        self.member.system(SystemCommand::SetUserPolicies { user, policies }).await.map(|_| ())
    }

    #[ashlar_runtime::boxed]
    pub async fn detach_policy(&self, user: String, policy: String) -> Result<(), ChangeError> {
        if self.member.has(Feature::AtomicAdmin) {
            return self.member.system(SystemCommand::DetachPolicy { user, policy }).await.map(|_| ());
        }
        let _turn = self.changing_users.lock().await;
        let mut policies = self.policies_of(&user).await?;
        if !policies.contains(&policy) {
            return Err(ChangeError::PolicyNotAttached);
        }
        policies.retain(|name| *name != policy);
        self.member.system(SystemCommand::SetUserPolicies { user, policies }).await.map(|_| ())
    }

    pub async fn has_policy(&self, name: &str) -> Result<bool, ChangeError> {
        let policies = self.member.system_query(ask::Policies).await?;
        Ok(policies.iter().any(|policy| policy.name == name))
    }

    #[ashlar_runtime::boxed]
    pub async fn stored_key(&self, id: &str) -> Result<Option<AccessKey>, ChangeError> {
        if id.is_empty() {
            return Ok(None);
        }
        if !self.member.has(Feature::Rights) {
            return self.member.system_query(ask::AccessKey { id: id.to_owned() }).await;
        }
        Ok(self.identities.key(id).await?.map(|key| AccessKey {
            id: id.to_owned(),
            secret: key.secret.0,
            user: key.rights.user,
            policies: key.rights.policies,
        }))
    }

    pub async fn users(&self) -> Result<Vec<UserRow>, ChangeError> {
        self.member.system_query(ask::Users).await
    }

    async fn user(&self, id: &str) -> Result<Option<User>, ChangeError> {
        self.member.system_query(ask::User { id: id.to_owned() }).await
    }

    async fn policies_of(&self, user: &str) -> Result<Vec<String>, ChangeError> {
        let row = self.users().await?.into_iter().find(|row| row.user.id == user);
        Ok(row.ok_or(ChangeError::NoSuchUser)?.policies)
    }
}
