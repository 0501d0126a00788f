//! Event notifications on a node: the registered targets, the clients that reach them, and listeners.
//!
//! The queues are in `catalog`, and the job that delivers them is in `jobs`.

pub mod config;
mod kafka;
mod listener;
mod nats;
mod servers;
mod service;
pub mod sink;
pub mod targets;
mod webhook;
