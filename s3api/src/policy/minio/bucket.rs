//! Translates a bucket policy of MinIO, which applies it only to anonymous requests.
//!
//! An Allow that gives no more here stays as it is, so that `mc anonymous` still recognises its own policies.

use super::{Translated, Translator, actions, conditions::Usage, statement::Statement};
use crate::action::Action;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const ANONYMOUS: &[&str] = &["Anonymous"];
/// The beginnings of the keys and variables that have no value in an anonymous request.
const OF_USERS: [&str; 3] = ["aws:user", "jwt:", "ldap:"];

fn is_public(principal: &Value) -> bool {
    let names = principal.get("AWS").unwrap_or(principal);
    *names == "*" || names.as_array().is_some_and(|names| names.contains(&"*".into()))
}

fn allows_no_more(given: &Statement) -> bool {
    let mut matched = Action::ALL.iter().copied().filter(|action| given.matches_here(*action));
    given.allows()
        && given.not_resource.is_empty()
        && matched.all(|action| {
            let usage = Usage { action, allows: true, principal_types: ANONYMOUS };
            actions::guard_of(action).is_none()
                && actions::is_allowed(action, |other| given.matches_at_minio(other))
                && usage.translate(&given.condition, &mut BTreeSet::new())
                    == Ok(Some(given.condition.clone()))
        })
}

/// The error says why a statement cannot be imported. A document that is no policy stays as it is.
pub fn translate_bucket_policy(document: &[u8]) -> Result<Translated, String> {
    let mut policy: Value = serde_json::from_slice(document).unwrap_or_default();
    let mut translator =
        Translator { principal_types: ANONYMOUS, notes: BTreeSet::new(), losses: BTreeMap::new() };
    let mut kept = Vec::new();
    for (number, given) in (1..).zip(policy["Statement"].as_array().into_iter().flatten()) {
        let (mut bare, failed) = (given.clone(), |why| format!("statement {number}: {why}"));
        let principal =
            bare.as_object_mut().and_then(|fields| fields.remove("Principal")).unwrap_or_default();
        let text = bare.to_string();
        let statement = Statement::parse(&text).map_err(failed)?;
        if !is_public(&principal) || OF_USERS.iter().any(|name| text.contains(name)) {
            return Err(failed("it is about users, for whom it has no effect at MinIO".into()));
        }
        if allows_no_more(&statement) {
            kept.push(given.clone());
            continue;
        }
        translator.notes.insert(format!("statement {number} was rewritten, to allow no more than at MinIO"));
        for translated in translator.text(&text).map_err(failed)? {
            let mut translated = json!(translated);
            translated["Principal"] = "*".into();
            kept.push(translated);
        }
    }
    let notes = translator.into_notes();
    if notes.is_empty() {
        return Ok(Translated::default());
    }
    policy["Statement"] = kept.into();
    Ok(Translated { text: Some(policy.to_string()), notes })
}
