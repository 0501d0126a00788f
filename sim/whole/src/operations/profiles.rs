//! Re-striping, and what has to hold for profiles and placement groups at every moment.

use super::world::{Failed, World};
use crate::buckets::OWNER;
use ashlar_admin::{restripe::restripe, running::Running};
use ashlar_placement::ClusterMap;
use ashlar_proto::admin::RestripeRequest;
use ashlar_runtime::sync::lock;
use ashlar_types::{
    BodyFrame, GroupId, ObjectKey, ObjectMetadata, PgId, ProfileId, ReplicaId, WriteCondition,
    service::{BucketInfo, Payload, PutObject},
};
use bytes::Bytes;
use futures_util::stream;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

/// More than a row of 2+2, so that the chunk is placed with the first piece.
const FIRST_PIECE: usize = 300_000;
const PIECE_EVERY: Duration = Duration::from_secs(1);
/// Shorter than a write may take with write epochs of a second.
const PIECES: usize = 110;

impl World {
    pub(super) fn restripe(&mut self, profile: &'static str) -> Result<bool, Failed> {
        let machine = self.any()?;
        let request = RestripeRequest { profile: profile.to_owned(), ..RestripeRequest::default() };
        let begun = self.on(machine, move |running| async move {
            restripe(&running, request)
                .await
                .map(|reply| reply.changed)
                .map_err(|status| status.message().to_owned())
        })?;
        self.note(format_args!("restripe {profile}: {begun:?}"));
        self.has_restriped = true;
        Ok(begun == Ok(true))
    }

    /// An upload begins before a re-striping and ends after it. It has to be refused, for its profile is gone.
    pub(super) fn restripe_past_an_upload(&mut self, profile: &'static str) -> Result<bool, Failed> {
        let (outcome, bucket) = (Arc::new(Mutex::new(None)), self.bucket()?);
        let set = Arc::clone(&outcome);
        self.cluster.machines[self.focus].order(Box::new(move |running| {
            Box::pin(async move {
                let is_stored = upload_slowly(running, bucket).await;
                *lock(&set) = Some(is_stored);
            })
        }));
        self.wait(1)?;
        if !self.restripe(profile)? {
            return Ok(false);
        }
        while lock(&outcome).is_none() {
            self.wait(1)?;
        }
        if self.map()?.closed_profiles().next().is_some() {
            return Ok(false);
        }
        if *lock(&outcome) == Some(true) {
            return Err(Failed("an upload was stored in a retired profile".into()));
        }
        Ok(true)
    }
}

async fn upload_slowly(running: Arc<Running>, bucket: Arc<BucketInfo>) -> bool {
    let clock = Arc::clone(&running.env.clock);
    let body = stream::unfold(0, move |piece| {
        let clock = Arc::clone(&clock);
        async move {
            if piece > 0 {
                clock.sleep(PIECE_EVERY).await;
            }
            let bytes = Bytes::from(vec![7; if piece == 0 { FIRST_PIECE } else { 1 }]);
            (piece <= PIECES).then_some((Ok(BodyFrame::Data(bytes)), piece + 1))
        }
    });
    let len = Some((FIRST_PIECE + PIECES) as u64);
    let put = PutObject {
        bucket,
        key: ObjectKey::parse("slow").expect("it is a key"),
        metadata: ObjectMetadata { owner: OWNER.to_owned(), ..ObjectMetadata::default() },
        condition: WriteCondition::default(),
        append_at: None,
        payload: Payload { body: Box::pin(body), len, content_md5: None, checksum: None },
        seal: Default::default(),
    };
    running.store.put_object(put).await.is_ok()
}

/// What the maps of one history have had.
#[derive(Default)]
pub(super) struct Seen {
    pgs: BTreeMap<PgId, ProfileId>,
    /// Those that a map had, and a later one did not.
    gone: BTreeSet<PgId>,
    voters: BTreeMap<GroupId, Vec<ReplicaId>>,
    epoch: u64,
}

impl Seen {
    /// `used`: the placement groups of the objects.
    pub(super) fn check(&mut self, map: &ClusterMap, used: &BTreeSet<PgId>) -> Result<(), String> {
        let history = |epoch: u64| ashlar_metadata::node::recover::history_of(ashlar_types::MapEpoch(epoch));
        if history(map.epoch.0) != history(self.epoch) {
            *self = Self::default();
        } else if map.epoch.0 < self.epoch {
            return Ok(());
        }
        self.epoch = map.epoch.0;
        self.gone.extend(self.pgs.keys().filter(|pg| !map.pgs.contains_key(pg)));
        if let Some(pg) = used.intersection(&self.gone).next() {
            return Err(format!("placement group {pg} was removed with an object in it"));
        }
        for (id, pg) in &map.pgs {
            if *self.pgs.entry(*id).or_insert(pg.profile) != pg.profile || self.gone.contains(id) {
                return Err(format!("the number of placement group {id} was given twice"));
            }
        }
        let parity =
            used.iter().filter_map(|pg| Some(map.profiles.get(&map.pgs.get(pg)?.profile)?.m())).max();
        // Racks and lost nodes may lower the number for reasons of their own.
        let is_plain = !map.failure_domain().is_labelled() && map.nodes_in_service().count() >= 7;
        for (id, group) in &map.groups {
            let (now, needed) = (group.voters.len(), 2 * usize::from(parity.unwrap_or(0)) + 1);
            let before = self.voters.insert(*id, group.voters.clone()).unwrap_or_default();
            let is_recovered = now == 1 && !before.contains(&group.voters[0]);
            if now < before.len() && now < needed && is_plain && !is_recovered {
                return Err(format!(
                    "group {id} has shrunk to {now} voters, which survive less than the data"
                ));
            }
        }
        Ok(())
    }
}
