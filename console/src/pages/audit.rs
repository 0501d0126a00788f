//! The audit log, in sentences and with filters.

use super::access::framed;
use crate::{
    format::{iso_time, name},
    problem::Result,
    reply::Reply,
    view::{self, form},
    visit::Visit,
};
use ashlar_member::cluster::settings::duration::show_duration;
use ashlar_proto::admin as wire;
use maud::{Markup, html};
use serde_json::Value;
use std::time::Duration;

const ROWS_MIN: usize = 50;
const LISTED_MAX: usize = 5;
const SEARCH_TIME_MAX: Duration = Duration::from_secs(2);
const SIGN_INS: [&str; 3] = ["ConsoleSignIn", "Session", "LoginFailed"];
const KINDS: [&str; 3] = ["everything", "changes", "sign-ins"];

/// The first sentence of a kind whose fields are all present is used. `{a/b}` is a field, and `{a?yes:no}` a choice by one.
const SENTENCES: &[(&str, &str)] = &[
    ("ConsoleSignIn", "signed in to the console from {client} with the key {access_key}"),
    ("LoginFailed", "failed to sign in as {username}: {code}"),
    ("LoginFailed", "failed to sign in from {client}: {code}"),
    ("Session", "got temporary keys"),
    ("PutUser", "created or changed the user {user/id}"),
    ("RestoreUser", "restored the user {user/id}"),
    ("CreateRestrictedUser", "created the user {user/id}, without default rights"),
    ("RegisterUser", "registered the user {user/id} of the provider {provider}"),
    ("DeleteUser", "deleted the user {id}"),
    ("SetUserDisabled", "{disabled?disabled:enabled} the user {user}"),
    ("SetDefaultRights", "{allowed?gave:removed} the default rights of {user}"),
    ("RevokeSessions", "revoked the sessions of {user}"),
    ("SetMfaDevice", "{device?added:removed} the MFA device of {user}"),
    ("SetLimits", "changed the limits of {user} to {changes}"),
    ("PutAccessKey", "added the key {id} to the user {user}"),
    ("DeleteAccessKey", "deleted the key {id}"),
    ("SetKeyDisabled", "{disabled?disabled:enabled} the key {id}"),
    ("CreateServiceAccount", "created the service account {id} of {user}"),
    ("UpdateServiceAccount", "changed the service account {id} of {user}"),
    ("PutPolicy", "saved the policy {name}"),
    ("DeletePolicy", "deleted the policy {name}"),
    ("AttachPolicy", "attached the policy {policy} to {user}"),
    ("DetachPolicy", "detached the policy {policy} from {user}"),
    ("SetUserPolicies", "set the policies of {user} to {policies}"),
    ("CreateGroup", "created the group {name}"),
    ("DeleteGroup", "deleted the group {name}"),
    ("SetGroupDisabled", "{disabled?disabled:enabled} the group {name}"),
    ("SetGroupMember", "{member?added:removed} {user} {member?to:from} the group {group}"),
    (
        "SetGroupPolicy",
        "{attached?attached:detached} the policy {policy} {attached?to:from} the group {group}",
    ),
    ("PutProvider", "saved the identity provider {name}"),
    ("DeleteProvider", "deleted the identity provider {name}"),
    ("MapProviderGroup", "{mapped?gave:removed} the policy {policy} for the group {group} of {provider}"),
    ("ReserveBucket", "created the bucket {name} for {owner}"),
    ("RemoveBucket", "deleted the bucket {bucket}"),
    ("RecoverBucket", "recovered the bucket {name} for {owner}"),
    ("ForgetBucket", "removed the deleted bucket {bucket} for good"),
    ("SetBucketOwner", "gave the bucket {bucket} to {owner}"),
    ("AllowBucket", "gave {user} access to the bucket {bucket}"),
    ("SetBucketDocument", "{document?set:removed} the setting {name} of the bucket {bucket}"),
    ("SetVersioning", "set versioning of the bucket {bucket} to {to}"),
    ("SetQuota", "set the quota of the bucket {bucket} to {to}"),
    ("SetNotifications", "changed the event rules of the bucket {bucket}"),
    ("SetReplication", "{to?changed:stopped} the replication of the bucket {bucket}"),
    ("StartImport", "started an import into the bucket {bucket}"),
    ("SetHistory", "{delayed_until?requested:set} a history of {keep_ms} for the bucket {bucket}"),
    (
        "SetHistory",
        "{delayed_until?requested to turn:turned} the history lock of the bucket {bucket} {lock?on:off}{lock!}",
    ),
    ("SetHistory", "set the history limit of the bucket {bucket} to {limit}"),
    (
        "SetHistory",
        "{delayed_until?requested to change:changed} the snapshot schedule of the bucket {bucket}",
    ),
    ("TakeSnapshot", "took the snapshot {name} of the bucket {bucket}"),
    (
        "DropSnapshot",
        "{delayed_until?requested to delete:deleted} the snapshot {name} of the bucket {bucket}",
    ),
    ("Undelete", "started to undelete the key {key} in the bucket {bucket}"),
    ("Undelete", "started to undelete the prefix {prefix} in the bucket {bucket}"),
    ("RollBack", "started to roll back in the bucket {bucket} to {to}"),
    ("PurgeHistory", "{delayed_until?requested:started} a purge of the key {key} in the bucket {bucket}"),
    (
        "PurgeHistory",
        "{delayed_until?requested:started} a purge of the prefix {prefix} in the bucket {bucket}",
    ),
    (
        "EndHistoryJob",
        "ended the job {job} of the bucket {bucket}: {end}, with {restored} restored and {removed} removed",
    ),
    ("PutTarget", "saved the event target {name}"),
    ("DeleteTarget", "deleted the event target {name}"),
    ("PutRemote", "saved the remote {name}"),
    ("DeleteRemote", "deleted the remote {name}"),
    ("PutSetting", "set {name} to {value}"),
    ("PutSetting", "removed the setting {name}"),
    ("SetSessionSecret", "{replace?replaced:created} the secret for temporary keys"),
    ("PutJoinToken", "created a token with which a node can join"),
    ("ReplaceCa", "took the step {step} in the replacement of the CA"),
    ("JoinNode", "added the node at {rpc}"),
    ("UpdateMap", "changed the cluster map: {to}"),
    ("RunJob", "started the job {name}"),
    ("ReceiveBackup", "downloaded a backup of the metadata"),
];

