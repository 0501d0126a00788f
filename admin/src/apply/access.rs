//! The steps of `ashlar apply` for policies, groups and users. Each section returns the names that exist after it.

use super::{
    Plan, Turn,
    document::{Group, User},
    invalid, require,
};
use crate::users::default_rights_warning;
use ashlar_gateway::users::syntax;
use ashlar_member::cluster::credentials::ROOT_USER;
use ashlar_proto::admin::{self as wire, Call};
use ashlar_s3api::policy::{Policy, PolicyOf, minio};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

type Names = BTreeSet<String>;

const PLACEHOLDER: &str = "`secret_key` looks like a variable, and variables are never expanded";

impl Plan<'_> {
    pub(super) async fn policies(&mut self, wanted: BTreeMap<String, String>) -> Result<Names, Status> {
        let listed = self.admin.call(wire::ListPoliciesRequest::default()).await?;
        let all = listed.policies.into_iter().chain(listed.built_in);
        let mut known: BTreeMap<_, _> = all.map(|policy| (policy.name, policy.document)).collect();
        let parsed = |text: &str| serde_json::from_str::<Value>(text).ok();
        for (name, document) in wanted {
            let entry = format!("policy {name}");
            let (document, rewritten) = minio::normalise(document, PolicyOf::User);
            let verb = match known.insert(name.clone(), document.clone()) {
                Some(now) if parsed(&now).is_some_and(|now| Some(now) == parsed(&document)) => continue,
                Some(_) => "replace",
                None => {
                    syntax::policy_name(&name).map(|()| "create").map_err(|error| invalid(&entry, error))?
                }
            };
            let (_, warnings) =
                Policy::review(&document, PolicyOf::User).map_err(|error| invalid(&entry, error))?;
            self.warnings
                .extend(rewritten.iter().chain(&warnings).map(|warning| format!("{entry}: {warning}")));
            self.step(format!("{entry}: {verb}"), self.admin.call(wire::Policy { name, document }));
        }
        Ok(known.into_keys().collect())
    }

    pub(super) async fn groups(
        &mut self,
        wanted: BTreeMap<String, Group>,
        policies: &Names,
    ) -> Result<Names, Status> {
        let listed = self.admin.call(wire::ListUserGroupsRequest::default()).await?;
        let mut known: BTreeMap<_, _> =
            listed.groups.into_iter().map(|group| (group.name, group.policies)).collect();
        for (name, group) in wanted {
            let entry = format!("group {name}");
            require(&entry, "policy", group.policies.iter().flatten(), policies)?;
            if !known.contains_key(&name) {
                syntax::group_name(&name).map_err(|error| invalid(&entry, error))?;
                let request = wire::CreateUserGroupRequest { name: name.clone() };
                self.step(format!("{entry}: create"), self.admin.call(request));
            }
            let now = known.entry(name.clone()).or_default();
            for (remove, verb) in [(false, "attach"), (true, "detach")] {
                for policy in differing(now, group.policies.as_ref(), remove) {
                    let description = format!("{entry}: {verb} the policy {policy}");
                    let request = wire::SetGroupPolicyRequest { group: name.clone(), policy, remove };
                    self.step_at(
                        if remove { Turn::Remove } else { Turn::Add },
                        description,
                        self.admin.call(request),
                    );
                }
            }
        }
        Ok(known.into_keys().collect())
    }

    pub(super) async fn users(
        &mut self,
        wanted: BTreeMap<String, User>,
        policies: &Names,
        groups: &Names,
    ) -> Result<Names, Status> {
        let listed = self.admin.call(wire::ListUsersRequest::default()).await?;
        let mut known: BTreeMap<_, _> =
            listed.users.into_iter().map(|user| (user.id.clone(), user)).collect();
        let mut keys = Names::new();
        for (id, user) in wanted {
            let entry = format!("user {id}");
            if id == ROOT_USER {
                return Err(invalid(&entry, "cannot be changed from a file; use `ashlar user`"));
            }
            if user.access_key.clone().is_some_and(|key| !keys.insert(key)) {
                return Err(invalid(&entry, "another user in the file has the same `access_key`"));
            }
            require(&entry, "policy", user.policies.iter().flatten(), policies)?;
            require(&entry, "group", user.groups.iter().flatten(), groups)?;
            self.key(&id, &user, known.get(&id)).await?;
            self.rights(&id, &user, known.entry(id.clone()).or_default());
        }
        Ok(known.into_keys().collect())
    }

    /// Creates the user, adds the key or changes its secret.
    async fn key(&mut self, id: &str, user: &User, now: Option<&wire::User>) -> Result<(), Status> {
        let entry = format!("user {id}");
        let (access_key, secret_key) = match (user.access_key.clone(), user.secret_key.clone()) {
            (None, None) if now.is_some() => return Ok(()),
            (Some(access), Some(secret)) if !access.is_empty() && !secret.is_empty() => (access, secret),
            _ => return Err(invalid(&entry, "needs both `access_key` and `secret_key`")),
        };
        let (change, valid) = match self.running.gateway.stored_key(&access_key).await? {
            Some(stored) if stored.user.id != id => {
                return Err(invalid(
                    &entry,
                    format!("the access key {access_key} belongs to {}", stored.user.id),
                ));
            }
            Some(stored) if stored.secret == secret_key => {
                self.warnings.extend(
                    is_placeholder(&secret_key)
                        .then(|| format!("{entry}: {PLACEHOLDER}. This text is the secret now: replace it")),
                );
                return Ok(());
            }
            _ if is_placeholder(&secret_key) => {
                return Err(invalid(&entry, format!("{PLACEHOLDER}. Write the secret itself")));
            }
            Some(_) => ("change the secret of", Ok(())),
            None if now.is_some() => {
                self.warnings
                    .push(format!("{entry}: earlier keys stay valid until `ashlar user key delete`"));
                ("add", syntax::access_key(&access_key))
            }
            None => ("create with", syntax::user_id(id).and(syntax::access_key(&access_key))),
        };
        self.admin.check_rule(&wire::CreateUserRequest::RULE)?;
        valid.and(syntax::secret_key(&secret_key)).map_err(|error| invalid(&entry, error))?;
        if secret_key.len() < 16 {
            self.warnings.push(format!("{entry}: a secret key of fewer than 16 characters is easy to guess"));
        }
        let description = format!("{entry}: {change} the access key {access_key}");
        let request = wire::CreateUserRequest { id: id.into(), access_key, secret_key, ..Default::default() };
        self.step(description, self.admin.call(request));
        Ok(())
    }

    fn rights(&mut self, id: &str, user: &User, now: &wire::User) {
        let admin = self.admin;
        if let Some(disabled) = user.disabled.filter(|disabled| *disabled != now.disabled) {
            let request =
                wire::SetUserStateRequest { user: id.into(), disabled: Some(disabled), default_rights: None };
            let description = format!("user {id}: {}", if disabled { "disable" } else { "enable" });
            self.step_at(if disabled { Turn::Add } else { Turn::Enable }, description, admin.call(request));
        }
        for (remove, verb) in [(false, "add to"), (true, "remove from")] {
            for policy in differing(&now.policies, user.policies.as_ref(), remove) {
                let description = |verb| format!("user {id}: {verb} the policy {policy}");
                if remove {
                    let request = wire::DetachPolicyRequest { user: id.into(), policy: policy.clone() };
                    self.step_at(Turn::Remove, description("detach"), admin.call(request));
                } else {
                    let request = wire::AttachPolicyRequest { user: id.into(), policy: policy.clone() };
                    self.step(description("attach"), admin.call(request));
                }
            }
            for group in differing(&now.groups, user.groups.as_ref(), remove) {
                let description = format!("user {id}: {verb} the group {group}");
                let request = wire::SetGroupMemberRequest { group, user: id.into(), remove };
                self.step_at(if remove { Turn::Remove } else { Turn::Add }, description, admin.call(request));
            }
        }
        let has_none = user.policies.as_ref().is_some_and(Names::is_empty);
        if has_none && !now.no_default_rights && user.groups.as_ref().is_none_or(Names::is_empty) {
            self.warnings.push(default_rights_warning(id));
        }
    }
}

/// Whether a secret is a variable of a shell or a template. A random secret with the same signs is none.
fn is_placeholder(secret: &str) -> bool {
    let is_name = |name: &str| {
        name.len() > 2
            && name.chars().all(|sign| sign.is_ascii_uppercase() || sign.is_ascii_digit() || sign == '_')
    };
    let between = |start: &str, end: &str| secret.trim().strip_prefix(start)?.strip_suffix(end);
    [("${", "}"), ("$(", ")"), ("{{", "}}"), ("$env:", "")]
        .iter()
        .any(|(start, end)| between(start, end).is_some())
        || between("$", "").or(between("%", "%")).is_some_and(is_name)
        || secret.split("${").skip(1).filter_map(|rest| rest.split_once('}')).any(|(name, _)| is_name(name))
}

/// The names to add to `now`, or with `remove` those to take out.
fn differing(now: &[String], wanted: Option<&Names>, remove: bool) -> Names {
    let now: Names = now.iter().cloned().collect();
    wanted.map(|wanted| if remove { &now - wanted } else { wanted - &now }).unwrap_or_default()
}
