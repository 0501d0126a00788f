//! Why a new policy would not do what it says.
//!
//! A Deny that is switched off by a misspelt key looks like protection, and so does an Allow whose restriction always
//! holds. Both are refused. An Allow that matches nothing here is harmless, and gets a warning.

use super::{
    Context, Effect, Known, Patterns, PolicyOf, Statement,
    document::{Document, PrincipalDocument, is_good_for},
    pattern::{Case, Pattern, Variables},
    principal::Principals,
};
use crate::{
    action::{Action, Level},
    admin_action,
    condition_key::{self, ConditionKey, NO_SERVICE, Named},
};
use std::collections::BTreeSet;

const VARIABLES_NEED_A_VERSION: &str =
    "Variables such as ${aws:username} count only in policies with \"Version\": \"2012-10-17\"";

#[derive(Default)]
pub(super) struct Objections {
    pub(super) errors: Vec<String>,
    pub(super) warnings: Vec<String>,
}

impl Objections {
    /// For a part that may still have an effect, such as a variable with a default.
    fn note(&mut self, is_harmless: bool, why: String) {
        if is_harmless { &mut self.warnings } else { &mut self.errors }.push(why);
    }

    fn add(&mut self, is_harmless: bool, why: String) {
        if is_harmless {
            let why = why
                .trim_start_matches("Policy has invalid action: ")
                .trim_start_matches("Policy has invalid resource: ");
            self.warnings.push(format!("{why}, so it has no effect"));
        } else {
            self.errors.push(why)
        }
    }
}

pub(super) fn to_document(document: &Document, of: PolicyOf<'_>) -> Objections {
    let (statements, mut found) = (&document.statement.0, Objections::default());
    if document.variables() == Variables::PlainText {
        let resources = statements.iter().flat_map(|statement| {
            statement.resource.iter().chain(&statement.not_resource).flat_map(|resources| &resources.0)
        });
        let values = statements.iter().flat_map(|statement| &statement.condition).flat_map(|condition| {
            condition.0.iter().flat_map(|(_, keys)| &keys.0).flat_map(|(_, values)| &values.0)
        });
        if resources.chain(values.map(|value| &value.0)).any(|text| text.contains("${")) {
            found.errors.push(VARIABLES_NEED_A_VERSION.to_owned());
        }
    }
    for (operator, keys) in statements.iter().flat_map(|statement| &statement.condition).flat_map(|c| &c.0) {
        if keys.0.is_empty() {
            found.errors.push(format!("The condition {operator} names no key"));
        }
    }
    for statement in statements {
        if statement.principal.iter().chain(&statement.not_principal).any(PrincipalDocument::is_empty) {
            found.add(
                statement.effect == Effect::Allow,
                "A statement has an empty list of principals".to_owned(),
            );
        }
    }
    if of == PolicyOf::User {
        let mut seen = BTreeSet::new();
        // A Sid decides nothing, and MinIO accepts any.
        for sid in statements.iter().filter_map(|statement| statement.sid.as_deref()) {
            if !sid.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
                found.warnings.push(format!("AWS allows only letters and digits in a Sid, not {sid:?}"));
            }
            if !sid.is_empty() && !seen.insert(sid) {
                found.warnings.push(format!("Two statements have the Sid {sid:?}"));
            }
        }
        if document.id.is_some() {
            found.add(true, "A user's policy has no Id".to_owned());
        }
    }
    found
}

pub(super) fn to_statement(statement: &Statement) -> Objections {
    let (mut found, allows) = (Objections::default(), statement.effect == Effect::Allow);
    for foreign in &statement.foreign {
        // A misspelt exception widens its statement.
        let is_harmless = if foreign.is_exception { foreign.is_of_other_service || !allows } else { allows };
        found.add(is_harmless, foreign.why.clone());
    }
    found.errors.extend(to_administration(statement));
    to_actions_of_s3(statement, allows, &mut found);
    to_patterns(statement, allows, &mut found);
    found
}

/// A pattern that matches nothing is harmless where that narrows an Allow or widens a Deny.
fn to_patterns(statement: &Statement, allows: bool, found: &mut Objections) {
    let actions = actions(&statement.actions);
    let of_variable = |name: &str| {
        let fits_no_action = matches!(ConditionKey::parse(name), Named::Key(key) if !actions.is_empty() && !actions.iter().any(|action| key.is_of(*action)));
        let why = never_has_value(name)
            .or_else(|| fits_no_action.then(|| "No action of the statement has it".into()))?;
        Some(format!("The variable ${{{name}}} is never set. {why}"))
    };
    let is_exception = matches!(statement.resources, Patterns::NoneOf(_));
    for resource in statement.resources.all() {
        for why in resource.variables().filter_map(of_variable).chain(resource.resource_mistake()) {
            found.note(allows != is_exception, why);
        }
    }
    for condition in &statement.conditions {
        for why in condition.variables().filter_map(of_variable) {
            found.note(allows != condition.negated, why);
        }
    }
}

