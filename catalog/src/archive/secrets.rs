//! Replaces the secrets in group 0's commands and rows: by a placeholder for the public form of the archive, and by random
//! text in a restore without the recovery key. Values that are derived from a secret are left out.
//!
//! No match over commands has a default arm, and rows of unknown kinds are left out, so a new secret cannot slip through.

use crate::{
    command::SystemCommand,
    encoding::{Extensions, Row, decode_row, encode_row},
    notify::Target,
    rights::{Provider, RightsChange, Secret, UserState},
    site::{Item, Revocation, Revoked, SiteCommand},
    tables::{
        self,
        record::{AccessKeyRecord, OutcomeRecord, UserRecord},
    },
};
use ashlar_kv::Table;

/// Gives the text that takes the place of a secret.
pub type Replacement<'a> = &'a dyn Fn() -> String;

pub fn placeholder() -> String {
    "-".to_owned()
}

/// An empty secret means that there is none.
fn replace(secret: &mut String, by: Replacement<'_>) {
    if !secret.is_empty() {
        *secret = by();
    }
}

/// The path, query or fragment of a webhook's URL may have a token. The URL ends with its JSON string.
fn in_target(config: &mut String, secret: &mut Secret, by: Replacement<'_>) {
    fn cut(text: &str) -> &str {
        let Some((_, rest)) = text.split_once("://") else { return text };
        rest.find(['/', '?', '#']).map_or(text, |at| &text[..text.len() - rest.len() + at])
    }
    *config = Vec::from_iter(config.split('"').map(cut)).join("\"");
    replace(&mut secret.0, by);
}

fn in_user(state: &mut UserState, by: Replacement<'_>) {
    state.mfa.iter_mut().for_each(|device| replace(&mut device.secret.0, by));
}

pub fn in_command(command: &mut SystemCommand, by: Replacement<'_>) {
    match command {
        SystemCommand::PutAccessKey { secret, .. }
        | SystemCommand::CreateUser { secret, .. }
        | SystemCommand::AddAccessKey { secret, .. }
        | SystemCommand::PutRemote { secret: Secret(secret), .. }
        | SystemCommand::ReplaceRemote { secret: Secret(secret), .. } => replace(secret, by),
        SystemCommand::PutTarget { config, secret, .. } => in_target(config, secret, by),
        SystemCommand::Rights(change) => in_change(change, by),
        SystemCommand::Following { command, .. } => in_command(command, by),
        SystemCommand::Site(SiteCommand::Revoke(revocations)) => {
            revocations.retain(|(revoked, _)| !matches!(revoked, Revoked::Key(_)));
        }
        SystemCommand::Site(SiteCommand::Copy(items)) => {
            items.iter_mut().filter_map(|(_, item)| item.as_mut()).for_each(|item| in_item(item, by));
        }
        SystemCommand::Site(SiteCommand::Set { .. } | SiteCommand::Changed(..))
        | SystemCommand::Form { .. }
        | SystemCommand::UpdateMap { .. }
        | SystemCommand::JoinNode(_)
        | SystemCommand::PutJoinToken { .. }
        | SystemCommand::ReserveBucket { .. }
        | SystemCommand::ActivateBucket { .. }
        | SystemCommand::RemoveBucket { .. }
        | SystemCommand::DeleteAccessKey { .. }
        | SystemCommand::AbandonBucket { .. }
        | SystemCommand::SetETagPolicy { .. }
        | SystemCommand::SetBucketDocument { .. }
        | SystemCommand::PutUser { .. }
        | SystemCommand::DeleteUser { .. }
        | SystemCommand::PutPolicy { .. }
        | SystemCommand::DeletePolicy { .. }
        | SystemCommand::SetUserPolicies { .. }
        | SystemCommand::RestoreUser { .. }
        | SystemCommand::PutSetting { .. }
        | SystemCommand::RemoveAccessKey { .. }
        | SystemCommand::RemovePolicy { .. }
        | SystemCommand::AttachPolicy { .. }
        | SystemCommand::DetachPolicy { .. }
        | SystemCommand::ReplaceBucketDocument { .. }
        | SystemCommand::ListRecovered { .. }
        | SystemCommand::DeleteTarget { .. }
        | SystemCommand::DeleteRemote { .. }
        | SystemCommand::ChangeRemote { .. }
        | SystemCommand::ChangeMap(_)
        | SystemCommand::History { .. }
        | SystemCommand::AddUsage(..) => {}
    }
}

fn in_item(item: &mut Item, by: Replacement<'_>) {
    match item {
        Item::User(user) => in_user(&mut user.2, by),
        Item::Key { secret, .. } => replace(&mut secret.0, by),
        Item::Policy(_)
        | Item::Policies(_)
        | Item::DeletedUser
        | Item::External { .. }
        | Item::Limits(_)
        | Item::DisabledGroup => {}
    }
}

