//! A worker: fills its lanes with streams that wait, hashes a step of each, and gives back those that are done.

use super::{
    queue::Queue,
    stream::{Piece, StreamTicket},
};
use crate::{
    block_hash::BlockHash,
    side_by_side::{Lane, step},
};
use ashlar_runtime::sync::Arc;
use bytes::Bytes;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Of each lane between two looks at the queue: tens of microseconds, which is what a new stream waits for its lane.
const STEP_BYTES: usize = 16 * 1024;

/// A lane is given on after so many bytes even if the piece has more, so that long pieces do not keep others out.
pub(super) const TURN_BYTES: usize = 256 * 1024;

/// A stream's stay in a lane.
type Turn<H> = Lane<H, Bytes, Owner<H>>;

#[derive(Debug)]
struct Owner<H: BlockHash> {
    place: StreamTicket<H>,
    /// What is left of the piece for a later turn.
    later: Bytes,
}

pub(super) async fn run<H: BlockHash>(queue: Arc<Queue<H>>, hash: H) {
    while queue.wait().await {
        // A panic fails the streams that are in lanes; the others find the worker alive.
        let _ = catch_unwind(AssertUnwindSafe(|| work(&queue, hash)));
    }
}

/// Hashes until nothing waits.
fn work<H: BlockHash>(queue: &Queue<H>, hash: H) {
    let mut shift = queue.begin_shift();
    let mut lanes: Vec<Turn<H>> = Vec::with_capacity(hash.lanes());
    loop {
        let places = shift.take(hash.lanes() - lanes.len());
        if lanes.is_empty() && places.is_empty() {
            return;
        }
        lanes.extend(places.into_iter().filter_map(|place| begin_turn(hash, place)));
        step(hash, &mut lanes, STEP_BYTES);
        for turn in lanes.extract_if(.., |turn| turn.rest.is_empty()) {
            if let Some(place) = turn.owner.place.end_turn(turn.chaining, turn.owner.later) {
                queue.push(place);
            }
        }
    }
}

fn begin_turn<H: BlockHash>(hash: H, place: StreamTicket<H>) -> Option<Turn<H>> {
    let (chaining, Piece { first, mut rest }) = place.begin_turn()?;
    let mut chaining = [chaining];
    if let Some(first) = first {
        hash.compress(&mut chaining, &[&[first]]);
    }
    let [chaining] = chaining;
    let later = rest.split_off(rest.len().min(TURN_BYTES));
    Some(Lane { chaining, rest, owner: Owner { place, later } })
}