fn never_has_value(name: &str) -> Option<String> {
    match ConditionKey::parse(name) {
        Named::Unknown => Some(match condition_key::nearest(name) {
            Some(nearest) => format!("There is no condition key {name}; {nearest} is one"),
            None => format!("There is no condition key {name}"),
        }),
        Named::WithoutValue(why) => {
            Some(format!("The condition key {name} never has a value in this store: {why}"))
        }
        Named::Key(_) => None,
    }
}

fn to_administration(statement: &Statement) -> Option<String> {
    let Patterns::AnyOf(patterns) = &statement.actions else { return None };
    if !patterns.iter().any(Pattern::is_of_administration) {
        return None;
    }
    if statement.resources.include(admin_action::RESOURCE, Case::Counts, &Nothing) == Known::No {
        return Some(
            "Actions that begin with admin: are about the whole cluster: their Resource is \"*\"".to_owned(),
        );
    }
    let keys = statement.conditions.iter().map(|condition| &condition.name);
    let without =
        |name: &&String| matches!(ConditionKey::parse(name), Named::Key(key) if !key.is_of_administration());
    keys.into_iter().find(without).map(|name| {
        format!("Actions that begin with admin: never have the condition key {name}: put them into a statement of their own")
    })
}

fn to_actions_of_s3(statement: &Statement, allows: bool, found: &mut Objections) {
    let actions = actions(&statement.actions);
    if let (Patterns::AnyOf(patterns), Patterns::AnyOf(resources)) =
        (&statement.actions, &statement.resources)
    {
        for pattern in patterns {
            // Those of operations that are not done here have no resource to be held against.
            let meant: Vec<Action> =
                actions.iter().copied().filter(|action| fits(pattern, action.name())).collect();
            let reaches =
                |action: &Action| resources.iter().any(|resource| can_be_of(resource, action.level()));
            if let (Some(first), false) = (meant.first(), meant.iter().any(reaches)) {
                found.add(
                    allows,
                    format!(
                        "Action does not apply to any resource(s) in statement: {} is about {}",
                        first.name(),
                        match first.level() {
                            Level::Service => "all buckets, \"*\"",
                            Level::Bucket => "a bucket, arn:aws:s3:::BUCKET",
                            Level::Object => "objects, arn:aws:s3:::BUCKET/*",
                        }
                    ),
                );
            }
        }
    }
    // A statement about other services only never applies, whatever its conditions.
    let is_idle = allows && matches!(&statement.actions, Patterns::AnyOf(patterns) if patterns.is_empty());
    for condition in statement.conditions.iter().filter(|_| !is_idle) {
        let name = &condition.name;
        let why = match ConditionKey::parse(name) {
            Named::Unknown | Named::WithoutValue(_) => never_has_value(name),
            Named::Key(ConditionKey::SourceArn | ConditionKey::SourceAccount)
                if !statement.principals.as_ref().is_some_and(Principals::name_a_service) =>
            {
                Some(format!("The condition key {name} never has a value in this statement: {NO_SERVICE}"))
            }
            Named::Key(key) if !actions.is_empty() && !actions.iter().any(|action| key.is_of(*action)) => {
                Some(format!(
                    "Conditions do not apply to combination of actions and resources in statement: no action of it \
                     has the key {name}"
                ))
            }
            Named::Key(_) => None,
        };
        if let Some(why) = why {
            found.add(allows && !condition.holds_without_values(), why);
        }
    }
}

/// The actions of operations that are done here, as far as a statement is about them.
fn actions(patterns: &Patterns) -> Vec<Action> {
    let included = |action: &Action| match patterns {
        Patterns::AnyOf(patterns) => patterns.iter().any(|pattern| fits(pattern, action.name())),
        Patterns::NoneOf(patterns) => !patterns.iter().any(|pattern| fits(pattern, action.name())),
    };
    Action::ALL.iter().copied().filter(included).collect()
}

fn fits(pattern: &Pattern, action: &str) -> bool {
    is_good_for(pattern, action, Case::Ignored)
}

/// Only the names of objects have a slash.
pub(super) fn can_be_of(resource: &Pattern, level: Level) -> bool {
    let (with_slash, without) = resource.can_match_with('/');
    match level {
        Level::Object => with_slash,
        Level::Bucket => without,
        Level::Service => resource.matches("arn:aws:s3:::*", Case::Counts, &Nothing) == Known::Yes,
    }
}

pub(super) struct Nothing;

impl Context for Nothing {
    fn values(&self, _: &str) -> super::Values<'_> {
        super::Values::Absent
    }
}
