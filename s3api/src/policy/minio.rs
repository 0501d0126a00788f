//! Translates a user policy of MinIO into one that allows no more here than it did there, and names what is lost.
//!
//! The same text would not do: MinIO checks other actions for some requests, matches buckets differently, and gives some
//! condition keys other values. Each statement is therefore translated action by action, and actions with the same
//! result share a statement again.

mod actions;
mod bucket;
mod conditions;
mod exported;
mod statement;

pub use bucket::translate_bucket_policy;
pub use exported::normalise;

use super::{Policy, PolicyOf};
use crate::{
    action::{Action, Level},
    condition_key::claim_keys,
};
use actions::{LISTING, NEEDED_HERE, OBJECT_ACLS};
use conditions::Usage;
use serde_json::{Value, json};
use statement::{Statement, buckets_of, fits, matches_buckets_only_here};
use std::collections::{BTreeMap, BTreeSet};

/// The variables that have the same value in both stores, apart from those of logins.
const VARIABLES: [&str; 5] = ["aws:username", "aws:userid", "aws:SourceIp", "aws:Referer", "aws:UserAgent"];
/// MinIO gives this key the name of a local user too.
const LDAP_NAME: &str = "ldap:username";

/// The kind of identity that has a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    /// The policy also applies to the user's service accounts and sessions.
    User,
    ServiceAccount,
    ServiceAccountOfRoot,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Translated {
    /// `None`: no statement of a user's policy is left, or a bucket's policy stays as it is.
    pub text: Option<String>,
    /// What it allows no longer.
    pub notes: BTreeSet<String>,
}

struct Translator {
    principal_types: &'static [&'static str],
    notes: BTreeSet<String>,
    /// The names of lost actions, by the reason.
    losses: BTreeMap<String, BTreeSet<&'static str>>,
}

fn document(statements: &[Statement]) -> String {
    json!({ "Version": "2012-10-17", "Statement": statements }).to_string()
}

fn check(statements: &[Statement]) -> Result<(), String> {
    if statements.is_empty() {
        return Ok(());
    }
    Policy::accept(&document(statements), PolicyOf::User).map(drop).map_err(|error| error.to_string())
}

/// The error says why a Deny cannot be enforced.
///
/// MinIO shows every user the buckets that they may list, so a user's policy gets the right for that. The policy of a
/// service account does not get it, because it would see all buckets of its parent.
pub fn translate(policy: &Value, holder: Holder) -> Result<Translated, String> {
    let given = match &policy["Statement"] {
        Value::Array(list) => list.as_slice(),
        Value::Null if policy.get("Statement").is_some() => &[],
        one @ Value::Object(_) => std::slice::from_ref(one),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
            return Err("it has no list of statements".to_owned());
        }
    };
    let principal_types: &[&str] = match holder {
        Holder::User => &["User", "AssumedRole"],
        Holder::ServiceAccount => &["AssumedRole"],
        Holder::ServiceAccountOfRoot => &["Account"],
    };
    let mut translator = Translator { principal_types, notes: BTreeSet::new(), losses: BTreeMap::new() };
    let mut kept = Vec::new();
    for (number, given) in (1..).zip(given) {
        match translator.text(&given.to_string()) {
            Ok(all) => kept.extend(all),
            Err(why) if given["Effect"] == "Allow" => translator.notes.extend([format!(
                "it no longer allows {} by statement {number}: {why}",
                given.get("Action").unwrap_or(&json!("anything"))
            )]),
            Err(why) => return Err(format!("its Deny in statement {number} cannot be enforced: {why}")),
        }
    }
    // This refuses a long one before the comparison of all pairs.
    check(&kept)?;
    let mut notes = translator.into_notes();
    notes.extend(further_needs(&kept));
    let allowing =
        |action| kept.iter().filter(move |it| it.allows() && it.matches_here(action) && it.reaches(action));
    if holder == Holder::User && allowing(Action::ListBucket).any(|it| it.condition.is_empty()) {
        kept.push(Statement::everywhere("Allow", "s3:ListAllMyBuckets"));
    } else if allowing(Action::ListBucket).chain(allowing(Action::GetBucketLocation)).next().is_some()
        && allowing(Action::ListAllMyBuckets).all(|it| !it.condition.is_empty())
    {
        notes.insert("listing the buckets needs s3:ListAllMyBuckets here".to_owned());
    }
    check(&kept)?;
    Ok(Translated { text: (!kept.is_empty()).then(|| document(&kept)), notes })
}

