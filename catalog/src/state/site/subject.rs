//! The effect of each command of group 0 on a pair of sites. No match has a default arm, so a new command must say it.

use crate::history::DirectoryCommand;
use crate::{
    command::SystemCommand as C,
    query::BucketRow,
    rights::RightsChange as R,
    site::{Kind, Name, SiteCommand},
    state::{
        apply::{Applied, Apply},
        identities::row_key,
    },
    tables::{
        self,
        record::{AccessKeyRecord, SettingsRecord},
    },
};
use ashlar_kv::{
    KeyRange,
    Table::{Directory, Identities},
};
use ashlar_types::{
    BucketId,
    identity::ROOT_USER,
    service::{FOREIGN_IDS, PAIR_ID},
};

/// The identity or setting that a command changes, if the standby copies it.
pub(super) struct Subject {
    pub(super) text: String,
    /// A standby makes this change too: a login, a revocation, or a change of a bucket that only it has.
    pub(super) is_local: bool,
    /// The access keys that it may revoke or enable.
    pub(super) keys: Vec<String>,
}

fn sessions(user: &str) -> Option<Subject> {
    let text = crate::site::Revoked::Sessions(user.to_owned()).to_string();
    (user != ROOT_USER).then(|| Subject { text, is_local: true, keys: Vec::new() })
}

fn named(kind: Kind, name: &str) -> Option<Subject> {
    let is_root = kind == Kind::User && name == ROOT_USER;
    (!is_root).then(|| Subject {
        text: Name(kind, name.to_owned()).to_string(),
        is_local: false,
        keys: Vec::new(),
    })
}

fn key(id: &str, user: &str) -> Option<Subject> {
    named(Kind::User, user).map(|of| Subject {
        text: format!("access key {id:.200} of {}", of.text),
        keys: vec![id.to_owned()],
        ..of
    })
}

/// Says which part of the subject changes.
fn part(what: &str, subject: Option<Subject>) -> Option<Subject> {
    subject.map(|subject| Subject { text: format!("{what} of {}", subject.text), ..subject })
}

fn switched(is_disabled: bool, subject: Option<Subject>) -> Option<Subject> {
    local(is_disabled, part(if is_disabled { "disabling" } else { "enabling" }, subject))
}

fn local(is_local: bool, subject: Option<Subject>) -> Option<Subject> {
    subject.map(|subject| Subject { is_local, ..subject })
}

