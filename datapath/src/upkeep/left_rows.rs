//! Garbage rows that a pass had to leave, remembered for the next pass.

use ashlar_catalog::command::GarbageId;
use ashlar_types::DriveId;
use std::collections::BTreeSet;

/// Rows of a group that earlier passes left because of drives that were away. A pass begins behind them while these
/// drives stay away, so that their number costs nothing.
#[derive(Debug, Default)]
pub(crate) struct LeftRows {
    pub(crate) through: Option<GarbageId>,
    pub(crate) away: BTreeSet<DriveId>,
    pub(crate) passes: u32,
}
