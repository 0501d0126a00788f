//! Tests of the node through its public interface.

mod certificates;
mod drive_inspect;
mod isolation;
mod shard_contract;
mod shards;
