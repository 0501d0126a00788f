//! Imports the identities of MinIO, so that programs keep their keys.
//!
//! Invariants: nothing that exists is changed, and nobody gains a right. So a policy or group whose name means something else
//! here gets another name, and a user with a policy that cannot be imported is created disabled. The only exception
//! is that `revoked` disables users and keys on request.

mod export;
mod revoked;

use crate::{gateway::Gateway, users::syntax};
use ashlar_catalog::{
    ask,
    rights::{RightsAnswer, RightsChange, RightsQuery, Secret, ServiceAccount},
};
use ashlar_member::cluster::{credentials::ROOT_USER, error::ChangeError};
use ashlar_proto::admin as wire;
use ashlar_s3api::policy::minio::{self, Holder};
use ashlar_types::{Feature, identity::BUILT_IN_POLICIES};
use export::{Account, Export, Mapping, is_enabled};
use std::collections::{BTreeMap, BTreeSet};

const CREATED: &str = "created";
const UNCHANGED: &str = "unchanged";
const LEFT_OUT: &str = "left-out";
const DISABLED: &str = "disabled";
const FAILED: &str = "failed";
const DENY_ALL: &str =
    r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Action": "*", "Resource": "*"}]}"#;
/// What MinIO's root user may do with buckets and objects.
const OF_ROOT: &str = "readwrite";

/// What a policy, a group or a user has here.
#[derive(Clone, Default)]
struct Rights {
    policies: BTreeSet<String>,
    groups: BTreeSet<String>,
    /// Policies that could not be imported, and may deny something.
    lacking: BTreeSet<String>,
    /// Policies that allow less here than at MinIO.
    narrowed: BTreeSet<String>,
}

impl Rights {
    fn add(&mut self, other: Self) {
        self.policies.extend(other.policies);
        self.groups.extend(other.groups);
        self.lacking.extend(other.lacking);
        self.narrowed.extend(other.narrowed);
    }
}

struct Importer<'a> {
    gateway: &'a Gateway,
    is_dry: bool,
    report: Vec<wire::ImportedIdentity>,
    /// Of the identity in hand.
    notes: Vec<String>,
    /// By their names at MinIO.
    policies: BTreeMap<String, Rights>,
    /// The users that are here as the export has them, so that their service accounts get the right limits.
    parents: BTreeSet<String>,
}

type Outcome = Result<&'static str, ChangeError>;

fn invalid<T>(why: impl Into<String>) -> Result<T, ChangeError> {
    Err(ChangeError::Invalid(why.into()))
}

fn check_key(id: &str, secret: &str) -> Result<(), ChangeError> {
    if id.is_empty() || secret.is_empty() {
        return invalid("it has no key");
    }
    syntax::access_key(id).and(syntax::secret_key(secret))
}

impl Gateway {
    #[ashlar_runtime::boxed]
    pub async fn import_identities(
        &self,
        request: &wire::ImportIdentitiesRequest,
    ) -> Result<Vec<wire::ImportedIdentity>, ChangeError> {
        let (export, root) = (Export::parse(&request.document)?, &request.root_user);
        if !root.is_empty()
            && (export.users.contains_key(root)
                || export.users.contains_key(root_id(root))
                || export.accounts.values().all(|account| account.parent != *root))
        {
            return invalid(format!("{root} is not MinIO's root user, or has no service accounts"));
        }
        if request.disable_revoked {
            self.member.require(Feature::OutsideServices)?;
        }
        let revoked = revoked::report(self, &export, request).await?;
        let mut importer = Importer {
            gateway: self,
            is_dry: request.dry_run,
            report: Vec::new(),
            notes: Vec::new(),
            policies: BTreeMap::new(),
            parents: BTreeSet::new(),
        };
        importer.policies(&export).await?;
        let members = importer.groups(&export).await?;
        importer.users(&export, members, root).await?;
        for (id, account) in &export.accounts {
            let (parent, holder) = if !root.is_empty() && account.parent == *root {
                (root_id(root), Some(Holder::ServiceAccountOfRoot))
            } else {
                (
                    account.parent.as_str(),
                    export.users.contains_key(&account.parent).then_some(Holder::ServiceAccount),
                )
            };
            let outcome = importer.account(id, account, parent, holder).await;
            importer.record("service-account", id, outcome);
        }
        let users = export
            .user_mappings
            .keys()
            .chain(export.external_mappings.keys())
            .filter(|name| !export.users.contains_key(*name));
        let groups = export.group_mappings.keys().filter(|name| !export.groups.contains_key(*name));
        for (kind, name) in users.map(|name| ("user", name)).chain(groups.map(|name| ("group", name))) {
            importer.record(
                kind,
                name,
                invalid("it belongs to an identity provider; map its policies with `ashlar idp`"),
            );
        }
        // A dry run must not call a key different only because it is not disabled yet.
        importer.report.retain(|entry| !revoked.refused.contains(&(entry.kind.clone(), entry.name.clone())));
        importer.report.extend(revoked.entries);
        Ok(importer.report)
    }
}

