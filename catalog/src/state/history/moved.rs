//! Keeps history whole when versions get another sequence for a replica, or move to another group with a slice.

use super::past::parse_change;
use crate::{
    encoding::encode_row,
    history::Usage,
    ranges::{
        Holding, Item, Section, Share,
        planted::{Plant, planted},
    },
    state::{
        StateError,
        apply::{Applied, Apply},
        arrival::is_timed,
        decode,
        put::KeyContext,
        query::Reader,
        record,
        transfers::Located,
    },
    tables::{
        self,
        history::{self as rows, ChangeRecord, HistoryHandover, RETENTION, Trace},
        record::VersionRecord,
    },
};
use ashlar_kv::{KvRead, Table};
use ashlar_types::{BucketId, ObjectKey, Sequence, VersionUid};
use bytes::Bytes;

impl Located {
    /// The version that has or had this sequence.
    pub(super) fn of_uid(
        kv: &dyn KvRead,
        bucket: BucketId,
        key: &ObjectKey,
        sequence: Sequence,
        uid: VersionUid,
    ) -> Result<Option<Self>, StateError> {
        if let Some(found) = Self::find(kv, bucket, key, sequence)?.filter(|found| found.object.uid == uid) {
            return Ok(Some(found));
        }
        record(kv, Table::Owners, &rows::moved(bucket, key, uid))?
            .map_or(Ok(None), |sequence| Self::find(kv, bucket, key, sequence))
    }

    pub(in crate::state) fn of_change(
        kv: &dyn KvRead,
        bucket: BucketId,
        key: &ObjectKey,
        change: &ChangeRecord,
    ) -> Result<Self, StateError> {
        Self::of_uid(kv, bucket, key, change.sequence, change.uid)?
            .ok_or(StateError::MissingRow { table: Table::Hidden })
    }
}

impl VersionRecord {
    pub(in crate::state) fn moved_to(&self, sequence: Sequence) -> Self {
        let (mut moved, trace) = (Self { sequence, ..self.clone() }, self.trace());
        moved.set_trace(Trace { has_moved: trace.has_moved || trace.changes > 0, ..trace });
        moved
    }

    /// The row of `Owners` that leads its changes to it, if they need one.
    pub(in crate::state) fn moved_row(&self, bucket: BucketId, key: &ObjectKey) -> Option<Vec<u8>> {
        self.object().filter(|_| self.trace().has_moved).map(|object| rows::moved(bucket, key, object.uid))
    }
}

impl Reader<'_> {
    /// For the last page of a slice.
    pub(in crate::state) fn history_handover(&self, bucket: BucketId) -> Result<Option<Item>, StateError> {
        Ok(self.history_record(bucket)?.map(|history| {
            let value =
                encode_row(&HistoryHandover { coverage: history.coverage, floor: history.floor }).into();
            Item { section: Section::History, value, ..Item::default() }
        }))
    }
}

impl Apply<'_> {
    /// Moves a hidden version off a sequence that another version is about to get. Only timed sequences are used twice.
    pub(in crate::state) fn vacate(&mut self, place: &mut KeyContext<'_>, sequence: Sequence) -> Applied<()> {
        if place.recording.is_none() || !is_timed(sequence) {
            return Ok(());
        }
        let row = tables::version(place.bucket, place.key, sequence);
        let Some(hidden) = self.record::<VersionRecord>(Table::Hidden, &row)? else { return Ok(()) };
        let moved = hidden.moved_to(place.next_sequence());
        self.move_content(place, &hidden, moved.sequence)?;
        self.remove(Table::Hidden, row);
        self.put_hidden(place, &moved);
        Ok(())
    }

    pub(in crate::state) fn put_hidden(&mut self, place: &KeyContext<'_>, version: &VersionRecord) {
        self.put(Table::Hidden, tables::version(place.bucket, place.key, version.sequence), version);
        self.index_moved(place, version);
    }

    pub(in crate::state) fn index_moved(&mut self, place: &KeyContext<'_>, version: &VersionRecord) {
        if let Some(row) = version.moved_row(place.bucket, place.key) {
            self.put(Table::Owners, row, &version.sequence);
        }
    }

    /// Stores the changes among a page of a slice. Expiry finds out again which snapshots hold them.
    pub(in crate::state) fn take_changes(
        &mut self,
        bucket: BucketId,
        items: &[Item],
    ) -> Result<(), StateError> {
        let mut times = Vec::new();
        for item in items
            .iter()
            .filter(|item| item.section == Section::Changes && !planted(Plant::HistoryStaysBehind))
        {
            let (.., id) = parse_change(&item.row)?;
            let change = ChangeRecord { holder: RETENTION, ..decode(Table::Changes, &item.value)? };
            self.put(Table::Changes, item.row.to_vec(), &change);
            self.tables.put(Table::Due, rows::due(bucket, RETENTION, id.time, &item.row), Bytes::new());
            times.push(id.time);
        }
        let Some(oldest) = times.into_iter().min() else { return Ok(()) };
        let mut history = self.reader().history_record(bucket)?.unwrap_or_default();
        history.expired_to = history.expired_to.min(oldest);
        self.put_history(bucket, &mut history)
    }

    pub(in crate::state) fn drop_change(&mut self, bucket: BucketId, item: &Item) -> Result<(), StateError> {
        let ((.., id), change) =
            (parse_change(&item.row)?, decode::<ChangeRecord>(Table::Changes, &item.value)?);
        self.remove(Table::Due, rows::due(bucket, change.holder, id.time, &item.row));
        Ok(())
    }

    /// Before a share owns further keys: it can show only the moments that their last owner could. `items` are the slice's last page.
    pub(in crate::state) fn take_coverage(
        &mut self,
        bucket: BucketId,
        share: &Share,
        items: &[Item],
    ) -> Result<(), StateError> {
        let Some(mut history) = self.reader().history_record(bucket)? else { return Ok(()) };
        let item = items.iter().find(|item| item.section == Section::History);
        let source: HistoryHandover =
            item.map(|item| decode(Table::Meta, &item.value)).transpose()?.unwrap_or_default();
        history.floor = history.floor.max(source.floor);
        history.coverage = match share.keys.has(Holding::Owned) {
            true => history.coverage.intersection(source.coverage),
            false => source.coverage,
        };
        self.put_history(bucket, &mut history)
    }
}

impl Item {
    pub(in crate::state) fn history_usage(&self) -> Result<Usage, StateError> {
        if self.section == Section::Hidden {
            let (key, _) =
                tables::parse_escaped(&self.row).ok_or(StateError::Key { table: Table::Hidden })?;
            let version: VersionRecord = decode(Table::Hidden, &self.value)?;
            return Ok(version.object().map(|object| Usage::of_hidden(&key, object)).unwrap_or_default());
        }
        Ok(if self.section == Section::Changes { Usage::CHANGE } else { Usage::default() })
    }
}
