//! Makes the identities of a standby equal to those of its primary, and exchanges revocations.

use super::exchange::{Question, Reply, Side, malformed};
use crate::{gateway::Gateway, replication::Failure};
use ashlar_catalog::{
    command::Done,
    encoding::encode,
    site::{Item, Kind, Name, Site, SiteCommand},
};
use std::collections::BTreeMap;

const COMMAND_BYTES: usize = 256 << 10;
/// Deleting a user, group or policy scans the others, so one command has few of them.
const SCAN_BYTES: usize = COMMAND_BYTES / 8;

pub(super) type Items = BTreeMap<Name, Item>;

/// The changes that make the standby equal, each after those that it depends on. Keys and mappings go first.
pub(super) fn differences(primary: &Items, standby: &Items) -> Vec<(Name, Option<Item>)> {
    let is_only_on_standby = |name: &Name| standby.contains_key(name) && !primary.contains_key(name);
    let gone =
        standby.iter().rev().filter(|(name, _)| !primary.contains_key(name)).filter_map(|(name, item)| {
            let item = match item {
                // Logins on the standby create these.
                Item::User(user)
                    if user.2.provider.is_some()
                        && !user.2.disabled
                        && user.1.is_empty()
                        && user.2.groups.is_empty() =>
                {
                    return None;
                }
                Item::External { is_blocked: false, .. } => return None,
                Item::External { binding, .. } => {
                    Some(Item::External { binding: binding.clone(), is_blocked: false })
                }
                // Its objects and grants may remain here.
                Item::DeletedUser if !primary.contains_key(&Name(Kind::User, name.1.clone())) => return None,
                // A user who exists only here keeps the limits, or loses them with the user's row.
                Item::Limits(_) if is_only_on_standby(&Name(Kind::User, name.1.clone())) => return None,
                Item::Limits(_)
                | Item::Policy(_)
                | Item::Policies(_)
                | Item::User(_)
                | Item::DeletedUser
                | Item::DisabledGroup
                | Item::Key { .. } => None,
            };
            Some((name.clone(), item))
        });
    let (early, late): (Vec<_>, Vec<_>) =
        gone.partition(|(name, _)| matches!(name.0, Kind::Key | Kind::Mapping));
    let changed = primary.iter().filter(|(name, item)| standby.get(name) != Some(item));
    early
        .into_iter()
        .chain(changed.map(|(name, item)| (name.clone(), Some(item.clone()))))
        .chain(late)
        .collect()
}

fn problem((name, item): &(Name, Option<Item>)) -> String {
    let why = match (name.0, item) {
        (Kind::User, None) => "is not deleted on the standby, where it owns a bucket",
        (_, None) => "is not deleted on the standby, where it is still in use",
        (Kind::Key, Some(_)) => "is not copied: the standby lacks its provider, or root has that key there",
        (_, Some(_)) => "is not copied yet",
    };
    format!("the {name} {why}")
}

impl Gateway {
    /// Takes the other site's new revocations, or all of them if its `restore` count has changed.
    #[ashlar_runtime::boxed]
    pub(super) async fn take_revocations(
        &self,
        there: &Side<'_>,
        site: &Site,
        restore: u64,
    ) -> Result<(), Failure> {
        let mut after = site.revocations_taken(restore);
        loop {
            let Reply::Revocations(page, last) = there.ask(Question::Revocations(after)).await? else {
                return Err(malformed());
            };
            if last <= after {
                return Ok(());
            }
            self.change_site(SiteCommand::Revoke(page)).await?;
            self.update_site(site, |site| site.revocations = (restore, last)).await?;
            after = last;
        }
    }

    /// Returns what could not be changed, and whether every row of the primary is here.
    #[ashlar_runtime::boxed]
    pub(super) async fn copy_identities(&self, there: &Side<'_>) -> Result<(Vec<String>, bool), Failure> {
        // In this order, nothing that a concurrent round has copied is taken for deleted.
        let own = self.here().items().await?;
        let mut left = differences(&there.items().await?, &own).into_iter().peekable();
        let mut refused = Vec::new();
        while left.peek().is_some() {
            let (mut rows, mut bytes) = (Vec::new(), 0);
            while let Some(row) = left.next_if(|_| bytes < COMMAND_BYTES) {
                bytes +=
                    if row.1.is_none() && row.0.0 <= Kind::User { SCAN_BYTES } else { encode(&row).len() };
                rows.push(row);
            }
            let Done::Filled(copied) = self.change_site(SiteCommand::Copy(rows.clone())).await? else {
                return Err(malformed());
            };
            refused
                .extend(rows.into_iter().zip(copied).filter(|(_, is_copied)| !is_copied).map(|(row, _)| row));
        }
        Ok((refused.iter().map(problem).collect(), refused.iter().all(|(_, item)| item.is_none())))
    }
}
