//! Keys as the engine stores them. The first byte is the number of a table, or one of the constants here.

use super::{buffers::StoredRow, removed};
use crate::{Change, KEY_LEN_MAX, KeyRange, Table};
use fjall::UserKey;
use std::ops::Bound;

/// The rows that `inline` describes.
pub(super) const PLAIN: u8 = Table::Inline as u8;
pub(super) const BOUNDARY: u8 = 0x80;
pub(super) const USAGE: u8 = 0x81;
pub(super) const SEPARATED: u8 = 0x85;

pub(super) fn prefixed(first: u8, rest: &[u8]) -> UserKey {
    [&[first], rest].concat().into()
}

pub(super) fn plain_row(change: &Change) -> StoredRow {
    let value = match &change.value {
        Some(value) => Some(removed::stored(change.table, value).as_ref().into()),
        None => removed::is_marking(change.table).then(removed::mark),
    };
    (prefixed(change.table.number(), &change.key), value)
}

/// The stored keys of a range; `None` if it is empty.
pub(super) fn bounds(prefix: u8, range: &KeyRange) -> Option<(Bound<UserKey>, Bound<UserKey>)> {
    // The engine panics on a bound that is longer than a key. No key lies between such a bound and its
    // first bytes, so these take its place.
    let from = match range.from.split_at_checked(KEY_LEN_MAX) {
        Some((start, [_, ..])) => Bound::Excluded(prefixed(prefix, start)),
        Some(_) | None => Bound::Included(prefixed(prefix, &range.from)),
    };
    let to = match &range.to {
        Some(to) if to.len() > KEY_LEN_MAX => Bound::Included(prefixed(prefix, &to[..KEY_LEN_MAX])),
        Some(to) => Bound::Excluded(prefixed(prefix, to)),
        None => Bound::Excluded(UserKey::from([prefix + 1])),
    };
    (!range.is_empty()).then_some((from, to))
}
