//! Users and their keys: checks requests, and the rights that depend on their arguments. The gateway's `users` module
//! makes the changes.

mod explain;
mod policies;
mod providers;
mod rebind;
pub(crate) mod service_accounts;
mod state;

use crate::{Admin, replication::Fate};
use ashlar_gateway::users::{DefaultRights, Deleted};
use ashlar_member::cluster::{credentials::ROOT_USER, error::ChangeError};
use ashlar_proto::admin as wire;
use ashlar_s3api::administration::Caller;
use ashlar_types::{
    replication::Author,
    service::{AccessKey, User},
};
use tonic::Status;

impl Admin {
    /// Protects root: a user who could delete it, or its keys, and create it again would be root.
    fn may_change(&self, user: &str) -> Result<(), Status> {
        if user == ROOT_USER && self.caller != Caller::Root {
            return Err(Status::permission_denied(
                "only root may change the user root, its keys and its policies",
            ));
        }
        Ok(())
    }

    /// Guards operations that give the caller the rights of an existing or former user.
    fn may_issue_keys(&self, what: &str) -> Result<(), Status> {
        match self.caller {
            Caller::Root | Caller::KeyIssuer => Ok(()),
            Caller::User | Caller::SelfService => {
                Err(Status::permission_denied(format!("{what} also needs admin:AddAccessKey")))
            }
        }
    }
}

pub(crate) fn given(text: &str, what: &str) -> Result<(), Status> {
    if text.is_empty() { Err(Status::invalid_argument(format!("{what} is missing"))) } else { Ok(()) }
}

pub(crate) fn default_rights_warning(user: &str) -> String {
    format!(
        "user {user}: without policies, the user has the default rights, and can create buckets and use their own; `ashlar user default-rights {user} off` prevents that"
    )
}

fn key_reply(key: AccessKey) -> wire::CreateUserReply {
    wire::CreateUserReply { id: key.user.id, access_key: key.id, secret_key: key.secret }
}

fn changed() -> Result<wire::Changed, Status> {
    Ok(wire::Changed::default())
}

impl Admin {
    pub(crate) async fn create_user(
        &self,
        request: wire::CreateUserRequest,
    ) -> Result<wire::CreateUserReply, Status> {
        let wire::CreateUserRequest {
            id,
            display_name,
            email,
            access_key,
            secret_key,
            restore,
            no_default_rights,
        } = request;
        given(&id, "the user's id")?;
        self.may_change(&id)?;
        if restore {
            self.may_issue_keys("restoring a deleted user")?;
        }
        let (running, user) = (self.running()?, User { id, display_name, email });
        let deleted = if restore { Deleted::Restored } else { Deleted::Refused };
        let rights = if no_default_rights { DefaultRights::Withheld } else { DefaultRights::Given };
        let key = match running
            .gateway
            .create_new_user(user.clone(), deleted, rights, &access_key, &secret_key)
            .await
        {
            Err(ChangeError::UserExists) => {
                self.may_issue_keys("the user already exists, and adding a key to it")?;
                running.gateway.add_access_key(user, &access_key, &secret_key).await
            }
            created => created,
        };
        Ok(key_reply(key?))
    }

    pub(crate) async fn add_access_key(
        &self,
        request: wire::AddAccessKeyRequest,
    ) -> Result<wire::CreateUserReply, Status> {
        let wire::AddAccessKeyRequest { user, access_key, secret_key } = request;
        self.may_change(&user)?;
        let user = User { id: user, display_name: String::new(), email: String::new() };
        Ok(key_reply(self.running()?.gateway.add_access_key(user, &access_key, &secret_key).await?))
    }

    pub(crate) async fn delete_user(
        &self,
        request: wire::DeleteUserRequest,
    ) -> Result<wire::Changed, Status> {
        let id = request.id;
        self.may_change(&id)?;
        self.running()?.gateway.delete_user(&id).await?;
        changed()
    }

    pub(crate) async fn delete_access_key(
        &self,
        request: wire::DeleteAccessKeyRequest,
    ) -> Result<wire::Changed, Status> {
        let (running, id) = (self.running()?, request.id);
        let key = running.gateway.stored_key(&id).await?.ok_or(ChangeError::NO_SUCH_ACCESS_KEY)?;
        self.may_change(&key.user.id)?;
        let (gateway, user) = (&running.gateway, key.user.id);
        let account =
            gateway.identities.key(&id).await.map_err(ChangeError::from)?.and_then(|key| key.state.service);
        let is_last_of_root = user == ROOT_USER && account.is_none() && self.plain_keys_of_root().await? == 1;
        gateway.delete_access_key(id).await?;
        let mut warnings = Vec::new();
        if is_last_of_root {
            warnings.push(
                "that was root's last key; `ashlar user key add --user root` on a node creates a new one"
                    .into(),
            );
        }
        if let Some(account) = account {
            // A rule records the account's policy, but not its key.
            let may_be_own = |author: &Author| {
                author.user == user
                    && account.policy.as_ref().is_none_or(|policy| author.limits.first() == Some(policy))
            };
            warnings = self.rules_by(&may_be_own, Fate::KeepsRunning).await;
        }
        Ok(wire::Changed { warnings })
    }

    async fn plain_keys_of_root(&self) -> Result<usize, Status> {
        let root =
            self.users().await?.users.into_iter().find(|user| user.id == ROOT_USER).unwrap_or_default();
        Ok(root.access_keys.len() - root.service_accounts.len())
    }
}
