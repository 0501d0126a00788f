//! Moments in the past of a bucket, the bucket names that show them, and the errors of history.

use crate::{BucketId, BucketName, Timestamp, limits::BUCKET_NAME_MAX_LEN};
use serde::{Deserialize, Serialize};
use std::fmt;

pub const ALIAS_SUFFIX: &str = "-s3alias";
const ID_PREFIX: &str = "sthree-";
/// With the longest id, such a name still fits into an alias.
pub const SNAPSHOT_NAME_MAX_LEN: usize = 27;
pub const SNAPSHOTS_MAX: usize = 1000;

/// A moment as a user names it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Moment {
    Time(Timestamp),
    Snapshot(String),
}

/// A moment that was readable when it was looked up. Every read checks it again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Past {
    pub time: Timestamp,
    /// Its number, which a later snapshot of the same name does not share.
    pub snapshot: Option<u64>,
}

/// A bucket by its name, or as `sthree-ID`, which also works for a deleted one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BucketRef {
    Name(BucketName),
    Id(BucketId),
}

/// The read-only bucket `BUCKET-MOMENT-s3alias`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alias {
    pub bucket: BucketRef,
    pub moment: Moment,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum HistoryError {
    #[error("the bucket keeps no history")]
    Off,
    #[error("that time is before the bucket's history, which begins at {}", next_second(*.0))]
    TooOld(Timestamp),
    #[error("that time is in the future")]
    Future,
    #[error("the history from {} to {} was lost in a restore", .0.rfc3339(), next_second(*.1))]
    Gap(Timestamp, Timestamp),
    #[error("the bucket has no such snapshot")]
    NoSuchSnapshot,
    #[error("part of the snapshot was lost in a restore")]
    BrokenSnapshot,
    #[error("the bucket has a snapshot of that name already")]
    SnapshotExists,
    #[error(
        "a snapshot name has up to {SNAPSHOT_NAME_MAX_LEN} lower-case letters and digits, and begins with a letter"
    )]
    SnapshotName,
    #[error(
        "a bucket can have at most {SNAPSHOTS_MAX} snapshots, including those of its schedule, and as many that undo rollbacks"
    )]
    TooManySnapshots,
    #[error("no snapshot was taken, because a metadata group of the bucket did not respond in time")]
    SnapshotFailed,
    #[error(
        "the bucket's history has reached its limit; an administrator can raise the limit or purge history"
    )]
    Full,
    #[error("an undelete, rollback or purge of the bucket is running; wait for it or cancel it")]
    JobRunning,
    #[error("no such undelete, rollback or purge is running")]
    NoSuchJob,
    #[error("no such request is waiting")]
    NoSuchRequest,
    #[error("too many requests are waiting for the lock; cancel some")]
    TooManyRequests,
    #[error("the history has no such version")]
    NoSuchChange,
    #[error("the key was written after the job began")]
    KeyChanged,
    #[error("the bucket is deleted; recover it first")]
    BucketDeleted,
    #[error("a schedule needs an interval of at least a second, and must keep at least one snapshot")]
    InvalidSchedule,
    #[error("its ACL is public, which the bucket now blocks; copy it from the past with an S3 client")]
    PublicAcl,
}

/// Rounded up, so that the time that a message names is readable.
fn next_second(time: Timestamp) -> String {
    Timestamp(time.0.saturating_add(999)).rfc3339()
}

pub fn is_snapshot_name(name: &str) -> bool {
    name.len() <= SNAPSHOT_NAME_MAX_LEN
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
}

