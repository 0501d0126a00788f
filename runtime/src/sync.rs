//! Locks of components whose schedules are explored by a model checker: they come from here, so that it can take
//! over. Poisoning is not used: a panic while a lock is held ends the process's part that owned it.
//!
//! [`lock`], [`read`], [`write()`] and [`Condvar`] also serve threads that a simulation schedules, see
//! `task::schedule`.

mod sharded;

use crate::task::schedule::scheduled;
use std::{
    fmt,
    sync::{
        LockResult, PoisonError, RwLockReadGuard, RwLockWriteGuard, TryLockError, TryLockResult,
        atomic::{AtomicBool, Ordering},
    },
    task::Waker,
};

pub use self::sharded::{ReadMostly, Striped};
pub use std::sync::{Arc, Mutex, MutexGuard, RwLock, atomic};

/// Locks a mutex and ignores poisoning. In a simulation it yields to the scheduler while the mutex is held,
/// because the holder may be waiting for a simulated disk.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    acquire(|| mutex.try_lock(), || mutex.lock())
}

/// Like [`lock`], for shared access to a [`RwLock`].
pub fn read<T>(rwlock: &RwLock<T>) -> RwLockReadGuard<'_, T> {
    acquire(|| rwlock.try_read(), || rwlock.read())
}

/// Like [`lock`], for exclusive access to a [`RwLock`].
pub fn write<T>(rwlock: &RwLock<T>) -> RwLockWriteGuard<'_, T> {
    acquire(|| rwlock.try_write(), || rwlock.write())
}

/// Ignores poisoning in any other result of a lock, such as that of `get_mut` or `into_inner`.
pub fn unpoisoned<T>(result: LockResult<T>) -> T {
    result.unwrap_or_else(PoisonError::into_inner)
}

fn acquire<G>(attempt: impl Fn() -> TryLockResult<G>, block: impl FnOnce() -> LockResult<G>) -> G {
    loop {
        match attempt() {
            Ok(guard) => return guard,
            Err(TryLockError::Poisoned(poisoned)) => return poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => {}
        }
        match scheduled() {
            Some(schedule) => schedule.give_way(),
            None => return unpoisoned(block()),
        }
    }
}

/// Wakes threads that wait for a change of what a mutex holds.
#[derive(Default)]
pub struct Condvar {
    system: std::sync::Condvar,
    /// Threads of a simulation.
    parked: Mutex<Vec<Waker>>,
    has_parked: AtomicBool,
}

impl fmt::Debug for Condvar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Condvar").finish_non_exhaustive()
    }
}

impl Condvar {
    pub fn new() -> Self {
        Self::default()
    }

    /// Gives the lock back until it is woken; wakes without reason too.
    pub fn wait<'a, T>(&self, mutex: &'a Mutex<T>, guard: MutexGuard<'a, T>) -> MutexGuard<'a, T> {
        let Some(schedule) = scheduled() else {
            return unpoisoned(self.system.wait(guard));
        };
        lock(&self.parked).push(schedule.waker());
        self.has_parked.store(true, Ordering::SeqCst);
        drop(guard);
        schedule.park();
        lock(mutex)
    }

    /// A simulation wakes all: they look for themselves.
    pub fn notify_one(&self) {
        self.system.notify_one();
        self.wake_parked();
    }

    pub fn notify_all(&self) {
        self.system.notify_all();
        self.wake_parked();
    }

    fn wake_parked(&self) {
        if self.has_parked.load(Ordering::Relaxed) {
            self.has_parked.store(false, Ordering::SeqCst);
            let parked = std::mem::take(&mut *lock(&self.parked));
            parked.into_iter().for_each(Waker::wake);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::schedule::{Schedule, schedule_by};
    use std::{cell::RefCell, panic::catch_unwind, rc::Rc};

    #[test]
    fn a_poisoned_lock_still_gives_its_value() {
        let (mutex, rwlock) = (Mutex::new(1), RwLock::new(2));
        let panicked = catch_unwind(|| {
            let _held = (lock(&mutex), write(&rwlock));
            panic!("while both locks are held");
        });
        assert!(panicked.is_err() && mutex.is_poisoned() && rwlock.is_poisoned());
        *write(&rwlock) += *lock(&mutex);
        assert_eq!(*read(&rwlock), 3);
        assert_eq!(unpoisoned(mutex.into_inner()), 1);
    }

    /// Holds a lock until a thread yields.
    struct Holder<G>(RefCell<Option<G>>);

    impl<G> Schedule for Holder<G> {
        fn park(&self) {
            unreachable!("waiting for a lock yields and does not park");
        }

        fn waker(&self) -> Waker {
            Waker::noop().clone()
        }

        fn give_way(&self) {
            self.0.take();
        }
    }

    #[test]
    fn a_scheduled_thread_yields_to_the_holder_of_a_lock() {
        static MUTEX: Mutex<u8> = Mutex::new(1);
        static RWLOCK: RwLock<u8> = RwLock::new(2);
        schedule_by(Some(Rc::new(Holder(RefCell::new(Some(lock(&MUTEX)))))));
        assert_eq!(*lock(&MUTEX), 1);
        schedule_by(Some(Rc::new(Holder(RefCell::new(Some(write(&RWLOCK)))))));
        assert_eq!(*read(&RWLOCK), 2);
        schedule_by(Some(Rc::new(Holder(RefCell::new(Some(read(&RWLOCK)))))));
        assert_eq!(*write(&RWLOCK), 2);
        schedule_by(None);
    }
}
