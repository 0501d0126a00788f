//! Wiring: builds a node from the parts of the other crates, starts it and stops it.

mod forming;
pub mod node;
pub mod running;
pub mod shared;
