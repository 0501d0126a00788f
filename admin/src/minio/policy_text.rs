//! Between the text of a policy at MinIO and the text that allows the same here.
//!
//! S3 statements are translated as by `ashlar import identities`. Admin actions are mapped where a method does the same job.
//! Tools compare the policy that they read with the one that they wrote, so the stored text has the original in its `Id`.

use super::calls::Failure;
use ashlar_s3api::{
    action::{Action, FAN_OUT, HISTORY},
    policy::minio::{Holder, translate},
};
use http::StatusCode;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const VERSION: &str = "2012-10-17";
const ORIGINAL: &str = "minio:";
const FIELDS: [&str; 7] = ["Sid", "Effect", "Action", "NotAction", "Resource", "NotResource", "Condition"];

/// MinIO's admin actions, and our methods. An Allow needs all of the former to give the latter; a Deny needs one.
const ADMIN_ACTIONS: [(&[&str], &[&str]); 23] = [
    (&["*"], &["*"]),
    (&["ServerInfo"], &["Status"]),
    (&["DataUsageInfo"], &["ListBucketStats"]),
    (&["ServerTrace"], &["Trace"]),
    // At MinIO it also replaces the secret of any user.
    (&["CreateUser"], &["CreateUser", "AddAccessKey"]),
    (&["DeleteUser"], &["DeleteUser"]),
    (&["ListUsers"], &["ListUsers"]),
    (&["EnableUser", "DisableUser"], &["SetUserState"]),
    (&["ListGroups", "GetGroup"], &["ListUserGroups"]),
    (&["AddUserToGroup", "RemoveUserFromGroup"], &["CreateUserGroup", "DeleteUserGroup", "SetGroupMember"]),
    (&["EnableGroup", "DisableGroup"], &["SetUserGroupState"]),
    (&["CreatePolicy"], &["PutPolicy"]),
    (&["DeletePolicy"], &["DeletePolicy"]),
    (&["ListUserPolicies"], &["ListPolicies"]),
    (&["AttachUserOrGroupPolicy"], &["SetUserPolicies", "SetGroupPolicy"]),
    (&["UpdatePolicyAssociation"], &["AttachPolicy", "DetachPolicy", "SetGroupPolicy"]),
    (&["CreateServiceAccount"], &["CreateServiceAccount"]),
    (&["UpdateServiceAccount"], &["UpdateServiceAccount"]),
    (&["RemoveServiceAccount"], &["DeleteServiceAccount"]),
    (&["ListServiceAccounts"], &["ListServiceAccounts"]),
    (&["SetBucketQuota"], &["SetBucketQuota"]),
    (&["GetBucketQuota"], &["BucketStats"]),
    (&["GetBucketTarget"], &["ListRemotes", "ReplicationStatus"]),
];

/// Any other unknown S3 action is a mistake, which MinIO refuses too.
const ONLY_AT_MINIO: [&str; 8] = [
    "s3:ForceDeleteBucket",
    "s3:HeadBucket",
    "s3:DeleteBucketCors",
    "s3:ListenNotification",
    "s3:PutBucketQOS",
    "s3:GetBucketQOS",
    "s3:UpdateObjectEncryption",
    "s3:ResetBucketReplicationState",
];

/// The text to store, with the original if both fit `len_max`. `subject` names it in the log.
pub(super) fn stored(
    policy: &Value,
    holder: Holder,
    len_max: usize,
    subject: &str,
) -> Result<String, Failure> {
    let malformed = |why| {
        Failure::new(
            StatusCode::BAD_REQUEST,
            "XMinioMalformedIAMPolicy",
            format!("The policy is refused: {why}."),
        )
    };
    if policy.to_string().len() > len_max {
        return Err(malformed(format!("it is longer than {len_max} bytes")));
    }
    let (statements, notes) = translated(policy, holder).map_err(malformed)?;
    if !notes.is_empty() {
        let differences = Vec::from_iter(notes).join("; ");
        tracing::info!(policy = subject, differences, "a policy from a MinIO client allows less here");
    }
    let id = format!("{ORIGINAL}{policy}");
    let whole = json!({ "Version": VERSION, "Id": id, "Statement": statements }).to_string();
    Ok(if whole.len() <= len_max {
        whole
    } else {
        json!({ "Version": VERSION, "Statement": statements }).to_string()
    })
}

