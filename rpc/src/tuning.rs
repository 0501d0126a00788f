//! Numbers of HTTP/2 that both ends share.

use std::time::Duration;

const MIB: u32 = 1024 * 1024;

/// The 16 KiB default frame halves the throughput of bulk bodies; the receiver announces it, so both ends set it.
pub(crate) const FRAME_BYTES: u32 = 256 * 1024;

/// Flow-control windows that one end of a connection announces.
///
/// Received bytes count against both until the application reads them, so streams that are not read stop all others of
/// their connection once they fill its window.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Windows {
    pub(crate) stream_bytes: u32,
    pub(crate) connection_bytes: u32,
}

/// For bodies that are read as they arrive. Larger windows gain nothing for bulk and cost small calls latency.
pub(crate) const WINDOWS: Windows = Windows { stream_bytes: 2 * MIB, connection_bytes: 4 * MIB };

/// For answers on [`Class::Fetch`](crate::Class::Fetch). Callers reserve memory for what they request, so the connection
/// window limits nothing and unread answers cannot fill it.
pub(crate) const FETCH_WINDOWS: Windows = Windows { connection_bytes: 1024 * MIB, ..WINDOWS };

/// For requests of nodes, which limit their bulk bodies with a [`SendWindow`](crate::SendWindow) for each destination.
/// Three stalled destinations still leave room on the connection. The stream window is twice a send window because h2
/// delays its window updates: a body that waited for one could not be ended, and would keep its bytes on the server.
pub(crate) const MEMBER_WINDOWS: Windows =
    Windows { stream_bytes: 2 * SEND_WINDOW_BYTES, connection_bytes: 4 * SEND_WINDOW_BYTES };

/// The largest [`SendWindow`](crate::SendWindow): 8 ms of a drive that writes 250 MB/s.
pub const SEND_WINDOW_BYTES: u32 = 2 * MIB;

/// A peer that vanished without closing its sockets is noticed after the sum of both.
pub(crate) const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
pub(crate) const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection within one site is there in milliseconds or not at all.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A handshake is one round trip and a millisecond of arithmetic; on a busy machine it waits its turn.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Bytes that are read from a secured connection at once.
pub(crate) const TLS_BUFFER_BYTES: usize = 256 * 1024;
/// Encrypted bytes that wait to be written: four units with their framing.
pub(crate) const TLS_QUEUE_BYTES: usize = 272 * 1024;

/// Default number of connections to each peer for bulk bodies, and for fetches: one task encrypts all bytes of a
/// connection.
pub(crate) const BULK_CONNECTIONS: u8 = 2;

/// Calls in flight on one connection: the small calls of a node, or all calls of a client without a certificate.
pub(crate) const CONCURRENT_STREAMS: u32 = 4096;

/// How long a server that shuts down waits for calls in flight.
pub(crate) const DRAIN_LIMIT: Duration = Duration::from_secs(2);

/// A map reaches all nodes within a heartbeat or two; who does not have it by then is cut off from it.
pub(crate) const EPOCH_WAIT_MAX: Duration = Duration::from_secs(5);

/// The largest message that services and clients should accept: a batch of log entries with inline objects.
pub const MAX_MESSAGE_BYTES: usize = 32 * 1024 * 1024;

/// Room beside the payload in a frame of a small call: ids, limits and the text of a status.
pub(crate) const FRAME_HEAD_BYTES: usize = 4096;
