//! Answers the queries about rules, lanes and pending rows.

use super::{rows_of, skipped_rows};
use crate::{
    replication::{HomeSettings, Lane, LaneState, Pending, ReplicationAnswer, ReplicationQuery},
    state::{StateError, decode, for_each, query::Reader},
    tables::{self, replication as rows},
};
use ashlar_kv::{
    KeyRange,
    Table::{self, Outbox},
};
use ashlar_types::{
    BucketId,
    lineage::{LaneId, SKIPPED},
};
use std::ops::ControlFlow;

impl Reader<'_> {
    pub(in crate::state) fn replication(
        &self,
        query: &ReplicationQuery,
    ) -> Result<ReplicationAnswer, StateError> {
        Ok(match *query {
            ReplicationQuery::Imports => {
                ReplicationAnswer::Import(self.imports(&[rows::REPLICATION, rows::IMPORTS])?)
            }
            ReplicationQuery::Import(bucket, ref query) => {
                ReplicationAnswer::Import(self.import(bucket, query)?)
            }
            ReplicationQuery::Rules(bucket) => {
                ReplicationAnswer::Rules(self.record(Outbox, &rows::of_bucket(rows::RULES, bucket))?)
            }
            ReplicationQuery::Document(bucket) => {
                // The rule for the paired site has none.
                let document: Option<String> =
                    self.record(Outbox, &rows::of_bucket(rows::DOCUMENT, bucket))?;
                ReplicationAnswer::Document(document.filter(|document| !document.is_empty()))
            }
            ReplicationQuery::Settings(bucket) => {
                ReplicationAnswer::Settings(self.home_settings(bucket)?.map(Box::new))
            }
            ReplicationQuery::Pending { bucket, lane: id, from, limit } => {
                let lane =
                    self.record::<Lane>(Outbox, &rows::lane(bucket, id))?.filter(|lane| !lane.is_removed);
                ReplicationAnswer::Pending(
                    lane.map_or(Ok(Vec::new()), |lane| self.pending((bucket, id), &lane, from, limit))?,
                )
            }
            ReplicationQuery::Lanes(bucket) => {
                let prefix = bucket.map_or(vec![rows::REPLICATION, rows::LANES], |bucket| {
                    rows::of_bucket(rows::LANES, bucket)
                });
                let mut found = Vec::new();
                for_each(self.kv, Outbox, &KeyRange::prefix(&prefix), |row, value| {
                    found.push((
                        rows::parse_lane(row).ok_or(StateError::Key { table: Outbox })?,
                        decode(Outbox, value)?,
                    ));
                    Ok(ControlFlow::Continue(()))
                })?;
                let mut lanes = Vec::new();
                for ((bucket, id), lane) in found {
                    let bucket =
                        self.bucket(bucket)?.ok_or(StateError::MissingRow { table: Table::Buckets })?.info;
                    let oldest = self.pending((bucket.id, id), &lane, 0, 1)?.pop().map(|row| {
                        lane.moved
                            .filter(|(below, _)| row.number < *below)
                            .map_or(row.since, |(_, since)| since.min(row.since))
                    });
                    lanes.push(LaneState { bucket, id, lane, oldest, clock: self.group()?.clock });
                }
                ReplicationAnswer::Lanes(lanes)
            }
        })
    }

    fn home_settings(&self, bucket: BucketId) -> Result<Option<HomeSettings>, StateError> {
        let Some(record) = self.bucket(bucket)?.filter(|record| !record.sealed) else { return Ok(None) };
        let settings = self.bucket_settings(&record)?;
        Ok(Some(HomeSettings {
            versioning: settings.versioning,
            quota: settings.quota,
            events: (
                settings.event_rules,
                self.record(Outbox, &tables::of_events(tables::EVENT_DOCUMENT, bucket))?,
            ),
            rules: settings.replication.unwrap_or_default(),
            lanes: settings.lanes.iter().map(|lane| lane.id).collect(),
            receives: settings.receives,
        }))
    }

    fn pending(
        &self,
        (bucket, id): (BucketId, LaneId),
        lane: &Lane,
        from: u64,
        limit: u32,
    ) -> Result<Vec<Pending>, StateError> {
        if from >= SKIPPED {
            return self.collect(Outbox, &skipped_rows(bucket, id, from), limit, |_, row| Some(row));
        }
        if lane.pending == 0 || from >= lane.next {
            return Ok(Vec::new());
        }
        self.collect(Outbox, &rows_of(bucket, id, lane, from), limit, |_, row| Some(row))
    }
}
