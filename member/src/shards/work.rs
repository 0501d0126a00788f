//! Counts of pending work in metadata groups: their sum, and their form in pings.

use ashlar_catalog::query::Work;
use ashlar_proto::node::GroupWork;
use ashlar_types::Timestamp;

/// The starting value of a sum.
pub fn none() -> Work {
    Work { walked: true, exact: true, garbage_bytes: Some(0), ..Work::default() }
}

/// The work of two groups together.
pub fn sum(a: Work, b: Work) -> Work {
    Work {
        missing_slots: a.missing_slots + b.missing_slots,
        crowded_slots: a.crowded_slots + b.crowded_slots,
        worst_missing: a.worst_missing.max(b.worst_missing),
        repair_chunks: a.repair_chunks + b.repair_chunks,
        garbage_rows: a.garbage_rows + b.garbage_rows,
        garbage_bytes: a.garbage_bytes.zip(b.garbage_bytes).map(|(a, b)| a.saturating_add(b)),
        oldest_garbage: a.oldest_garbage.into_iter().chain(b.oldest_garbage).min(),
        walked: a.walked && b.walked,
        exact: a.exact && b.exact,
    }
}

pub fn to_wire(work: Work) -> GroupWork {
    GroupWork {
        missing_slots: work.missing_slots,
        crowded_slots: work.crowded_slots,
        worst_missing: work.worst_missing.into(),
        repair_chunks: work.repair_chunks,
        garbage_rows: work.garbage_rows,
        garbage_bytes: work.garbage_bytes,
        oldest_garbage_ms: work.oldest_garbage.map(|oldest| oldest.0),
        walked: work.walked,
        exact: work.exact,
    }
}

pub(crate) fn from_wire(work: &GroupWork) -> Work {
    Work {
        missing_slots: work.missing_slots,
        crowded_slots: work.crowded_slots,
        // A chunk has no more than 32 slots.
        worst_missing: u8::try_from(work.worst_missing).unwrap_or(u8::MAX),
        repair_chunks: work.repair_chunks,
        garbage_rows: work.garbage_rows,
        garbage_bytes: work.garbage_bytes,
        oldest_garbage: work.oldest_garbage_ms.map(Timestamp),
        walked: work.walked,
        exact: work.exact,
    }
}
