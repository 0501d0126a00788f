//! Tombstones that distinguish removed rows from rows that never existed.
//!
//! The engine skips removed rows silently, at a microsecond or two each: a hundred thousand keys deleted at
//! once slow a listing until they are compacted, and the skipping cannot be counted or interrupted. So in the
//! tables that clients list, a removed row is overwritten with a mark, which a scan sees and counts.
//! Compaction drops the marks where it would drop the engine's own tombstones.
//!
//! ```text
//! stored   00                 removed
//!          00 01 | value      a value that is empty or begins with 00
//!          value              any other: all rows of these tables, as they begin with their format version
//! ```
//! Values of the other tables are stored unchanged.

use crate::Table;
use ashlar_runtime::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};
use bytes::Bytes;
use fjall::UserValue;
use lsm_tree::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};
use std::borrow::Cow;

const MARK: &[u8] = &[0];
const ESCAPE: &[u8] = &[0, 1];

/// Whether removed rows of the table are marked.
pub(super) fn is_marking(table: Table) -> bool {
    matches!(table, Table::Current | Table::Versions | Table::Uploads | Table::Changes | Table::Hidden)
}

pub(super) fn mark() -> UserValue {
    UserValue::from(MARK)
}

/// A value as it is stored.
pub(super) fn stored(table: Table, value: &Bytes) -> Cow<'_, [u8]> {
    if is_marking(table) && value.first().is_none_or(|first| *first == 0) {
        Cow::Owned([ESCAPE, value].concat())
    } else {
        Cow::Borrowed(value)
    }
}

/// A value from what is stored; `None`: the row was removed.
pub(super) fn value(table: Table, stored: &[u8]) -> Option<&[u8]> {
    match stored {
        [0] if is_marking(table) => None,
        [0, 1, value @ ..] if is_marking(table) => Some(value),
        _ => Some(stored),
    }
}

/// Lets compaction drop the marks.
#[derive(Clone, Default)]
pub(super) struct Drops {
    /// The plain rows of `Inline` are dropped too. Set once all are durably separated.
    pub(super) plain_rows: Arc<AtomicBool>,
}

impl Factory for Drops {
    fn name(&self) -> &str {
        "removed rows"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(self.clone())
    }
}

impl CompactionFilter for Drops {
    fn filter_item(&mut self, item: ItemAccessor<'_>, context: &Context) -> lsm_tree::Result<Verdict> {
        let table = item.key().first().and_then(|number| Table::from_number(*number));
        if table == Some(Table::Inline) && self.plain_rows.load(Ordering::Acquire) {
            return Ok(Verdict::Destroy);
        }
        // Elsewhere the mark still hides a row of a deeper level, and still has to be counted.
        if !context.is_last_level {
            return Ok(Verdict::Keep);
        }
        let removed = table.is_some_and(is_marking) && *item.value()? == *MARK;
        Ok(if removed { Verdict::Remove } else { Verdict::Keep })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_value_comes_back_and_is_not_a_mark() {
        for text in [&b""[..], b"\0", b"\0\x01", b"\0\x01\0", b"\x01", b"\x01row"] {
            for table in [Table::Current, Table::Inline] {
                let text = Bytes::from_static(text);
                assert_eq!(value(table, &stored(table, &text)), Some(text.as_ref()), "{table:?} {text:?}");
            }
        }
        assert_eq!(value(Table::Versions, &mark()), None);
    }
}
