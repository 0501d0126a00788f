//! Tests of the node through its public interface.

mod closed_output;
mod dev_ports;
mod drive_inspect;
mod drive_replace;
mod server_check;
