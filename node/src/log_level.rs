//! The log filter of the process, which the setting `log-level` changes while it runs.

use std::sync::OnceLock;
use tracing_subscriber::{
    Registry,
    filter::{LevelFilter, Targets},
    reload,
};

/// The prefix of our own targets. Libraries keep their levels, because some log URLs or passwords.
const OWN: &str = "ashlar";

/// The levels from the environment, and the handle that replaces them. Like the subscriber, they are process-wide.
static FILTER: OnceLock<(Targets, reload::Handle<Targets, Registry>)> = OnceLock::new();

pub(crate) fn filter(levels: Targets) -> reload::Layer<Targets, Registry> {
    let (filter, handle) = reload::Layer::new(levels.clone());
    FILTER.get_or_init(|| (levels, handle));
    filter
}

/// Applies the setting. A value that is no level restores those from the environment.
pub(crate) fn set(setting: Option<&str>) {
    let Some((configured, handle)) = FILTER.get() else { return };
    let level = setting.and_then(|level| level.parse::<LevelFilter>().ok());
    let wanted = configured.clone().with_targets(level.map(|level| (OWN, level)));
    if handle.with_current(|current| *current != wanted).unwrap_or(false) && handle.reload(wanted).is_ok() {
        tracing::info!(level = setting, "changed the log level");
    }
}
