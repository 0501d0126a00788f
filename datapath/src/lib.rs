//! Object data: striping, acknowledgement, degraded reads, garbage and uploads.
//!
//! Reaches drives only through [`ShardIo`] and metadata only through `MetadataApi`; knows neither the S3 protocol nor
//! where a drive is.

mod accounts;
pub mod archive;
mod coding;
mod copy;
pub mod explain;
mod history;
mod metrics;
mod objects;
pub mod planted;
mod quota;
mod read;
mod refusal;
mod replica;
mod report;
mod reports;
mod reseal;
mod rows;
mod seal;
mod settings;
pub mod shard_io;
mod speeds;
mod store;
pub mod undelete;
mod upkeep;
mod upload;
mod version;
mod write;

pub use explain::{ExplainedChunk, ExplainedEntry, ExplainedSlot, ExplainedSource, Explanation, SlotState};
pub use refusal::{NOT_OWNER, object_error, propose_error, query_error};
pub use replica::{Arriving, Outgoing, sent_len};
pub use seal::{Keyring, StoreKey};
pub use settings::{Memory, Settings, TagHashing};
pub use shard_io::{ShardError, ShardIo, ShardSink, ShardSource, Unit};
pub use store::ObjectStore;
pub use upkeep::{
    census::{CensusAt, CountedChunk},
    crowding::WalkStep,
    displaced::Displaced,
    found::Found,
    garbage::{EARLY_GRACE, GarbagePass, HoldsTaken},
    pacer::AtOnce,
    reconcile::Compared,
    repair::Repaired,
    repair_page::RepairPage,
    shard_status::{EPOCHS_OF_ONE_HISTORY, Floors, ShardStatus},
    throttle::Background,
};
