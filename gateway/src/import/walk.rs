//! Turns the listing of one phase into batches of whole keys. It holds about one page of each listing.
//!
//! A second kind of listing runs beside the first, and adds the keys that the first leaves out. If the two differ in
//! their order, a key may be handled and counted twice.

use super::{
    Batch, Plan,
    source::{ImportError, KEY_VERSIONS_MAX, Listing, PAGE, Source},
};
use crate::{
    gateway::Gateway,
    remotes::listing::{Listed, Marker},
    replication::Failure,
};
use ashlar_catalog::import::{Phase, Position};
use std::collections::{BTreeSet, VecDeque};

/// A batch ends with the key that reaches one of these.
const BATCH_VERSIONS: usize = 128;
const BATCH_BYTES: u64 = 32 << 20;
/// Pages of the source that are compared with one page here. Keys beyond them are looked up one by one.
const COMPARED_PAGES_MAX: usize = 4;

pub struct Walk<'a> {
    gateway: &'a Gateway,
    plan: Plan,
    source: Source,
    phase: Phase,
    position: Position,
    /// `None`: the listing has ended.
    marker: Option<Marker>,
    /// The last key may continue on the next page.
    keys: VecDeque<(String, Vec<Listed>)>,
    second: SecondListing,
}

struct SecondListing {
    /// The key after which the walk began.
    start: String,
    /// `None`: the listing has ended.
    marker: Option<Marker>,
    keys: VecDeque<String>,
}

impl SecondListing {
    /// Takes a key that the first listing has left out before `next`, its next key.
    async fn missing_before(
        &mut self,
        source: &Source,
        next: Option<&String>,
    ) -> Result<Option<String>, ImportError> {
        while let Some(marker) = self.marker.as_ref().filter(|_| self.keys.is_empty()) {
            let page;
            (page, self.marker) = source.second_page(marker).await?;
            self.keys.extend(page.into_iter().filter(|key| *key > self.start));
        }
        if self.keys.front().zip(next).is_some_and(|(own, next)| own > next) {
            return Ok(None);
        }
        Ok(self.keys.pop_front().filter(|key| Some(key) != next))
    }
}

impl<'a> Walk<'a> {
    #[ashlar_runtime::boxed]
    pub async fn new(gateway: &'a Gateway, plan: &Plan, position: Position) -> Result<Self, Failure> {
        let is_unused = matches!(
            (position.phase, plan.traits.listing),
            (Phase::Versions, Listing::Objects) | (Phase::Objects, Listing::Versions)
        );
        let has_second = !is_unused && position.phase != Phase::Local && plan.traits.listing != Listing::Both;
        Ok(Self {
            second: SecondListing {
                start: position.after.clone(),
                marker: has_second.then(|| (position.after.clone(), None)),
                keys: VecDeque::new(),
            },
            gateway,
            source: plan.source(gateway).await?,
            plan: plan.clone(),
            phase: position.phase,
            marker: (!is_unused).then(|| (position.after.clone(), None)),
            position,
            keys: VecDeque::new(),
        })
    }

    /// `None` after the batch that leads to the next phase.
    #[ashlar_runtime::boxed]
    pub async fn next(&mut self) -> Result<Option<Batch>, Failure> {
        if self.position.phase != self.phase {
            return Ok(None);
        }
        let keys = if self.phase == Phase::Local {
            Box::pin(self.local_keys()).await?
        } else {
            Box::pin(self.source_keys()).await?
        };
        if self.marker.is_none()
            && self.keys.is_empty()
            && self.second.marker.is_none()
            && self.second.keys.is_empty()
        {
            let phase = [Phase::Objects, Phase::Local]
                .into_iter()
                .find(|next| *next > self.phase)
                .unwrap_or(Phase::Settings);
            self.position = Position { phase, after: String::new() };
        }
        Ok(Some(Batch { plan: self.plan.clone(), phase: self.phase, keys, to: self.position.clone() }))
    }

    async fn source_keys(&mut self) -> Result<Vec<(String, Vec<Listed>)>, ImportError> {
        let (mut keys, mut count, mut bytes) = (Vec::new(), 0, 0_u64);
        while count < BATCH_VERSIONS && bytes < BATCH_BYTES {
            self.fill().await?;
            let next = self.keys.front().map(|(key, _)| key);
            if let Some(key) = Box::pin(self.second.missing_before(&self.source, next)).await? {
                if key > self.position.after {
                    self.position.after.clone_from(&key);
                }
                count += 1;
                keys.push((key, Vec::new()));
                continue;
            }
            let Some((key, versions)) = self.keys.pop_front() else { break };
            self.position.after.clone_from(&key);
            count += versions.len();
            bytes = versions.iter().fold(bytes, |bytes, listed| bytes.saturating_add(listed.size));
            let is_deleted = versions.first().is_some_and(|latest| latest.is_delete_marker);
            match (self.source.traits.listing, self.phase) {
                (Listing::Both, Phase::Versions) if !is_deleted => {}
                (Listing::Both, _) => keys.push((key, Vec::new())),
                _ => keys.push((key, versions)),
            }
        }
        Ok(keys)
    }

    /// Until the first key is whole.
    async fn fill(&mut self) -> Result<(), ImportError> {
        let listing = if self.phase == Phase::Objects { Listing::Objects } else { Listing::Versions };
        while let Some(marker) = self.marker.as_ref().filter(|_| self.keys.len() < 2) {
            let page;
            (page, self.marker) = self.source.page(listing, marker).await?;
            for listed in page.into_iter().filter(|listed| listed.key != self.position.after) {
                match self.keys.back_mut().filter(|(key, _)| *key == listed.key) {
                    Some((_, versions)) if versions.len() > KEY_VERSIONS_MAX => {}
                    Some((_, versions)) => versions.push(listed),
                    None => self.keys.push_back((listed.key.clone(), vec![listed])),
                }
            }
        }
        Ok(())
    }

    /// The keys of a page here that the source's listing does not show at the same place.
    async fn local_keys(&mut self) -> Result<Vec<(String, Vec<Listed>)>, Failure> {
        let (Some(from), Some(bucket)) = (self.marker.take(), &self.plan.bucket) else {
            return Ok(Vec::new());
        };
        let (page, next) = self.gateway.page(bucket, from, PAGE).await?;
        let mut keys: BTreeSet<String> =
            page.iter().map(|info| info.key.to_string()).filter(|key| *key != self.position.after).collect();
        let mut there = Some((self.position.after.clone(), None));
        self.position.after = keys.last().unwrap_or(&self.position.after).clone();
        self.marker = next;
        for _ in 0..COMPARED_PAGES_MAX {
            let Some(marker) = there.filter(|_| !keys.is_empty()) else { break };
            let (page, next) = self.source.page(self.source.traits.listing, &marker).await?;
            for listed in &page {
                keys.remove(&listed.key);
            }
            there = next.filter(|_| page.last().is_none_or(|last| last.key < self.position.after));
        }
        Ok(keys.into_iter().map(|key| (key, Vec::new())).collect())
    }
}
