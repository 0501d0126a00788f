//! The client request that the current task works for: whose share it uses, and where its time goes.
//!
//! Background work has no request, so the functions here do nothing for it.

use crate::{
    Clock,
    share::{Share, Turn},
    sync::lock,
};
use ashlar_types::DriveId;
use std::{
    sync::{Arc, Mutex, OnceLock, atomic::Ordering::Relaxed},
    time::Duration,
};

/// A long transfer touches every drive of the cluster. Only the longest waits keep their drive's id.
const DRIVES_MAX: usize = 32;

tokio::task_local! {
    static CURRENT: Option<Arc<Request>>;
}

/// Something that a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    RateLimit,
    /// Memory, or a turn of its tenant.
    Queue,
    Metadata,
    Drive(DriveId),
    Client,
}

/// The waits of one request so far. They can overlap, because transfers read ahead.
#[derive(Clone, Debug, Default)]
pub struct Waits {
    pub rate_limit: Duration,
    pub queue: Duration,
    pub metadata: Duration,
    pub drives: Duration,
    pub client: Duration,
    pub by_drive: Vec<(DriveId, Duration)>,
}

#[derive(Debug)]
pub struct Request {
    pub clock: Arc<dyn Clock>,
    /// The share of its tenant, once it is authorised.
    share: OnceLock<Arc<Share>>,
    waits: Mutex<Waits>,
}

/// Adds the time until it is dropped to a request's waits.
#[derive(Debug)]
#[must_use]
pub struct Timer {
    request: Arc<Request>,
    wait: Wait,
    began: Duration,
}

impl Request {
    pub fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { clock, share: OnceLock::new(), waits: Mutex::default() })
    }

    /// Makes it one of the tenant's requests in flight, until it is dropped.
    pub fn join(&self, share: &Arc<Share>) {
        if self.share.set(Arc::clone(share)).is_ok() {
            share.requests.fetch_add(1, Relaxed);
        }
    }

    pub fn waits(&self) -> Waits {
        lock(&self.waits).clone()
    }

    pub fn timer(self: &Arc<Self>, wait: Wait) -> Timer {
        Timer { request: Arc::clone(self), wait, began: self.clock.monotonic() }
    }

    fn add(&self, wait: Wait, time: Duration) {
        let waits = &mut *lock(&self.waits);
        match wait {
            Wait::RateLimit => waits.rate_limit += time,
            Wait::Queue => waits.queue += time,
            Wait::Metadata => waits.metadata += time,
            Wait::Client => waits.client += time,
            Wait::Drive(drive) => {
                waits.drives += time;
                if let Some((_, sum)) = waits.by_drive.iter_mut().find(|(known, _)| *known == drive) {
                    return *sum += time;
                }
                if waits.by_drive.len() == DRIVES_MAX {
                    waits.by_drive.sort_by_key(|(_, sum)| std::cmp::Reverse(*sum));
                    waits.by_drive.truncate(DRIVES_MAX / 2);
                }
                waits.by_drive.push((drive, time));
            }
        }
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        if let Some(share) = self.share.get() {
            share.requests.fetch_sub(1, Relaxed);
        }
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.request.add(self.wait, self.request.clock.monotonic().saturating_sub(self.began));
    }
}

/// Runs work for a request. Tasks that it spawns do not inherit the request.
pub fn scope<F: Future>(request: Option<Arc<Request>>, work: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(request, work)
}

fn with<T>(read: impl FnOnce(&Arc<Request>) -> Option<T>) -> Option<T> {
    CURRENT.try_with(|request| request.as_ref().and_then(read)).ok().flatten()
}

pub fn current() -> Option<Arc<Request>> {
    with(|request| Some(Arc::clone(request)))
}

pub fn share() -> Option<Arc<Share>> {
    with(|request| request.share.get().cloned())
}

pub fn timer(wait: Wait) -> Option<Timer> {
    with(|request| Some(request.timer(wait)))
}

/// Attributes the time since `began` to a drive.
pub fn waited_for(drive: Option<DriveId>, began: Duration) {
    drop(with(|request| Some(Timer { request: Arc::clone(request), wait: Wait::Drive(drive?), began })));
}

/// Waits until the tenant may do one step of work, which must not wait for the client. Cancel-safe.
pub async fn turn() -> Option<Turn> {
    let request = with(|request| request.share.get()?.has_neighbours().then(|| Arc::clone(request)))?;
    let _timer = request.timer(Wait::Queue);
    Some(Box::pin(request.share.get()?.turn(&request.clock)).await)
}

/// Waits for a turn, and counts it as a call to the metadata.
pub async fn metadata_turn() -> (Option<Turn>, Option<Timer>) {
    (turn().await, timer(Wait::Metadata))
}