impl Moment {
    /// A snapshot's name, or a time in UTC such as `20270104t1200z`, optionally with seconds and milliseconds.
    pub fn parse(text: &str) -> Option<Self> {
        if is_snapshot_name(text) {
            return Some(Self::Snapshot(text.to_owned()));
        }
        let (date, time) = text.strip_suffix('z')?.split_once('t')?;
        let digits = format!("{date}{time:0<9}");
        if date.len() != 8 || ![4, 6, 9].contains(&time.len()) || !digits.bytes().all(|b| b.is_ascii_digit())
        {
            return None;
        }
        let number = |from: usize, to: usize| digits[from..to].parse::<u64>().ok();
        // Months count from March, so that a leap day ends its year.
        let months = (number(0, 4)? * 12 + number(4, 6)?).checked_sub(3)?;
        let (year, month) = (months / 12, months % 12);
        let days = year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + number(6, 8)?;
        let minutes = (days.checked_sub(719_469)? * 24 + number(8, 10)?) * 60 + number(10, 12)?;
        let time = Timestamp(minutes * 60_000 + number(12, 17)?);
        (digits_of(time) == digits).then_some(Self::Time(time))
    }
}

/// From the year to the millisecond.
fn digits_of(time: Timestamp) -> String {
    format!("{}{:03}", time.rfc3339().replace(['-', 'T', ':', 'Z'], ""), time.0 % 1000)
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Snapshot(name) => f.write_str(name),
            Self::Time(time) => {
                let digits = digits_of(*time);
                let (date, time) = digits.split_at(digits.len() - 9);
                write!(
                    f,
                    "{date}t{}z",
                    time.strip_suffix("00000").or(time.strip_suffix("000")).unwrap_or(time)
                )
            }
        }
    }
}

impl BucketRef {
    pub fn parse(text: &str) -> Option<Self> {
        match text.strip_prefix(ID_PREFIX) {
            Some(id) => Some(Self::Id(BucketId(id.parse().ok()?))).filter(|id| id.to_string() == text),
            None => BucketName::parse(text).ok().map(Self::Name),
        }
    }
}

impl fmt::Display for BucketRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) => name.fmt(f),
            Self::Id(id) => write!(f, "{ID_PREFIX}{}", id.0),
        }
    }
}

impl Alias {
    /// The alias of an active bucket: with its name if that fits, and otherwise with its id.
    pub fn new(name: &BucketName, id: BucketId, moment: Moment) -> Self {
        let named = Self { bucket: BucketRef::Name(name.clone()), moment };
        let fits = named.to_string().len() <= BUCKET_NAME_MAX_LEN;
        if fits { named } else { Self { bucket: BucketRef::Id(id), ..named } }
    }

    pub fn parse(text: &str) -> Option<Self> {
        let (bucket, moment) = text.strip_suffix(ALIAS_SUFFIX)?.rsplit_once('-')?;
        Some(Self { bucket: BucketRef::parse(bucket)?, moment: Moment::parse(moment)? })
    }
}

impl fmt::Display for Alias {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}{ALIAS_SUFFIX}", self.bucket, self.moment)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_they_are_written() {
        for (text, time) in [
            ("19700101t0000z", 0),
            ("20270104t1200z", 1_799_064_000_000),
            ("20270104t120050z", 1_799_064_050_000),
            ("20280229t235959010z", 1_835_481_599_010),
        ] {
            assert_eq!(Moment::parse(text), Some(Moment::Time(Timestamp(time))));
            assert_eq!(Moment::Time(Timestamp(time)).to_string(), text);
        }
    }

    #[test]
    fn a_time_that_does_not_exist_is_no_moment() {
        for text in [
            "20270229t1200z",
            "20271301t1200z",
            "20270100t1200z",
            "20270104t2400z",
            "19691231t2359z",
            "20270104t12z",
            "20270104t1200",
            "",
        ] {
            assert_eq!(Moment::parse(text), None, "{text}");
        }
    }

    #[test]
    fn every_alias_fits_into_a_bucket_name_and_is_none() {
        let moment = Moment::Snapshot("s".repeat(SNAPSHOT_NAME_MAX_LEN));
        for name in ["my-photos".to_owned(), "n".repeat(63)] {
            let alias = Alias::new(&BucketName::parse(&name).unwrap(), BucketId(u64::MAX), moment.clone());
            assert_eq!(BucketName::parse(&alias.to_string()), Err(crate::BucketNameError::Reserved));
            assert_eq!(Alias::parse(&alias.to_string()), Some(alias));
        }
    }
}
