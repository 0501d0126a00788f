//! Locks for state that every request of a node uses, so that threads on many processors do not queue for one mutex.

use super::acquire;
use crossbeam_utils::{
    CachePadded,
    sync::{ShardedLock, ShardedLockReadGuard, ShardedLockWriteGuard},
};
use std::sync::atomic::{AtomicUsize, Ordering};

/// With 64 workers, two share a stripe.
const STRIPES: usize = 32;

/// Several values, of which each thread has one as its own. Threads can share one, so each still needs a lock.
#[derive(Debug)]
pub struct Striped<T>(Box<[CachePadded<T>]>);

impl<T: Default> Default for Striped<T> {
    fn default() -> Self {
        Self((0..STRIPES).map(|_| CachePadded::default()).collect())
    }
}

impl<T> Striped<T> {
    /// The stripe of the calling thread.
    pub fn local(&self) -> &T {
        &self.0[local_stripe()]
    }

    /// All stripes, that of the calling thread first.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        let (before, from) = self.0.split_at(local_stripe());
        from.iter().chain(before).map(|stripe| &**stripe)
    }
}

fn local_stripe() -> usize {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    thread_local! {
        static STRIPE: usize = NEXT.fetch_add(1, Ordering::Relaxed) % STRIPES;
    }
    STRIPE.with(|stripe| *stripe)
}

/// A reader-writer lock whose readers are spread over several locks. A writer takes them all.
#[derive(Debug, Default)]
pub struct ReadMostly<T>(ShardedLock<T>);

impl<T> ReadMostly<T> {
    pub fn read(&self) -> ShardedLockReadGuard<'_, T> {
        acquire(|| self.0.try_read(), || self.0.read())
    }

    pub fn write(&self) -> ShardedLockWriteGuard<'_, T> {
        acquire(|| self.0.try_write(), || self.0.write())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_get_different_stripes_and_each_sees_all() {
        let striped = Striped::<AtomicUsize>::default();
        let add = || striped.local().fetch_add(1, Ordering::Relaxed);
        std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(add))));
        let counts: Vec<_> = striped.iter().map(|count| count.load(Ordering::Relaxed)).collect();
        assert_eq!(counts.iter().sum::<usize>(), 4);
        assert!(!counts.contains(&4), "{counts:?}");
        assert!(std::ptr::eq(striped.local(), striped.iter().next().unwrap()));
    }
}
