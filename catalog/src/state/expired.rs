//! Reads ahead the outcomes that are due for removal. Each entry removes a few, and a scan for each would cost more than the entry.
//!
//! Kept in memory, and exact: no outcome is added or changed in the range that was read, and only [`Expired::take`] leads to a removal.

use super::gaps::successor;
use ashlar_kv::{Direction, KeyRange, KvError, KvRead, Table};
use ashlar_types::WriteEpoch;
use bytes::Bytes;
use std::{collections::VecDeque, ops::ControlFlow};

/// Several hundred outcomes of PUTs.
const READ_AHEAD_BYTES: usize = 32 << 10;

#[derive(Debug, Default)]
pub(super) struct Expired {
    rows: VecDeque<(Vec<u8>, Bytes)>,
    /// The rows before this key are in `rows`, or were taken.
    unread: Vec<u8>,
}

impl Expired {
    /// The first rows of these epochs, at most `limit`. The caller removes them.
    pub(super) fn take(
        &mut self,
        tables: &dyn KvRead,
        epochs: std::ops::Range<WriteEpoch>,
        limit: usize,
    ) -> Result<Vec<(Vec<u8>, Bytes)>, KvError> {
        if self.rows.len() < limit {
            let [from, to] = [epochs.start, epochs.end].map(|epoch| epoch.0.to_be_bytes().to_vec());
            let (range, mut bytes) = (KeyRange { from: from.max(self.unread.clone()), to: Some(to) }, 0);
            tables.scan(Table::Requests, &range, Direction::Forward, &mut |key, value| {
                self.rows.push_back((key.to_vec(), Bytes::copy_from_slice(value)));
                bytes += key.len() + value.len();
                let is_enough = self.rows.len() >= limit && bytes >= READ_AHEAD_BYTES;
                if is_enough { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            })?;
            if let Some((last, _)) = self.rows.back() {
                self.unread = successor(last);
            }
        }
        Ok(self.rows.drain(..limit.min(self.rows.len())).collect())
    }
}
