//! Garbage rows that a pass had to skip, remembered for the next pass.

use ashlar_catalog::command::GarbageId;
use ashlar_types::DriveId;
use std::collections::BTreeSet;

/// Rows of a group that earlier passes skipped because drives were down. While those drives stay down, a pass
/// starts after these rows, so their number costs nothing.
#[derive(Debug, Default)]
pub(crate) struct LeftRows {
    pub(crate) through: Option<GarbageId>,
    pub(crate) down: BTreeSet<DriveId>,
    pub(crate) passes: u32,
}
