//! The targets of event notifications: registers, lists, tests and removes them, and skips events.

use crate::Admin;
use ashlar_catalog::{
    Ask, ask,
    command::{Refusal, SystemCommand},
    notify::{NotifyCommand, Queues, TARGETS_MAX},
};
use ashlar_datapath::{object_error, query_error};
use ashlar_gateway::events::{
    config,
    sink::{group_of, message_id},
    targets::Registered,
};
use ashlar_member::{cluster::error::ChangeError, text::with_causes};
use ashlar_proto::admin as wire;
use ashlar_s3api::{
    administration::Caller,
    events::{Dialect, event_name, test_message},
};
use ashlar_types::{Feature, GroupId, event::ObjectEvent};
use futures_util::future::join_all;
use std::{cmp::Reverse, sync::Arc, time::Duration};
use tonic::Status;

const DEADLINE: Duration = Duration::from_secs(5);
const OLDEST_SHOWN: usize = 10;

fn no_such_target() -> Status {
    Status::not_found("no such target; `ashlar target list` shows the existing targets")
}

impl Admin {
    async fn registered(&self) -> Result<Vec<Arc<Registered>>, ChangeError> {
        Ok(self.running()?.gateway.targets.list().await?)
    }

    pub(crate) async fn targets(&self) -> Result<wire::ListTargetsReply, Status> {
        let (running, registered) = (self.running()?, self.registered().await?);
        let mut reply = wire::ListTargetsReply::default();
        reply.targets.extend(registered.iter().map(|target| target.config.clone()));
        let mut groups: Vec<GroupId> = running.map.borrow().groups.keys().copied().collect();
        groups.retain(|group| *group != GroupId::SYSTEM && !registered.is_empty());
        let reading: Vec<_> =
            groups.iter().map(|group| running.metadata.ask(*group, ask::Queues, DEADLINE)).collect();
        let mut waiting_in = vec![Vec::new(); registered.len()];
        for (group, queues) in groups.iter().zip(join_all(reading).await) {
            let Ok(Queues { by_name, .. }) = queues else {
                reply.warnings.push(format!(
                    "metadata group {} does not answer, so its buckets and events are not counted",
                    group.0
                ));
                continue;
            };
            for (target, groups) in reply.targets.iter_mut().zip(&mut waiting_in) {
                let queue = by_name.get(&target.name).copied().unwrap_or_default();
                (target.buckets, target.lost) = (target.buckets + queue.buckets, target.lost + queue.lost);
                (target.waiting, target.waiting_bytes) =
                    (target.waiting + queue.events, target.waiting_bytes + queue.bytes);
                groups.extend((queue.events > 0).then_some(*group));
            }
        }
        for (target, groups) in reply.targets.iter_mut().zip(waiting_in) {
            match self.oldest_events(&target.name, &groups).await {
                Ok(oldest) => target.oldest = oldest,
                Err(error) => {
                    reply.warnings.push(format!("cannot read the oldest events: {}", with_causes(&error)));
                    break;
                }
            }
        }
        Ok(reply)
    }

    async fn first_event(&self, target: &str, group: GroupId) -> Result<Option<ObjectEvent>, ChangeError> {
        let question = ask::Queued { queue: target.to_owned(), after: 0, limit: 1 };
        Ok(self.running()?.metadata.ask(group, question, DEADLINE).await.map_err(query_error)?.events.pop())
    }

    async fn oldest_events(
        &self,
        target: &str,
        groups: &[GroupId],
    ) -> Result<Vec<wire::WaitingEvent>, ChangeError> {
        // The right to list targets does not reveal objects.
        let sees_keys = self.caller == Caller::Root;
        let (now, mut oldest) = (self.running()?.env.clock.wall(), Vec::new());
        let reading: Vec<_> = groups.iter().map(|group| self.first_event(target, *group)).collect();
        for (group, event) in groups.iter().zip(join_all(reading).await) {
            oldest.extend(event?.map(|event| wire::WaitingEvent {
                id: message_id(&event, *group),
                name: event_name(event.name, Dialect::Aws),
                age_ms: now.0.saturating_sub(event.time.0),
                bucket: if sees_keys { event.bucket.to_string() } else { String::new() },
                key: if sees_keys { event.key } else { String::new() },
            }));
        }
        oldest.sort_by_key(|event| Reverse(event.age_ms));
        oldest.truncate(OLDEST_SHOWN);
        Ok(oldest)
    }

