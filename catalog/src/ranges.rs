//! A bucket whose key ranges are spread over several metadata groups. All of it exists from feature level 5 on:
//! `docs/formats/ranges.md`.
//!
//! The group in which the bucket was created is its *home*. It keeps the [`Directory`] and the settings, and moves one
//! *slice* of keys at a time. Every group with keys of the bucket has a [`Share`], which decides what it serves.

mod command;
mod directory;
mod map;
#[doc(hidden)]
pub mod planted;
mod query;
mod share;
mod slice;

pub use command::{HomeCommand, RangeDone, ShareCommand};
pub use directory::{Directory, LOST, Move, RANGES_MAX, Slice};
pub use map::{KeySpan, RangeMap};
pub use query::{Activity, Fences, RangeAnswer, RangeQuery, ShareState, WriteSamples};
pub use share::{Allowance, Holding, LaneName, Obstacle, Settings, Share, Update, Usage, decide_owners};
pub use slice::{Cursor, Handover, Item, MovedRepair, Page, Section};
