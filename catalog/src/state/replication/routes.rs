//! Keeps what the rules know about their destinations when the rules or the destinations change.
//!
//! A refill replaces the lane. No acknowledgement of the old destination counts for the new one, and the other groups
//! of a split bucket follow as they do after any change of the rules.

use crate::{
    command::{Done, Refusal},
    ranges::LaneName,
    replication::{Lane, Met, Pairing},
    state::{
        StateError,
        apply::{Applied, Apply},
    },
    tables::replication as rows,
};
use ashlar_kv::{KeyRange, Table::Outbox};
use ashlar_types::{
    BucketId,
    lineage::LaneId,
    replication::{Destination, Route, Rule, Rules},
};

/// Whether the new rules may select a version that the old ones left out.
fn is_wider(rules: &Rules, before: &Rules, to: &Destination) -> bool {
    let both = rules.rules.iter().chain(&before.rules).filter(|rule| rule.destination == *to);
    both.into_iter().any(|Rule { prefix, tags, .. }| {
        let selected = |rules: &Rules| rules.deciding(to, prefix, tags).map(|rule| rule.delete_markers);
        selected(rules) > selected(before)
    })
}

impl Apply<'_> {
    /// Replaces the rules of the document. The rule for the paired site stays.
    pub(super) fn replace_replication(
        &mut self,
        bucket: BucketId,
        configuration: Option<&(Rules, String)>,
    ) -> Applied {
        let (before, (mut rules, document)) =
            (self.replication_rules(bucket)?, configuration.cloned().unwrap_or_default());
        rules.rules.retain(|rule| !rule.is_pair);
        rules.rules.splice(..0, before.pair().cloned());
        for (_, Lane { destination: to, walk, .. }) in self.lanes(bucket)? {
            let known = before.route(&to).into_owned();
            // A walk that ends early may have missed what an earlier change added.
            let is_cut = walk.is_some() && known.began.is_none() && rules.rules != before.rules;
            let widened = (is_cut || is_wider(&rules, &before, &to)).then(|| self.now()).or(known.widened);
            let route = rules.route_mut(&to);
            *route = Route { forwards: route.forwards && known.forwards, widened, ..known };
        }
        self.put_replication(bucket, (rules, document), None)
    }

    pub(super) fn meet(&mut self, bucket: BucketId, id: LaneId, met: Met) -> Applied {
        let (to, mut configuration) = (self.live_lane(bucket, id)?.destination, self.configuration(bucket)?);
        let deletes = configuration.0.pair().is_some_and(|rule| rule.deletes);
        let route = configuration.0.route_mut(&to);
        route.is_doubted = met == Met::Other;
        match met {
            Met::Same(peer) if route.peer.is_some_and(|known| known != peer) => {
                return Err(Refusal::Conflict.into());
            }
            Met::Same(peer) => route.peer = Some(peer),
            Met::Refill(peer) => (route.peer, route.restored) = (peer, None),
            Met::Restored(count) => {
                (route.own_restore, route.restored) = (count, deletes.then(|| self.now()))
            }
            Met::Other => {}
        }
        self.put_replication(bucket, configuration, matches!(met, Met::Refill(_)).then_some(&to))
    }

    pub(super) fn pair(&mut self, bucket: BucketId, pairing: Option<&Pairing>) -> Applied {
        let (mut rules, document) = self.configuration(bucket)?;
        let is_filled = |new: &&Pairing| {
            rules.is_pair(&new.destination) && rules.route(&new.destination).peer == Some(new.peer)
        };
        let refill = pairing.filter(|new| !is_filled(new)).map(|new| &new.destination);
        rules.rules.retain(|rule| !rule.is_pair);
        if let Some(Pairing { destination, peer, deletes, own_restore }) = pairing.cloned() {
            let route = rules.route_mut(&destination);
            (route.peer, route.is_doubted) = (Some(peer), false);
            route.restored.take_if(|_| refill.is_some() || !deletes);
            if refill.is_some() {
                route.own_restore = own_restore;
            }
            rules.rules.insert(0, Rule { deletes, is_pair: true, ..Rule::everything(destination) });
        }
        self.put_replication(bucket, (rules, document), refill)
    }

    fn configuration(&self, bucket: BucketId) -> Result<(Rules, String), StateError> {
        let document = self.record(Outbox, &rows::of_bucket(rows::DOCUMENT, bucket))?;
        Ok((self.replication_rules(bucket)?, document.unwrap_or_default()))
    }

    fn put_replication(
        &mut self,
        bucket: BucketId,
        (mut rules, document): (Rules, String),
        refill: Option<&Destination>,
    ) -> Applied {
        let (record, mut staying) = (self.open_bucket(bucket)?, Vec::new());
        for (id, Lane { destination, created, .. }) in self.lanes(bucket)? {
            if refill == Some(&destination) {
                rules.route_mut(&destination).began.get_or_insert(created);
            } else {
                staying.push(LaneName { id, destination, created });
            }
        }
        rules.routes.retain(|route| rules.rules.iter().any(|rule| rule.destination == route.destination));
        let is_empty = rules.rules.is_empty() && document.is_empty();
        self.configure(record, (!is_empty).then_some(&(rules, document)), Some(&staying))?;
        Ok(Done::Nothing)
    }

    /// A removed lane to the same destination, whose rows are still being deleted.
    pub(super) fn replaced_lane(&self, bucket: BucketId, lane: &Lane) -> Result<Option<LaneId>, StateError> {
        let all = self.rows::<Lane>(Outbox, &KeyRange::prefix(&rows::of_bucket(rows::LANES, bucket)))?;
        let found = all
            .iter()
            .find(|(_, old)| self.verifies() && old.is_removed && old.destination == lane.destination);
        Ok(found.and_then(|(row, _)| rows::parse_lane(row)).map(|(_, id)| id))
    }
}
