//! The groups whose changes wait for a head. `ages` keeps this up to date.

use ashlar_types::GroupId;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
    time::Duration,
};

#[derive(Debug, Default)]
pub(crate) struct Ages {
    pub(super) waiting: Mutex<BTreeMap<GroupId, Waiting>>,
    /// The groups whose last write the drives have refused for lack of space.
    pub(super) refused: Mutex<BTreeSet<GroupId>>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Waiting {
    /// The changes that the head had when this was seen.
    pub(super) listed: Option<u64>,
    /// Its age then by the group's clock, and that time by the monotonic one.
    pub(super) age: Duration,
    pub(super) at: Duration,
    pub(super) is_overtaken: bool,
}

impl Waiting {
    pub(super) fn age(&self, now: Duration) -> Duration {
        self.age + now.saturating_sub(self.at)
    }
}
