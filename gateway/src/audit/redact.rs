//! Redaction: selects the commands that are audited and strips their secrets.

use ashlar_catalog::{
    command::{Command, PartitionCommand, SystemCommand},
    import::ImportCommand,
    notify::NotifyCommand,
    replication::{Met, ReplicationCommand, VersionStep},
    rights::RightsChange,
    site::SiteCommand,
};
use ashlar_member::cluster::upkeep::JOB_RECORD;
use ashlar_types::BucketId;
use serde_json::{Value, json};

/// Fields that are never logged.
const SECRET: [&str; 2] = ["secret", "token_hash"];

/// `None` if the command does not change users, policies, buckets or the cluster.
fn change(command: &Command, is_requested: bool) -> Option<Value> {
    let of_bucket = |name: &str, bucket: &BucketId, value: Value| {
        Some(json!({ name: { "bucket": bucket, "to": value } }))
    };
    match command {
        Command::System(command) => of_system(command, is_requested),
        Command::Partition(PartitionCommand::SetVersioning { bucket, versioning }) => {
            of_bucket("SetVersioning", bucket, json!(versioning))
        }
        Command::Partition(PartitionCommand::SetQuota { bucket, quota }) => {
            of_bucket("SetQuota", bucket, json!(quota))
        }
        Command::Partition(PartitionCommand::ChangeQuota { bucket, bytes, objects }) => {
            let changed = [("bytes", bytes), ("objects", objects)].into_iter();
            let changed = changed.filter_map(|(name, limit)| Some((name.to_owned(), json!((*limit)?))));
            of_bucket("SetQuota", bucket, Value::Object(changed.collect()))
        }
        Command::Partition(PartitionCommand::Notify(NotifyCommand::SetRules {
            bucket, document, ..
        })) => of_bucket("SetNotifications", bucket, json!(document)),
        Command::Partition(PartitionCommand::Notify(NotifyCommand::Remove {
            queue,
            through,
            are_lost: true,
        })) => is_requested.then(|| json!({ "SkipEvent": { "target": queue, "number": through } })),
        Command::Partition(PartitionCommand::Replication {
            bucket,
            command: ReplicationCommand::Configure(to),
        }) => of_bucket("SetReplication", bucket, json!(to.as_ref().map(|(_, document)| document))),
        Command::Partition(PartitionCommand::Replication {
            bucket,
            command: ReplicationCommand::Meet(_, Met::Refill(peer)),
        }) => of_bucket("RefillDestination", bucket, json!(peer.map(|peer| peer.cluster.to_string()))),
        Command::Partition(PartitionCommand::Replication {
            bucket,
            command: ReplicationCommand::Version(_, key, version, VersionStep::Skip(None)),
        }) => {
            of_bucket("SkipVersion", bucket, json!({ "key": key.as_str(), "version": version.to_string() }))
        }
        Command::Partition(PartitionCommand::Replication {
            bucket,
            command: ReplicationCommand::Import(command),
        }) => match &**command {
            ImportCommand::Start(options) => of_bucket("StartImport", bucket, json!(options)),
            ImportCommand::Fail { error, stops: true, .. } => of_bucket("StopImport", bucket, json!(error)),
            ImportCommand::Finish => of_bucket("FinishImport", bucket, Value::Null),
            ImportCommand::Advance { .. }
            | ImportCommand::Fail { .. }
            | ImportCommand::PutMarker { .. }
            | ImportCommand::Change { .. }
            | ImportCommand::Purge => None,
        },
        Command::Partition(_)
        | Command::AdvanceWriteEpoch { .. }
        | Command::Nothing
        | Command::DigestMark { .. }
        | Command::SetArchive(_)
        | Command::SetFeatureLevel { .. } => None,
    }
}

/// The audit entries of a command. A guarded command is logged as its older, unguarded form, so that readers
/// of the log need not know feature levels.
pub(super) fn changes(command: &Command, is_requested: bool) -> Vec<Value> {
    match command {
        Command::System(system) => {
            unguarded(system).iter().filter_map(|older| of_system(older, is_requested)).collect()
        }
        Command::Partition(_)
        | Command::AdvanceWriteEpoch { .. }
        | Command::Nothing
        | Command::DigestMark { .. }
        | Command::SetArchive(_)
        | Command::SetFeatureLevel { .. } => change(command, is_requested).into_iter().collect(),
    }
}

#[allow(clippy::wildcard_enum_match_arm, reason = "all other commands are logged as they are")]
fn unguarded(command: &SystemCommand) -> Vec<SystemCommand> {
    match command.clone() {
        SystemCommand::CreateUser { user, access_key: id, secret, restore } => {
            let key = SystemCommand::PutAccessKey { id, secret, user: user.id.clone() };
            vec![
                if restore { SystemCommand::RestoreUser { user } } else { SystemCommand::PutUser { user } },
                key,
            ]
        }
        SystemCommand::AddAccessKey { user, access_key: id, secret } => {
            let key = SystemCommand::PutAccessKey { id, secret, user: user.id.clone() };
            let is_renamed = !user.display_name.is_empty() || !user.email.is_empty();
            is_renamed.then_some(SystemCommand::PutUser { user }).into_iter().chain([key]).collect()
        }
        SystemCommand::RemoveAccessKey { id } => vec![SystemCommand::DeleteAccessKey { id }],
        SystemCommand::RemovePolicy { name } => vec![SystemCommand::DeletePolicy { name }],
        SystemCommand::ReplaceBucketDocument { bucket, name, expected: _, document } => {
            vec![SystemCommand::SetBucketDocument { bucket, name, document: Some(document) }]
        }
        SystemCommand::ReplaceRemote { name, config, secret, .. } => {
            vec![SystemCommand::PutRemote { name, config, secret, replace: true }]
        }
        SystemCommand::Following { command, .. } => unguarded(&command),
        other => vec![other],
    }
}

