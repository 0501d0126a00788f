//! Lowers the concurrency of this node's imports from a remote that asks to slow down.
//!
//! Each refused request halves the limit, and answered requests raise it again by one at a time.

use ashlar_runtime::{Clock, sync::lock};
use ashlar_s3client::Error;
use std::{sync::Mutex, time::Duration};
use tokio::sync::Notify;

const PAUSES_MS: [u64; 11] = [100, 250, 500, 1000, 2000, 4000, 4000, 4000, 4000, 4000, 4000];
/// A pause of this length makes room for another transfer, so that objects that are always refused starve no others.
const LONG_PAUSE_MS: u64 = 1000;
/// The limit rises after this many answers for each transfer that it allows.
const ANSWERS_TO_RISE: usize = 8;

#[derive(Default)]
pub(crate) struct Throttle {
    state: Mutex<State>,
    has_room: Notify,
}

#[derive(Default)]
struct State {
    running: usize,
    /// The requests that are in a long pause.
    resting: usize,
    /// The limit of `running`. There is none before the first refusal.
    limit: Option<usize>,
    answers: usize,
    /// The first and the last throttled replica of the present series, by the monotonic clock.
    series: Option<(Duration, Duration)>,
}

/// The permission for one transfer.
pub(crate) struct Permit<'a>(&'a Throttle);

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        lock(&self.0.state).running -= 1;
        self.0.has_room.notify_waiters();
    }
}

/// A long pause of one request.
struct Rest<'a>(&'a Throttle);

impl Drop for Rest<'_> {
    fn drop(&mut self) {
        lock(&self.0.state).resting -= 1;
    }
}

/// Whether the store asks to slow down. MinIO and Ashlar also answer 503 for an object that they have lost.
pub(crate) fn is_throttled(error: &Error) -> bool {
    let Error::Refused { status, code, server, .. } = error else { return false };
    let may_be_lost =
        code == "SlowDownRead" || server.to_ascii_lowercase().starts_with("ashlar") && code != "SlowDown";
    *status == 429 || *status == 503 && !may_be_lost
}

impl Throttle {
    /// Records a throttled replica. Returns for how long the remote has throttled replicas without a break.
    pub(crate) fn record(&self, now: Duration) -> Duration {
        const BREAK: Duration = Duration::from_secs(30);
        let series = &mut lock(&self.state).series;
        let first = series.filter(|(_, last)| now < *last + BREAK).map_or(now, |(first, _)| first);
        *series = Some((first, now));
        now.saturating_sub(first)
    }

    fn rest(&self) -> Rest<'_> {
        lock(&self.state).resting += 1;
        self.has_room.notify_waiters();
        Rest(self)
    }

    /// Waits until the limit allows another transfer. It is cancel-safe.
    pub(crate) async fn admit(&self) -> Permit<'_> {
        loop {
            let has_room = self.has_room.notified();
            {
                let mut state = lock(&self.state);
                if state.limit.is_none_or(|limit| state.running < limit + state.resting) {
                    state.running += 1;
                    return Permit(self);
                }
            }
            has_room.await;
        }
    }

    /// Sends a request, and repeats it for about 28 seconds while the store asks to slow down.
    pub(crate) async fn send<T, F: Future<Output = Result<T, Error>>>(
        &self,
        clock: &dyn Clock,
        request: impl Fn() -> F,
    ) -> Result<T, Error> {
        let mut result = Box::pin(request()).await;
        self.adjust(result.as_ref().err());
        for pause in PAUSES_MS {
            if !result.as_ref().is_err_and(is_throttled) {
                break;
            }
            let _rest = (pause >= LONG_PAUSE_MS).then(|| self.rest());
            clock.sleep(Duration::from_millis(pause)).await;
            result = Box::pin(request()).await;
        }
        result
    }

    fn adjust(&self, error: Option<&Error>) {
        let mut state = lock(&self.state);
        match (error, state.limit) {
            (Some(error), limit) if is_throttled(error) => {
                let used = limit.unwrap_or(usize::MAX).min(state.running);
                (state.limit, state.answers) = (Some((used / 2).max(1)), 0);
            }
            (None, Some(limit)) if state.answers >= ANSWERS_TO_RISE * limit => {
                (state.limit, state.answers) = (Some(limit + 1), 0);
                self.has_room.notify_waiters();
            }
            (None, Some(_)) => state.answers += 1,
            _ => {}
        }
    }
}
