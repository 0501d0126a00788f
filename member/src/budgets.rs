//! Memory budgets: the division of a process's `memory_limit`.
//!
//! Each role has its own share, so a shard server never waits for a gateway, and a copy can write what it
//! reads. Memory is reserved in order, row by row, before the bytes are read.

use ashlar_datapath::Memory;
use ashlar_kv::{FjallMemory, FjallOptions};
use ashlar_rpc::PAYLOAD_CONNECTION_BYTES;
use ashlar_runtime::{ByteBudget, share::Pool};
use ashlar_s3api::ConnectionLimits;
use ashlar_types::limits::MIB;

/// Code, stacks, Raft and the minimum for tables: a node's use before the first request, measured with three
/// metadata groups, plus a quarter, plus the write buffers of six drives.
const BASE_BYTES: u64 = 160 * MIB;
/// The minimum for the tables of all metadata groups. With less they write only small files.
const TABLES_MIN: u64 = 24 * MIB;

/// The part of the cache of the Raft log that the base covers, and its maximum: seconds of a busy node.
const LOG_CACHE_BASE: u64 = 16 * MIB;
const LOG_CACHE_MAX: u64 = 64 * MIB;

/// Memory beyond this has a share for the indexes of the drives. Below, they have only their minimum.
const INDEXES_FROM: u64 = 512 * MIB;

/// Shared by all nodes of the process.
#[derive(Clone, Debug)]
pub struct Budgets {
    /// Rows of requests.
    pub requests: Memory,
    /// Long documents of requests.
    pub documents: ByteBudget,
    /// Units of shards that other nodes write here, and that they read.
    pub shard_writes: ByteBudget,
    pub shard_reads: ByteBudget,
    /// Buffers for fast client connections.
    pub wide_connections: usize,
    /// Caches and write buffers of metadata tables.
    pub tables: FjallMemory,
    /// Recent entries of the Raft log.
    pub log_cache: usize,
}

impl Budgets {
    /// Divides what is left after the base. `docs/operations/sizing.md` lists the shares.
    pub fn of(memory_limit: u64) -> Self {
        let payload = payload_bytes(memory_limit);
        let wide = connections_bytes(memory_limit) / 3 / ConnectionLimits::WIDE_BYTES;
        Self {
            requests: Memory {
                writes: ByteBudget::new(payload / 8).divided(Pool::Writes),
                gathering: ByteBudget::new(payload / 10).divided(Pool::Gathering),
                reads: ByteBudget::new(payload / 12).divided(Pool::Reads),
                slow_reads: ByteBudget::new(payload / 24),
                slow_fetches: ByteBudget::new(payload / 60).divided(Pool::SlowFetches),
            },
            documents: ByteBudget::new(payload / 16),
            shard_writes: ByteBudget::new(payload / 12),
            shard_reads: ByteBudget::new(payload / 48),
            wide_connections: usize::try_from(wide).unwrap_or(usize::MAX),
            tables: FjallMemory::new(Self::tables(memory_limit)),
            log_cache: usize::try_from(log_cache_bytes(memory_limit)).unwrap_or(usize::MAX),
        }
    }

    #[must_use]
    pub fn with_tables(self, options: FjallOptions) -> Self {
        Self { tables: FjallMemory::new(options), ..self }
    }

    /// Two thirds of the memory for connections are for all of them, a third for wide buffers.
    pub fn client_connections(memory_limit: u64) -> u64 {
        connections_bytes(memory_limit) * 2 / 3 / ConnectionLimits::OPEN_BYTES
    }

    /// Incoming payload connections, and as many outgoing ones.
    pub fn payload_connections(memory_limit: u64) -> u64 {
        payload_bytes(memory_limit) / 48 / 2 / PAYLOAD_CONNECTION_BYTES
    }

    /// For recent changes and cached pages of the indexes of all drives.
    pub fn drive_indexes(memory_limit: u64) -> u64 {
        memory_limit.saturating_sub(INDEXES_FROM) / 24
    }

    pub fn tables(memory_limit: u64) -> FjallOptions {
        FjallOptions::within(tables_bytes(payload_bytes(memory_limit)))
    }
}

fn payload_bytes(memory_limit: u64) -> u64 {
    let log_cache = log_cache_bytes(memory_limit).saturating_sub(LOG_CACHE_BASE);
    memory_limit.saturating_sub(BASE_BYTES + Budgets::drive_indexes(memory_limit) + log_cache)
}

fn log_cache_bytes(memory_limit: u64) -> u64 {
    (memory_limit / 32).min(LOG_CACHE_MAX)
}

fn connections_bytes(memory_limit: u64) -> u64 {
    payload_bytes(memory_limit) / 3
}

fn tables_bytes(payload: u64) -> u64 {
    (payload / 12).max(TABLES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{config::MEMORY_LIMIT_MIN, shards::shares::in_transit_bytes};

    #[test]
    fn the_shares_never_exceed_the_limit() {
        for limit in (MEMORY_LIMIT_MIN..=8 << 30).step_by(16 << 20).chain([64 << 30]) {
            let budgets = Budgets::of(limit);
            let connections = Budgets::client_connections(limit) * ConnectionLimits::OPEN_BYTES
                + budgets.wide_connections as u64 * ConnectionLimits::WIDE_BYTES;
            // The minimum for tables is part of the base.
            let tables = tables_bytes(payload_bytes(limit)) - TABLES_MIN;
            let sum = BASE_BYTES
                + tables
                + (budgets.log_cache as u64).saturating_sub(LOG_CACHE_BASE)
                + Budgets::drive_indexes(limit)
                + budgets.requests.writes.limit()
                + budgets.requests.gathering.limit()
                + budgets.requests.reads.limit()
                + budgets.requests.slow_reads.limit()
                + budgets.requests.slow_fetches.limit()
                + budgets.documents.limit()
                + budgets.shard_writes.limit()
                + in_transit_bytes(&budgets.shard_writes)
                + budgets.shard_reads.limit()
                + 2 * Budgets::payload_connections(limit) * PAYLOAD_CONNECTION_BYTES
                + connections;
            assert!(sum <= limit, "{sum} of {limit}");
            assert!(Budgets::client_connections(limit) >= 340 && budgets.wide_connections >= 21);
        }
    }
}
