//! The state of users and keys, groups of users, MFA devices, and the owners of buckets.

use crate::{Admin, bucket, refused, replication::Fate};
use ashlar_catalog::rights::{MfaDevice, RightsAnswer, RightsChange, RightsQuery, Secret, UserState};
use ashlar_gateway::{identities::Identities, users::syntax};
use ashlar_member::cluster::{
    credentials::{ROOT_USER, totp_seed},
    error::ChangeError,
};
use ashlar_proto::admin as wire;
use ashlar_types::{Feature, replication::Author};
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

impl Admin {
    pub(crate) fn identities(&self) -> Result<&Identities, ChangeError> {
        Ok(&self.running()?.gateway.identities)
    }

    pub(crate) async fn update(&self, change: RightsChange) -> Result<wire::Updated, Status> {
        self.update_warning(change, None).await
    }

    /// The warning is given only if something changed.
    async fn update_warning(
        &self,
        change: RightsChange,
        warning: Option<String>,
    ) -> Result<wire::Updated, Status> {
        let changed = self.identities()?.change(change).await?;
        Ok(wire::Updated { changed, warnings: warning.into_iter().filter(|_| changed).collect() })
    }

    pub(super) async fn has_default_rights(&self, user: &str) -> Result<bool, ChangeError> {
        let known = self.identities()?.user(user).await?;
        Ok(known.is_some_and(|known| known.policies.is_empty() && !known.state.restricted))
    }

    async fn user_states(&self) -> Result<Vec<(String, UserState)>, ChangeError> {
        let answer = self.identities()?.ask(RightsQuery::Users).await?;
        Ok(if let RightsAnswer::Users(users) = answer { users } else { Vec::new() })
    }

    pub(crate) async fn users(&self) -> Result<wire::ListUsersReply, Status> {
        let rows = self.running()?.gateway.users().await?;
        let mut states: BTreeMap<_, _> = self.user_states().await?.into_iter().collect();
        let (mut disabled, mut accounts, mut after) = (BTreeSet::new(), BTreeSet::new(), Some(String::new()));
        while let Some(keys) =
            self.identities()?.next_keys(None, &mut after).await.map_err(ChangeError::from)?
        {
            for (id, _, state) in keys {
                disabled.extend(state.disabled.then(|| id.clone()));
                accounts.extend(state.service.map(|_| id));
            }
        }
        let users = rows.into_iter().map(|row| {
            let state = states.remove(&row.user.id).unwrap_or_default();
            let among = |keys: &BTreeSet<_>| {
                row.access_keys.iter().filter(|id| keys.contains(*id)).cloned().collect()
            };
            wire::User {
                disabled_keys: among(&disabled),
                service_accounts: among(&accounts),
                id: row.user.id,
                display_name: row.user.display_name,
                email: row.user.email,
                access_keys: row.access_keys,
                policies: row.policies,
                disabled: state.disabled,
                groups: state.groups,
                no_default_rights: state.restricted,
                provider: state.provider.unwrap_or_default(),
                mfa_serial: state.mfa.map(|device| device.serial).unwrap_or_default(),
            }
        });
        Ok(wire::ListUsersReply { users: users.collect(), next: String::new() })
    }

    pub(crate) async fn change_user(
        &self,
        request: wire::SetUserStateRequest,
    ) -> Result<wire::Updated, Status> {
        let wire::SetUserStateRequest { user, disabled, default_rights } = request;
        self.may_change(&user)?;
        match (disabled, default_rights) {
            (Some(disabled), None) => {
                let warning =
                    "root's keys are rejected now; `ashlar user enable root` works on a node's admin socket";
                let warning = (disabled && user == ROOT_USER).then(|| warning.to_owned());
                self.update_warning(RightsChange::SetUserDisabled { user, disabled }, warning).await
            }
            (None, Some(allowed)) => self.update(RightsChange::SetDefaultRights { user, allowed }).await,
            _ => Err(Status::invalid_argument("give exactly one of `disabled` and `default_rights`")),
        }
    }

    pub(crate) async fn end_sessions(
        &self,
        request: wire::RevokeSessionsRequest,
    ) -> Result<wire::Updated, Status> {
        let wire::RevokeSessionsRequest { user, all } = request;
        if all != user.is_empty() {
            return Err(Status::invalid_argument("give exactly one of `user` and `all`"));
        }
        self.may_change(if all { ROOT_USER } else { &user })?;
        if all {
            return Ok(wire::Updated {
                changed: self.identities()?.revoke_all_sessions().await?,
                warnings: Vec::new(),
            });
        }
        let updated = self.update(RightsChange::RevokeSessions { user: user.clone() }).await?;
        let warnings = self.rules_by(&|author: &Author| author.user == user, Fate::KeepsRunning).await;
        Ok(wire::Updated { warnings, ..updated })
    }