/// Notes on the requests that need a second action here, which the statements lack or deny.
fn further_needs(statements: &[Statement]) -> impl Iterator<Item = String> {
    let is_lost = |enough: Action, needed: Action| {
        [(true, enough, needed), (false, needed, enough)].into_iter().any(|(allows, given, partner)| {
            let about = |action| {
                statements
                    .iter()
                    .filter(move |it| it.allows() == allows && it.matches_here(action) && it.reaches(action))
            };
            let partners = Vec::from_iter(about(partner));
            about(given).any(|statement| {
                !partners.iter().any(|other| {
                    other.resource.is_superset(&statement.resource)
                        && other.not_resource == statement.not_resource
                        && (other.condition.is_empty() || other.condition == statement.condition)
                })
            })
        })
    };
    let lost = NEEDED_HERE.into_iter().filter(move |(enough, needed, _)| is_lost(*enough, *needed));
    lost.map(|(_, needed, request)| format!("{request} needs {} here", needed.name()))
}

impl Translator {
    fn into_notes(self) -> BTreeSet<String> {
        let losses = self.losses.into_iter();
        losses
            .map(|(why, actions)| format!("{why} {}", Vec::from_iter(actions).join(", ")))
            .chain(self.notes)
            .collect()
    }

    /// Translates one statement, given as JSON.
    fn text(&mut self, text: &str) -> Result<Vec<Statement>, String> {
        let mut variables = text.split("${").skip(1).filter_map(|rest| Some(rest.split_once('}')?.0));
        if let Some(name) =
            variables.find(|name| !VARIABLES.contains(name) && claim_keys().all(|key| key != *name))
        {
            return Err(format!("the variable ${{{name}}} has another value here"));
        }
        if !text.contains(LDAP_NAME) {
            return self.statement(Statement::parse(text)?);
        }
        let mut all = Vec::new();
        for (text, is_local) in [(text, false), (&text.replace(LDAP_NAME, "aws:username"), true)] {
            let mut statement = Statement::parse(text)?;
            let absent = statement.condition.entry("Null".to_owned()).or_default();
            if absent.insert(LDAP_NAME.to_owned(), json!([is_local])).is_some() {
                return Err(format!("{LDAP_NAME} has no value for local users here"));
            }
            all.extend(self.statement(statement)?);
        }
        Ok(all)
    }

    fn statement(&mut self, mut given: Statement) -> Result<Vec<Statement>, String> {
        let mut all = Vec::from_iter(self.foreign_actions(&mut given)?);
        let mut groups: Vec<(Statement, Vec<Action>)> = Vec::new();
        for &action in Action::ALL {
            for mut scope in self.scopes(&given, action).into_iter().filter(|scope| scope.reaches(action)) {
                let usage = Usage { action, allows: given.allows(), principal_types: self.principal_types };
                let mut losses = BTreeSet::new();
                let condition = usage.translate(&given.condition, &mut losses)?;
                losses.iter().for_each(|why| self.lose(why, action));
                let Some(condition) = condition else { continue };
                scope.condition = condition;
                if !given.allows() {
                    self.notes.extend(actions::denied_only_here(action, |it| given.matches_at_minio(it)));
                }
                match groups.iter_mut().find(|(known, _)| *known == scope) {
                    Some((_, actions)) => actions.push(action),
                    None => groups.push((scope, vec![action])),
                }
            }
        }
        all.extend(groups.into_iter().map(|(scope, actions)| scope.for_actions(&actions)));
        if given.condition.values().flat_map(BTreeMap::keys).any(|key| key.contains("ObjectTag")) {
            self.notes
                .insert("its conditions on tags ignore the case of a tag's name here, and also apply to the source of CopyObject".to_owned());
        }
        check(&all).map(|()| all)
    }

    fn lose(&mut self, why: &str, action: Action) {
        self.losses.entry(why.to_owned()).or_default().insert(action.name());
    }

    /// Handles the actions that do not exist here. Returns the statement that replaces them.
    fn foreign_actions(&mut self, given: &mut Statement) -> Result<Option<Statement>, String> {
        let is_foreign = |pattern: &&String| !Action::ALL.iter().any(|action| fits(pattern, *action));
        if given.action.is_empty() == given.not_action.is_empty() {
            return Err("it needs either Action or NotAction".to_owned());
        }
        if given.allows() {
            for service in ["admin:", "kms:", "sts:"] {
                self.notes.extend(
                    given.remove_actions(service).then(|| format!("its {service} actions are left out")),
                );
            }
            self.notes.extend(given.action.iter().filter(is_foreign).map(|name| match name.as_str() {
                crate::action::FAN_OUT => format!("{name} is left out; add it again if minio-go needs it"),
                crate::action::HISTORY => {
                    format!("{name} is left out; add it again to allow reads of the past")
                }
                _ => format!("{name} is no action here, and is left out"),
            }));
            return Ok(None);
        }
        let covers_admin = self.principal_types != bucket::ANONYMOUS && given.covers_administration();
        if covers_admin && given.action.contains("*") {
            // MinIO ignores the resources of a statement that has an admin action.
            (given.resource, given.not_resource) = (["*".to_owned()].into(), BTreeSet::new());
        }
        let admin = (given.remove_actions("admin:") || covers_admin).then(Statement::denying_administration);
        match given.action.iter().find(is_foreign) {
            Some(name) => Err(format!("{name} is no action here")),
            None if admin.is_none() && given.resource.is_empty() && given.not_resource.is_empty() => {
                Err("it has no Resource".to_owned())
            }
            None => Ok(admin),
        }
    }