/// A note for a key that works at MinIO and not here. An import enables nothing.
fn disabled_here(id: &str, key: &ashlar_catalog::rights::KeyRights) -> Option<String> {
    let command =
        if key.state.disabled { Some("user key") } else { key.rights.state.disabled.then_some("user") };
    command.map(|command| {
        format!("it is enabled at MinIO and disabled here; `ashlar {command} enable {id}` changes that")
    })
}

/// The user here who stands for MinIO's root user.
fn root_id(name: &str) -> &str {
    if name == ROOT_USER { "minio-root" } else { name }
}

impl Importer<'_> {
    /// Returns whether it has not failed.
    fn record(&mut self, kind: &str, name: &str, outcome: Outcome) -> bool {
        let outcome = outcome.inspect_err(|error| self.notes.push(error.to_string())).unwrap_or(FAILED);
        self.report.push(wire::ImportedIdentity {
            kind: kind.into(),
            name: name.into(),
            outcome: outcome.into(),
            notes: std::mem::take(&mut self.notes),
        });
        outcome != FAILED
    }

    async fn create(&self, change: RightsChange) -> Outcome {
        if self.is_dry || self.gateway.identities.change(change).await? {
            Ok(CREATED)
        } else {
            invalid("another command has taken a name meanwhile; run the import again")
        }
    }

    /// Takes the first name that is free or already means the same. Returns it, and whether it was free.
    fn take_name<T: PartialEq + Clone>(
        &mut self,
        known: &mut BTreeMap<String, T>,
        name: &str,
        value: &T,
    ) -> (String, bool) {
        let plain: String = name
            .chars()
            .take(100)
            .map(|sign| if sign.is_ascii_alphanumeric() { sign } else { '-' })
            .collect();
        let mut names = [name.to_owned(), format!("minio-{plain}")]
            .into_iter()
            .chain((2_u64..).map(|number| format!("minio-{plain}-{number}")));
        let is_usable = |name: &String| {
            syntax::policy_name(name).is_ok() && known.get(name).is_none_or(|known| known == value)
        };
        let taken = names.find(is_usable).expect("the names never end");
        self.notes.extend(
            (taken != name)
                .then(|| format!("it is named {taken} here, because its own name is taken or not allowed")),
        );
        (taken.clone(), known.insert(taken, value.clone()).is_none())
    }

    async fn policies(&mut self, export: &Export) -> Result<(), ChangeError> {
        let mut known: BTreeMap<_, _> =
            BUILT_IN_POLICIES.map(|(name, text)| (name.to_owned(), text.to_owned())).into();
        known.extend(
            self.gateway
                .member
                .system_query(ask::Policies)
                .await?
                .into_iter()
                .map(|policy| (policy.name, policy.text)),
        );
        for (name, policy) in &export.policies {
            let mut rights = Rights::default();
            let outcome = match minio::translate(policy, Holder::User)
                .inspect(|translated| {
                    self.notes.extend(translated.notes.clone());
                    rights.narrowed.extend((!translated.notes.is_empty()).then(|| name.clone()));
                })
                .map(|translated| translated.text)
            {
                Ok(Some(text)) => {
                    let (name, is_new) = self.take_name(&mut known, name, &text);
                    rights.policies.insert(name.clone());
                    Ok(if is_new {
                        self.create(RightsChange::ImportPolicy { name, text }).await?
                    } else {
                        UNCHANGED
                    })
                }
                Ok(None) => Ok(LEFT_OUT),
                Err(why) => invalid(why),
            };
            rights.lacking.extend((!self.record("policy", name, outcome)).then(|| name.clone()));
            self.policies.insert(name.clone(), rights);
        }
        Ok(())
    }

    fn mapped(&mut self, mapping: Option<&Mapping>) -> Rights {
        let mut rights = Rights::default();
        for name in mapping
            .iter()
            .flat_map(|mapping| mapping.policy.split(','))
            .map(str::trim)
            .filter(|name| !name.is_empty())
        {
            match self.policies.get(name) {
                Some(policy) => rights.add(policy.clone()),
                None => self.notes.push(format!("its policy {name} does not exist at MinIO")),
            }
        }
        rights
    }

    /// Returns what each member has from them.
    async fn groups(&mut self, export: &Export) -> Result<BTreeMap<String, Rights>, ChangeError> {
        let (mut known, mut members) = (BTreeMap::new(), BTreeMap::<String, Rights>::new());
        if let RightsAnswer::Groups(groups) = self.gateway.identities.ask(RightsQuery::Groups).await? {
            known.extend(groups.into_iter().map(|(name, policies)| (name, BTreeSet::from_iter(policies.0))));
        }
        for (name, group) in &export.groups {
            let Rights { policies, lacking, narrowed, .. } =
                self.mapped(export.group_mappings.get(name).filter(|_| is_enabled(&group.status)));
            self.notes.extend(
                (!is_enabled(&group.status))
                    .then(|| "it is disabled at MinIO, so it has no policies here".to_owned()),
            );
            self.notes.extend(lacking.iter().map(|policy| format!("it lacks the policy {policy}")));
            let (own, is_new) = self.take_name(&mut known, name, &policies);
            let change = RightsChange::ImportGroup { name: own.clone(), policies: Vec::from_iter(policies) };
            let outcome = if is_new { self.create(change).await? } else { UNCHANGED };
            self.record("group", name, Ok(outcome));
            for member in group.members.iter().flatten() {
                members.entry(member.clone()).or_default().add(Rights {
                    groups: [own.clone()].into(),
                    lacking: lacking.clone(),
                    narrowed: narrowed.clone(),
                    ..Rights::default()
                });
            }
        }
        Ok(members)
    }

    async fn users(
        &mut self,
        export: &Export,
        mut members: BTreeMap<String, Rights>,
        root: &str,
    ) -> Result<(), ChangeError> {
        let attached: BTreeMap<_, _> = self
            .gateway
            .users()
            .await?
            .into_iter()
            .map(|row| (row.user.id, BTreeSet::from_iter(row.policies)))
            .collect();
        for id in export.users.keys() {
            let mut rights = self.mapped(export.user_mappings.get(id));
            rights.add(members.remove(id).unwrap_or_default());
            let outcome = self.user(id, export, rights, attached.get(id)).await;
            self.record("user", id, outcome);
        }
        if !root.is_empty() {
            self.notes.push(format!(
                "it stands for MinIO's root user, with the policy {OF_ROOT} and without a key"
            ));
            let (id, rights) =
                (root_id(root), Rights { policies: [OF_ROOT.to_owned()].into(), ..Rights::default() });
            let outcome = self.user(id, export, rights, attached.get(id)).await;
            self.record("user", id, outcome);
        }
        Ok(())
    }

    async fn user(
        &mut self,
        id: &str,
        export: &Export,
        rights: Rights,
        attached: Option<&BTreeSet<String>>,
    ) -> Outcome {
        syntax::user_id(id)?;
        let user = export.users.get(id);
        user.map_or(Ok(()), |user| check_key(id, &user.secret_key))?;
        let (identities, Rights { policies, groups, lacking, narrowed }) = (&self.gateway.identities, rights);
        let (secret, why_disabled) =
            (user.map(|user| Secret(user.secret_key.clone())), export.why_disabled(id));
        let (disabled, key) = (why_disabled.is_some() || !lacking.is_empty(), identities.key(id).await?);
        self.notes.extend(why_disabled);
        self.notes
            .extend(narrowed.iter().map(|policy| format!("it can lose rights: see the policy {policy}")));
        self.notes.extend(
            lacking.iter().map(|policy| format!("it holds the policy {policy}, which cannot be enforced")),
        );
        self.notes.extend(
            key.as_ref()
                .filter(|key| !disabled && Some(&key.secret) == secret.as_ref())
                .and_then(|key| disabled_here(id, key)),
        );
        let outcome = match identities.user(id).await? {
            _ if id == ROOT_USER => return invalid("the user root is never imported"),
            _ if key.as_ref().is_some_and(|key| key.rights.user.id != id) => {
                return invalid("another user has its access key");
            }
            Some(_) if key.map(|key| key.secret) != secret => {
                return invalid(
                    "a user of this name exists with another key, and is left alone; `ashlar user key add` sets a new secret",
                );
            }
            Some(known)
                if attached != Some(&policies)
                    || BTreeSet::from_iter(known.state.groups.clone()) != groups
                    || !known.state.restricted
                    || disabled && !known.state.disabled =>
            {
                return invalid(format!(
                    "it exists with other rights, and is left alone; the export gives it the policies {policies:?} and the groups {groups:?}"
                ));
            }
            Some(_) => UNCHANGED,
            None => {
                self.notes.extend(
                    (policies.is_empty() && groups.is_empty())
                        .then(|| "it has no policy, and so no rights".to_owned()),
                );
                self.create(RightsChange::ImportUser {
                    id: id.to_owned(),
                    secret,
                    policies: Vec::from_iter(policies),
                    groups: Vec::from_iter(groups),
                    disabled,
                })
                .await?
            }
        };
        self.parents.insert(id.to_owned());
        Ok(if lacking.is_empty() { outcome } else { DISABLED })
    }

    async fn account(
        &mut self,
        id: &str,
        account: &Account,
        parent: &str,
        holder: Option<Holder>,
    ) -> Outcome {
        check_key(id, &account.secret_key)?;
        let Some(holder) = holder else {
            return invalid(format!(
                "its parent {parent} is not in the export: that is an external user, or MinIO's root user, for which there is --root-user"
            ));
        };
        if !self.parents.contains(parent) {
            return invalid(format!("its parent {parent} is absent here, or differs from the export"));
        }
        let expires = account.expires()?;
        if expires.is_some_and(|expires| expires < self.gateway.member.env.clock.wall()) {
            self.notes.push("it has expired".to_owned());
            return Ok(LEFT_OUT);
        }
        let inherits =
            account.claims["sa-policy"] != "embedded-policy" && account.session_policy["Statement"].is_null();
        let (policy, is_enforced) =
            match (!inherits).then(|| minio::translate(&account.session_policy, holder)) {
                None => (None, true),
                Some(Ok(translated)) => {
                    self.notes.extend(translated.notes);
                    (translated.text.or(Some(DENY_ALL.to_owned())), true)
                }
                Some(Err(why)) => {
                    self.notes.push(format!("its policy: {why}"));
                    (Some(DENY_ALL.to_owned()), false)
                }
            };
        let texts: Vec<_> = account
            .name
            .iter()
            .chain(&account.description)
            .map(String::as_str)
            .filter(|text| !text.is_empty())
            .collect();
        let mut description = texts.join(": ").replace(char::is_control, " ");
        description.truncate(description.floor_char_boundary(256));
        let (secret, disabled) =
            (Secret(account.secret_key.clone()), !is_enabled(&account.status) || !is_enforced);
        self.notes.extend((!is_enabled(&account.status)).then(|| "it is disabled at MinIO".to_owned()));
        let account = Box::new(ServiceAccount { description, policy, expires, login: None });
        let outcome = match self.gateway.identities.key(id).await? {
            Some(key)
                if key.secret == secret
                    && key.rights.user.id == parent
                    && key.state.service.as_ref() == Some(&account)
                    && (key.state.disabled || !disabled) =>
            {
                self.notes.extend(disabled_here(id, &key).filter(|_| !disabled && key.state.disabled));
                UNCHANGED
            }
            Some(_) => return invalid("a different key with this id exists, and is left alone"),
            None => {
                self.create(RightsChange::ImportServiceAccount {
                    id: id.to_owned(),
                    secret,
                    user: parent.to_owned(),
                    account,
                    disabled,
                })
                .await?
            }
        };
        Ok(if is_enforced { outcome } else { DISABLED })
    }
}
