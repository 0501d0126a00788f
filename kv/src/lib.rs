//! The ordered key-value store under the state machine: one per metadata group.
//!
//! Owns what an engine must give: point reads, ordered scans, atomic buffered batches, a flush, consistent
//! snapshots, and the replacement of everything by an installed snapshot. Does not know what a row means (see
//! `tables`) nor when to flush (see the Raft side).
//!
//! Contract (`contract.rs` checks it for every implementation):
//!  - a batch is seen and survives a crash as a whole or not at all, and batches survive in order: if a batch
//!    survives, so do all before it;
//!  - after `persist` returns, everything written before it survives a power cut;
//!  - a snapshot never changes, whatever is written, persisted or replaced after it was taken;
//!  - no key is longer than [`KEY_LEN_MAX`]: reads with longer keys find nothing, and a batch with one is an error;
//!  - a replacement is seen and survives as a whole or not at all;
//!  - after an error (see [`KvError`]) every later call fails: what the engine holds is then unknown, and only a restart, which
//!    reads what is durable, may trust it again. The exception is [`Failure::DamagedValue`].

mod batch;
mod cursor;
mod engine;
mod error;
mod fjall;
mod memory;
mod range;
mod table;

#[cfg(test)]
mod contract;

pub use self::{
    batch::{Batch, Change},
    cursor::{Cursor, Step},
    engine::{DigestVisit, Kv, KvRead, KvReplacement, Visit, row_digest},
    error::{Failure, KvError},
    fjall::{FjallKv, FjallMemory, FjallOptions},
    memory::MemKv,
    range::{Direction, KeyRange, after_prefix},
    table::{KEY_LEN_MAX, Table, UnknownTable},
};
