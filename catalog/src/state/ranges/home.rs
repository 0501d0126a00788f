//! The commands that change the directory of a split bucket. The directory orders everything that involves several of
//! its groups: slices, distributions of the quota, checks and the delete.

use super::share::ensure;
use crate::{
    command::{Done, Refusal},
    encoding::Row,
    ranges::{
        Directory, Holding, HomeCommand, RangeDone, RangeMap, Share, Slice,
        planted::{Plant, planted},
    },
    state::{
        StateError,
        apply::{Applied, Apply},
    },
    tables,
};
use ashlar_kv::Table;
use ashlar_types::{BucketId, Timestamp};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, time::Duration};

/// After this time, another gateway may take over a distribution of the quota.
const ROUND_TIME: Duration = Duration::from_secs(3);

#[derive(Default, Serialize, Deserialize)]
pub(super) struct SlicesRecord {
    pub(super) changes: u64,
    /// The end of each holder's pause.
    pauses: BTreeMap<u64, Timestamp>,
}

impl Row for SlicesRecord {}

impl Apply<'_> {
    pub(in crate::state) fn home_command(&mut self, bucket: BucketId, command: &HomeCommand) -> Applied {
        ensure(self.unsealed_bucket(bucket)?.info.group == self.id)?;
        let mut directory = match (self.reader().range_directory(bucket)?, command) {
            (Some(directory), _) => directory,
            (None, HomeCommand::Plan { move_number: 0, .. }) => self.new_directory(bucket)?,
            (None, _) => return Err(Refusal::Conflict.into()),
        };
        directory.round.take_if(|(_, until)| *until <= self.now());
        let number = self.change_directory(bucket, &mut directory, command)?;
        self.put_directory(bucket, &directory);
        Ok(Done::Range(RangeDone::Number(number)))
    }

    fn change_directory(
        &mut self,
        bucket: BucketId,
        directory: &mut Directory,
        command: &HomeCommand,
    ) -> Applied<u64> {
        match *command {
            HomeCommand::Plan { move_number, ref moves, is_manual } => {
                ensure(move_number == directory.move_number)?;
                directory.cancelled_plans += u64::from(!directory.moves.is_empty());
                directory.moves = moves.iter().filter(|planned| !planned.span.is_empty()).cloned().collect();
                (directory.move_number, directory.versions_moved) = (move_number + 1, 0);
                directory.is_manual = is_manual;
            }
            HomeCommand::AddMember(group) => {
                self.check_unpaused(directory)?;
                directory.members.entry(group).or_default();
                self.revise(bucket, directory, false)?;
                self.count_change()?;
            }
            HomeCommand::BeginSlice { .. } if self.is_taking_snapshot(bucket)? => {
                return Err(Refusal::Retry.into());
            }
            HomeCommand::BeginSlice { after, ref slice } => self.begin_slice(directory, after, slice)?,
            HomeCommand::EndSlice { generation, has_moved } => {
                ensure(generation == directory.generation)?;
                if let Some(slice) = directory.slice.take().filter(|_| has_moved) {
                    directory.owners.set(&slice.span, Some(slice.to));
                    directory.versions_moved += slice.versions;
                    directory.advance(&slice);
                }
            }
            HomeCommand::Synced { revision, floor } => {
                directory.synced_revision = directory.synced_revision.max(revision);
                directory.floor = directory.floor.max(floor);
            }
            HomeCommand::BeginRound if directory.round.is_some() => return Err(Refusal::Retry.into()),
            HomeCommand::BeginRound => {
                return Ok(directory.round.insert((self.next_revision().0, self.now().plus(ROUND_TIME))).0);
            }
            HomeCommand::EndRound(ended) => {
                directory.round = directory.round.filter(|(round, _)| *round != ended)
            }
            HomeCommand::BeginDelete => {
                if !std::mem::replace(&mut directory.is_closing, true) {
                    self.revise(bucket, directory, false)?;
                }
                return Ok(directory.revision);
            }
            HomeCommand::EndDelete { revision, is_empty } => {
                ensure(directory.is_closing && revision == directory.revision)?;
                if is_empty {
                    ensure(directory.synced_revision == revision && directory.is_settled())?;
                    self.seal_bucket(bucket)?;
                }
                // A bucket with a past is not sealed, and keeps its ranges.
                if self.bucket(bucket)?.sealed {
                    directory.is_deleted = true;
                    self.count_change()?;
                } else {
                    directory.is_closing = false;
                    self.revise(bucket, directory, false)?;
                }
            }
            HomeCommand::BeginCheck => {
                (directory.generation, directory.slice, directory.is_checking) =
                    (self.count_change()?, None, true);
                directory.checked_epoch = Some(self.group.write_epoch);
                directory.move_number += 1;
            }
            HomeCommand::EndCheck { generation, ref owners, ref members } => {
                ensure(generation == directory.generation && directory.is_checking)?;
                directory.members = members.iter().map(|group| (*group, *group == self.id)).collect();
                (directory.owners, directory.is_checking) = (owners.clone(), false);
                self.revise(bucket, directory, true)?;
            }
        }
        Ok(directory.generation)
    }

    fn begin_slice(&mut self, directory: &mut Directory, after: u64, slice: &Slice) -> Applied<()> {
        ensure((after, slice.move_number) == (directory.generation, directory.move_number))?;
        ensure(directory.is_settled() && directory.members.contains_key(&slice.to))?;
        ensure(!slice.span.is_empty() && directory.owners.is_all(&slice.span, Some(slice.from)))?;
        self.check_unpaused(directory)?;
        directory.generation = self.count_change()?;
        if slice.from == slice.to {
            directory.advance(slice);
        } else {
            directory.members.insert(slice.to, true);
            directory.slice = Some(slice.clone());
        }
        Ok(())
    }

    fn check_unpaused(&self, directory: &Directory) -> Applied<()> {
        let is_paused =
            directory.is_closing || directory.round.is_some() || !self.slices()?.pauses.is_empty();
        if is_paused || directory.is_checking { Err(Refusal::Retry.into()) } else { Ok(()) }
    }

    fn new_directory(&mut self, bucket: BucketId) -> Result<Directory, StateError> {
        let mut directory = Directory {
            owners: RangeMap::new(Some(self.id)),
            members: [(self.id, true)].into(),
            floor: self.group.floor(),
            ..Directory::default()
        };
        self.put_share(bucket, &Share { keys: RangeMap::new(Holding::Owned), ..Share::default() })?;
        self.revise(bucket, &mut directory, true)?;
        Ok(directory)
    }

    pub(super) fn put_directory(&mut self, bucket: BucketId, directory: &Directory) {
        self.put(Table::Meta, tables::of_split(tables::DIRECTORIES, bucket), directory);
    }

    fn slices(&self) -> Result<SlicesRecord, StateError> {
        let mut record: SlicesRecord = self.record(Table::Meta, tables::SLICES)?.unwrap_or_default();
        record.pauses.retain(|_, until| *until > self.now());
        Ok(record)
    }

    /// Returns a new generation.
    fn count_change(&mut self) -> Result<u64, StateError> {
        let record = SlicesRecord { changes: self.next_revision().0, ..self.slices()? };
        self.put(Table::Meta, tables::SLICES.to_vec(), &record);
        Ok(record.changes)
    }

    pub(in crate::state) fn pause_slices(&mut self, holder: u64, for_ms: u64) -> Applied {
        let mut record = self.slices()?;
        record.pauses.insert(holder, self.now().plus(Duration::from_millis(for_ms)));
        self.put(Table::Meta, tables::SLICES.to_vec(), &record);
        Ok(Done::Nothing)
    }

    /// After a restore or recovery, the group may have forgotten slices, or that a bucket is split at all.
    pub(in crate::state) fn suspend_shares(&mut self, split: &[BucketId]) -> Result<(), StateError> {
        if planted(Plant::RecoveredShareServes) {
            return Ok(());
        }
        for bucket in split {
            if self.reader().bucket(*bucket)?.is_some_and(|record| !record.is_split() && !record.sealed) {
                let directory = self.new_directory(*bucket)?;
                self.put_directory(*bucket, &directory);
            }
        }
        for info in self.reader().split_buckets()? {
            let share = self.share(info.id)?.unwrap_or_default();
            self.put_share(info.id, &Share { is_unchecked: true, ..share })?;
            if let Some(directory) = self.reader().range_directory(info.id)?.filter(|is| !is.is_deleted) {
                self.put_directory(info.id, &Directory { is_checking: true, ..directory });
            }
        }
        // The holders of pauses did not survive it.
        if let Some(record) = self.record::<SlicesRecord>(Table::Meta, tables::SLICES)? {
            self.put(
                Table::Meta,
                tables::SLICES.to_vec(),
                &SlicesRecord { pauses: BTreeMap::new(), ..record },
            );
        }
        Ok(())
    }
}
