//! Object data: striping, acknowledgement, degraded reads, garbage and uploads.
//!
//! Reaches drives only through [`ShardIo`] and metadata only through `MetadataApi`; knows neither the S3 protocol nor
//! where a drive is.

mod books;
mod coding;
mod copy;
mod crowding;
mod damaged;
mod displaced;
pub mod explain;
mod fills;
mod garbage;
mod give_way;
mod left_rows;
mod metrics;
mod needed;
mod objects;
pub mod planted;
mod read;
mod refusal;
mod repair;
mod report;
mod reports;
mod rows;
mod seal;
mod settings;
pub mod shard_io;
mod speeds;
mod standing;
mod store;
mod transfer;
mod upload;
mod version;
mod write;

pub use books::Compared;
pub use crowding::WalkStep;
pub use displaced::Displaced;
pub use explain::{ExplainedChunk, ExplainedEntry, ExplainedSlot, ExplainedSource, Explanation, SlotState};
pub use garbage::{EARLY_GRACE, HoldsTaken};
pub use give_way::Background;
pub use needed::Needed;
pub use refusal::{object_error, propose_error, query_error};
pub use repair::RepairPage;
pub use seal::{Keyring, StoreKey};
pub use settings::{Memory, Settings, TagHashing};
pub use shard_io::{ShardError, ShardIo, ShardSink, ShardSource, Unit};
pub use standing::{Floors, Standing};
pub use store::ObjectStore;