/// The original of a stored text, unless somebody has changed the statements since.
pub(super) fn shown(text: &str) -> Value {
    let stored: Value = serde_json::from_str(text).unwrap_or_default();
    let original = stored["Id"].as_str().and_then(|id| serde_json::from_str(id.strip_prefix(ORIGINAL)?).ok());
    let gives_stored = |original: &Value| {
        [Holder::User, Holder::ServiceAccount, Holder::ServiceAccountOfRoot].into_iter().any(|holder| {
            translated(original, holder)
                .is_ok_and(|(statements, _)| stored["Statement"].as_array() == Some(&statements))
        })
    };
    original.filter(gives_stored).unwrap_or_else(|| {
        // MinIO's clients read only a list.
        json!({ "Version": VERSION, "Statement": listed(&stored["Statement"]) })
    })
}

fn listed(value: &Value) -> Vec<Value> {
    value.as_array().cloned().unwrap_or_else(|| Vec::from_iter((!value.is_null()).then(|| value.clone())))
}

fn translated(policy: &Value, holder: Holder) -> Result<(Vec<Value>, BTreeSet<String>), String> {
    policy
        .get("Statement")
        .filter(|list| list.is_array() || list.is_null())
        .ok_or("it has no list of statements")?;
    if policy["Version"].as_str().is_some_and(|version| !["", VERSION].contains(&version)) {
        return Err(format!("its Version must be {VERSION}"));
    }
    let (mut rest, mut statements) = (Vec::new(), Vec::new());
    for mut statement in listed(&policy["Statement"]) {
        check(&statement)?;
        statements.extend(take_admin_actions(&mut statement));
        statements.extend(take_named_actions(&mut statement));
        if !listed(&statement["Action"]).is_empty() || !listed(&statement["NotAction"]).is_empty() {
            rest.push(statement);
        }
    }
    let of_s3 = translate(&json!({ "Statement": rest }), holder)?;
    let text: Value = of_s3.text.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();
    statements.extend(listed(&text["Statement"]));
    if statements.is_empty() {
        // A policy needs a statement, and `-` can be no bucket.
        statements
            .push(json!({ "Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::-/*" }));
    }
    Ok((statements, of_s3.notes))
}

/// Refuses the mistakes that the translation would only leave out.
fn check(statement: &Value) -> Result<(), String> {
    if !matches!(statement["Effect"].as_str(), Some("Allow" | "Deny")) {
        return Err("the Effect of a statement must be Allow or Deny".to_owned());
    }
    let mut fields = statement.as_object().into_iter().flat_map(serde_json::Map::keys);
    if let Some(field) = fields.find(|field| !FIELDS.contains(&field.as_str())) {
        return Err(format!("`{field:.100}` is not a field of a statement"));
    } else if !statement["Condition"].is_null() && !statement["Condition"].is_object() {
        return Err("a Condition must be an object".to_owned());
    }
    let actions = [listed(&statement["Action"]), listed(&statement["NotAction"])];
    if actions.iter().all(|names| !names.is_empty()) {
        return Err("a statement has both Action and NotAction".to_owned());
    }
    let actions = actions.concat();
    let resources = [listed(&statement["Resource"]), listed(&statement["NotResource"])].concat();
    if actions.is_empty() {
        return Err("a statement has no Action".to_owned());
    }
    for action in actions.iter().map(|action| action.as_str().unwrap_or_default()) {
        if ["admin:", "kms:", "sts:", "s3tables:"].iter().any(|service| action.starts_with(service)) {
            continue;
        }
        let mut known = Action::names().chain(ONLY_AT_MINIO);
        if !action.contains('*') && !known.any(|known| known.eq_ignore_ascii_case(action)) {
            return Err(format!("`{action:.100}` is not an action"));
        } else if resources.is_empty() {
            return Err(format!("the statement with {action:.100} has no Resource"));
        }
    }
    let is_resource = |text: &str| {
        text.starts_with('*') || text.starts_with("arn:aws:s3") || text.starts_with("arn:minio:")
    };
    match resources.iter().find(|resource| !resource.as_str().is_some_and(is_resource)) {
        Some(wrong) => Err(format!("the resource {wrong} does not begin with arn:aws:s3:::")),
        None => Ok(()),
    }
}

