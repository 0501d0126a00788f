//! Imports buckets from another store, to which it sends only GET and HEAD.
//!
//! A [`Walk`] turns listings into batches of keys. Any node can process a [`Batch`], also twice. The report counts what is
//! read back from the metadata after the copying. The record is in `catalog`, and the job in `jobs`.

mod batch;
mod control;
mod copy;
mod counts;
mod identities;
mod key;
mod lacking;
mod settings;
mod source;
mod walk;

pub use batch::{Batch, Plan};
pub use walk::Walk;
