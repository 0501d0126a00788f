//! Remembers recent denied, failed and slow requests, and buffers the lines of running traces.

use ashlar_proto::admin::{TraceRequest, TracedRequest};
use ashlar_runtime::sync::{ReadMostly, lock};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Mutex,
    time::Duration,
};

pub const SLOW: Duration = Duration::from_millis(500);
/// The requests that are kept of each [`Notable`] kind.
pub const RECENT_MAX: usize = 1000;
const TRACES_MAX: usize = 8;
const TRACE_LEASE: Duration = Duration::from_secs(10);
/// The size of a line besides its longer texts.
const LINE_BYTES: usize = 512;

/// Why a request is remembered. Kinds are kept apart, so that a flood of one displaces no other.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Notable {
    Denied,
    Throttled,
    Failed,
    Slow,
    Refused,
}

#[derive(Debug, Default)]
pub struct Journal {
    recent: [Mutex<VecDeque<TracedRequest>>; Notable::Refused as usize + 1],
    traces: ReadMostly<BTreeMap<String, Trace>>,
}

#[derive(Debug)]
struct Trace {
    filter: TraceRequest,
    until: Duration,
    /// The lines, and the bytes that are left for more.
    buffer: Mutex<(Lines, usize)>,
}

/// The requests that a trace has matched on one node since its last poll.
#[derive(Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Lines {
    pub requests: Vec<TracedRequest>,
    pub dropped: u64,
}

#[derive(Debug, thiserror::Error)]
#[error("{TRACES_MAX} traces are running already; stop one and wait 10 s")]
pub struct TooManyTraces;

impl Journal {
    /// Calls `describe` only if the request is notable or a trace runs.
    pub(crate) fn add(&self, notable: Option<Notable>, describe: impl FnOnce() -> TracedRequest) {
        let traces = self.traces.read();
        if notable.is_none() && traces.is_empty() {
            return;
        }
        let request = describe();
        let size = LINE_BYTES + request.user.len() + request.key.len() + request.reason.len();
        for trace in traces.values().filter(|trace| matches(&trace.filter, &request)) {
            let (lines, room) = &mut *lock(&trace.buffer);
            if *room == 0 {
                lines.dropped += 1
            } else {
                lines.requests.push(request.clone())
            }
            *room = room.saturating_sub(size);
        }
        if let Some(kind) = notable {
            let mut recent = lock(&self.recent[kind as usize]);
            recent.truncate(RECENT_MAX - 1);
            recent.push_front(request);
        }
    }

    pub fn find(&self, id: &str) -> Option<TracedRequest> {
        self.recent.iter().find_map(|recent| lock(recent).iter().find(|request| request.id == id).cloned())
    }

    /// Takes a trace's lines, and buffers up to `bytes` until the next poll. `None`: the trace begins here only now.
    pub fn poll(
        &self,
        filter: TraceRequest,
        bytes: usize,
        now: Duration,
    ) -> Result<Option<Lines>, TooManyTraces> {
        let mut traces = self.traces.write();
        if traces.len() >= TRACES_MAX && !traces.contains_key(&filter.id) {
            return Err(TooManyTraces);
        }
        let next = Trace { filter, until: now + TRACE_LEASE, buffer: Mutex::new((Lines::default(), bytes)) };
        Ok(traces.insert(next.filter.id.clone(), next).map(|last| std::mem::take(&mut lock(&last.buffer).0)))
    }

    pub(super) fn end_abandoned_traces(&self, now: Duration) {
        self.traces.write().retain(|_, trace| now < trace.until);
    }
}

fn matches(filter: &TraceRequest, request: &TracedRequest) -> bool {
    let has_status =
        |pattern: &String| request.status.to_string().starts_with(pattern.trim_end_matches(['x', 'X']));
    (filter.bucket.is_empty() || filter.bucket == request.bucket)
        && (filter.user.is_empty() || filter.user == request.user)
        && request.key.starts_with(&filter.prefix)
        && request.duration_us >= filter.min_duration_us
        && (filter.statuses.is_empty() || filter.statuses.iter().any(has_status))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_counted_as_dropped_and_displaces_no_other_kind() {
        let (journal, filter) =
            (Journal::default(), TraceRequest { statuses: vec!["5xx".into()], ..Default::default() });
        let poll = || journal.poll(filter.clone(), 3 * LINE_BYTES, Duration::ZERO).unwrap();
        let add = |kind, id: usize, status| {
            journal.add(Some(kind), || TracedRequest { id: id.to_string(), status, ..Default::default() });
        };
        assert!(poll().is_none());
        add(Notable::Denied, 0, 403);
        (1..=2000).for_each(|id| add(Notable::Throttled, id, 503));
        assert_eq!(poll().map(|lines| (lines.requests.len(), lines.dropped)), Some((3, 1997)));
        assert_eq!(["0", "1000", "1001"].map(|id| journal.find(id).is_some()), [true, false, true]);
        journal.end_abandoned_traces(TRACE_LEASE);
        assert!(poll().is_none());
    }
}
