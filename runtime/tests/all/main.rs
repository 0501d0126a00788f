//! Tests of the real and the simulated disk.

mod disk_contract;
mod sim_disk;
