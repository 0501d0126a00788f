//! The object store over drives in memory and one metadata state machine in memory, with faults.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, in its fixtures as well")]
#![allow(unreachable_pub, reason = "nothing outside this test binary can reach it anyway")]

mod appending;
mod books;
mod classes;
mod clock;
mod cluster;
mod contract;
mod crowding;
mod garbage;
mod large;
mod margins;
mod memory;
mod metadata;
mod moving;
mod multipart;
mod reading;
mod repair;
mod round_trips;
mod sealed;
mod sealed_model;
mod short_puts;
mod slow_clients;
mod slow_drive;
mod tags;
mod tasks;
mod world;
mod writing;
