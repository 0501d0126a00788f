//! Pauses of jobs: settings of group 0 that all nodes follow, from feature level 5 on.

use crate::{
    context::Context,
    runner::{Pause, Pausing, Spec},
};
use ashlar_member::cluster::{
    error::ChangeError,
    hold::{Hold, UNTIL_CONFIRMED},
};
use ashlar_types::{Feature, MissingFeature, Timestamp};
use std::time::Duration;

/// Followed by the job's name. The value is the end in milliseconds since 1970, or 0 for none.
const SETTING: &str = "job-pause/";
/// The jobs that delete or replace what a newer backup may need, or add what it lacks. They wait for
/// `ashlar restore confirm`.
const HELD: [&str; 14] = [
    "bucket-split",
    "metadata-groups",
    "restripe",
    "profile-retirement",
    "garbage-collection",
    "orphans",
    "lifecycle",
    "history",
    "undelete",
    "transitions",
    "releases",
    "rebalance",
    "bucket-cleanup",
    "metadata-copy",
];
/// Of a job without which lost shards are not rebuilt.
const LIMITED_DEFAULT: Duration = Duration::from_secs(3600);
const LIMITED_MAX: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, thiserror::Error)]
pub enum PauseError {
    #[error("job {0} cannot be paused, because the cluster depends on it")]
    Essential(&'static str),
    #[error("{0} can be paused for at most 24h, because lost shards are not rebuilt meanwhile")]
    TooLong(&'static str),
    #[error("job {0} is held {UNTIL_CONFIRMED}")]
    Held(&'static str),
    #[error("job {0} is not paused")]
    NotPaused(&'static str),
    #[error(transparent)]
    OldLevel(#[from] MissingFeature),
    #[error(transparent)]
    Change(#[from] ChangeError),
}

pub(crate) fn of(context: &Context, job: &Spec<Context>) -> Pause {
    let member = &context.member;
    if HELD.contains(&job.name) {
        match member.restore_hold() {
            Hold::Active { .. } => return Pause::Held,
            Hold::Unknown => return Pause::Unknown,
            Hold::No => {}
        }
    }
    if job.pausing == Pausing::Never || !context.has(Feature::JobPauses) {
        return Pause::No;
    }
    if !member.upkeep.is_known() {
        return Pause::Unknown;
    }
    parse(member.upkeep.get(&format!("{SETTING}{}", job.name)).as_deref(), member.env.clock.wall())
}

fn parse(setting: Option<&str>, now: Timestamp) -> Pause {
    match setting.and_then(|text| text.parse().ok()) {
        Some(0) => Pause::Until(None),
        Some(until) if until > now.0 => Pause::Until(Some(Timestamp(until))),
        Some(_) | None => Pause::No,
    }
}

/// How long a pause lasts that was asked for with this time; `None`: until it is resumed.
fn length(
    name: &'static str,
    pausing: Pausing,
    time: Option<Duration>,
) -> Result<Option<Duration>, PauseError> {
    match pausing {
        Pausing::Never => Err(PauseError::Essential(name)),
        Pausing::Limited if time.is_some_and(|time| time > LIMITED_MAX) => Err(PauseError::TooLong(name)),
        Pausing::Limited => Ok(time.or(Some(LIMITED_DEFAULT))),
        Pausing::Allowed => Ok(time),
    }
}

/// Replaces a pause that the job has.
pub async fn pause(context: &Context, job: &Spec<Context>, time: Option<Duration>) -> Result<(), PauseError> {
    let until =
        length(job.name, job.pausing, time)?.map_or(0, |time| context.member.env.clock.wall().plus(time).0);
    put(context, job, Some(until.to_string())).await
}

pub async fn resume(context: &Context, job: &Spec<Context>) -> Result<(), PauseError> {
    context.member.refresh_upkeep().await;
    match of(context, job) {
        Pause::No => Err(PauseError::NotPaused(job.name)),
        Pause::Held => Err(PauseError::Held(job.name)),
        Pause::Unknown | Pause::Until(_) => put(context, job, None).await,
    }
}

async fn put(context: &Context, job: &Spec<Context>, value: Option<String>) -> Result<(), PauseError> {
    context.member.require(Feature::JobPauses)?;
    Ok(context.member.put_setting(format!("{SETTING}{}", job.name), value).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_of_repair_always_ends() {
        let repair = |time| length("repair", Pausing::Limited, time);
        assert_eq!(repair(None).unwrap(), Some(LIMITED_DEFAULT));
        assert!(matches!(repair(Some(LIMITED_MAX * 2)), Err(PauseError::TooLong(_))));
        assert_eq!(length("scrub", Pausing::Allowed, None).unwrap(), None);
        let at = |now| parse(Some("500"), Timestamp(now));
        assert_eq!((at(499), at(500)), (Pause::Until(Some(Timestamp(500))), Pause::No));
    }
}
