//! Turns transparent huge pages off for a node with a small `memory_limit`.
//!
//! The allocator asks for them, and each thread has partly used pages of its own. With huge pages these are all
//! resident: about 2 MiB more for each thread, which no share of the limit covers.

use ashlar_types::limits::GIB;
use rustix::thread::disable_transparent_huge_pages;

/// The smallest `memory_limit` with which huge pages stay on: their overhead is then a small part of it.
const LIMIT_MIN: u64 = 4 * GIB;
/// The smallest free range that the allocator returns to the kernel. By default it is a whole huge page.
const PURGE_MIN_KIB: std::ffi::c_long = 64;

/// Applies to the whole process.
pub(crate) fn fit_to(memory_limit: u64) {
    if memory_limit >= LIMIT_MIN {
        return;
    }
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_min_size, PURGE_MIN_KIB);
    if let Err(error) = disable_transparent_huge_pages(true) {
        tracing::warn!(%error, "cannot turn transparent huge pages off; the node may exceed memory_limit");
    }
}
