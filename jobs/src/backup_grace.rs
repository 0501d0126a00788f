//! Backup grace: how long the blobs that transitions have replaced are kept, because earlier backups of the
//! metadata reference them.
//!
//! The grace counts back from the newest backup, so that this one stays complete however old it gets.

use ashlar_member::{
    cluster::{
        error::ChangeError,
        settings::duration::parse_duration,
        upkeep::{BACKUP_GRACE, BACKUP_GRACE_DEFAULT, ClusterSettings},
    },
    member::Member,
    text::utc_minute,
    warning::Warning,
};
use ashlar_types::Timestamp;
use std::time::Duration;

/// Setting with the beginning of the newest backup, in milliseconds since 1970.
const NEWEST: &str = "metadata-backup";
const DAY_MS: u64 = 24 * 3600 * 1000;
/// A backup of this age was forgotten, and holds space for good.
const FORGOTTEN_DAYS: u64 = 14;

pub struct BackupGrace {
    grace: Duration,
    /// `None` also where the grace is zero: then backups keep nothing.
    newest: Option<Timestamp>,
}

impl BackupGrace {
    /// `None` until the node has read the settings.
    pub fn of(member: &Member) -> Option<Self> {
        Self::from_settings(&member.upkeep, member.archive_window())
    }

    fn from_settings(upkeep: &ClusterSettings, archive_window: Option<Duration>) -> Option<Self> {
        upkeep.is_known().then(|| {
            let grace = upkeep.get(BACKUP_GRACE).and_then(|text| parse_duration(&text).ok());
            // Without backups, only the archive on the drives can reference old copies.
            let for_backups = upkeep.get(NEWEST).map(|_| BACKUP_GRACE_DEFAULT);
            Self::new(
                grace.or(archive_window.max(for_backups)).unwrap_or(BACKUP_GRACE_DEFAULT),
                upkeep.get(NEWEST).and_then(|text| text.parse().ok()).map(Timestamp),
            )
        })
    }

    fn new(grace: Duration, newest: Option<Timestamp>) -> Self {
        Self { grace, newest: newest.filter(|_| !grace.is_zero()) }
    }

    /// Whether a blob that was replaced then may go. Without any backup the grace counts too: the first may be under way.
    pub(crate) fn is_over(&self, replaced: Timestamp, now: Timestamp) -> bool {
        replaced.plus(self.grace) < self.newest.map_or(now, |newest| newest.min(now))
    }

    /// The read grace keeps a backup complete for that long after it began. Collecting garbage early must not shorten this:
    /// garbage from the returned time on is still needed.
    pub(crate) fn needs_garbage_from(&self, read_grace: Duration, now: Timestamp) -> Option<Timestamp> {
        self.newest.filter(|newest| now < newest.plus(read_grace))
    }

    pub fn grace(&self) -> Duration {
        self.grace
    }

    /// The event that must occur before a blob that was replaced at that time is deleted.
    pub(crate) fn awaited(&self, replaced: Timestamp, now: Timestamp) -> Option<String> {
        let time = utc_minute(replaced.plus(self.grace + Duration::from_secs(60)).0);
        (!self.is_over(replaced, now) && !self.grace.is_zero()).then(|| match self.newest {
            Some(_) => format!("a metadata backup that begins after {time}"),
            None => format!("the end of the `backup-grace` at {time}"),
        })
    }

    pub fn warning(&self, now: Timestamp) -> Option<Warning> {
        let days = now.0.saturating_sub(self.newest?.0) / DAY_MS;
        (days >= FORGOTTEN_DAYS).then(|| Warning { code: "backup-old", fields: [].into(),
            what: format!(
                "the newest backup of the metadata is {days} days old, so transitions and re-striping since then free no space"
            ),
            to_do: "run `ashlar backup metadata DIR`, ideally every night".into(),
        })
    }
}

/// Records a whole backup that began at this time. The backup is good also where that fails.
pub async fn note_backup(member: &Member, began: Timestamp) {
    match member.put_setting(NEWEST.to_owned(), Some(began.0.to_string())).await {
        // Below the feature level of settings there are no transitions.
        Ok(()) | Err(ChangeError::OldLevel(_)) => {}
        Err(error) => {
            tracing::warn!(%error, "the backup is complete, but its time was not recorded; `backup-grace` counts from the previous one")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn day(number: u64) -> Timestamp {
        Timestamp(number * DAY_MS)
    }

    #[test]
    fn a_replaced_blob_goes_when_a_backup_is_a_grace_newer() {
        for (grace, newest, now, goes) in [
            (BACKUP_GRACE_DEFAULT, None, 12, false),
            (BACKUP_GRACE_DEFAULT, None, 13, true),
            (BACKUP_GRACE_DEFAULT, Some(9), 500, false),
            (BACKUP_GRACE_DEFAULT, Some(12), 500, false),
            (BACKUP_GRACE_DEFAULT, Some(13), 13, true),
            // The backup was made by a node whose clock is ahead.
            (BACKUP_GRACE_DEFAULT, Some(500), 11, false),
            (Duration::ZERO, Some(9), 11, true),
        ] {
            let is_over = BackupGrace::new(grace, newest.map(day)).is_over(day(10), day(now));
            assert_eq!(is_over, goes, "{grace:?}, backup on day {newest:?}, day {now}");
        }
        assert!(
            BackupGrace::from_settings(&ClusterSettings::default(), None).is_none(),
            "a node that has just started releases nothing"
        );
    }

    #[test]
    fn old_copies_stay_for_backups_and_for_the_archive() {
        let days = |count: u64| Duration::from_millis(count * DAY_MS);
        for (settings, window, grace) in [
            (&[][..], None, 2),
            (&[], Some(1), 1),
            (&[(NEWEST, "1")], Some(1), 2),
            (&[(NEWEST, "1")], Some(7), 7),
            (&[(NEWEST, "1"), (BACKUP_GRACE, "3d")], Some(7), 3),
        ] {
            let upkeep = ClusterSettings::default();
            upkeep.replace(
                settings.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect(),
                0,
            );
            assert_eq!(BackupGrace::from_settings(&upkeep, window.map(days)).unwrap().grace(), days(grace));
        }
    }

    #[test]
    fn a_backup_needs_later_garbage_for_one_read_grace() {
        let read_grace = Duration::from_millis(2 * DAY_MS);
        let needs = |grace, newest: Option<u64>, now| {
            BackupGrace::new(grace, newest.map(day)).needs_garbage_from(read_grace, day(now))
        };
        assert_eq!(needs(BACKUP_GRACE_DEFAULT, Some(10), 11), Some(day(10)));
        assert_eq!(needs(BACKUP_GRACE_DEFAULT, Some(10), 12), None);
        assert_eq!(needs(BACKUP_GRACE_DEFAULT, None, 11), None);
        assert_eq!(needs(Duration::ZERO, Some(10), 11), None);
    }

    #[test]
    fn a_forgotten_backup_is_named() {
        let kept = BackupGrace::new(BACKUP_GRACE_DEFAULT, Some(day(1)));
        assert_eq!(kept.warning(day(14)), None);
        assert!(kept.warning(day(15)).unwrap().what.contains("14 days old"));
        assert_eq!(BackupGrace::new(BACKUP_GRACE_DEFAULT, None).warning(day(15)), None);
    }
}
