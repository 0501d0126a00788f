//! Wakes a drive's housekeeping thread when there may be work for it.

use crate::sync::{Condvar, Mutex, locked, wait};

#[derive(Debug)]
pub(crate) struct Wakeup {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug)]
struct State {
    noticed: bool,
    stopped: bool,
}

impl Wakeup {
    /// The first wait ends at once: a drive that was just opened may have work.
    pub(crate) fn new() -> Self {
        Self { state: Mutex::new(State { noticed: true, stopped: false }), changed: Condvar::new() }
    }

    pub(crate) fn notice(&self) {
        let was_noticed = std::mem::replace(&mut locked(&self.state).noticed, true);
        if !was_noticed {
            self.changed.notify_one();
        }
    }

    pub(crate) fn stop(&self) {
        locked(&self.state).stopped = true;
        self.changed.notify_all();
    }

    /// Blocks until something was noticed since the last call. `false`: the thread is to end.
    pub(crate) fn wait(&self) -> bool {
        let mut state = locked(&self.state);
        while !state.noticed && !state.stopped {
            state = wait(&self.changed, &self.state, state);
        }
        state.noticed = false;
        !state.stopped
    }
}
