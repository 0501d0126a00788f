//! Quotas: what a bucket may hold, checked where a write is applied.
//!
//! Bytes are those of all versions and of parts not yet completed; objects are versions that hold bytes, current or
//! not. A write is refused only if it adds to what is limited: a bucket that is over its quota, because that was lowered,
//! takes overwrites that do not grow, and deletes always.

use super::{apply::Applied, put::KeyContext};
use crate::{command::Refusal, ranges::Usage};
use ashlar_types::history::HistoryError;

/// What a write adds to the counters of its bucket, and what it takes away.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Growth {
    pub(super) bytes_added: u64,
    pub(super) bytes_freed: u64,
    pub(super) objects_added: u64,
    pub(super) objects_freed: u64,
}

impl KeyContext<'_> {
    /// To be asked before anything is changed.
    pub(super) fn check_quota(&self, growth: Growth) -> Applied<()> {
        if self.is_history_full && !self.is_of_pair() {
            return Err(HistoryError::Full.into());
        }
        let needed = Usage { bytes: growth.bytes_added, objects: growth.objects_added }
            .minus(Usage { bytes: growth.bytes_freed, objects: growth.objects_freed });
        match Usage::from(self.counts.counters).may_grow(needed, self.quota) {
            true => Ok(()),
            // The other site has acknowledged it already.
            false if self.is_of_pair() => Ok(()),
            false if self.is_split => Err(Refusal::AllowanceExceeded(needed).into()),
            false => Err(Refusal::QuotaExceeded.into()),
        }
    }
}
