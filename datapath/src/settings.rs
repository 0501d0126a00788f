//! What the data path may use and how long it waits.

use crate::seal::Keyring;
use ashlar_runtime::ByteBudget;
use ashlar_types::NodeId;
use std::time::Duration;

/// How the MD5 of a body is computed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TagHashing {
    /// Beside those of other requests, in the lanes of one processor.
    #[default]
    BesideOthers,
    /// A row after the other on a coding thread, as is usual: to measure against.
    Alone,
}

/// Memory of requests, which take turns for it. Budgets of several gateways of one process may be shared.
#[derive(Clone, Debug)]
pub struct Memory {
    /// Rows being written. A write takes the memory of a row before it reads the bytes.
    pub writes: ByteBudget,
    /// Bytes of slow clients that do not make a row yet, and units that wait for slow drives. Never waited for.
    pub gathering: ByteBudget,
    /// Rows being read, and units requested ahead of them. Apart, so that a copy can hold what it reads while it waits to
    /// write. A client that pauses does not keep any of it.
    pub reads: ByteBudget,
    /// Rows that wait for slow clients. Never waited for: without it a slow client is served one unit at a time.
    pub slow_reads: ByteBudget,
    /// Rows being read for slow clients, until the drives have answered. Apart, so that slow clients take turns among
    /// themselves, and only so many of their requests are before those of others at drives and processors.
    pub slow_fetches: ByteBudget,
}

/// Immutable once the store is made.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Label of this gateway's metrics.
    pub node: NodeId,
    pub memory: Memory,
    /// For versions that are encrypted without a key of their client.
    pub keyring: Keyring,
    /// Longest wait of a request for its turn before it is refused with `SlowDown`. Default 45 s: clients give up after
    /// a minute without progress, and then send everything again.
    pub turn_deadline: Duration,
    /// How long a client may take to fill a row, or to take one, before its bytes move to the memory for slow clients.
    /// Default 100 ms: a quarter of a mebibyte at 20 Mbit/s.
    pub fill_max: Duration,
    /// How long a client may be silent before its request gives back what it holds on drives. Default 1 s.
    pub silence_max: Duration,
    /// Threads that hash rows and reconstruct them, for each kind of work. Default 2: the second keeps short requests from
    /// waiting behind a long one.
    pub coding_threads: usize,
    pub tag_hashing: TagHashing,
    /// Minimum time that a slot may lag behind the others before a write continues without it. Default 1 s:
    /// above a healthy drive's stalls (garbage collection, flush storms), below client timeouts.
    pub straggler_min: Duration,
    /// A straggler also gets this many times the median of the others. Default 20: when everything is slow, nobody is
    /// a straggler.
    pub straggler_factor: u32,
    /// Longest wait for a drive to open a shard before another drive is asked. Default 10 s: a node that is down is
    /// known to be so earlier, and one that is only busy has its turn by then.
    pub open_deadline: Duration,
    /// Longest wait for one call to metadata, or for any progress of the drives of a write or read. Default 30 s, like
    /// the time without progress after which a client's connection is closed.
    pub request_deadline: Duration,
    /// The time to wait for a slot left behind by a short commit. Default 60 s: then repair is cheaper.
    pub late_deadline: Duration,
    /// How long a failed write tries to delete its own shards before it leaves them to the garbage rows. Default 30 s.
    pub cleanup_deadline: Duration,
    /// Units that may wait for each drive. Default 2: one on the wire, one ready.
    pub queue_units: usize,
    /// First rows of a chunk kept until the next is sent, so that a drive that fails early is replaced and not
    /// missing. Default 2, and all rows of a short blob: small objects are then always written in full while drives are left.
    pub replay_rows: usize,
    /// Rows read ahead of the client. Default 2.
    pub read_ahead_rows: usize,
    /// A read asks further drives after ten times what drives usually take, and after this at the latest, unless they were slow
    /// for the same read too. Default 200 ms: above a seek and a network retry, below what people notice.
    pub hedge_most: Duration,
    /// A drive also gets this many times the median of the read's units so far. Default 5.
    pub hedge_factor: u32,
    /// Damaged slots that readers report to metadata in a second. Default 20: repair finds the rest of a bad drive by
    /// itself, and reports must not crowd out writes.
    pub reports_per_second: u32,
    /// A slot is reported again after this time. Default 10 min.
    pub report_again: Duration,
    /// Slots missing from committed writes that are rebuilt at a time. Default 2: new writes come first.
    pub rebuilds: usize,
    /// Rows of one garbage pass. Default 256: a few thousand shards, seconds of work.
    pub garbage_rows: u32,
}

impl Settings {
    pub fn new(memory: Memory) -> Self {
        Self {
            node: NodeId(0),
            memory,
            keyring: Keyring::default(),
            fill_max: Duration::from_millis(100),
            turn_deadline: Duration::from_secs(45),
            silence_max: Duration::from_secs(1),
            coding_threads: 2,
            tag_hashing: TagHashing::default(),
            straggler_min: Duration::from_secs(1),
            straggler_factor: 20,
            open_deadline: Duration::from_secs(10),
            request_deadline: Duration::from_secs(30),
            late_deadline: Duration::from_secs(60),
            cleanup_deadline: Duration::from_secs(30),
            queue_units: 2,
            replay_rows: 2,
            read_ahead_rows: 2,
            hedge_most: Duration::from_millis(200),
            hedge_factor: 5,
            reports_per_second: 20,
            report_again: Duration::from_secs(600),
            rebuilds: 2,
            garbage_rows: 256,
        }
    }
}
