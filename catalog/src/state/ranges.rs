//! Applies the commands of [`crate::ranges`], and answers its queries.
//!
//! ```text
//! BeginSlice (home) -> Seal (source) -> Take ... (target) -> Drop ... (source) -> EndSlice (home)
//! ```
//! Invariant: at most one group owns a key, and only its owner serves it. Counters and indexes cover all rows that a
//! group has, owned or not.

mod home;
mod items;
mod owner;
mod read;
mod rows;
mod sampler;
mod settings;
mod share;

pub(super) use items::key_of;
pub(super) use sampler::Sampler;
