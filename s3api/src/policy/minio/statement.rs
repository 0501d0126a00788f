//! A statement of a MinIO policy: what it matches at MinIO and here, and how it is written.

use super::conditions::Conditions;
use crate::{
    action::Action,
    policy::{
        document::{Many, is_good_for},
        objection::can_be_of,
        pattern::{Case, Pattern, Variables},
    },
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

pub(super) type Names = BTreeSet<String>;

/// Its lists are sorted, because each export has them in another order.
#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
pub(super) struct Statement {
    #[serde(skip_serializing)]
    pub(super) sid: Value,
    pub(super) effect: String,
    #[serde(skip_serializing_if = "Names::is_empty", deserialize_with = "names")]
    pub(super) action: Names,
    #[serde(skip_serializing_if = "Names::is_empty", deserialize_with = "names")]
    pub(super) not_action: Names,
    #[serde(skip_serializing_if = "Names::is_empty", deserialize_with = "names")]
    pub(super) resource: Names,
    #[serde(skip_serializing_if = "Names::is_empty", deserialize_with = "names")]
    pub(super) not_resource: Names,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) condition: Conditions,
}

fn names<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Names, D::Error> {
    Ok(Option::<Many<String>>::deserialize(deserializer)?.into_iter().flat_map(|many| many.0).collect())
}

pub(super) fn fits(pattern: &str, action: Action) -> bool {
    Pattern::parse(pattern, Variables::PlainText)
        .is_some_and(|pattern| is_good_for(&pattern, action.name(), Case::Ignored))
}

/// The buckets that these resources match only at MinIO, where the name of a bucket ends with a slash.
pub(super) fn buckets_of(resources: &Names) -> Names {
    let buckets =
        resources.iter().filter_map(|resource| resource.trim_end_matches('*').strip_suffix(['/', '?']));
    buckets
        .filter(|bucket| !bucket.contains('/') && !resources.contains(*bucket))
        .map(str::to_owned)
        .collect()
}

/// Whether a resource, such as `*-logs`, matches buckets here that it does not match at MinIO.
pub(super) fn matches_buckets_only_here(resource: &str) -> bool {
    resource.contains(['*', '?']) && !resource.contains('/') && !resource.ends_with('*')
}

impl Statement {
    pub(super) fn everywhere(effect: &str, action: &str) -> Self {
        Self {
            effect: effect.to_owned(),
            action: [action.to_owned()].into(),
            resource: ["*".to_owned()].into(),
            ..Self::default()
        }
    }

    /// Replaces a Deny of MinIO's admin actions. It is not known which methods do the same here.
    pub(super) fn denying_administration() -> Self {
        Self::everywhere("Deny", "admin:*")
    }

    /// Whether it matches admin actions at MinIO without naming one. Here only a name matches them.
    pub(super) fn covers_administration(&self) -> bool {
        let has = |names: &Names, wanted: [&str; 2]| wanted.iter().any(|name| names.contains(*name));
        let is_everywhere = !self.not_resource.is_empty() || has(&self.resource, ["*", "arn:aws:s3:::*"]);
        self.action.contains("*")
            || is_everywhere && !self.not_action.is_empty() && !has(&self.not_action, ["*", "admin:*"])
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut statement: Self = serde_json::from_str(text).map_err(|error| error.to_string())?;
        let values = statement.condition.values_mut().flat_map(BTreeMap::values_mut);
        values.filter_map(Value::as_array_mut).for_each(|list| list.sort_by_cached_key(Value::to_string));
        Ok(statement)
    }

    pub(super) fn allows(&self) -> bool {
        self.effect == "Allow"
    }

    /// Returns whether there were any.
    pub(super) fn remove_actions(&mut self, service: &str) -> bool {
        let is_other = |action: &String| !action.to_ascii_lowercase().starts_with(service);
        let has_any = !self.action.iter().all(is_other);
        self.action.retain(is_other);
        has_any
    }

    fn selects(&self, is_match: impl Fn(&String) -> bool) -> bool {
        (self.action.iter().any(&is_match) || self.action.is_empty() && !self.not_action.is_empty())
            && !self.not_action.iter().any(&is_match)
    }

    pub(super) fn matches_here(&self, action: Action) -> bool {
        self.selects(|pattern| fits(pattern, action))
    }

    pub(super) fn matches_at_minio(&self, action: Action) -> bool {
        self.selects(|pattern| {
            fits(pattern, action) || action == Action::GetObject && pattern == Action::GetObjectVersion.name()
        })
    }

    /// Whether it has a resource of the kind that the action is about. A malformed one counts, and is refused later.
    pub(super) fn reaches(&self, action: Action) -> bool {
        let mut patterns = self.resource.iter().map(|text| Pattern::parse(text, Variables::Filled));
        !self.not_resource.is_empty()
            || patterns.any(|pattern| pattern.is_none_or(|pattern| can_be_of(&pattern, action.level())))
    }

    /// Makes it allow objects only if it allows their whole bucket, and deny all objects of a bucket that it denies.
    pub(super) fn decide_by_bucket(&mut self) {
        let (allowed, refused) = if self.allows() {
            (&mut self.resource, &mut self.not_resource)
        } else {
            (&mut self.not_resource, &mut self.resource)
        };
        let buckets = refused.iter().filter(|resource| !resource.contains('/') && !resource.ends_with('*'));
        let objects: Names = buckets.map(|bucket| format!("{bucket}/*")).collect();
        refused.extend(objects);
        let had_any = !allowed.is_empty();
        allowed.retain(|resource| resource.split_once('/').is_none_or(|(_, key)| key == "*"));
        if had_any && allowed.is_empty() && !self.allows() {
            self.resource.insert("*".to_owned());
        }
    }

    /// The statement for exactly these actions. It keeps its own patterns where they match nothing else.
    pub(super) fn for_actions(mut self, wanted: &[Action]) -> Self {
        let name = |action: &Action| action.name().to_owned();
        let others: Vec<_> = Action::ALL
            .iter()
            .copied()
            .filter(|action| self.reaches(*action) && !wanted.contains(action))
            .collect();
        let fits_any =
            |pattern: &str, actions: &[Action]| actions.iter().any(|action| fits(pattern, *action));
        let is_broad = self.action.is_empty() || self.action.contains("s3:*");
        self.not_action.clear();
        if is_broad && !others.is_empty() && others.len() < wanted.len() {
            return Self { action: Names::new(), not_action: others.iter().map(name).collect(), ..self };
        }
        self.action.retain(|pattern| fits_any(pattern, wanted) && !fits_any(pattern, &others));
        let missing: Names = wanted.iter().filter(|action| !self.matches_here(**action)).map(name).collect();
        self.action.extend(missing);
        self
    }
}
