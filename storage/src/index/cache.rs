//! The pages of runs that were read last. Runs never change, so nothing is ever invalidated.

use crate::sync::{Mutex, locked};
use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};

/// Parts with a lock each.
const STRIPES: usize = 8;
/// Memory of a page besides its bytes.
const PAGE_OVERHEAD: usize = 128;

/// The salt of a run and the offset of a page.
pub(super) type PageId = (u64, u64);

#[derive(Debug)]
pub(super) struct PageCache {
    stripes: [Mutex<Stripe>; STRIPES],
    stripe_bytes: usize,
}

#[derive(Debug, Default)]
struct Stripe {
    pages: BTreeMap<PageId, Bytes>,
    /// The oldest first.
    order: VecDeque<PageId>,
    bytes: usize,
}

impl PageCache {
    pub(super) fn new(bytes: usize) -> Self {
        Self {
            stripes: std::array::from_fn(|_| Mutex::new(Stripe::default())),
            stripe_bytes: bytes / STRIPES,
        }
    }

    fn stripe(&self, (salt, offset): PageId) -> &Mutex<Stripe> {
        let hash = (salt ^ offset).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        &self.stripes[usize::from(hash.to_be_bytes()[0]) % STRIPES]
    }

    pub(super) fn get(&self, id: PageId) -> Option<Bytes> {
        locked(self.stripe(id)).pages.get(&id).cloned()
    }

    pub(super) fn insert(&self, id: PageId, page: Bytes) {
        let (mut stripe, bytes) = (locked(self.stripe(id)), page.len() + PAGE_OVERHEAD);
        if stripe.pages.insert(id, page).is_none() {
            stripe.order.push_back(id);
            stripe.bytes += bytes;
        }
        while stripe.bytes > self.stripe_bytes
            && let Some(oldest) = stripe.order.pop_front()
        {
            stripe.bytes -= stripe.pages.remove(&oldest).map_or(0, |page| page.len() + PAGE_OVERHEAD);
        }
    }
}
