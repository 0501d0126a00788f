//! Identifies requests that were certainly never applied, so the usual new one needs no lookup in `Requests`.
//!
//! Kept in memory, never in the tables, and exact: an undecided request is looked up. A session numbers its
//! requests in ascending order, so it is enough to store where its rows in `Requests` end and which of the
//! latest numbers have a row.
//!
//! Invariant: for a session's epoch, every row of `Requests` at or after `from` is in `applied`.

use super::expired::Expired;
use crate::tables;
use ashlar_kv::{Direction, KeyRange, KvError, KvRead, Table};
use ashlar_types::{RequestId, SessionId, WriteEpoch};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

/// Of one session: more than a gateway has under way, as a rule.
const NUMBERS_KEPT: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct Recent {
    sessions: BTreeMap<SessionId, Session>,
    /// The other end of `Requests`.
    pub(super) expired: Expired,
}

#[derive(Debug)]
struct Session {
    epoch: WriteEpoch,
    from: u64,
    applied: BTreeSet<u64>,
}

impl Recent {
    /// `true`: `tables` have no row for the request. `false`: they may have one.
    pub(super) fn is_new(&mut self, request: RequestId, tables: &dyn KvRead) -> Result<bool, KvError> {
        let RequestId { write_epoch, session, sequence } = request;
        let known = self.sessions.get(&session).map(|session| session.epoch);
        if known.is_none_or(|known| known < write_epoch) {
            let from = rows_end(request, tables)?;
            self.sessions.insert(session, Session { epoch: write_epoch, from, applied: BTreeSet::new() });
        }
        let session = self.sessions.get(&session).filter(|session| session.epoch == write_epoch);
        Ok(session.is_some_and(|session| sequence >= session.from && !session.applied.contains(&sequence)))
    }

    /// The tables have a row for the request now.
    pub(super) fn applied(&mut self, request: RequestId) {
        let session =
            self.sessions.get_mut(&request.session).filter(|session| session.epoch == request.write_epoch);
        let Some(session) = session else { return };
        if request.sequence >= session.from {
            session.applied.insert(request.sequence);
        }
        if session.applied.len() > NUMBERS_KEPT
            && let Some(oldest) = session.applied.pop_first()
        {
            session.from = oldest + 1;
        }
    }

    /// Forgets sessions that have asked for nothing since `epoch`.
    pub(super) fn forget_before(&mut self, epoch: WriteEpoch) {
        self.sessions.retain(|_, session| session.epoch >= epoch);
    }
}

/// The number after the last that has a row, of the request's session and epoch.
fn rows_end(request: RequestId, tables: &dyn KvRead) -> Result<u64, KvError> {
    let mut last = None;
    let range = KeyRange::prefix(&tables::requests(request.write_epoch, request.session));
    tables.scan(Table::Requests, &range, Direction::Backward, &mut |row, _| {
        last = row.last_chunk().copied();
        ControlFlow::Break(())
    })?;
    Ok(last.map_or(0, |last| u64::from_be_bytes(last).saturating_add(1)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_kv::{Batch, Kv, MemKv};
    use proptest::{collection::vec, prelude::*};

    fn request(write_epoch: u64, sequence: u64) -> RequestId {
        RequestId { write_epoch: WriteEpoch(write_epoch), session: SessionId(7), sequence }
    }

    fn apply(recent: &mut Recent, kv: &MemKv, request: RequestId) {
        let mut batch = Batch::default();
        batch.put(Table::Requests, tables::request(request), vec![1]);
        kv.write(batch).unwrap();
        recent.applied(request);
    }

    #[test]
    fn requests_in_about_the_order_of_their_numbers_are_new_and_retries_are_not() {
        let (mut recent, kv) = (Recent::default(), MemKv::new());
        for number in 0..3 * NUMBERS_KEPT as u64 {
            let late = request(1, number ^ 15);
            assert!(recent.is_new(late, &kv).unwrap(), "{number}");
            apply(&mut recent, &kv, late);
            assert!(!recent.is_new(late, &kv).unwrap(), "{number}");
        }
        assert!(!recent.is_new(request(1, 0), &kv).unwrap(), "long ago");
        assert!(recent.is_new(request(2, 0), &kv).unwrap(), "another epoch");
        assert!(!recent.is_new(request(1, u64::MAX), &kv).unwrap(), "an epoch that the session has left");
    }

    proptest! {
        #[test]
        fn what_is_called_new_has_no_row(
            steps in vec((0u64..3, 0..3 * NUMBERS_KEPT as u64, 0u32..1000), 1..4 * NUMBERS_KEPT),
        ) {
            let (mut recent, kv) = (Recent::default(), MemKv::new());
            for (epoch, number, chance) in steps {
                match chance {
                    // As after a restart.
                    0 => recent = Recent::default(),
                    1 => recent.forget_before(WriteEpoch(epoch)),
                    _ => {}
                }
                let request = request(epoch, number);
                let there = kv.get(Table::Requests, &tables::request(request)).unwrap().is_some();
                let new = recent.is_new(request, &kv).unwrap();
                prop_assert!(!(new && there));
                if !there {
                    apply(&mut recent, &kv, request);
                }
            }
        }
    }
}
