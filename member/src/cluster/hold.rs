//! The hold after a restore or a recovery: nothing is deleted until an operator confirms the result.
//!
//! The hold is a setting of group 0, written with the restored tables. So are the results of the jobs that search the
//! drives and check the groups, which carry the id of their hold. See `docs/formats/jobs.md`.

use super::{error::ChangeError, upkeep::JOB_RECORD};
use crate::{member::Member, text::listed};
use ashlar_metadata::node::recover::history_of;
use ashlar_placement::DriveState;
use ashlar_proto::admin::{ConfirmRestoreRequest, RestoreReport};
use ashlar_types::{DriveId, Feature, GroupId, Timestamp};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// Its value is the id of the hold.
pub const SETTING: &str = "restore";
/// Follows what was refused.
pub const UNTIL_CONFIRMED: &str =
    "until the restore is confirmed; see `ashlar status`, then run `ashlar restore confirm`";
pub const HISTORY_AFTER_RESTORE: &str = "bucket history has a gap since the restored state; later snapshots are gone, and later purges are undone";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    No,
    /// This node has not read the settings of the present history yet.
    Unknown,
    Active {
        id: u64,
    },
}

/// The result of searching one drive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Searched {
    pub hold: u64,
    pub relocated: u64,
    pub later_shards: u64,
    pub later_bytes: u64,
}

/// The result of checking one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checked {
    pub hold: u64,
    /// Drives that had been searched when the check began. It is repeated when there are more.
    pub drives: usize,
    pub objects: u64,
    pub unreadable: u64,
}

/// The setting with the result of a group.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct GroupResult {
    #[serde(flatten)]
    pub checked: Checked,
    /// `None`: no bucket of the group has history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreadable_hidden: Option<u64>,
}

/// The facts about a restore from the drives that its report adds.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct FromArchive {
    pub complete_until: Timestamp,
    /// Garbage was freed that the restored state needs.
    pub is_overtaken: bool,
    pub has_lost_secrets: bool,
}

/// The setting with the hold of the last restore from the drives, and its facts.
fn archive_setting() -> String {
    format!("{JOB_RECORD}restore-check/archive")
}

/// The settings that begin a hold.
pub fn settings(id: u64, archive: Option<FromArchive>) -> Vec<(String, String)> {
    let archive = archive.map(|facts| (archive_setting(), serde_json::json!([id, facts]).to_string()));
    archive.into_iter().chain([(SETTING.to_owned(), id.to_string())]).collect()
}

/// The setting with the id of the last hold that was confirmed.
fn confirmed_setting() -> String {
    format!("{JOB_RECORD}restore-check/confirmed")
}

pub fn drive_setting(drive: DriveId) -> String {
    format!("{JOB_RECORD}restore-search/result/{drive}")
}

pub fn group_setting(group: GroupId) -> String {
    format!("{JOB_RECORD}restore-check/result/{group}")
}

impl Member {
    /// The number of restores and recoveries of group 0 that led to this node's map.
    pub fn history(&self) -> u64 {
        history_of(self.map.borrow().epoch)
    }

    /// A number that every confirmed restore or recovery changes, by which other sites recognise one. 0: there was none.
    pub fn restore_count(&self) -> u64 {
        self.history() << 32 | self.result::<u64>(&confirmed_setting()).unwrap_or(0)
    }

    /// Whether the last confirmed restore came from the drives without the recovery key.
    pub fn has_lost_secrets(&self) -> bool {
        let confirmed = self.result::<u64>(&confirmed_setting());
        let archive = self.result::<(u64, FromArchive)>(&archive_setting());
        archive.is_some_and(|(hold, facts)| Some(hold) == confirmed && facts.has_lost_secrets)
    }

    pub fn restore_hold(&self) -> Hold {
        let map = self.map.borrow();
        if !map.has(Feature::RestoreHold) {
            return Hold::No;
        }
        if self.upkeep.history() != Some(history_of(map.epoch)) {
            return Hold::Unknown;
        }
        self.upkeep.get(SETTING).map_or(Hold::No, |id| Hold::Active { id: id.parse().unwrap_or_default() })
    }

    /// Whether a command that deletes has to be refused, by the newest settings.
    pub async fn is_held(&self) -> bool {
        self.refresh_upkeep().await;
        self.restore_hold() != Hold::No
    }