fn in_change(change: &mut RightsChange, by: Replacement<'_>) {
    match change {
        RightsChange::CreateServiceAccount { secret, .. }
        | RightsChange::AllowBucket { secret, .. }
        | RightsChange::PutProvider { secret, .. }
        | RightsChange::SetSessionSecret { secret, .. }
        | RightsChange::ImportServiceAccount { secret, .. }
        | RightsChange::CreateRestrictedUser { secret, .. } => replace(&mut secret.0, by),
        RightsChange::ImportUser { secret, .. } | RightsChange::UpdateServiceAccount { secret, .. } => {
            secret.iter_mut().for_each(|secret| replace(&mut secret.0, by));
        }
        RightsChange::SetMfaDevice { device, .. } => {
            device.iter_mut().for_each(|device| replace(&mut device.secret.0, by));
        }
        RightsChange::SetUserDisabled { .. }
        | RightsChange::SetDefaultRights { .. }
        | RightsChange::RevokeSessions { .. }
        | RightsChange::SetKeyDisabled { .. }
        | RightsChange::CreateGroup { .. }
        | RightsChange::DeleteGroup { .. }
        | RightsChange::SetGroupMember { .. }
        | RightsChange::SetGroupPolicy { .. }
        | RightsChange::SetBucketOwner { .. }
        | RightsChange::DeleteProvider { .. }
        | RightsChange::MapProviderGroup { .. }
        | RightsChange::RegisterUser { .. }
        | RightsChange::ImportPolicy { .. }
        | RightsChange::ImportGroup { .. }
        | RightsChange::RecordLogin { .. }
        | RightsChange::BindUser { .. }
        | RightsChange::SetLimits { .. }
        | RightsChange::SetGroupDisabled { .. } => {}
    }
}

/// The kinds of rows of `Identities` that have no secret.
const PUBLIC: [&[u8]; 17] = [
    tables::POLICIES,
    tables::DELETED_USERS,
    tables::SETTINGS,
    tables::USER_GROUPS,
    tables::PROVIDER_GROUPS,
    tables::SERVICE_ACCOUNTS,
    tables::EXTERNAL_USERS,
    tables::BOUND_ENTRIES,
    tables::SITE,
    tables::SITE_LAST_CHANGE,
    tables::SITE_CHANGES,
    tables::REVOKED_USERS,
    tables::REVOKED_SESSIONS,
    tables::LIMITS,
    tables::DAILY_USAGE,
    tables::MONTHLY_USAGE,
    tables::DISABLED_GROUPS,
];

/// The new value of a row. `None`: it is left out.
pub(crate) fn in_row(table: Table, key: &[u8], value: &[u8], by: Replacement<'_>) -> Option<Vec<u8>> {
    fn rewrite<R: Row>(value: &[u8], change: impl FnOnce(&mut R)) -> Option<Vec<u8>> {
        let mut row = decode_row(value).ok()?;
        change(&mut row);
        Some(encode_row(&row))
    }
    let is = |kind: &[u8]| key.starts_with(kind);
    // Checksums of commands and digests of tables would confirm a guessed secret.
    if table == Table::Meta && [tables::DIGESTS, tables::MARK].contains(&key) {
        None
    } else if table == Table::Requests {
        rewrite(value, |outcome: &mut OutcomeRecord| outcome.kept = Extensions::default())
    } else if table != Table::Identities || PUBLIC.into_iter().any(is) {
        Some(value.to_vec())
    } else if is(tables::ACCESS_KEYS) {
        rewrite(value, |key: &mut AccessKeyRecord| replace(&mut key.secret, by))
    } else if is(tables::USERS) {
        let mut user: UserRecord = decode_row(value).ok()?;
        user.change_state(|state| in_user(state, by)).ok()?;
        Some(encode_row(&user))
    } else if is(tables::PROVIDERS) {
        rewrite(value, |provider: &mut Provider| replace(&mut provider.secret.0, by))
    } else if is(tables::REVOCATIONS) {
        let (revoked, _): (Revoked, Revocation) = decode_row(value).ok()?;
        (!matches!(revoked, Revoked::Key(_))).then(|| value.to_vec())
    } else if is(tables::SESSION_SECRET) {
        rewrite(value, |secret: &mut Secret| replace(&mut secret.0, by))
    } else if is(tables::TARGETS) {
        rewrite(value, |target: &mut Target| in_target(&mut target.config, &mut target.secret, by))
    } else if is(tables::REMOTES) {
        rewrite(value, |remote: &mut Target| replace(&mut remote.secret.0, by))
    } else {
        None
    }
}
