//! Raft: the only module that knows openraft.
//!
//! Owns the types that openraft is made for (`types`), their bytes (`stored`, `wire`), how its messages travel
//! (`network`), how committed entries reach the tables (`machine`), how readers learn that the tables are recent enough
//! (`read`), how commands get their stamps (`clock`, `propose`) and go to Raft together (`proposer`), what an entry
//! carries (`payload`), what a simulation observes (`watch`), and one replica of one group as the rest of the crate sees
//! it (`replica`). The log beneath it is [`crate::log`].

pub(crate) mod catch_up;
pub(crate) mod clock;
pub(crate) mod contact;
pub(crate) mod machine;
pub(crate) mod network;
pub(crate) mod payload;
mod propose;
mod proposer;
pub(crate) mod read;
pub(crate) mod recover;
pub(crate) mod replica;
pub(crate) mod runtime;
pub(crate) mod sending;
mod settings;
pub(crate) mod spool;
pub(crate) mod status;
pub(crate) mod stored;
pub(crate) mod types;
pub(crate) mod watch;
pub(crate) mod wire;
mod witness;

#[cfg(test)]
mod golden;
#[cfg(test)]
mod suite;

pub use settings::RaftSettings;
