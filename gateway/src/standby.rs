//! The rule of a pair of sites for every command that a node proposes.
//!
//! Group 0 enforces it in its own apply. The settings that a bucket's group keeps are checked here, and reported to group 0.

use ashlar_catalog::{
    Ask, MetadataApi, MetadataError, ask,
    command::{Command, Outcome, PartitionCommand, Refusal, SystemCommand},
    notify::NotifyCommand,
    site::{Pass, Site, SiteAnswer, SiteCommand, SiteQuery},
};
use ashlar_types::{BucketId, Feature, GroupId, RequestId, Versioning, service::PAIR_ID};
use std::time::Duration;

tokio::task_local! {
    static FOLLOWED: Pass;
}

/// Runs work whose changes copy those of the primary.
pub(crate) async fn following<F: Future>(pass: Pass, work: F) -> F::Output {
    FOLLOWED.scope(pass, work).await
}

/// By this node's copy of group 0.
pub(crate) async fn site(
    metadata: &dyn MetadataApi,
    deadline: Duration,
) -> Result<Option<Box<Site>>, MetadataError> {
    if !metadata.map().has(Feature::Sites) {
        return Ok(None);
    }
    let answer = metadata.ask_local(ask::Site { query: SiteQuery::Record }, deadline).await?;
    if let SiteAnswer::Record(site, _) = answer { Ok(site) } else { Err(MetadataError::WrongAnswer) }
}

#[allow(clippy::wildcard_enum_match_arm, reason = "the standby copies no other setting of these groups")]
fn setting(command: &Command) -> Option<(BucketId, &'static str)> {
    let Command::Partition(command) = command else { return None };
    match *command {
        PartitionCommand::SetVersioning { bucket, .. } => Some((bucket, "versioning")),
        PartitionCommand::SetQuota { bucket, .. } | PartitionCommand::ChangeQuota { bucket, .. } => {
            Some((bucket, "quota"))
        }
        PartitionCommand::Notify(NotifyCommand::SetRules { bucket, .. }) => Some((bucket, "notification")),
        PartitionCommand::SealBucket { bucket } => Some((bucket, "deletion")),
        _ => None,
    }
}

pub(crate) async fn propose(
    metadata: &dyn MetadataApi,
    (group, request): (GroupId, Option<RequestId>),
    command: Command,
    deadline: Duration,
) -> Result<Outcome, MetadataError> {
    if let Some(setting) = setting(&command) {
        return Box::pin(propose_setting(metadata, (group, request), (command, setting), deadline)).await;
    }
    let command = match (command, FOLLOWED.try_with(|pass| *pass)) {
        (Command::System(command), Ok(pass)) => {
            Command::System(SystemCommand::Following { pass, command: Box::new(command) })
        }
        (command, _) => command,
    };
    metadata.propose(group, request, command, deadline).await
}

async fn propose_setting(
    metadata: &dyn MetadataApi,
    (group, request): (GroupId, Option<RequestId>),
    (command, (bucket, name)): (Command, (BucketId, &str)),
    deadline: Duration,
) -> Result<Outcome, MetadataError> {
    let site = site(metadata, deadline).await?;
    let standby = site.as_ref().filter(|site| !site.is_primary);
    // Every paired bucket has it already.
    let enables = matches!(
        command,
        Command::Partition(PartitionCommand::SetVersioning { versioning: Versioning::Enabled, .. })
    );
    if let Ok(pass) = FOLLOWED.try_with(|pass| *pass) {
        // This node's copy of the record may be older than the pass.
        if standby.is_none_or(|site| site.promotion != pass.promotion || site.copying > pass.change) {
            return Ok(Err(Refusal::Conflict));
        }
    } else if let Some(site) = standby.filter(|_| !enables)
        && metadata
            .ask(GroupId::SYSTEM, ask::BucketSettings { bucket }, deadline)
            .await?
            .is_some_and(|settings| settings.documents.contains_key(PAIR_ID))
    {
        return Ok(Err(Refusal::Standby(site.remote.clone())));
    }
    let outcome = metadata.propose(group, request, command, deadline).await;
    if site.is_some() && !matches!(outcome, Ok(Err(_))) {
        let changed = Command::System(SystemCommand::Site(SiteCommand::Changed(bucket, name.to_owned())));
        if let Err(error) = metadata.propose(GroupId::SYSTEM, None, changed, deadline).await {
            tracing::warn!(bucket = bucket.0, %error, "cannot record a change for the other site; its next full pass finds it");
        }
    }
    outcome
}
