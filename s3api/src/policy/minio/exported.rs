//! Rewrites the spellings of a policy that only MinIO accepts, so that nodes of earlier releases can read the stored text.
//!
//! Unlike `translate`, it leaves S3 actions, resources and conditions as they are: they get Ashlar's meaning. It refuses
//! nothing. What it cannot rewrite stays, and `Policy::review` reports it.

use super::statement::Statement;
use crate::{
    admin_action,
    policy::{
        POLICY_LEN_MAX, PolicyOf,
        document::{Many, StatementDocument, methods},
        pattern::{Pattern, Variables},
    },
};
use ashlar_proto::admin::{METHODS, Method};
use serde::Deserialize;
use serde_json::{Map, Value, json};

/// Put before an admin action of MinIO. It then belongs to another service, and matches nothing.
const FOREIGN: &str = "minio-";
/// The resource that policies for MinIO often give to admin actions. MinIO ignores it.
const ALL_BUCKETS: &str = "arn:aws:s3:::*";

/// Fails for a field that appears twice, which `Value` would hide.
#[derive(Deserialize)]
struct Unambiguous {
    #[serde(rename = "Version")]
    _version: Option<String>,
    #[serde(rename = "Statement")]
    _statements: Many<StatementDocument>,
}

/// Returns the text to review and store, and warnings. A policy without such spellings keeps its exact text.
pub fn normalise(text: String, of: PolicyOf<'_>) -> (String, Vec<String>) {
    let mut warnings = Vec::new();
    (rewritten(&text, of, &mut warnings).unwrap_or(text), warnings)
}

fn rewritten(text: &str, of: PolicyOf<'_>, warnings: &mut Vec<String>) -> Option<String> {
    if text.len() > POLICY_LEN_MAX || serde_json::from_str::<Unambiguous>(text).is_err() {
        return None;
    }
    let given: Map<String, Value> = serde_json::from_str(text).ok()?;
    let mut policy = given.clone();
    if let Some(id) = policy.remove("ID") {
        policy.insert("Id".to_owned(), id);
    }
    policy.retain(|name, value| name != "Version" || value.as_str() != Some(""));
    let before = listed(policy.get("Statement")).to_vec();
    let mut after = Vec::new();
    for statement in &before {
        after.extend(statements(statement.as_object()?.clone(), of, warnings));
    }
    if after != before {
        policy.insert("Statement".to_owned(), Value::Array(after));
    }
    (policy != given).then(|| Value::Object(policy).to_string())
}

/// The statements that replace one.
fn statements(mut fields: Map<String, Value>, of: PolicyOf<'_>, warnings: &mut Vec<String>) -> Vec<Value> {
    // A statement that is left without actions or resources is refused later.
    fields.retain(|name, value| {
        let is_list = matches!(name.as_str(), "Action" | "NotAction" | "Resource" | "NotResource");
        !(is_list && value.as_array().is_some_and(Vec::is_empty))
    });
    let resources = texts(fields.get("Resource"));
    // Ashlar's admin actions need the resource `*`. Without it they are MinIO's, even where both have the name.
    let lacks_cluster =
        !fields.contains_key("NotResource") && resources.iter().all(|name| name == ALL_BUCKETS);
    let is_of_minio = |action: &String| {
        admin_action::is_one(action) && (lacks_cluster || !is_method(action) && !is_misspelt(action))
    };
    let actions = texts(fields.get("Action"));
    if fields.get("Effect").is_some_and(|effect| effect == "Deny") {
        let (foreign, own): (Vec<String>, Vec<String>) = actions.into_iter().partition(is_of_minio);
        // A bucket policy cannot deny administration.
        if foreign.is_empty() || of != PolicyOf::User {
            return vec![Value::Object(fields)];
        }
        warnings
            .push(format!("The Deny of {} has no equivalent here, so it denies admin:*", foreign.join(", ")));
        let mut all = vec![json!(Statement::denying_administration())];
        if !own.is_empty() {
            fields.insert("Action".to_owned(), json!(own));
            all.insert(0, Value::Object(fields));
        }
        return all;
    }
    if actions.iter().any(is_of_minio) {
        let rename =
            |action: &String| if is_of_minio(action) { format!("{FOREIGN}{action}") } else { action.clone() };
        fields.insert("Action".to_owned(), json!(actions.iter().map(rename).collect::<Vec<_>>()));
    }
    let needs_no_resource = |action: &String| {
        admin_action::is_one(action) || ["kms:", "sts:"].iter().any(|service| action.starts_with(*service))
    };
    // None of these actions matches anything here, so the resource gives nothing.
    if resources.is_empty() && lacks_cluster && !actions.is_empty() && actions.iter().all(needs_no_resource) {
        fields.insert("Resource".to_owned(), json!("*"));
    }
    vec![Value::Object(fields)]
}

fn is_method(action: &str) -> bool {
    Pattern::parse(action, Variables::PlainText).is_some_and(|pattern| methods(&pattern).next().is_some())
}

/// Such an action stays, and is refused. Only MinIO has actions that begin with `Get`.
fn is_misspelt(action: &str) -> bool {
    let name = action.split_once(':').map_or(action, |(_, name)| name).to_ascii_lowercase();
    let is_near =
        |method: &Method| strsim::damerau_levenshtein(&name, &method.name.to_ascii_lowercase()) <= 2;
    !name.starts_with("get") && METHODS.iter().any(is_near)
}

/// A field that has one value or a list of them.
fn listed(field: Option<&Value>) -> &[Value] {
    match field {
        Some(Value::Array(list)) => list.as_slice(),
        Some(one) => std::slice::from_ref(one),
        None => &[],
    }
}

fn texts(field: Option<&Value>) -> Vec<String> {
    listed(field).iter().filter_map(Value::as_str).map(str::to_owned).collect()
}