    /// Copies of the statement with the resources on which it decides about the action.
    fn scopes(&mut self, given: &Statement, action: Action) -> Vec<Statement> {
        let matches = |action| given.matches_at_minio(action);
        // In the policy of a bucket, `BUCKET/*` does not match the bucket at MinIO either.
        let is_of_bucket = self.principal_types == bucket::ANONYMOUS;
        let is_object_acl = OBJECT_ACLS.contains(&action);
        // MinIO refuses these names, so a policy that has one was written for Ashlar.
        if is_object_acl && !is_of_bucket && given.allows() && given.action.contains(action.name()) {
            return vec![given.clone()];
        }
        if given.allows() && !actions::is_allowed(action, matches) {
            if let Some(guard) =
                actions::guard_of(action).filter(|_| matches(action) && given.reaches(action))
            {
                self.lose(&format!("a statement without {} no longer allows", guard.name()), action);
            }
            return Vec::new();
        } else if !given.allows() && !actions::is_denied(action, matches) {
            return Vec::new();
        }
        let buckets_of = |resources| if is_of_bucket { BTreeSet::new() } else { buckets_of(resources) };
        let (mut scope, buckets) = (given.clone(), buckets_of(&given.resource));
        if is_of_bucket && is_object_acl && given.allows() {
            self.lose("MinIO has no ACLs, so it no longer allows", action);
            return Vec::new();
        }
        if action.level() != Level::Object || is_object_acl {
            scope.resource.retain(|resource| !matches_buckets_only_here(resource));
            scope.not_resource.retain(|resource| !matches_buckets_only_here(resource));
            scope.not_resource.extend(buckets_of(&given.not_resource));
            if scope.not_resource.is_empty() && !given.not_resource.is_empty() {
                scope.resource.insert("*".to_owned());
            }
        }
        if !given.allows() {
            scope.resource.extend(buckets);
        } else if LISTING.contains(&action) && !buckets.is_empty() {
            return vec![Statement { resource: buckets, ..given.clone() }, scope];
        } else if (action.level() == Level::Bucket || is_object_acl && !scope.reaches(action))
            && !buckets.is_empty()
        {
            self.lose("BUCKET/* does not match the bucket itself here, so it no longer allows", action);
        }
        if is_object_acl {
            scope.decide_by_bucket();
        }
        vec![scope]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn statements(given: Value) -> Result<Value, String> {
        let text = translate(&json!({ "Statement": given }), Holder::User)?.text;
        Ok(text.map_or(Value::Null, |text| serde_json::from_str::<Value>(&text).unwrap()["Statement"].take()))
    }

    #[test]
    fn a_deny_covers_what_it_covers_at_minio_or_fails() {
        assert_eq!(
            statements(
                json!({"Effect": "Deny", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::box/*"})
            ),
            Ok(
                json!([{"Effect": "Deny", "Action": ["s3:ListBucket", "s3:ListBucketVersions"], "Resource": ["arn:aws:s3:::box", "arn:aws:s3:::box/*"]}])
            )
        );
        for (effect, field) in [("Deny", "Action"), ("deny", "Action"), ("Deny", "Actions")] {
            assert!(
                statements(json!({"Effect": effect, field: "s3:ForceDeleteBucket", "Resource": "*"}))
                    .is_err()
            );
        }
    }

    #[test]
    fn a_deny_of_everything_covers_administration() {
        for (field, action, resource, expected) in [
            ("Action", "*", "box/*", true),
            ("NotAction", "s3:GetObject", "*", true),
            ("NotAction", "s3:GetObject", "box/*", false),
            ("Action", "s3:*", "*", false),
        ] {
            let given =
                json!({"Effect": "Deny", field: action, "Resource": format!("arn:aws:s3:::{resource}")});
            assert_eq!(
                statements(given).unwrap().to_string().contains("admin:*"),
                expected,
                "{field} {action} {resource}"
            );
        }
    }

    #[test]
    fn the_right_to_set_acls_is_kept_only_by_name() {
        let allow =
            |action| json!({"Effect": "Allow", "Action": [action], "Resource": ["arn:aws:s3:::box/a/*"]});
        assert_eq!(statements(allow("s3:PutObjectAcl")), Ok(json!([allow("s3:PutObjectAcl")])));
        assert_eq!(statements(allow("s3:PutObjectAc*")), Ok(Value::Null));
    }

    #[test]
    fn no_right_of_administration_comes_along() {
        assert_eq!(
            statements(json!({"Effect": "Allow", "Action": ["Admin:*", "kms:*"], "Resource": "*"})),
            Ok(Value::Null)
        );
    }
}
