//! The global allocator: mimalloc behind a cache of each thread's most recently freed blocks.
//!
//! mimalloc hands out all free blocks of a page before it reuses one that was just freed. On a busy node, those have left
//! the CPU cache by then. `docs/decisions/0006-allocator-mimalloc.md` has the measurements.
//!
//! Invariant: a block with a [`Class`] is allocated from mimalloc, and returned to it, with the layout of that class.
//! Nothing here allocates or panics.

#![expect(unsafe_code, reason = "`GlobalAlloc` is an unsafe trait")]

#[cfg(test)]
mod tests;

use mimalloc::MiMalloc;
use std::{
    alloc::{GlobalAlloc, Layout},
    cell::Cell,
    ffi::c_long,
    ptr,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

/// Larger blocks are not cached. This includes a TLS record.
const BLOCK_BYTES_MAX: usize = 32 << 10;
/// The cached blocks of one class in one thread.
const DEPTH: usize = 16;
/// A thread's cache is emptied when it would exceed this, which also removes the classes that it no longer uses.
const THREAD_BYTES_MAX: usize = 512 << 10;
/// The alignment of cached blocks, and the smallest step between their sizes.
const GRAIN: usize = 16;
const CLASSES: usize = Class::of_size(BLOCK_BYTES_MAX).0 + 1;
/// The smallest free range that goes back to the kernel after [`conserve_memory`]. By default it is a whole huge page.
const PURGE_MIN_KIB: c_long = 64;

static IS_CACHING: AtomicBool = AtomicBool::new(true);

/// Returns free memory to the kernel sooner, in the whole process. This stops the caching: each block that an idle thread
/// keeps holds a whole page of mimalloc.
pub fn conserve_memory() {
    IS_CACHING.store(false, Relaxed);
    mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_min_size, PURGE_MIN_KIB);
}

/// For `#[global_allocator]`.
#[derive(Debug)]
pub struct Allocator;

/// Blocks of one size. The sizes are mimalloc's own: multiples of 16 up to 128, then four for each doubling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Class(usize);

impl Class {
    fn of(layout: Layout) -> Option<Self> {
        (layout.size() <= BLOCK_BYTES_MAX && layout.align() <= GRAIN).then(|| Self::of_size(layout.size()))
    }

    const fn of_size(size: usize) -> Self {
        let last_grain = size.saturating_sub(1) / GRAIN;
        let doublings = (last_grain | 4).ilog2() as usize - 2;
        Self(4 * doublings + (last_grain >> doublings))
    }

    fn layout(self) -> Layout {
        let doublings = (self.0 / 4).saturating_sub(1);
        let size = ((self.0 - 4 * doublings + 1) << doublings) * GRAIN;
        // SAFETY: `GRAIN` is a power of two, and the size is at most `BLOCK_BYTES_MAX`.
        unsafe { Layout::from_size_align_unchecked(size, GRAIN) }
    }
}

/// Free blocks that one thread owns.
struct Cache {
    bytes: Cell<usize>,
    lens: [Cell<usize>; CLASSES],
    stacks: [[Cell<*mut u8>; DEPTH]; CLASSES],
}

thread_local! {
    static CACHE: Cache = const { Cache::new() };
}

impl Cache {
    const fn new() -> Self {
        Self {
            bytes: Cell::new(0),
            lens: [const { Cell::new(0) }; CLASSES],
            stacks: [const { [const { Cell::new(ptr::null_mut()) }; DEPTH] }; CLASSES],
        }
    }

    fn pop(&self, class: Class) -> Option<*mut u8> {
        let top = self.lens[class.0].get().checked_sub(1)?;
        self.lens[class.0].set(top);
        self.bytes.update(|bytes| bytes - class.layout().size());
        Some(self.stacks[class.0][top].get())
    }

    /// Returns whether the cache has taken the block.
    ///
    /// # Safety
    /// The caller owns the block, which mimalloc has allocated with the layout of `class`.
    unsafe fn push(&self, class: Class, block: *mut u8) -> bool {
        let size = class.layout().size();
        if self.lens[class.0].get() == DEPTH || !IS_CACHING.load(Relaxed) {
            return false;
        }
        if self.bytes.get() + size > THREAD_BYTES_MAX {
            self.empty();
        }
        let len = self.lens[class.0].get();
        self.stacks[class.0][len].set(block);
        self.lens[class.0].set(len + 1);
        self.bytes.update(|bytes| bytes + size);
        true
    }

    #[cold]
    fn empty(&self) {
        for class in (0..CLASSES).map(Class) {
            while let Some(block) = self.pop(class) {
                // SAFETY: the cache owned the block, and `push` requires this layout.
                unsafe { MiMalloc.dealloc(block, class.layout()) };
            }
        }
    }
}

impl Drop for Cache {
    fn drop(&mut self) {
        self.empty();
    }
}

// SAFETY: a layout always has the same class, or none, and a class's layout fits all of its members. A block is in at
// most one cache, and only between its `dealloc` and its next `alloc`. After a thread has dropped its cache, `try_with`
// fails and mimalloc serves it directly.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let class = Class::of(layout);
        let cached = class.and_then(|class| CACHE.try_with(|cache| cache.pop(class)).ok()?);
        // SAFETY: neither layout is empty.
        cached.unwrap_or_else(|| unsafe { MiMalloc.alloc(class.map_or(layout, Class::layout)) })
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let class = Class::of(layout);
        // SAFETY: the caller gives the block up, and the invariant gives its layout.
        unsafe {
            if !class.is_some_and(|class| CACHE.try_with(|cache| cache.push(class, block)) == Ok(true)) {
                MiMalloc.dealloc(block, class.map_or(layout, Class::layout));
            }
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the layout is not empty, and a block that is not null has at least its size.
        unsafe {
            if Class::of(layout).is_none() {
                return MiMalloc.alloc_zeroed(layout);
            }
            let block = self.alloc(layout);
            if !block.is_null() {
                block.write_bytes(0, layout.size());
            }
            block
        }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller guarantees a valid new layout, and that `block` has the old one. A new block is distinct
        // from it, and both hold the copied bytes.
        unsafe {
            let resized = Layout::from_size_align_unchecked(size, layout.align());
            match (Class::of(layout), Class::of(resized)) {
                (None, None) => MiMalloc.realloc(block, layout, size),
                (old, new) if old == new => block,
                _ => {
                    let moved = self.alloc(resized);
                    if !moved.is_null() {
                        moved.copy_from_nonoverlapping(block, layout.size().min(size));
                        self.dealloc(block, layout);
                    }
                    moved
                }
            }
        }
    }
}
