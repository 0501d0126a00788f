//! Group 0 of a paired site: the standby refuses changes of what it copies, and the primary numbers its own.

mod subject;

use super::{
    StateError,
    apply::{Applied, Apply, Halt},
    query::Reader,
};
use crate::{
    command::{Done, Refusal, SystemCommand},
    rights::{RightsChange, RightsRefusal},
    site::{CHANGES_LISTED, Change, Site, SiteAnswer, SiteCommand, SiteQuery},
    tables,
};
use ashlar_kv::{KeyRange, Table::Identities};
use ashlar_types::Revision;

fn change_row(number: u64) -> Vec<u8> {
    [tables::SITE_CHANGES, &number.to_be_bytes()].concat()
}

impl Apply<'_> {
    /// Applies a command of group 0 under the rules of the pair, if there is one.
    pub(super) fn system_of_site(&mut self, command: &SystemCommand) -> Applied {
        let site: Option<Site> = self.record(Identities, tables::SITE)?;
        if let SystemCommand::Following { pass, command } = command {
            site.filter(|site| site.pass() == Some(*pass)).ok_or(Refusal::Conflict)?;
            if let SystemCommand::Site(SiteCommand::Copy(items)) = &**command {
                return self.copy_items(items);
            }
            return self.system(command).inspect(|_| self.number_change(None));
        }
        let Some(site) = site else { return self.system(command) };
        let Some(subject) = self.subject(command)? else { return self.system(command) };
        if !site.is_primary && !subject.is_local {
            return Err(Refusal::Standby(site.remote).into());
        }
        let keys = self.keys_before(&subject.keys)?;
        let disables = matches!(
            command,
            SystemCommand::Rights(RightsChange::SetUserDisabled { .. } | RightsChange::SetKeyDisabled { .. })
        );
        let done = match self.system(command) {
            // The primary may have enabled it while the link is down.
            Err(Halt::Refused(Refusal::Rights(RightsRefusal::Unchanged))) if disables && !site.is_primary => {
                Done::Nothing
            }
            done => done?,
        };
        self.note_revocations(command, keys)?;
        self.number_change(site.is_primary.then_some(subject.text));
        Ok(done)
    }

    pub(super) fn number_change(&mut self, subject: Option<String>) {
        let number = self.next_revision();
        self.put(Identities, tables::SITE_LAST_CHANGE.to_vec(), &number);
        if let Some(subject) = subject {
            self.put(Identities, change_row(number.0), &Change { time: self.now(), subject });
        }
    }

    pub(super) fn site_command(&mut self, command: &SiteCommand) -> Applied {
        let known = self.record::<Site>(Identities, tables::SITE)?.map(Box::new);
        match command {
            SiteCommand::Set { expected, site } if *expected == known => {
                let ended = match site {
                    Some(site) => {
                        KeyRange { from: change_row(0), to: Some(change_row(site.shared.saturating_add(1))) }
                    }
                    None => KeyRange::prefix(tables::OF_SITE),
                };
                self.keys(Identities, &ended, usize::MAX)?
                    .into_iter()
                    .for_each(|row| self.remove(Identities, row));
                site.iter().for_each(|site| self.put(Identities, tables::SITE.to_vec(), &**site));
            }
            SiteCommand::Revoke(revocations) if known.is_some() => {
                if self.take_revocations(revocations)? {
                    self.number_change(None);
                }
            }
            SiteCommand::Changed(..) => {}
            SiteCommand::Set { .. } | SiteCommand::Revoke(_) | SiteCommand::Copy(_) => {
                return Err(Refusal::Conflict.into());
            }
        }
        Ok(Done::Nothing)
    }
}

impl Reader<'_> {
    pub(super) fn site(&self, query: &SiteQuery) -> Result<SiteAnswer, StateError> {
        Ok(match query {
            SiteQuery::Record => {
                let last: Revision = self.record(Identities, tables::SITE_LAST_CHANGE)?.unwrap_or_default();
                SiteAnswer::Record(self.record(Identities, tables::SITE)?.map(Box::new), last.0)
            }
            SiteQuery::Changes { after } => {
                let range = KeyRange {
                    from: change_row(after.saturating_add(1)),
                    ..KeyRange::prefix(tables::SITE_CHANGES)
                };
                SiteAnswer::Changes(
                    self.collect(Identities, &range, CHANGES_LISTED, |_, change| Some(change))?,
                )
            }
            SiteQuery::Items { from } => self.site_items(from)?,
            SiteQuery::Revocations { after } => self.revocations(*after)?,
        })
    }
}