    fn result<T: DeserializeOwned>(&self, setting: &str) -> Option<T> {
        serde_json::from_str(&self.upkeep.get(setting)?).ok()
    }

    pub fn searched(&self, hold: u64, drive: DriveId) -> Option<Searched> {
        self.result(&drive_setting(drive)).filter(|result: &Searched| result.hold == hold)
    }

    pub fn checked(&self, hold: u64, group: GroupId) -> Option<Checked> {
        self.result(&group_setting(group)).filter(|result: &Checked| result.hold == hold)
    }

    /// The results of the drives that were searched, and the drives in service that were not.
    pub fn search_progress(&self, hold: u64) -> (Vec<Searched>, Vec<DriveId>) {
        let map = self.map.borrow().clone();
        let (mut done, mut left) = (Vec::new(), Vec::new());
        for (id, drive) in &map.drives {
            match self.searched(hold, *id) {
                Some(result) => done.push(result),
                None => left.extend((drive.state != DriveState::Out).then_some(*id)),
            }
        }
        (done, left)
    }

    /// `None` unless a restore waits for its confirmation.
    pub fn restore_report(&self) -> Option<RestoreReport> {
        let Hold::Active { id } = self.restore_hold() else { return None };
        let (searched, left) = self.search_progress(id);
        let archive = self.result::<(u64, FromArchive)>(&archive_setting()).filter(|(hold, ..)| *hold == id);
        let mut report = RestoreReport {
            complete_until_ms: archive.map(|(_, facts)| facts.complete_until.0),
            archive_was_overtaken: archive.is_some_and(|(_, facts)| facts.is_overtaken),
            secrets_were_lost: archive.is_some_and(|(_, facts)| facts.has_lost_secrets),
            drives_left: left.into_iter().map(|drive| drive.0).collect(),
            relocated_shards: searched.iter().map(|result| result.relocated).sum(),
            later_shards: searched.iter().map(|result| result.later_shards).sum(),
            later_bytes: searched.iter().map(|result| result.later_bytes).sum(),
            buckets_with_lost_ranges: self.buckets_with_lost_ranges(),
            ..RestoreReport::default()
        };
        let map = self.map.borrow().clone();
        for group in map.groups.keys().filter(|group| **group != GroupId::SYSTEM) {
            match self.checked(id, *group).filter(|result| result.drives >= searched.len()) {
                Some(Checked { objects, unreadable, .. }) => {
                    report.readable_objects += objects.saturating_sub(unreadable);
                    report.unreadable_objects += unreadable;
                    let hidden = self
                        .result::<GroupResult>(&group_setting(*group))
                        .and_then(|it| it.unreadable_hidden);
                    report.has_history |= hidden.is_some();
                    report.unreadable_hidden_versions += hidden.unwrap_or(0);
                }
                None => report.groups_left.push(group.0),
            }
        }
        Some(report)
    }

    /// Ends the hold. Without `force`, only when all drives and groups were checked.
    #[ashlar_runtime::boxed]
    pub async fn confirm_restore(
        &self,
        request: ConfirmRestoreRequest,
    ) -> Result<RestoreReport, ChangeError> {
        let (force, accept_loss) = (request.force, request.accept_loss());
        self.refresh_upkeep().await;
        let report =
            self.restore_report().ok_or(ChangeError::NotFound("no restore is waiting for confirmation"))?;
        let is_checked = report.drives_left.is_empty() && report.groups_left.is_empty();
        if !force && !is_checked {
            return Err(ChangeError::RestoreUnchecked {
                drives: report.drives_left.len(),
                groups: report.groups_left.len(),
            });
        }
        let lost = self.lost_ranges().await;
        if !accept_loss && !lost.is_empty() {
            return Err(ChangeError::RangesLost {
                ranges: listed(&lost),
                others: match report.groups_left.len() {
                    0 => format!("Of the others, {} are unreadable", report.unreadable_objects),
                    left => format!("{left} metadata groups are not checked yet; see `ashlar status`"),
                },
            });
        }
        if let Some(id) = self.upkeep.get(SETTING).filter(|_| self.has(Feature::VerifiedReplication)) {
            self.put_setting(confirmed_setting(), Some(id)).await?;
        }
        self.put_setting(SETTING.into(), None).await?;
        tracing::info!(
            unreadable_objects = report.unreadable_objects,
            force,
            ?lost,
            "the restore was confirmed"
        );
        Ok(report)
    }
}
