//! Counts of pending work in metadata groups: their sum, and their form in pings.

use ashlar_catalog::query::Work;
use ashlar_placement::{Exposure, Margin};
use ashlar_proto::node::{self as wire, GroupWork};
use ashlar_types::{DriveId, FailureDomain, Timestamp};

const DOMAINS: [FailureDomain; 4] =
    [FailureDomain::Drive, FailureDomain::Node, FailureDomain::Rack, FailureDomain::Zone];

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

pub(crate) fn exposure_to_wire(exposure: &Exposure) -> wire::Exposure {
    wire::Exposure {
        absent_drives: exposure.absent.iter().map(|drive| drive.0).collect(),
        domain: DOMAINS
            .iter()
            .zip(0..)
            .find(|(domain, _)| **domain == exposure.domain)
            .map_or(0, |(_, number)| number),
        domain_margin: u32::try_from(exposure.margin.domains).ok(),
        drive_margin: u32::try_from(exposure.margin.drives).ok(),
        critical_drives: exposure.critical.iter().map(|drive| drive.0).collect(),
        unavailable_chunks: exposure.unavailable,
        lost_chunks: exposure.lost,
        lost_old_copy_chunks: exposure.lost_old_copies,
        unavailable_old_copy_chunks: exposure.unavailable_old_copies,
    }
}

pub(crate) fn exposure_from_wire(exposure: &wire::Exposure) -> Exposure {
    let margin = |margin: Option<u32>| margin.map_or(usize::MAX, |margin| margin as usize);
    Exposure {
        absent: exposure.absent_drives.iter().copied().map(DriveId).collect(),
        domain: DOMAINS.get(exposure.domain as usize).copied().unwrap_or(FailureDomain::Drive),
        margin: Margin { domains: margin(exposure.domain_margin), drives: margin(exposure.drive_margin) },
        critical: exposure.critical_drives.iter().copied().map(DriveId).collect(),
        unavailable: exposure.unavailable_chunks,
        lost: exposure.lost_chunks,
        lost_old_copies: exposure.lost_old_copy_chunks,
        unavailable_old_copies: exposure.unavailable_old_copy_chunks,
    }
}
