//! What a Raft entry carries: a command as it was proposed, and the leader's stamp.
//!
//! A command is encoded once, where it is proposed; log, messages and caches share or copy those bytes. Each replica decodes
//! them once, when it applies the entry. The leader did so before it took the command, and keeps what it read until then.

use ashlar_catalog::{
    command::{Command, Entry},
    encoding::{DecodeError, decode, encode},
};
use ashlar_runtime::sync::{Mutex, lock};
use ashlar_types::{RequestId, Timestamp};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::{fmt, sync::Arc};

/// An [`Entry`] without its stamp.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Proposed {
    pub(crate) request: Option<RequestId>,
    pub(crate) command: Command,
}

/// Clones share everything.
#[derive(Clone, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Payload(Arc<Inner>);

struct Inner {
    stored: Stored,
    read: Mutex<Option<Proposed>>,
}

/// The bytes of an entry.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Stored {
    stamp: Timestamp,
    /// A [`Proposed`].
    proposed: Bytes,
}

impl Payload {
    /// `proposed` are the bytes of `read`.
    pub(crate) fn new(stamp: Timestamp, proposed: Bytes, read: Proposed) -> Self {
        Self(Arc::new(Inner { stored: Stored { stamp, proposed }, read: Mutex::new(Some(read)) }))
    }

    /// To be applied. What was read before is given away.
    pub(crate) fn entry(&self) -> Result<Entry, DecodeError> {
        let Inner { stored: Stored { stamp, proposed }, read } = &*self.0;
        let read = lock(read).take();
        let Proposed { request, command } = read.map_or_else(|| decode(proposed), Ok)?;
        Ok(Entry { request, stamp: *stamp, command })
    }
}

impl From<Entry> for Payload {
    fn from(Entry { request, stamp, command }: Entry) -> Self {
        let read = Proposed { request, command };
        Self::new(stamp, Bytes::from(encode(&read)), read)
    }
}

impl From<Stored> for Payload {
    fn from(stored: Stored) -> Self {
        Self(Arc::new(Inner { stored, read: Mutex::default() }))
    }
}

impl From<Payload> for Stored {
    fn from(payload: Payload) -> Self {
        payload.0.stored.clone()
    }
}

impl PartialEq for Payload {
    fn eq(&self, other: &Self) -> bool {
        self.0.stored == other.0.stored
    }
}

impl Eq for Payload {}

/// For openraft's messages: never what is in it.
impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a command of {} bytes", self.0.stored.proposed.len())
    }
}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_types::{SessionId, WriteEpoch};

    #[test]
    fn an_entry_is_the_same_before_and_after_it_was_stored() {
        let request = RequestId { write_epoch: WriteEpoch(1), session: SessionId(2), sequence: 3 };
        let entry =
            Entry { request: Some(request), stamp: Timestamp(4), command: Command::DigestMark { mark: 300 } };
        let payload = Payload::from(entry.clone());
        let stored = encode(&payload);
        assert_eq!(stored, b"\x03\x04\x08\x03\x01\x01\x02\x03\x04\xac\x02");
        assert_eq!(payload.entry(), Ok(entry.clone()));
        assert_eq!(payload.entry(), Ok(entry.clone()), "applied once more");
        let found: Payload = decode(&stored).unwrap();
        assert_eq!((found.entry(), found == payload), (Ok(entry), true));
    }

    #[test]
    fn what_is_no_command_is_an_error_when_it_is_applied() {
        let payload: Payload = decode(b"\x03\x04\x02\x03\x63").unwrap();
        assert!(matches!(payload.entry(), Err(DecodeError::Malformed(_))));
    }
}
