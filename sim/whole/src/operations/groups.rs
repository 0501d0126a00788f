//! Added metadata groups, and the buckets in them.

use super::{
    objects::{LEN, get, put},
    truth::Sample,
    world::{Failed, World},
};
use crate::{
    changes::{create_bucket, raise_group_count},
    content::bytes_of,
};
use ashlar_placement::ClusterMap;
use ashlar_sim::check::history::Value;
use ashlar_types::{GroupId, ReplicaId, service::BucketInfo};
use std::{collections::BTreeMap, sync::Arc};

/// Enough for a second attempt.
const OPEN_WITHIN_SECONDS: u64 = 120;

#[derive(Default)]
pub(super) struct Added {
    /// The voters with which each group was started, in any history.
    started: BTreeMap<GroupId, Vec<ReplicaId>>,
    /// Each has one acknowledged object, which is named by the bucket's id.
    pub(super) buckets: Vec<Arc<BucketInfo>>,
    /// The same for each backup.
    pub(super) backups: Vec<Vec<Arc<BucketInfo>>>,
}

impl Added {
    pub(super) fn check(&mut self, sample: &Sample) -> Result<(), String> {
        for (id, group) in sample.map.iter().flat_map(|map| &map.growth.new_groups) {
            if *self.started.entry(*id).or_insert_with(|| group.voters.clone()) != group.voters {
                return Err(format!("the number of metadata group {id} was given twice"));
            }
        }
        Ok(())
    }
}

/// Whether a node has a replica of a group that is still starting, or was dropped.
pub(super) fn has_unopened_replica(sample: &Sample, map: &ClusterMap) -> bool {
    sample.replicas.iter().any(|replica| !map.groups.contains_key(&replica.group))
}

impl World {
    /// Asks for more groups, and waits until they are listed as new.
    pub(super) fn add_groups(&mut self) -> Result<bool, Failed> {
        let machine = self.any()?;
        let raised = self.on(machine, async |running| raise_group_count(&running).await)?;
        self.note(format_args!("more metadata groups: {raised:?}"));
        for _ in 0..100 {
            if !self.map()?.growth.new_groups.is_empty() {
                return Ok(true);
            }
            self.tick_for(100)?;
        }
        Ok(false)
    }

    pub(super) fn until_groups_open(&mut self) -> Result<(), Failed> {
        for _ in 0..OPEN_WITHIN_SECONDS {
            let machine = self.any()?;
            let missing = self.on(machine, async |running| {
                running.refresh_upkeep().await;
                running.missing_groups(&running.map.borrow())
            })?;
            if missing == 0 {
                return Ok(());
            }
            self.wait(1)?;
        }
        Err(Failed("new metadata groups do not open".into()))
    }

    /// A voter of a new group fails before the group opens, and stays down until others have taken its place.
    pub(super) fn lose_new_voter(&mut self) -> Result<bool, Failed> {
        let map = self.map()?;
        let Some((id, group)) = map.growth.new_groups.first_key_value() else { return Ok(false) };
        let voter = group.voters[0].node;
        let machine = self.members.iter().find(|(_, node)| **node == voter).map(|(machine, _)| *machine);
        let Some(machine) = machine else { return Ok(false) };
        self.cluster.cut_power(machine);
        self.until_groups_open()?;
        if self.map()?.groups.contains_key(id) {
            return Err(Failed(format!("metadata group {id} was opened without its voter on node {voter}")));
        }
        self.boot(machine).map(|()| true)
    }

    /// Creates a bucket with an object. Returns whether it is in an added group.
    pub(super) fn new_bucket(&mut self) -> Result<bool, Failed> {
        // A founding group without a bucket is as light as an added one, until it has got one.
        for _ in 0..self.cluster.shared.settings.groups {
            match self.create_bucket_with_object()? {
                Some(group) if group <= self.cluster.shared.settings.groups => {}
                group => return Ok(group.is_some()),
            }
        }
        Ok(false)
    }

    fn create_bucket_with_object(&mut self) -> Result<Option<u32>, Failed> {
        let (machine, number) = (self.any()?, self.cluster.millis());
        let bucket = self.on(machine, move |running| async move {
            let bucket = create_bucket(&running, number).await.ok()?;
            put(&running, &bucket, bucket.id.0, LEN).await.map(|_| bucket)
        })?;
        let group = bucket.as_ref().map(|bucket| bucket.group);
        self.note(format_args!("a new bucket is in group {group:?}"));
        self.added.buckets.extend(bucket);
        Ok(group.map(|group| group.0))
    }

    pub(super) fn check_new_buckets(&mut self) -> Result<(), Failed> {
        for bucket in self.added.buckets.clone() {
            let (machine, object, group) = (self.any()?, bucket.id.0, bucket.group);
            let read =
                self.on(machine, move |running| async move { get(&running, &bucket, object).await })?;
            if !read.as_ref().is_ok_and(|bytes| *bytes == bytes_of(Value(object), LEN)) {
                return Err(Failed(format!(
                    "an object of group {group} is unreadable or wrong: {:?}",
                    read.err()
                )));
            }
        }
        Ok(())
    }
}
