//! Records changes and hides versions. Every path that replaces or removes a version comes through here.

use crate::{
    encoding::encode_row,
    history::{Actor, ChangeId, ChangeKind, HistoryDone, Usage},
    state::{
        apply::{Applied, Apply},
        arrival::is_timed,
        overlay::Overlay,
        put::KeyContext,
        transfers::Located,
    },
    tables::{
        self,
        history::{self as rows, BeforeAppend, ChangeRecord, RETENTION, Trace, Was},
        record::VersionRecord,
    },
};
use ashlar_kv::Table;
use ashlar_types::{BucketId, ObjectKey, Seal, Sequence, VersionUid};
use bytes::Bytes;

impl Apply<'_> {
    /// For a version that becomes current, or grows.
    pub(in crate::state) fn stamp(&self, place: &KeyContext<'_>, version: &mut VersionRecord) {
        if let Some(recording) = place.recording {
            version.set_trace(Trace { since: self.now().max(recording.floor), ..version.trace() });
        }
    }

    /// For a current version that stays in the bucket as a noncurrent or a longer one. The caller stores it.
    pub(in crate::state) fn record_end(&mut self, place: &mut KeyContext<'_>, version: &mut VersionRecord) {
        self.record_change(place, version, Was::Current, false);
    }

    /// For a version that leaves the bucket. Returns `false` if history does not need its content.
    pub(in crate::state) fn hide(&mut self, place: &mut KeyContext<'_>, version: &VersionRecord) -> bool {
        if place.recording.is_none() && version.trace().changes == 0 {
            return false;
        }
        let mut version = version.clone();
        let was = if version.noncurrent_since.is_none() { Was::Current } else { Was::Noncurrent };
        self.record_change(place, &mut version, was, true);
        let Some(object) = version.object().filter(|_| version.trace().changes > 0) else { return false };
        place.counts.count_history(Usage::of_hidden(place.key, object), u64::saturating_add);
        // Its pending rows of replication are gone.
        version.set_lineage(&Default::default());
        let put = if is_timed(version.sequence) { Overlay::put } else { Overlay::put_first };
        put(
            &mut self.tables,
            Table::Hidden,
            tables::version(place.bucket, place.key, version.sequence),
            encode_row(&version),
        );
        true
    }

    fn record_change(
        &mut self,
        place: &mut KeyContext<'_>,
        version: &mut VersionRecord,
        was: Was,
        is_hiding: bool,
    ) {
        let Some((recording, object)) = place.recording.zip(version.object()) else { return };
        let (trace, time) = (version.trace(), self.now().max(recording.floor));
        let from = if was == Was::Current { trace.since } else { time };
        if !recording.keeps_all && recording.newest_snapshot < Some(from) {
            return;
        }
        let before_append = (place.change == ChangeKind::Appended).then(|| {
            Box::new(BeforeAppend {
                size: object.size,
                etag: object.etag.clone(),
                crc64: object.crc64,
                checksum: object.checksum.clone(),
                last_modified: version.last_modified,
            })
        });
        let change = ChangeRecord {
            from,
            uid: object.uid,
            sequence: version.sequence,
            kind: place.change,
            by: self.actor(place),
            is_hiding,
            before_append,
            holder: RETENTION,
            kept: Default::default(),
        };
        let row =
            rows::change(place.bucket, place.key, was, ChangeId { time, number: place.next_sequence().0 });
        self.tables.put_first(Table::Due, rows::due(place.bucket, RETENTION, time, &row), Bytes::new());
        self.tables.put_first(Table::Changes, row, encode_row(&change));
        place.counts.count_history(Usage::CHANGE, u64::saturating_add);
        version.set_trace(Trace { changes: trace.changes + 1, ..trace });
    }

    fn actor(&self, place: &KeyContext<'_>) -> Actor {
        match &self.cause {
            _ if place.expires => Actor::Lifecycle,
            _ if place.imported.is_some() => Actor::Import,
            _ if place.sent.is_some() => Actor::Replication,
            Some(cause) => Actor::User(cause.user.clone()),
            None => Actor::System,
        }
    }

    pub(super) fn reseal(
        &mut self,
        bucket: BucketId,
        key: &ObjectKey,
        (sequence, uid): (Sequence, VersionUid),
        seal: &Seal,
    ) -> Applied<HistoryDone> {
        let found = Located::of_uid(&self.tables, bucket, key, sequence, uid)?;
        let Some(mut found) = found.filter(|found| found.object.metadata.seal.is_some()) else {
            return Ok(HistoryDone::Unchanged);
        };
        found.object.metadata.seal = Some(seal.clone());
        found.write(&mut self.tables);
        Ok(HistoryDone::Changed)
    }
}
