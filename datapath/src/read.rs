//! Reading objects: conditions and ranges first, then bytes, verified and reconstructed where needed.
//!
//! Owns the order of the steps ("One get" in `docs/architecture.md`): ask metadata, evaluate conditions, select bytes,
//! reserve memory, fetch stripes ahead of the client, hand out what is verified. HEAD and failed conditions touch no
//! drive.
//!
//! Invariants:
//!  - a byte is handed out only after the CRC of its unit was verified in this process; a reconstructed one, after the CRC
//!    that a parity unit carries for it;
//!  - the last bytes of a whole object go out only after its CRC-64/NVME was found right;
//!  - units are requested only when there is memory for them, and a slow client holds none that others wait for.

mod chunk;
mod client_rate;
mod drives;
mod get;
mod hold;
mod inline;
mod judge;
mod opening;
mod outbox;
mod pace;
mod plan;
mod rebuild;
mod select;
mod span;
mod stream;
mod stripe;

pub(crate) use chunk::ChunkReader;
pub(crate) use drives::{Suspects, candidates};
pub(crate) use get::{body, data_key};
pub(crate) use inline::entry_bytes;
pub(crate) use plan::{ChunkRange, ReadPlan};
pub(crate) use stream::open_stream;
pub(crate) use stripe::Experience;
