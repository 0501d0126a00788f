//! Turns transparent huge pages and the allocator's thread caches off for a node with a small `memory_limit`.
//!
//! The allocator asks for them, and each thread has partly used pages of its own. With huge pages these are all
//! resident: about 2 MiB more for each thread, which no share of the limit covers.

use ashlar_types::limits::GIB;
use rustix::thread::disable_transparent_huge_pages;

/// The smallest `memory_limit` with which huge pages stay on: their overhead is then a small part of it.
const LIMIT_MIN: u64 = 4 * GIB;

/// Applies to the whole process.
pub(crate) fn fit_to(memory_limit: u64) {
    if memory_limit >= LIMIT_MIN {
        return;
    }
    ashlar_allocator::conserve_memory();
    if let Err(error) = disable_transparent_huge_pages(true) {
        tracing::warn!(%error, "cannot turn transparent huge pages off; the node may exceed memory_limit");
    }
}
