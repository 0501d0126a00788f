//! A limit on the bytes that are on their way to one destination behind a peer, such as a drive.
//!
//! HTTP/2 has windows for a stream and for a connection, but none for a group of streams. Without one, the streams to a
//! slow drive fill the connection's window and stop the streams to all other drives of that peer.
//!
//! Does not know how bytes are confirmed: the sender drops an [`InFlight`] when the peer has read its bytes.
//! Invariant: messages that ask for no confirmation hold at most half of the window, and one message takes at most half.
//! So a sender never waits for bytes that the peer will not confirm.

use crate::tuning::SEND_WINDOW_BYTES;
use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Counted for each message beside its payload: checksums and framing.
const OVERHEAD_BYTES: u64 = 256;
const HALF: u32 = SEND_WINDOW_BYTES / 2;

/// Shared by all streams to one destination, which are served in turn.
#[derive(Debug)]
pub struct SendWindow {
    /// Always `SEND_WINDOW_BYTES` permits; in a smaller window each byte costs more of them.
    permits: Arc<Semaphore>,
    granted_bytes: AtomicU32,
}

/// A message's part of a window, returned when dropped.
#[derive(Debug)]
#[must_use = "dropping it returns the bytes to the window"]
pub struct InFlight {
    _permit: OwnedSemaphorePermit,
    needs_confirmation: bool,
}

impl Default for SendWindow {
    fn default() -> Self {
        Self {
            permits: Arc::new(Semaphore::new(SEND_WINDOW_BYTES as usize)),
            granted_bytes: AtomicU32::new(SEND_WINDOW_BYTES),
        }
    }
}

impl SendWindow {
    /// Sets the size that the peer has granted, for the messages that follow. Two messages always fit.
    pub fn resize(&self, bytes: u32) {
        self.granted_bytes.store(bytes.clamp(1, SEND_WINDOW_BYTES), Ordering::Relaxed);
    }

    /// Waits for room for a message with this much payload. Cancel-safe.
    pub async fn admit(&self, payload_bytes: u64) -> InFlight {
        let granted = u64::from(self.granted_bytes.load(Ordering::Relaxed));
        let cost =
            payload_bytes.saturating_add(OVERHEAD_BYTES).saturating_mul(SEND_WINDOW_BYTES.into()) / granted;
        let cost = u32::try_from(cost).unwrap_or(HALF).min(HALF);
        let permit = Arc::clone(&self.permits).acquire_many_owned(cost).await;
        InFlight {
            _permit: permit.expect("the semaphore is never closed"),
            needs_confirmation: self.permits.available_permits() < HALF as usize,
        }
    }
}

impl InFlight {
    /// Whether the message must ask the peer to confirm it, together with those before it on its stream.
    pub fn needs_confirmation(&self) -> bool {
        self.needs_confirmation
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    const UNIT: u64 = 64 << 10;

    fn fill(window: &SendWindow, bytes: u64) -> Vec<InFlight> {
        std::iter::from_fn(|| window.admit(bytes).now_or_never()).collect()
    }

    #[test]
    fn a_window_admits_what_was_granted_and_two_messages_at_least() {
        for (granted, messages) in [(u32::MAX, 31), (SEND_WINDOW_BYTES, 31), (512 << 10, 7), (0, 2)] {
            let window = SendWindow::default();
            window.resize(granted);
            assert_eq!(fill(&window, UNIT).len(), messages, "{granted}");
        }
    }

    #[test]
    fn messages_that_are_never_confirmed_leave_room_for_any_other() {
        for bytes in [0, 1000, UNIT, u64::from(HALF), u64::MAX] {
            let window = SendWindow::default();
            let mut unconfirmed = fill(&window, bytes);
            unconfirmed.retain(|message| !message.needs_confirmation());
            assert!(!unconfirmed.is_empty(), "the first messages need no confirmation");
            let largest = window.admit(u64::MAX).now_or_never().expect("half of the window is free");
            assert!(largest.needs_confirmation());
        }
    }
}
