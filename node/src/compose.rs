//! Wiring: builds a node from the parts of the other crates, starts it and stops it.

mod forming;
mod health;
mod logins;
pub mod node;
pub mod running;
pub mod shared;
mod start;
