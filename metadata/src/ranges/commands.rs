//! Sends the commands of a split bucket to the owners of their keys. A command goes to another group only if it
//! surely was not applied, never after silence.

use super::{RangeError, SplitBucket};
use ashlar_catalog::history::HistoryCommand;
use ashlar_catalog::{
    MetadataError,
    command::{Done, Outcome, PartitionCommand, Refusal, Scope},
    ranges::planted::{Plant, planted},
    replication::ReplicationCommand,
};
use ashlar_types::{
    GroupId,
    service::{DeleteKey, Deleted},
};
use futures_util::future::join_all;
use std::collections::BTreeMap;

type Proposed = Result<Outcome, MetadataError>;

impl SplitBucket<'_> {
    /// `first`: the outcome of an attempt that was made without routing.
    pub(super) async fn propose(&self, command: PartitionCommand, first: Option<Outcome>) -> Proposed {
        if let Some(key) = command.first_erased() {
            return Box::pin(self.propose_for_key(key, &command)).await;
        }
        match (command.scope(), command.without_cause()) {
            (Scope::Key(_, key), _) => self.propose_for_key(key.as_str(), &command).await,
            (
                _,
                PartitionCommand::DeleteVersions { keys, .. }
                | PartitionCommand::DeleteBypassing { keys, .. },
            ) => {
                let results = if let Some(Ok(Done::Deleted(results))) = first {
                    results
                } else {
                    vec![Err(Refusal::NotOwner); keys.len()]
                };
                Box::pin(self.delete_keys(&command, keys, results)).await
            }
            (
                _,
                PartitionCommand::Replication { command: ReplicationCommand::Resend(lane, versions), .. },
            ) => {
                let (mut queued, limit) = (Vec::new(), self.left());
                for version in versions {
                    let command = ReplicationCommand::Resend(*lane, vec![version.clone()]);
                    let command = PartitionCommand::Replication { bucket: self.id, command };
                    match self
                        .router
                        .bucket(self.home, self.id, limit)
                        .propose_for_key(version.0.as_str(), &command)
                        .await?
                    {
                        Ok(Done::Filled(one)) => queued.extend(one),
                        other => return Ok(other),
                    }
                }
                Ok(Ok(Done::Filled(queued)))
            }
            (_, PartitionCommand::History { command: step, .. })
                if matches!(**step, HistoryCommand::Snapshot(_)) =>
            {
                Box::pin(self.take_snapshot(&command)).await
            }
            (_, PartitionCommand::SealBucket { .. }) => Box::pin(self.seal()).await,
            (_, PartitionCommand::PurgeBucket { limit, .. }) => Box::pin(self.purge(*limit)).await,
            (Scope::Keys(_) | Scope::Bucket(_) | Scope::Group, _) => {
                Box::pin(self.change_settings(command.clone())).await
            }
        }
    }

    async fn propose_for_key(&self, key: &str, command: &PartitionCommand) -> Proposed {
        let (mut attempts, mut owner) = (0, self.likely_owner(key).await);
        loop {
            let group = match owner.take() {
                Some(group) => group,
                None => Box::pin(self.locate(key, &mut attempts)).await?.unwrap_or(self.home),
            };
            let sent = self.send_once(group, command.clone()).await;
            match self.refresh_after((group, key), sent, Err(Refusal::NotOwner)).await? {
                Err(Refusal::NotOwner) => {}
                // The group may have lost its share in a recovery. Only the home can say that the bucket is gone.
                Err(Refusal::NoSuchBucket)
                    if group != self.home && self.live_directory().await?.is_some() =>
                {
                    return Err(self.unavailable("a metadata group of the bucket is not ready"));
                }
                Err(Refusal::AllowanceExceeded(needed)) => {
                    if !Box::pin(self.request_allowance(group, needed))
                        .await
                        .map_err(RangeError::into_unavailable)?
                    {
                        return Ok(Err(Refusal::QuotaExceeded));
                    }
                    self.pause(&mut attempts, "the bucket's quota is being redistributed").await?;
                    owner = Some(group);
                }
                outcome => return Ok(outcome),
            }
        }
    }

    /// Sends the keys again that got `NotOwner`, in their order. Those whose group is unavailable keep that result.
    async fn delete_keys(
        &self,
        command: &PartitionCommand,
        keys: &[DeleteKey],
        mut results: Vec<Result<Deleted, Refusal>>,
    ) -> Proposed {
        let mut open =
            Vec::from_iter((0..keys.len()).filter(|index| results[*index] == Err(Refusal::NotOwner)));
        let mut attempts = 0;
        while !open.is_empty() && self.pause(&mut attempts, "keys are moving").await.is_ok() {
            let Ok(directory) = self.live_directory().await else { break };
            let mut by_owner = BTreeMap::<GroupId, Vec<usize>>::new();
            for index in open.drain(..) {
                let key = keys[index].key.as_str();
                let owners = directory.as_ref().map_or(vec![self.home], |is| is.candidates(key).collect());
                // The keys of a slice try its two groups in turn.
                if let Some(owner) = owners.iter().cycle().nth(attempts as usize % 2) {
                    by_owner.entry(*owner).or_default().push(index);
                }
            }
            let sending = Vec::from_iter(by_owner.iter().map(|(group, indexes)| {
                self.send_once(
                    *group,
                    with_keys(command, indexes.iter().map(|index| keys[*index].clone()).collect()),
                )
            }));
            for (sent, indexes) in join_all(sending).await.into_iter().zip(by_owner.into_values()) {
                let answered = match sent {
                    Ok(Ok(Done::Deleted(answered))) => answered,
                    Ok(Err(refusal)) if directory.is_none() => return Ok(Err(refusal)),
                    Ok(Err(refusal)) => vec![Err(refusal); indexes.len()],
                    Err(MetadataError::Unavailable { .. } | MetadataError::NoSpace { .. }) => continue,
                    Ok(Ok(_)) => return Err(MetadataError::WrongAnswer),
                    Err(error) => return Err(error),
                };
                for (index, result) in indexes.into_iter().zip(answered) {
                    open.extend((result == Err(Refusal::NotOwner)).then_some(index));
                    results[index] = result;
                }
            }
            if planted(Plant::DeletedKeysSentAgain) && !open.is_empty() {
                open = (0..keys.len()).collect();
            }
        }
        Ok(Ok(Done::Deleted(results)))
    }

    /// Returns only when every member has the change. Otherwise the home's leader completes it later.
    async fn change_settings(&self, command: PartitionCommand) -> Proposed {
        let outcome = self.send_once(self.home, PartitionCommand::ForAllRanges(Box::new(command))).await?;
        if outcome.is_ok() {
            self.finish_changes().await.map_err(|_| MetadataError::Ambiguous { group: self.home })?;
        }
        Ok(outcome)
    }
}

#[allow(clippy::wildcard_enum_match_arm, reason = "only deletes have keys")]
fn with_keys(command: &PartitionCommand, keys: Vec<DeleteKey>) -> PartitionCommand {
    use PartitionCommand::{Caused, DeleteBypassing, DeleteVersions};
    match *command {
        Caused { ref cause, ref command } => {
            Caused { cause: cause.clone(), command: Box::new(with_keys(command, keys)) }
        }
        DeleteVersions { bucket, ref owner, salt, .. } => {
            DeleteVersions { bucket, keys, owner: owner.clone(), salt }
        }
        DeleteBypassing { bucket, ref owner, salt, .. } => {
            DeleteBypassing { bucket, keys, owner: owner.clone(), salt }
        }
        _ => command.clone(),
    }
}
