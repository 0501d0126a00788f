//! Locks and atomics of this crate: those of the runtime, or, in the build that explores schedules, those of the
//! explorer.

#[cfg(not(schedules))]
pub(crate) use ashlar_runtime::sync::{Condvar, Mutex, MutexGuard, RwLock, atomic};
#[cfg(schedules)]
pub(crate) use shuttle::sync::{Condvar, Mutex, MutexGuard, RwLock, atomic};

pub(crate) use ashlar_runtime::sync::unpoisoned;
pub(crate) use std::sync::Arc;

/// A panic while a lock is held leaves nothing half done: all state under the locks of this crate changes in one
/// step.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    #[cfg(not(schedules))]
    return ashlar_runtime::sync::lock(mutex);
    #[cfg(schedules)]
    return unpoisoned(mutex.lock());
}

/// Waits for the condition to be signalled; wakes without reason too.
pub(crate) fn wait<'a, T>(
    condition: &Condvar,
    mutex: &'a Mutex<T>,
    guard: MutexGuard<'a, T>,
) -> MutexGuard<'a, T> {
    #[cfg(not(schedules))]
    return condition.wait(mutex, guard);
    #[cfg(schedules)]
    {
        let _ = mutex;
        unpoisoned(condition.wait(guard))
    }
}

/// Lets others run who are ready to.
pub(crate) fn give_way() {
    #[cfg(not(schedules))]
    std::thread::yield_now();
    #[cfg(schedules)]
    shuttle::thread::yield_now();
}

/// Waits on a thread for what another one sends; `None` if it never will.
pub(crate) fn receive<T>(receiver: tokio::sync::oneshot::Receiver<T>) -> Option<T> {
    #[cfg(not(schedules))]
    return ashlar_runtime::task::schedule::wait_for(receiver).ok();
    #[cfg(schedules)]
    return shuttle::future::block_on(receiver).ok();
}
