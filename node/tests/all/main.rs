//! Tests of the node through its public interface.

mod drive_inspect;
mod server_check;
