//! Background work of a node: repair, scrub, garbage collection, lifecycle rules and the rest.

pub mod context;
pub mod housekeeping;
pub mod lifecycle;
mod progress;
mod verify;
mod work;
