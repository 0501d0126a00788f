//! The invariants of the rows of history.

use super::{Derived, Dump, bucket_of, content, keys, rows};
use crate::{
    history::Usage,
    state::transfers::Located,
    tables::{
        self,
        history::{ChangeRecord, DUE_CHANGE, due, parse_change},
        record::{CounterRecord, VersionRecord},
    },
};
use ashlar_kv::{KvRead, Table};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn verify(kv: &dyn KvRead, dump: &Dump, derived: &mut Derived) {
    let (mut usage, mut references, mut index) =
        (BTreeMap::<_, Usage>::new(), BTreeMap::<_, u64>::new(), BTreeSet::new());
    for (row, change) in rows::<ChangeRecord>(dump, Table::Changes) {
        let (bucket, (key, _, id)) = (bucket_of(&row), parse_change(&row).unwrap());
        assert_eq!(Located::of_change(kv, bucket, &key, &change).unwrap().object.uid, change.uid);
        *references.entry((bucket, key, change.uid)).or_default() += 1;
        index.insert(due(bucket, change.holder, id.time, &row));
        usage.entry(bucket).or_default().changes += 1;
    }
    assert_eq!(
        BTreeSet::from_iter(keys(dump, Table::Due).filter(|row| row[0] == DUE_CHANGE).cloned()),
        index
    );
    let mut sequences = BTreeSet::new();
    for table in [Table::Current, Table::Versions, Table::Hidden] {
        for (row, version) in rows::<VersionRecord>(dump, table) {
            let (Some(object), bucket) = (version.object(), bucket_of(&row)) else { continue };
            let key = if table == Table::Current {
                tables::parse_object(&row).unwrap()
            } else {
                tables::parse_escaped(&row).unwrap().0
            };
            assert!(
                sequences.insert(tables::version(bucket, &key, version.sequence)),
                "two objects share their rows"
            );
            assert_eq!(
                version.trace().changes,
                references.remove(&(bucket, key.clone(), object.uid)).unwrap_or(0)
            );
            derived.rows.entry(Table::Owners).or_default().extend(version.moved_row(bucket, &key));
            if table == Table::Hidden {
                assert!(version.trace().changes > 0, "a hidden version that never expires");
                let usage = usage.entry(bucket).or_default();
                *usage = usage.combine(Usage::of_hidden(&key, object), u64::saturating_add);
                content(dump, derived, bucket, &key, &version);
            }
        }
    }
    for (row, counts) in rows::<CounterRecord>(dump, Table::Counters) {
        assert_eq!(counts.history(), usage.remove(&bucket_of(&row)).unwrap_or_default());
    }
    assert_eq!(usage, BTreeMap::new(), "history without counters");
}
