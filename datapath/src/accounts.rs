//! A gateway's cache of each user's limits and stored data. `quota` keeps it current.

use ashlar_catalog::ranges::Usage;
use ashlar_runtime::sync::ReadMostly;
use ashlar_types::tenant::Limits;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

/// The users whom this gateway has served lately.
#[derive(Default)]
pub(crate) struct Accounts(pub(crate) ReadMostly<BTreeMap<String, Arc<Account>>>);

#[derive(Default)]
pub(crate) struct Account {
    pub(crate) state: Mutex<State>,
    pub(crate) counting: tokio::sync::Mutex<()>,
    pub(crate) creating: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Default)]
pub(crate) struct State {
    /// The limits, and when they are read again.
    pub(crate) limits: Option<(Arc<Limits>, Duration)>,
    /// When the last count began, and when the next one may.
    pub(crate) count: Option<(Duration, Duration)>,
    /// The sum of the buckets that answered the last count.
    pub(crate) counted: Usage,
    /// The last count, and all commits that it may have missed.
    pub(crate) used: Usage,
    /// The sums of all commits that have begun, and that have ended.
    pub(crate) begun: Usage,
    pub(crate) ended: Usage,
}
