//! Aligned buffers that are used again: a new one costs its page faults and its zeroing, more than what is done to the
//! bytes of a row.

use super::{ALIGN, AlignedBuf};
use crate::sync::{Striped, lock};
use std::{
    collections::BTreeMap,
    ops::{Deref, DerefMut},
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

/// Buffers of like lengths replace each other: four sizes between two powers of two, so that at most a quarter more is taken than asked for.
const SIZES_BETWEEN: usize = 4;

/// Hands out buffers, and keeps some that came back. Cheap to clone; clones share what is kept.
#[derive(Clone, Debug)]
pub struct BufPool(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    idle_max_bytes: usize,
    idle_bytes: AtomicUsize,
    /// By capacity. A buffer goes to the stripe of the thread that drops it.
    idle: Striped<Mutex<BTreeMap<usize, Vec<AlignedBuf>>>>,
}

/// Aligned bytes of a pool; they go back when it is dropped. What they were before is still in them.
#[derive(Debug)]
pub struct PooledBuf {
    /// As long as its size class; empty only while dropping.
    buf: AlignedBuf,
    len: usize,
    pool: BufPool,
}

impl BufPool {
    /// Keeps at most this many bytes that nobody uses.
    pub fn new(idle_max_bytes: usize) -> Self {
        Self(Arc::new(Shared { idle_max_bytes, idle_bytes: AtomicUsize::new(0), idle: Striped::default() }))
    }

    /// A buffer of `len` bytes with anything in them.
    pub fn take(&self, len: usize) -> PooledBuf {
        let capacity = capacity_for(len);
        let kept = self.0.idle.iter().find_map(|idle| lock(idle).get_mut(&capacity)?.pop());
        if kept.is_some() {
            self.0.idle_bytes.fetch_sub(capacity, Ordering::Relaxed);
        }
        let buf = kept.unwrap_or_else(|| AlignedBuf::zeroed(capacity));
        PooledBuf { buf, len, pool: self.clone() }
    }

    /// Kept and unused.
    pub fn idle_bytes(&self) -> usize {
        self.0.idle_bytes.load(Ordering::Relaxed)
    }
}

/// At least `len` and one block: a multiple of [`ALIGN`], and above that one of few sizes.
fn capacity_for(len: usize) -> usize {
    let step = (len.next_power_of_two() / (2 * SIZES_BETWEEN)).max(ALIGN);
    len.max(1).next_multiple_of(step)
}

impl Deref for PooledBuf {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.buf[..self.len]
    }
}

impl DerefMut for PooledBuf {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.buf[..self.len]
    }
}

impl AsRef<[u8]> for PooledBuf {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl Drop for PooledBuf {
    fn drop(&mut self) {
        let buf = std::mem::take(&mut self.buf);
        let Shared { idle_max_bytes, idle_bytes, idle } = &*self.pool.0;
        let with_it = |bytes: usize| Some(bytes + buf.len()).filter(|bytes| bytes <= idle_max_bytes);
        if idle_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, with_it).is_ok() {
            lock(idle.local()).entry(buf.len()).or_default().push(buf);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_that_came_back_is_handed_out_again_for_a_like_length() {
        let pool = BufPool::new(1 << 20);
        let mut first = pool.take(100_000);
        first.fill(7);
        let memory = first.as_ptr();
        drop(first);
        let again = pool.take(99_000);
        assert_eq!((again.as_ptr(), again.len(), again[0]), (memory, 99_000, 7));
        assert_eq!(pool.idle_bytes(), 0);
        assert_ne!(pool.take(100_000).as_ptr(), memory, "in use");
    }

    #[test]
    fn a_buffer_that_another_thread_dropped_is_used_again() {
        let pool = BufPool::new(1 << 20);
        let mut first = pool.take(100_000);
        first.fill(7);
        std::thread::scope(|scope| drop(scope.spawn(|| drop(first))));
        assert_eq!(pool.take(100_000)[0], 7);
    }

    #[test]
    fn what_nobody_uses_is_bounded() {
        let pool = BufPool::new(100 << 10);
        let taken: Vec<_> = (0..10).map(|_| pool.take(30 << 10)).collect();
        drop(taken);
        assert!((60 << 10..=100 << 10).contains(&pool.idle_bytes()), "{}", pool.idle_bytes());
    }

    #[test]
    fn capacities_are_few_aligned_and_not_much_more_than_asked() {
        let mut capacities = std::collections::BTreeSet::new();
        for len in (0..1 << 20).step_by(509) {
            let capacity = capacity_for(len);
            assert!(capacity >= len && capacity.is_multiple_of(ALIGN), "{len}");
            assert!(capacity - len <= (len / SIZES_BETWEEN).max(ALIGN), "{len}");
            capacities.insert(capacity);
        }
        assert!(capacities.len() <= 32, "{capacities:?}");
        assert_eq!(pool_of(0).len(), 0);
    }

    fn pool_of(len: usize) -> PooledBuf {
        BufPool::new(0).take(len)
    }
}
