//! Tests of the codec that can share a process.

mod geometry;
mod oracle;