    /// Discards the first event of a queue. Numbers only grow, so a late or repeated command removes no other.
    pub(crate) async fn skip_event(&self, request: wire::SkipEventRequest) -> Result<wire::Changed, Status> {
        let (running, wire::SkipEventRequest { target, id }) = (self.running()?, request);
        if !self.registered().await?.iter().any(|known| known.info.name == target) {
            return Err(no_such_target());
        }
        let not_first = || {
            Status::not_found(
                "no queue of the target begins with this event; `ashlar target list` shows the ids that can be skipped",
            )
        };
        let has_queues =
            |group: &GroupId| *group != GroupId::SYSTEM && running.map.borrow().groups.contains_key(group);
        let group = group_of(&id).filter(has_queues).ok_or_else(not_first)?;
        let first = self.first_event(&target, group).await?;
        let event =
            first.filter(|event| message_id(event, group).eq_ignore_ascii_case(&id)).ok_or_else(not_first)?;
        let remove = NotifyCommand::Remove { queue: target, through: event.number, are_lost: true };
        running.gateway.notify(group, remove).await.map_err(ChangeError::from)?;
        Ok(wire::Changed::default())
    }

    /// A target that is down is stored with a warning: it may be installed later.
    pub(crate) async fn store_target(&self, request: wire::PutTargetRequest) -> Result<wire::Target, Status> {
        let wire::PutTargetRequest { target, secret, replace } = request;
        let (running, has_secret) = (self.running()?, !secret.is_empty());
        if target.as_ref().is_some_and(|target| target.events_only) {
            running.require(Feature::EventsOnlyTargets).map_err(ChangeError::from)?;
        }
        let stored =
            config::to_stored(target.unwrap_or_default(), secret).map_err(Status::invalid_argument)?;
        running.raise_level(GroupId::SYSTEM).await.map_err(ChangeError::from)?;
        let (target, ashlar_catalog::notify::Target { name, config, secret }) =
            (Registered::new(stored.clone()), stored);
        let outcome =
            running.propose_system(SystemCommand::PutTarget { name, config, secret, replace }).await;
        match outcome.map_err(ChangeError::from)? {
            Ok(_) => {}
            Err(Refusal::Conflict) => {
                return Err(Status::already_exists(
                    "a target of this name exists: add --replace to change it",
                ));
            }
            Err(Refusal::QuotaExceeded) => {
                return Err(Status::failed_precondition(format!(
                    "a cluster can have at most {TARGETS_MAX} targets"
                )));
            }
            Err(refusal) => return Err(ChangeError::from(object_error(refusal)).into()),
        }
        let mut reply = target.config.clone();
        if let Err(error) = target.test(&running.gateway.member.outbound, None).await {
            reply
                .warnings
                .push(format!("the target is stored, but cannot be used now: {}", with_causes(&*error)));
        }
        if reply.kind == config::WEBHOOK && !reply.events_only {
            reply.warnings.push("every user can call this webhook, with its token, through Object Lambda; --events-only forbids that".into());
        }
        if has_secret && !reply.tls {
            reply.warnings.push("the secret is sent without TLS".to_owned());
        }
        Ok(reply)
    }

    pub(crate) async fn remove_target(
        &self,
        request: wire::DeleteTargetRequest,
    ) -> Result<wire::Updated, Status> {
        let wire::DeleteTargetRequest { name, force } = request;
        let wire::ListTargetsReply { targets, mut warnings, .. } = self.targets().await?;
        let wire::Target { buckets, waiting, .. } =
            targets.into_iter().find(|target| target.name == name).ok_or_else(no_such_target)?;
        if buckets + waiting > 0 {
            warnings.push(format!(
                "buckets with a rule for the target: {buckets}; events that wait for it: {waiting}"
            ));
        }
        if !force && !warnings.is_empty() {
            return Err(Status::failed_precondition(format!(
                "{}. Remove the rules and wait for the delivery, or add --force to lose these and all further events",
                warnings.join("; ")
            )));
        }
        let outcome = self.running()?.propose_system(SystemCommand::DeleteTarget { name }).await;
        outcome.map_err(ChangeError::from)?.map_err(|_| no_such_target())?;
        if waiting > 0 {
            warnings.push("the waiting events are discarded".to_owned());
        }
        if buckets > 0 {
            warnings.push("the buckets' further events are lost until you remove their rules".to_owned());
        }
        Ok(wire::Updated { changed: true, warnings })
    }

    pub(crate) async fn try_target(&self, request: wire::TestTargetRequest) -> Result<wire::Changed, Status> {
        let target = self.registered().await?.into_iter().find(|target| target.info.name == request.name);
        let outbound = &self.running()?.gateway.member.outbound;
        let message =
            test_message("", outbound.env.clock.wall(), "", &format!("ashlar-{}", self.host.s3_address()));
        let tested = target.ok_or_else(no_such_target)?.test(outbound, Some(message)).await;
        tested.map_err(|error| {
            Status::failed_precondition(format!("the test event was not accepted: {}", with_causes(&*error)))
        })?;
        Ok(wire::Changed::default())
    }
}