/// A value in words. The entry's details have the JSON.
fn shown(path: &str, value: &Value) -> String {
    let pair = |key: &str, value: &Value| format!("{key}: {}", shown(key, value));
    let item = |item: &Value| match item.as_array().map(Vec::as_slice) {
        Some([Value::String(key), value]) => pair(key, value),
        _ => shown(path, item),
    };
    let listed = |parts: Vec<String>| match parts.len() {
        0 => "none".to_owned(),
        1..=LISTED_MAX => parts.join(", "),
        all => format!("{} and {} more", parts[..LISTED_MAX].join(", "), all - LISTED_MAX),
    };
    match (value, value.as_u64()) {
        (Value::String(text), _) if text.is_empty() => "\"\"".to_owned(),
        (Value::String(text), _) => text.clone(),
        (Value::Null, _) => "none".to_owned(),
        (Value::Array(items), _) => listed(items.iter().map(item).collect()),
        (Value::Object(fields), _) => listed(fields.iter().map(|(key, value)| pair(key, value)).collect()),
        (_, Some(millis)) if path.ends_with("_ms") => show_duration(Duration::from_millis(millis)),
        (Value::Bool(_) | Value::Number(_), _) => value.to_string(),
    }
}

/// `None` if a field is missing. `{a!}` only requires its field.
fn filled(sentence: &str, fields: &Value) -> Option<Markup> {
    let get = |path: &str| fields.pointer(&format!("/{path}")).filter(|value| !value.is_null());
    let mut parts = Vec::new();
    for (index, part) in sentence.split(['{', '}']).enumerate() {
        let choice = part.split_once('?').and_then(|(path, words)| Some((path, words.split_once(':')?)));
        parts.push(match (choice, part.strip_suffix('!')) {
            _ if index % 2 == 0 => html! { (part) },
            (Some((path, (yes, no))), _) => {
                html! { (if get(path).is_some_and(|value| value != false) { yes } else { no }) }
            }
            (_, Some(path)) => get(path).map(|_| html! {})?,
            (None, None) => html! { strong { (name(&shown(part, get(part)?))) } },
        });
    }
    Some(html! { @for part in parts { (part) } })
}

