//! Makes segments one ahead and deletes those that are not needed, beside the commit thread: writing a new segment once
//! takes as long as many batches.

use super::commit::Shared;
use std::{ops::RangeInclusive, sync::Arc};

/// A new segment takes one part in so many of the free space at most: the tables share the device, and stop when it is full.
const FREE_PART: u64 = 8;
/// Shorter segments would have to be made for every few batches.
const SHORTENED_MIN: u64 = 1 << 20;

fn fitting(wanted: &RangeInclusive<u64>, available: Option<u64>) -> u64 {
    let share = available.map_or(u64::MAX, |bytes| (bytes / FREE_PART).max(SHORTENED_MIN));
    share.clamp(*wanted.start(), *wanted.end())
}

/// Runs until the commit thread has ended or failed: while the log is being closed, what waits may need a segment yet.
pub(super) async fn run(shared: &Shared) {
    loop {
        let (order, surplus) = {
            let mut state = shared.lock();
            if state.committed && state.space.is_idle() || state.failed.is_some() {
                return;
            }
            (state.space.order(), state.space.take_surplus())
        };
        if order.is_none() && surplus.is_empty() {
            shared.make.notified().await;
            continue;
        }
        for id in surplus {
            // A segment that comes back holds nothing that is needed; the next opening deletes it.
            if let Err(error) = shared.files.unlink(id) {
                tracing::warn!(segment = %id, %error, "cannot delete a Raft log segment");
            }
        }
        if let Some((id, wanted)) = order {
            let len = fitting(&wanted, shared.files.available());
            let made = shared.files.create(id, shared.salt, len);
            let mut state = shared.lock();
            match made {
                Ok(file) => state.space.delivered(Arc::new(file)),
                Err(error) => {
                    tracing::warn!(%error, "cannot create a Raft log segment");
                    state.space.refused(error);
                }
            }
            drop(state);
            shared.made.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_leaves_room_for_the_tables() {
        const MIB: u64 = 1 << 20;
        assert_eq!(fitting(&(0..=64 * MIB), Some(1 << 40)), 64 * MIB);
        assert_eq!(fitting(&(0..=64 * MIB), None), 64 * MIB);
        assert_eq!(fitting(&(0..=64 * MIB), Some(32 * MIB)), 4 * MIB);
        assert_eq!(fitting(&(0..=64 * MIB), Some(0)), MIB);
        assert_eq!(fitting(&(5 * MIB..=64 * MIB), Some(32 * MIB)), 5 * MIB, "the batch that waits must fit");
    }
}
