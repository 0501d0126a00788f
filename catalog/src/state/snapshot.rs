//! The state at one log index, read in pieces while the group keeps running. `install` describes the pieces.
//!
//! Each piece is read from the current tables and corrected with the old values from `undo`.

use super::{
    StateError, StateMachine,
    install::{end_piece, push_row, row_len, rows_piece},
    scans::{Place, first_place, next_table, place_after},
    undo::{OldValues, Undo},
};
use crate::{
    planted::{Plant, planted},
    tables,
};
use ashlar_kv::{Direction, KeyRange, Kv, Table};
use ashlar_runtime::sync::{Arc, Mutex, lock};
use bytes::Bytes;
use std::{collections::VecDeque, io, ops::ControlFlow};

/// A piece ends with the row that reaches this.
const PIECE_BYTES: usize = 256 << 10;

/// Rows of one table, up to the place where the next range begins, as they were when the range was read.
struct Range {
    table: Table,
    rows: VecDeque<(Place, Bytes)>,
}

/// A consistent dump of a state machine.
pub struct StateSnapshot {
    kv: Arc<dyn Kv>,
    undo: Arc<Mutex<Undo>>,
    old: OldValues,
    position: Option<Bytes>,
    /// The range that is being read; `None` between two ranges.
    range: Option<Range>,
    /// The first row of the next range; `None` after the last range.
    next: Option<Place>,
    ended: bool,
    rows: u64,
    digest: blake3::Hasher,
}

impl StateMachine {
    /// The state as it is now. Call `persist` before it counts as built.
    pub fn snapshot(&self) -> Result<StateSnapshot, StateError> {
        let undo = Arc::new(Mutex::new(Undo::new(self.spill.clone())));
        let mut scans = lock(&self.scans);
        let position = self.kv.get(Table::Meta, tables::POSITION)?;
        scans.push(Arc::downgrade(&undo) as _);
        Ok(StateSnapshot {
            kv: Arc::clone(&self.kv),
            undo,
            old: OldValues::default(),
            position,
            range: None,
            next: Some(first_place()),
            ended: false,
            rows: 0,
            digest: blake3::Hasher::new(),
        })
    }
}

impl StateSnapshot {
    /// The position that the state machine had.
    pub fn position(&self) -> Option<&Bytes> {
        self.position.as_ref()
    }

    /// The next piece; `None` after the last. After a damaged value, the next call reads the same rows again.
    pub fn next_piece(&mut self) -> Result<Option<Vec<u8>>, StateError> {
        loop {
            let mut range = match (self.range.take(), self.next.clone()) {
                (Some(range), _) => range,
                (None, Some(from)) => self.read_range(&from)?,
                (None, None) => {
                    let has_ended = std::mem::replace(&mut self.ended, true);
                    return Ok((!has_ended).then(|| end_piece(self.rows, &self.digest)));
                }
            };
            let (mut piece, mut rows, table) = (rows_piece(), 0, range.table);
            while let Some((key, value)) = self.next_row(&mut range).map_err(StateError::Snapshot)? {
                push_row(&mut piece, table, &key, &value);
                rows += 1;
                if piece.len() >= PIECE_BYTES {
                    self.range = Some(range);
                    break;
                }
            }
            if rows > 0 && !(planted(Plant::SnapshotWithoutTable) && table == Table::Requests) {
                self.rows += rows;
                self.digest.update(&piece);
                return Ok(Some(piece));
            }
        }
    }

    /// About a piece of rows as they are now.
    fn read_range(&mut self, from: &Place) -> Result<Range, StateError> {
        let (table, mut rows, mut bytes) = (from.0, VecDeque::new(), 0);
        let (keys, mut end) = (KeyRange { from: from.1.to_vec(), to: None }, next_table(table));
        self.kv.snapshot()?.scan(table, &keys, Direction::Forward, &mut |key, value| {
            rows.push_back(((table, Bytes::copy_from_slice(key)), Bytes::copy_from_slice(value)));
            bytes += row_len(key, value);
            if bytes < PIECE_BYTES {
                return ControlFlow::Continue(());
            }
            end = Some(place_after(table, key));
            ControlFlow::Break(())
        })?;
        self.old.advance(&self.undo, from, end.as_ref()).map_err(StateError::Snapshot)?;
        self.next = end;
        Ok(Range { table, rows })
    }

    /// The key and value of the next row that the range had when the snapshot began.
    fn next_row(&mut self, range: &mut Range) -> io::Result<Option<(Bytes, Bytes)>> {
        loop {
            let changed = self.old.peek().filter(|place| self.next.as_ref().is_none_or(|end| *place < end));
            let first = changed.into_iter().chain(range.rows.front().map(|(place, _)| place)).min();
            let Some(place) = first.cloned() else { return Ok(None) };
            let has_changed = changed == Some(&place);
            let now = range.rows.pop_front_if(|(row, _)| *row == place).map(|(_, value)| value);
            if let Some(value) = if has_changed { self.old.take(&place)? } else { now } {
                return Ok(Some((place.1, value)));
            }
        }
    }
}
