//! Streams that wait for a lane, in the order in which they came, and which workers sleep.

use super::stream::StreamTicket;
use crate::block_hash::BlockHash;
use ashlar_runtime::sync::{Mutex, MutexGuard, lock};
use std::collections::VecDeque;
use tokio::sync::Notify;

#[derive(Debug)]
pub(super) struct Queue<H: BlockHash> {
    waiting: Mutex<Waiting<H>>,
    /// Wakes one worker. A permit that is left wakes the next one that wants to sleep.
    awake: Notify,
}

#[derive(Debug)]
struct Waiting<H: BlockHash> {
    streams: VecDeque<StreamTicket<H>>,
    /// Lanes of working workers that the next step can fill.
    free_lanes: usize,
    /// A worker was woken, and none has taken streams since. Waking a second would halve the streams of each.
    is_waking: bool,
    closed: bool,
}

/// A worker's time awake. While it lasts, streams that find a free lane here wake nobody else.
#[derive(Debug)]
pub(super) struct Shift<'a, H: BlockHash> {
    queue: &'a Queue<H>,
    free_lanes: usize,
}

impl<H: BlockHash> Queue<H> {
    pub(super) fn new() -> Self {
        let waiting = Waiting { streams: VecDeque::new(), free_lanes: 0, is_waking: false, closed: false };
        Self { waiting: Mutex::new(waiting), awake: Notify::new() }
    }

    fn lock(&self) -> MutexGuard<'_, Waiting<H>> {
        lock(&self.waiting)
    }

    pub(super) fn push(&self, place: StreamTicket<H>) {
        let mut waiting = self.lock();
        waiting.streams.push_back(place);
        self.wake_if_needed(waiting);
    }

    /// Workers end when they find nothing more to do.
    pub(super) fn close(&self) {
        self.lock().closed = true;
        self.awake.notify_one();
    }

    /// Sleeps until a stream waits; false when the queue is closed and empty.
    pub(super) async fn wait(&self) -> bool {
        loop {
            {
                let waiting = self.lock();
                if !waiting.streams.is_empty() {
                    return true;
                }
                if waiting.closed {
                    // The others learn it one from another.
                    self.awake.notify_one();
                    return false;
                }
            }
            self.awake.notified().await;
        }
    }

    pub(super) fn begin_shift(&self) -> Shift<'_, H> {
        Shift { queue: self, free_lanes: 0 }
    }

    fn wake_if_needed(&self, mut waiting: MutexGuard<'_, Waiting<H>>) {
        let needed = waiting.streams.len() > waiting.free_lanes && !waiting.is_waking;
        waiting.is_waking |= needed;
        drop(waiting);
        if needed {
            self.awake.notify_one();
        }
    }
}

impl<H: BlockHash> Shift<'_, H> {
    /// The streams that wait longest, for the lanes that are free.
    pub(super) fn take(&mut self, free_lanes: usize) -> Vec<StreamTicket<H>> {
        let mut waiting = self.queue.lock();
        let count = free_lanes.min(waiting.streams.len());
        let taken = waiting.streams.drain(..count).collect();
        waiting.free_lanes = waiting.free_lanes - self.free_lanes + (free_lanes - count);
        self.free_lanes = free_lanes - count;
        waiting.is_waking = false;
        self.queue.wake_if_needed(waiting);
        taken
    }
}

impl<H: BlockHash> Drop for Shift<'_, H> {
    fn drop(&mut self) {
        let mut waiting = self.queue.lock();
        waiting.free_lanes -= self.free_lanes;
        self.queue.wake_if_needed(waiting);
    }
}