fn of_system(command: &SystemCommand, is_requested: bool) -> Option<Value> {
    // Skips later steps of a change that is already logged, and automatic changes.
    let is_audited = !matches!(
        command,
        SystemCommand::ActivateBucket { .. }
            | SystemCommand::AbandonBucket { .. }
            | SystemCommand::Form { .. }
            | SystemCommand::AddUsage(..)
            | SystemCommand::Rights(RightsChange::RecordLogin { .. })
    );
    if !is_audited {
        return None;
    }
    if matches!(command, SystemCommand::PutSetting { name, .. } if name.starts_with(JOB_RECORD)) {
        return None;
    }
    if let SystemCommand::History { bucket, command } = command {
        return Some(super::history::of_directory(*bucket, command));
    }
    if let SystemCommand::Site(command) = command {
        return of_site(command);
    }
    if let SystemCommand::Rights(change) = command {
        let mut entry =
            serde_json::to_value(change).unwrap_or_else(|error| json!({ "Unknown": error.to_string() }));
        remove_secrets(&mut entry);
        return Some(entry);
    }
    if let SystemCommand::UpdateMap { map, .. } = command {
        return is_requested.then(|| json!({ "UpdateMap": { "epoch": map.epoch } }));
    }
    if let SystemCommand::ChangeMap(difference) = command {
        return is_requested.then(|| json!({ "UpdateMap": { "epoch": difference.epoch } }));
    }
    if let SystemCommand::JoinNode(join) = command {
        return Some(json!({ "JoinNode": { "rpc": join.rpc, "s3": join.s3, "drives": join.drives.len() } }));
    }
    // A JSON value cannot hold a 128-bit number. A command with one needs a case above, but is logged even
    // without.
    let mut entry =
        serde_json::to_value(command).unwrap_or_else(|error| json!({ "Unknown": error.to_string() }));
    for fields in entry.as_object_mut()?.values_mut().filter_map(Value::as_object_mut) {
        fields.retain(|name, _| !SECRET.contains(&name.as_str()));
    }
    Some(entry)
}

/// Copied rows appear only by their names.
fn of_site(command: &SiteCommand) -> Option<Value> {
    match command {
        SiteCommand::Set { expected, site } => {
            let [before, after] = [expected, site].map(|site| {
                site.as_ref().map(|site| json!({ "remote": site.remote, "other": site.other.to_string(), "is_primary": site.is_primary, "promotion": site.promotion, "options": site.options }))
            });
            (before != after).then(|| json!({ "SetSite": { "to": after } }))
        }
        SiteCommand::Changed(..) => None,
        SiteCommand::Revoke(rows) => {
            let rows = rows
                .iter()
                .map(|(name, row)| json!({ "name": name.to_string(), "is_revoked": row.is_revoked }));
            Some(json!({ "CopyRevocations": { "rows": Value::from_iter(rows) } }))
        }
        SiteCommand::Copy(rows) => {
            let rows = rows
                .iter()
                .map(|(name, item)| json!({ "name": name.to_string(), "is_deleted": item.is_none() }));
            Some(json!({ "CopyIdentities": { "rows": Value::from_iter(rows) } }))
        }
    }
}

fn remove_secrets(value: &mut Value) {
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|name, _| !SECRET.contains(&name.as_str()));
        fields.values_mut().for_each(remove_secrets);
    }
}

/// The bucket id field of a change, if it has one.
pub(super) fn bucket(change: &mut Value) -> Option<&mut Value> {
    let fields = change.as_object_mut()?.values_mut().next()?.as_object_mut()?;
    fields.get_mut("bucket").filter(|bucket| bucket.is_u64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_never_logged() {
        let key =
            SystemCommand::PutAccessKey { id: "AK".into(), secret: "canary".into(), user: "ann".into() };
        let entry = change(&Command::System(key), true).unwrap();
        assert_eq!(entry, json!({ "PutAccessKey": { "id": "AK", "user": "ann" } }));
        assert_eq!(change(&Command::Nothing, true), None);
        let user =
            ashlar_types::service::User { id: "ann".into(), display_name: "A".into(), email: String::new() };
        let create = SystemCommand::CreateUser {
            user,
            access_key: "AK".into(),
            secret: "canary".into(),
            restore: false,
        };
        let lines = changes(&Command::System(create), true);
        assert_eq!((&lines[0]["PutUser"]["user"]["id"], &lines[1..]), (&json!("ann"), &[entry][..]));
        let remove = Command::System(SystemCommand::RemoveBucket { bucket: BucketId(7) });
        assert_eq!(bucket(&mut change(&remove, false).unwrap()), Some(&mut json!(7)));
    }
}
