//! Finds the users and keys that are valid here although MinIO has revoked them, and disables them on request.
//!
//! A key counts as MinIO's only if an import has marked it, or if the export has its secret. Other keys are never disabled.

use super::export::{Export, is_enabled};
use crate::gateway::Gateway;
use ashlar_catalog::rights::{KeyRights, RightsAnswer, RightsChange, RightsQuery};
use ashlar_member::cluster::{credentials::ROOT_USER, error::ChangeError};
use ashlar_proto::admin as wire;
use ashlar_types::{Feature, Timestamp};
use std::collections::BTreeSet;

const REVOKED: &str = "revoked";
const LOCKED_OUT: &str = "locked-out";
const ONLY_HERE: &str = "only-here";

pub(super) struct Report {
    pub(super) entries: Vec<wire::ImportedIdentity>,
    /// The kinds and names of the entries that the export has with the same secret.
    pub(super) refused: BTreeSet<(String, String)>,
}

enum Revocation {
    Deleted,
    NewSecret,
    /// The export has the same secret, and MinIO refuses it for this reason.
    Refused(String),
}

pub(super) async fn report(
    gateway: &Gateway,
    export: &Export,
    request: &wire::ImportIdentitiesRequest,
) -> Result<Report, ChangeError> {
    let (marked, now) = (marked_keys(gateway).await?, gateway.member.env.clock.wall());
    let (mut report, mut only_here, mut refused) = (Vec::new(), Vec::new(), BTreeSet::new());
    for row in gateway.users().await?.into_iter().filter(|row| row.user.id != ROOT_USER) {
        // An imported user has a key with the user's id. The stand-in for MinIO's root user has only service accounts.
        let may_be_imported = row
            .access_keys
            .iter()
            .any(|id| *id == row.user.id || marked.contains(id) || export.accounts.contains_key(id));
        if !row.access_keys.contains(&row.user.id) {
            only_here.extend(without_imported_key(gateway, export, &row.user.id, &row.access_keys).await?);
        }
        for id in row.access_keys.into_iter().filter(|_| may_be_imported) {
            let Some(key) = gateway.identities.key(&id).await?.filter(|key| is_valid(key, now)) else {
                continue;
            };
            let is_user = key.state.service.is_none();
            // A user whom MinIO has disabled loses all keys, also if the secret has changed there.
            let disabled = export
                .why_disabled(&id)
                .filter(|_| is_user && marked.contains(&id) && export.users.contains_key(&id));
            let Some(revocation) =
                disabled.map(Revocation::Refused).or_else(|| revocation(export, &id, &key, now))
            else {
                continue;
            };
            let kind = if is_user { "user" } else { "service-account" };
            let change = if is_user && !matches!(revocation, Revocation::NewSecret) {
                RightsChange::SetUserDisabled { user: id.clone(), disabled: true }
            } else {
                RightsChange::SetKeyDisabled { id: id.clone(), disabled: true }
            };
            let revoked = if request.disable_revoked { LOCKED_OUT } else { REVOKED };
            let (outcome, note) = match revocation {
                Revocation::Refused(why) => {
                    refused.insert((kind.to_owned(), id.clone()));
                    (revoked, why)
                }
                Revocation::Deleted if marked.contains(&id) => {
                    (revoked, "it was imported, and is no longer in the export".to_owned())
                }
                Revocation::NewSecret if marked.contains(&id) => {
                    (revoked, "it has another secret at MinIO, which is not imported".to_owned())
                }
                Revocation::Deleted if key.rights.state.restricted => {
                    let command = if is_user { "user" } else { "user key" };
                    (
                        ONLY_HERE,
                        format!(
                            "it is not in the export; if it came from MinIO, run `ashlar {command} disable {id}`"
                        ),
                    )
                }
                Revocation::Deleted | Revocation::NewSecret => continue,
            };
            let entry = wire::ImportedIdentity {
                kind: kind.into(),
                name: id,
                outcome: outcome.into(),
                notes: vec![note],
            };
            report.push((entry, change));
        }
    }
    // Changes come last, so that a dry run reports the same.
    for (entry, change) in &report {
        if entry.outcome == LOCKED_OUT && !request.dry_run {
            gateway.identities.change(change.clone()).await?;
        }
    }
    Ok(Report { entries: report.into_iter().map(|(entry, _)| entry).chain(only_here).collect(), refused })
}

/// Lists a user whose imported key may have been replaced here, unless MinIO still has that user enabled.
async fn without_imported_key(
    gateway: &Gateway,
    export: &Export,
    user: &str,
    keys: &[String],
) -> Result<Option<wire::ImportedIdentity>, ChangeError> {
    let is_known = export.users.contains_key(user)
        || export.accounts.values().any(|account| super::root_id(&account.parent) == user);
    let Some(id) = keys.first().filter(|_| !is_known || export.why_disabled(user).is_some()) else {
        return Ok(None);
    };
    let state = gateway.identities.key(id).await?.map(|key| key.rights.state.clone());
    Ok(state.filter(|state| state.restricted && !state.disabled && state.provider.is_none()).map(|_| wire::ImportedIdentity {
        kind: "user".into(),
        name: user.to_owned(),
        outcome: ONLY_HERE.into(),
        notes: vec![format!("it is absent or disabled in the export; if it came from MinIO, run `ashlar user disable {user}`")],
    }))
}

async fn marked_keys(gateway: &Gateway) -> Result<BTreeSet<String>, ChangeError> {
    let mut marked = BTreeSet::new();
    while gateway.member.has(Feature::OutsideServices) {
        let after = marked.last().cloned().unwrap_or_default();
        let RightsAnswer::Keys(keys) = gateway.identities.ask(RightsQuery::ImportedKeys { after }).await?
        else {
            break;
        };
        if keys.is_empty() {
            break;
        }
        marked.extend(keys.into_iter().map(|(id, ..)| id));
    }
    Ok(marked)
}

/// A user counts as valid while enabled, even if the imported key is not, because other keys may work.
fn is_valid(key: &KeyRights, now: Timestamp) -> bool {
    !key.rights.state.disabled
        && key
            .state
            .service
            .as_ref()
            .is_none_or(|account| !key.state.disabled && account.expires.is_none_or(|expires| expires >= now))
}

fn revocation(export: &Export, id: &str, key: &KeyRights, now: Timestamp) -> Option<Revocation> {
    if key.state.service.is_none() {
        return match export.users.get(id) {
            _ if id != key.rights.user.id => None,
            None => Some(Revocation::Deleted),
            Some(user) if user.secret_key != key.secret.0 => {
                (!key.state.disabled).then_some(Revocation::NewSecret)
            }
            Some(_) => export.why_disabled(id).map(Revocation::Refused),
        };
    }
    let why = match export.accounts.get(id) {
        None => return export.lists_accounts.then_some(Revocation::Deleted),
        Some(account) if account.secret_key != key.secret.0 => return Some(Revocation::NewSecret),
        Some(account) if !is_enabled(&account.status) => "it is disabled at MinIO",
        Some(account) if matches!(account.expires(), Ok(Some(expires)) if expires < now) => {
            "it has expired at MinIO"
        }
        Some(account) if export.why_disabled(&account.parent).is_some() => "its parent is disabled at MinIO",
        Some(_) => return None,
    };
    Some(Revocation::Refused(why.to_owned()))
}