    pub(crate) async fn change_key(
        &self,
        request: wire::SetAccessKeyStateRequest,
    ) -> Result<wire::Updated, Status> {
        let wire::SetAccessKeyStateRequest { id, disabled } = request;
        let key = self.running()?.gateway.stored_key(&id).await?.ok_or(ChangeError::NO_SUCH_ACCESS_KEY)?;
        self.may_change(&key.user.id)?;
        self.update(RightsChange::SetKeyDisabled { id, disabled }).await
    }

    pub(crate) async fn add_device(
        &self,
        request: wire::AddMfaDeviceRequest,
    ) -> Result<wire::MfaDevice, Status> {
        let user = request.user;
        self.may_change(&user)?;
        let (serial, secret) =
            (format!("arn:aws:iam::{user}:mfa/{user}"), totp_seed(&*self.running()?.env.rng));
        let label = user.replace(|sign: char| !sign.is_ascii_alphanumeric(), "-");
        let device = Some(MfaDevice { serial: serial.clone(), secret: Secret(secret.clone()) });
        self.update(RightsChange::SetMfaDevice { user, device }).await?;
        Ok(wire::MfaDevice {
            serial,
            uri: format!("otpauth://totp/Ashlar:{label}?secret={secret}&issuer=Ashlar"),
            secret,
        })
    }

    pub(crate) async fn remove_device(
        &self,
        request: wire::RemoveMfaDeviceRequest,
    ) -> Result<wire::Updated, Status> {
        self.may_change(&request.user)?;
        let warning =
            "in this user's buckets with MFA delete, no version can be deleted until `ashlar user mfa add`";
        self.update_warning(
            RightsChange::SetMfaDevice { user: request.user, device: None },
            Some(warning.into()),
        )
        .await
    }

    pub(crate) async fn groups(&self) -> Result<wire::ListUserGroupsReply, Status> {
        let groups = self.identities()?.groups(RightsQuery::Groups).await.map_err(ChangeError::from)?;
        let mut members: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (user, state) in self.user_states().await? {
            state.groups.into_iter().for_each(|group| members.entry(group).or_default().push(user.clone()));
        }
        let mut disabled = Vec::new();
        if self.running()?.has(Feature::MinioAdmin)
            && let RightsAnswer::DisabledGroups(names) =
                self.identities()?.ask(RightsQuery::DisabledGroups).await.map_err(ChangeError::from)?
        {
            disabled = names;
        }
        let groups = groups.into_iter().map(|(name, policies)| wire::UserGroup {
            disabled: disabled.binary_search(&name).is_ok(),
            members: members.remove(&name).unwrap_or_default(),
            name,
            policies: policies.0,
        });
        Ok(wire::ListUserGroupsReply { groups: groups.collect(), next: String::new() })
    }

    pub(crate) async fn add_group(
        &self,
        request: wire::CreateUserGroupRequest,
    ) -> Result<wire::Updated, Status> {
        syntax::group_name(&request.name)?;
        self.update(RightsChange::CreateGroup { name: request.name }).await
    }

    pub(crate) async fn remove_group(
        &self,
        request: wire::DeleteUserGroupRequest,
    ) -> Result<wire::Updated, Status> {
        self.update(RightsChange::DeleteGroup { name: request.name }).await
    }

    pub(crate) async fn change_group(
        &self,
        request: wire::SetUserGroupStateRequest,
    ) -> Result<wire::Updated, Status> {
        let wire::SetUserGroupStateRequest { name, disabled } = request;
        self.update(RightsChange::SetGroupDisabled { name, disabled }).await
    }

    pub(crate) async fn change_member(
        &self,
        request: wire::SetGroupMemberRequest,
    ) -> Result<wire::Updated, Status> {
        let wire::SetGroupMemberRequest { group, user, remove } = request;
        if user == ROOT_USER {
            return Err(Status::failed_precondition(
                "root cannot be in a group: others could change its rights through it",
            ));
        }
        let warning = format!("{user} now has only what policies allow, also in their own buckets");
        let warning = self.has_default_rights(&user).await?.then_some(warning);
        self.update_warning(RightsChange::SetGroupMember { group, user, member: !remove }, warning).await
    }

    pub(crate) async fn change_group_policy(
        &self,
        request: wire::SetGroupPolicyRequest,
    ) -> Result<wire::Updated, Status> {
        let wire::SetGroupPolicyRequest { group, policy, remove } = request;
        self.update(RightsChange::SetGroupPolicy { group, policy, attached: !remove }).await
    }

    pub(crate) async fn change_owner(
        &self,
        request: wire::SetBucketOwnerRequest,
    ) -> Result<wire::Updated, Status> {
        let name = bucket(&request.bucket)?;
        let info =
            self.running()?.gateway.buckets.get_fresh(&name).await.map_err(|error| refused(&name, &error))?;
        let owner = request.owner;
        let warning =
            format!("{owner} has only what policies allow, and gets nothing from owning the bucket");
        let warning = (!self.has_default_rights(&owner).await?).then_some(warning);
        self.update_warning(RightsChange::SetBucketOwner { bucket: info.id, owner }, warning).await
    }
}