/// Moves the admin actions that have methods here into a statement of their own. The translation leaves the others out of
/// an Allow, and denies `admin:*` for them in a Deny. So it does for all that have a condition.
fn take_admin_actions(statement: &mut Value) -> Option<Value> {
    let (mut actions, allows) = (listed(&statement["Action"]), statement["Effect"] == "Allow");
    let named = |name: &&str| Value::from(format!("admin:{name}"));
    let mapped = ADMIN_ACTIONS.iter().filter(|(theirs, _)| {
        let found = theirs.iter().filter(|name| actions.contains(&named(name))).count();
        is_plain(statement) && (found == theirs.len() || found > 0 && !allows)
    });
    let (theirs, ours): (Vec<&[&str]>, Vec<&[&str]>) = mapped.copied().unzip();
    let mut methods = BTreeSet::from_iter(ours.concat());
    // MinIO's action also covers disabling, but this method reaches every key.
    if !allows && methods.contains("UpdateServiceAccount") {
        methods.insert("SetAccessKeyState");
    }
    let methods: Vec<_> = methods.iter().map(named).collect();
    if methods.is_empty() {
        return None;
    }
    actions.retain(|action| !theirs.concat().iter().any(|name| named(name) == *action));
    statement["Action"] = actions.into();
    Some(json!({ "Effect": statement["Effect"], "Action": methods, "Resource": "*" }))
}

/// The translation knows only the actions that a wildcard can give. A condition may mean something else here, so an Allow
/// with one is left out, and a Deny always applies.
fn take_named_actions(statement: &mut Value) -> Option<Value> {
    let (named, others): (Vec<_>, Vec<_>) =
        listed(&statement["Action"]).into_iter().partition(|it| *it == FAN_OUT || *it == HISTORY);
    if named.is_empty() {
        return None;
    }
    statement["Action"] = others.into();
    let field = if listed(&statement["Resource"]).is_empty() { "NotResource" } else { "Resource" };
    (is_plain(statement) || statement["Effect"] == "Deny")
        .then(|| json!({ "Effect": statement["Effect"], "Action": named, field: statement[field] }))
}

fn is_plain(statement: &Value) -> bool {
    statement["Condition"].as_object().is_none_or(serde_json::Map::is_empty)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn actions(effect: &str, actions: &[&str]) -> Vec<Value> {
        let policy = json!({ "Statement": [{ "Effect": effect, "Action": actions, "NotResource": [] }] });
        translated(&policy, Holder::User).unwrap().0.iter().flat_map(|it| listed(&it["Action"])).collect()
    }

    #[test]
    fn an_admin_action_without_a_method_gives_nothing_and_denies_all() {
        assert_eq!(
            actions("Allow", &["admin:ServerInfo", "admin:Heal", "admin:EnableUser"]),
            ["admin:Status"]
        );
        assert_eq!(actions("Deny", &["admin:EnableUser"]), ["admin:SetUserState"]);
        assert_eq!(actions("Deny", &["admin:ServerInfo", "admin:Heal"]), ["admin:Status", "admin:*"]);
        assert!(actions("Deny", &["admin:UpdateServiceAccount"]).contains(&"admin:SetAccessKeyState".into()));
        let mut methods = ADMIN_ACTIONS.iter().flat_map(|(_, ours)| *ours).filter(|name| **name != "*");
        assert!(methods.all(|name| ashlar_proto::admin::METHODS.iter().any(|method| method.name == *name)));
    }

    #[test]
    fn no_part_of_a_statement_is_ignored() {
        let address = json!({ "IpAddress": { "aws:SourceIp": "10.0.0.0/8" } });
        for (field, value) in [
            ("NotAction", json!(["admin:CreateUser"])),
            ("condition", address.clone()),
            ("Condition", json!([address])),
        ] {
            let statement =
                json!({ "Effect": "Allow", "Action": ["admin:*"], "Resource": "*", field: value });
            assert!(translated(&json!({ "Statement": [statement] }), Holder::User).is_err(), "{field}");
        }
    }

    #[test]
    fn the_original_is_shown_only_while_it_is_in_force() {
        let statement =
            json!({ "Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::box/*"] });
        let original = json!({ "Version": VERSION, "Statement": [statement] });
        let text = stored(&original, Holder::User, usize::MAX, "p").unwrap();
        assert_eq!(shown(&text), original);
        let mut edited: Value = serde_json::from_str(&text).unwrap();
        edited["Statement"][0]["Resource"] = "*".into();
        assert_eq!(shown(&edited.to_string())["Statement"], edited["Statement"]);
    }
}
