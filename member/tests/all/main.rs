//! Tests of a member through its public interface.

mod certificates;
mod fuzz;
mod isolation;
mod shard_contract;
mod shards;