impl Apply<'_> {
    pub(super) fn subject(&self, command: &C) -> Applied<Option<Subject>> {
        Ok(match command {
            C::Rights(change) => self.subject_of_rights(change)?,
            C::PutUser { user } | C::RestoreUser { user } => named(Kind::User, &user.id),
            C::SetUserPolicies { user, .. } | C::AttachPolicy { user, .. } | C::DetachPolicy { user, .. } => {
                part("policies", named(Kind::User, user))
            }
            C::DeleteUser { id } => {
                let all = self.rows::<AccessKeyRecord>(Identities, &KeyRange::prefix(tables::ACCESS_KEYS))?;
                let own = all
                    .iter()
                    .filter(|(_, key)| key.user == *id)
                    .filter_map(|(row, _)| tables::parse_identity(row));
                part("deletion", named(Kind::User, id))
                    .map(|subject| Subject { keys: own.map(str::to_owned).collect(), ..subject })
            }
            C::CreateUser { user, access_key, .. } => part("creation", named(Kind::User, &user.id))
                .map(|subject| Subject { keys: vec![access_key.clone()], ..subject }),
            C::AddAccessKey { user, access_key, .. } => key(access_key, &user.id),
            C::PutAccessKey { id, user, .. } => key(id, user),
            C::DeleteAccessKey { id } | C::RemoveAccessKey { id } => part("deletion", self.stored_key(id)?),
            C::PutPolicy { name, .. } => named(Kind::Policy, name),
            C::DeletePolicy { name } | C::RemovePolicy { name } => {
                part("deletion", named(Kind::Policy, name))
            }
            // Some clients create their bucket again before every upload.
            C::ReserveBucket { name, .. } => {
                self.record::<BucketRow>(Directory, &tables::directory_name(name))?.is_none().then(|| {
                    Subject { text: format!("creation of bucket {name}"), is_local: false, keys: Vec::new() }
                })
            }
            C::ActivateBucket { bucket } if self.active_bucket(*bucket).is_ok() => None,
            C::ActivateBucket { bucket } => local(true, self.of_bucket(*bucket, "creation")?),
            // The gateway asks before it changes the bucket's own group.
            C::RemoveBucket { bucket } | C::History { bucket, command: DirectoryCommand::Retain(_) } => {
                local(true, self.of_bucket(*bucket, "deletion")?)
            }
            C::Site(SiteCommand::Changed(bucket, setting)) => local(true, self.of_bucket(*bucket, setting)?),
            // On a standby it becomes a bucket that only this site has.
            C::History { command: DirectoryCommand::Recover { name, .. }, .. } => {
                Some(Subject { text: format!("recovery of bucket {name}"), is_local: true, keys: Vec::new() })
            }
            C::SetETagPolicy { bucket, .. } => self.of_bucket(*bucket, "ETag policy")?,
            C::SetBucketDocument { name, .. } if name == FOREIGN_IDS => None,
            C::SetBucketDocument { bucket, name, .. } | C::ReplaceBucketDocument { bucket, name, .. } => {
                self.of_bucket(*bucket, name)?
            }
            C::Form { .. }
            | C::UpdateMap { .. }
            | C::ChangeMap(_)
            | C::JoinNode(_)
            | C::AddUsage(..)
            | C::History { command: DirectoryCommand::Forget { .. }, .. }
            | C::PutJoinToken { .. }
            | C::AbandonBucket { .. }
            | C::PutSetting { .. }
            | C::ListRecovered { .. }
            | C::PutTarget { .. }
            | C::DeleteTarget { .. }
            | C::PutRemote { .. }
            | C::DeleteRemote { .. }
            | C::ChangeRemote { .. }
            | C::ReplaceRemote { .. }
            | C::Site(_)
            | C::Following { .. } => None,
        })
    }

    fn subject_of_rights(&self, change: &R) -> Applied<Option<Subject>> {
        Ok(match change {
            R::SetUserDisabled { user, disabled } => switched(*disabled, named(Kind::User, user)),
            R::SetKeyDisabled { id, disabled } => switched(*disabled, self.stored_key(id)?),
            R::SetLimits { user, .. } => named(Kind::Limits, user),
            R::RevokeSessions { user } => sessions(user),
            R::SetSessionSecret { replace: true, .. } => sessions(""),
            R::RegisterUser { user, .. } => local(true, named(Kind::User, &user.id)),
            R::BindUser { user, .. } => local(true, named(Kind::User, user)),
            R::SetDefaultRights { user, .. } => part("default rights", named(Kind::User, user)),
            R::SetMfaDevice { user, .. } => part("MFA device", named(Kind::User, user)),
            R::SetGroupMember { user, .. } => part("groups", named(Kind::User, user)),
            R::CreateGroup { name } | R::ImportGroup { name, .. } => {
                part("creation", named(Kind::Group, name))
            }
            R::DeleteGroup { name } => part("deletion", named(Kind::Group, name)),
            R::SetGroupPolicy { group, .. } => part("policies", named(Kind::Group, group)),
            R::SetGroupDisabled { name, .. } => part("state", named(Kind::Group, name)),
            R::CreateRestrictedUser { id, user, .. } => key(id, &user.id),
            R::CreateServiceAccount { id, user, .. }
            | R::UpdateServiceAccount { id, user, .. }
            | R::ImportServiceAccount { id, user, .. } => key(id, user),
            R::AllowBucket { id, user, policy, .. } => key(id, user).or(named(Kind::Policy, policy)),
            R::ImportUser { id, .. } => key(id, id),
            R::ImportPolicy { name, .. } => named(Kind::Policy, name),
            R::MapProviderGroup { provider, group, .. } => {
                named(Kind::Mapping, &format!("{provider}\0{group}"))
            }
            R::SetBucketOwner { bucket, .. } => self.of_bucket(*bucket, "owner")?,
            // Providers are not copied, but their mappings and service accounts are.
            R::PutProvider { name, .. } | R::DeleteProvider { name } => {
                Some(Subject { text: format!("provider {name:.200}"), is_local: true, keys: Vec::new() })
            }
            R::SetSessionSecret { .. } | R::RecordLogin { .. } => None,
        })
    }

    fn stored_key(&self, id: &str) -> Applied<Option<Subject>> {
        Ok(self
            .record::<AccessKeyRecord>(Identities, &row_key(tables::ACCESS_KEYS, id)?)?
            .and_then(|found| key(id, &found.user)))
    }

    fn of_bucket(&self, bucket: BucketId, setting: &str) -> Applied<Option<Subject>> {
        let record: SettingsRecord =
            self.record(Directory, &tables::directory_settings(bucket))?.unwrap_or_default();
        let is_local = !record.settings.documents.contains_key(PAIR_ID);
        Ok(self.bucket_name(bucket)?.map(|name| Subject {
            text: format!("{setting} of bucket {name}"),
            is_local,
            keys: Vec::new(),
        }))
    }
}
