//! Tests the drive store under many schedules of its own and its clients' threads.
//!
//! The explorer may switch threads at every lock, atomic and disk call. Clients record their requests and the
//! responses. Some order of the operations on each shard must explain those responses (`history`), nothing
//! may be damaged, and the drive's final state must survive a power cut and a close (`drive`).
//!
//! The store is compiled a second time for this, with the explorer's locks (`storage/src/sync.rs`).

extern crate ashlar_storage_schedules as ashlar_storage;

#[cfg(test)]
mod schedules {
    mod client;
    mod content;
    mod drive;
    mod explore;
    mod history;
    mod scenarios;
    mod switching_disk;
    mod threads;
}