/// The entry's kind. A long entry is cut off, and then no valid JSON.
fn kind(change: &str) -> &str {
    change.split('"').nth(1).unwrap_or_default()
}

fn sentence(change: &str) -> Markup {
    let (kind, whole) = (kind(change), serde_json::from_str::<Value>(change).unwrap_or_default());
    let mut known = SENTENCES.iter().filter(|(known, _)| *known == kind && !whole.is_null());
    let words = kind
        .chars()
        .flat_map(|sign| sign.is_uppercase().then_some(' ').into_iter().chain(sign.to_lowercase()));
    let sentence = known.find_map(|(_, sentence)| filled(sentence, &whole[kind]));
    html! {
        @match sentence { Some(sentence) => (sentence), None => { "made the change" (words.collect::<String>()) } }
        @if whole[kind]["outcome"] == "unknown" { " (the outcome is not known)" }
    }
}

fn matches(visit: &Visit, entry: &wire::AuditEntry) -> bool {
    let has = |text: &str, field| text.to_lowercase().contains(&visit.typed(field).to_lowercase());
    let is_sign_in = SIGN_INS.contains(&kind(&entry.change));
    visit.get("kind") != KINDS[if is_sign_in { 1 } else { 2 }]
        && has(&entry.by, "by")
        && (has(&entry.change, "find")
            || has(
                &sentence(&entry.change).0.replace("<strong><bdi>", "").replace("</bdi></strong>", ""),
                "find",
            ))
}

pub(super) async fn page(visit: &Visit) -> Result<Reply> {
    let (mut entries, mut after) = (Vec::new(), visit.get("after").to_owned());
    let end = visit.client.clock.monotonic() + SEARCH_TIME_MAX;
    let missing = loop {
        let page = visit.client.admin(wire::AuditEntriesRequest { after }).await?;
        entries.extend(page.entries.into_iter().filter(|entry| matches(visit, entry)));
        after = page.next;
        if after.is_empty() || entries.len() >= ROWS_MIN || visit.client.clock.monotonic() > end {
            break page.missing_nodes;
        }
    };
    let rows = entries.iter().map(|entry| {
        html! {
            td.extra { (iso_time(&entry.time)) }
            td.long {
                small.narrow { (iso_time(&entry.time)) }
                details.plain {
                    summary { strong { (name(&entry.by)) } " " (sentence(&entry.change)) "." }
                    pre { "Node " (entry.node) ": " (name(&entry.change)) }
                }
            }
        }
    });
    let empty = match after.is_empty() {
        true => "No entry matches. Clear the filters to see all.",
        false => "No entry matches so far. The search continues on the next page.",
    };
    let fields = [
        form::optional("By", "by", visit.get("by"), "anybody"),
        form::optional("Contains", "find", visit.get("find"), "such as a bucket or a key"),
        form::choice("Show", "kind", KINDS, if visit.has("kind") { visit.get("kind") } else { KINDS[0] }),
    ];
    let content = html! {
        (form::filters("audit", "Filter", fields))
        (view::missing(&missing))
        (view::table("Audit log", &["~Time", "Event"], empty, rows))
        (view::next_page(&visit.link("audit", &["by", "find", "kind"]), &after))
    };
    framed(visit, "Audit log", &content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_become_sentences_in_which_names_stay_text() {
        let text = |change| sentence(change).0.replace("<strong><bdi>", "[").replace("</bdi></strong>", "]");
        let member = r#"{"SetGroupMember":{"group":"<b>","user":"{ann}","member":false}}"#;
        assert_eq!(text(member), "removed [{ann}] from the group [&lt;b&gt;]");
        let lock = r#"{"SetHistory":{"bucket":"b","lock":false,"delayed_until":"then"}}"#;
        assert_eq!(text(lock), "requested to turn the history lock of the bucket [b] off");
        assert_eq!(
            text(r#"{"SetHistory":{"bucket":"b","keep_ms":3600000}}"#),
            "set a history of [1h] for the bucket [b]"
        );
        let limits = r#"{"SetLimits":{"user":"ben","changes":[["Bytes",5],["Objects",null]]}}"#;
        assert_eq!(text(limits), "changed the limits of [ben] to [Bytes: 5, Objects: none]");
        assert_eq!(text(r#"{"PutPolicy":{"name":"p","text":"cut of"#), "made the change put policy");
    }
}
