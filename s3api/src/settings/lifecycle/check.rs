//! Checks of a new rule against itself. Stored rules are never checked: earlier builds accepted them.
//!
//! The error codes are those of S3. Its minimum storage durations (30 days in `STANDARD_IA`) are terms of its
//! price list, and do not apply here.

use super::{Filter, Rule, When};
use crate::error::{ErrorCode, S3Error, S3Result};
use ashlar_types::StorageClass;

const NEWER_VERSIONS_MAX: u32 = 100;

/// What a rule does over time, either to current or to noncurrent versions.
struct Timeline<'a> {
    /// Names of the elements, for messages.
    transition: &'static str,
    expiration: &'static str,
    days: &'static str,
    transitions: Vec<(When, &'a str)>,
    expires: Option<When>,
}

pub(super) fn new_rule(rule: &Rule) -> S3Result<()> {
    let current = Timeline {
        transition: "Transition",
        expiration: "Expiration",
        days: "Days",
        transitions: rule.transitions.iter().map(|to| (to.when, &*to.class)).collect(),
        expires: rule.expiration.and_then(|expiration| expiration.when),
    };
    let noncurrent = Timeline {
        transition: "NoncurrentVersionTransition",
        expiration: "NoncurrentVersionExpiration",
        days: "NoncurrentDays",
        transitions: rule
            .noncurrent_transitions
            .iter()
            .map(|to| (When::Days(to.at.days), &*to.class))
            .collect(),
        expires: rule.noncurrent_expiration.map(|at| When::Days(at.days)),
    };
    let checked = sizes(&rule.filter)
        .and_then(|()| actions_by_key(rule))
        .and_then(|()| newer_versions(rule))
        .and_then(|()| current.check())
        .and_then(|()| noncurrent.check());
    checked.map_err(|error| {
        let message = format!("{} (rule {:?})", error.message, rule.id);
        error.message(message)
    })
}

fn refuse(code: ErrorCode, message: impl Into<String>) -> S3Result<()> {
    Err(S3Error::new(code).message(message))
}

fn sizes(filter: &Filter) -> S3Result<()> {
    let why = match (filter.size_greater_than, filter.size_less_than) {
        (_, Some(0)) => "'ObjectSizeLessThan' must be at least 1",
        (Some(above), Some(below)) if below <= above => {
            "'ObjectSizeLessThan' has to be a value greater than 'ObjectSizeGreaterThan'"
        }
        _ => return Ok(()),
    };
    refuse(ErrorCode::InvalidRequest, why)
}

/// Delete markers and unfinished uploads have neither tags nor a size.
fn actions_by_key(rule: &Rule) -> S3Result<()> {
    let action = if rule.expiration.is_some_and(|expiration| expiration.delete_marker.is_some()) {
        "ExpiredObjectDeleteMarker"
    } else if rule.abort_uploads_after_days.is_some() {
        "AbortIncompleteMultipartUpload"
    } else {
        return Ok(());
    };
    if rule.filter.is_about_keys() {
        return Ok(());
    }
    let part = if rule.filter.tags.is_empty() { "Object Size" } else { "Tags" };
    refuse(ErrorCode::InvalidRequest, format!("{action} cannot be specified with {part}."))
}

fn newer_versions(rule: &Rule) -> S3Result<()> {
    let mut actions = rule.noncurrent_transitions.iter().map(|to| to.at).chain(rule.noncurrent_expiration);
    if actions.any(|at| at.newer.is_some_and(|newer| newer > NEWER_VERSIONS_MAX)) {
        let why = format!("'NewerNoncurrentVersions' must be at most {NEWER_VERSIONS_MAX}");
        return refuse(ErrorCode::InvalidArgument, why);
    }
    Ok(())
}

impl Timeline<'_> {
    fn check(&self) -> S3Result<()> {
        let Self { transition, expiration, days, .. } = *self;
        let mut steps = Vec::new();
        for (when, name) in &self.transitions {
            let Some(class) = StorageClass::parse(name).filter(|class| *class != StorageClass::Standard)
            else {
                return refuse(
                    ErrorCode::MalformedXML,
                    format!("{name:?} is no StorageClass for a {transition}"),
                );
            };
            steps.push((class, *when));
        }
        let is_date = |when: When| matches!(when, When::Date(_));
        let mut times = steps.iter().map(|(_, when)| *when).chain(self.expires);
        let by_date = times.next().is_some_and(is_date);
        if times.any(|when| is_date(when) != by_date) {
            let why = "Found mixed 'Date' and 'Days' based Expiration and Transition actions";
            return refuse(ErrorCode::InvalidRequest, why);
        }
        let field = if by_date { "Date" } else { days };

        // From warm to cold, which has to be their order in time too.
        steps.sort_by_key(|(class, _)| *class);
        for (&(warmer, first), &(colder, second)) in steps.iter().zip(steps.iter().skip(1)) {
            if warmer == colder {
                let why =
                    format!("'StorageClass' must be different for '{transition}' actions in the same rule");
                return refuse(ErrorCode::InvalidRequest, why);
            }
            if second <= first {
                let (colder, warmer) = (colder.name(), warmer.name());
                let why = format!(
                    "'{field}' in the {transition} action for StorageClass '{colder}' must be greater than \
                     '{field}' in the {transition} action for StorageClass '{warmer}'"
                );
                return refuse(ErrorCode::InvalidArgument, why);
            }
        }
        if let (Some(expires), Some((_, last))) = (self.expires, steps.last())
            && expires <= *last
        {
            let why = format!(
                "'{field}' in the {expiration} action must be greater than '{field}' in the {transition} action"
            );
            return refuse(ErrorCode::InvalidArgument, why);
        }
        Ok(())
    }
}
