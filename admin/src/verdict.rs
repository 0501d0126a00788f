//! The verdict on a cluster: whether its data is safe, whether reads and writes work, and what to do.
//!
//! [`judge`] is pure. It needs both the cluster map and the groups' pending work: a map in which every drive
//! is healthy says nothing about shards that were skipped or crowded together while a drive was down.

mod availability;
mod outage;
mod seen;
#[cfg(test)]
mod tests;
mod warnings;

pub(crate) use availability::group_margin;
pub use outage::Outage;
pub use seen::{GroupSeen, Seen};
pub(crate) use warnings::CLASS_UNWRITABLE;

use crate::running::Running;
use ashlar_catalog::query::Work;
use ashlar_member::{cluster::domains, text::counted, warning::Warning};
use ashlar_placement::{Margin, Phase};
use ashlar_proto::admin::RestoreReport;
use ashlar_types::{FailureDomain, Feature};
use availability::Availability;

/// Urgency, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    Safe,
    /// No danger is known, but the groups have not yet reported whether shards are missing.
    Unknown,
    /// Nothing is in danger, but something needs an operator or is waiting for repair.
    Look,
    /// A restore or recovery waits for its confirmation.
    Restored,
    /// Some data cannot be read or written, or would not be after one more loss.
    Danger,
}

impl Level {
    /// The value in `--json`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Safe => "safe",
            Self::Unknown => "unknown",
            Self::Look => "look",
            Self::Restored => "restored",
            Self::Danger => "danger",
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Verdict {
    pub level: Level,
    /// One line of at most 80 columns.
    pub line: String,
    /// Whether all data is sure to be readable now.
    pub reads: bool,
    /// Whether objects can be written now.
    pub writes: bool,
    /// Why reads or writes fail; `None` if both work.
    pub outage: Option<Outage>,
    /// All groups know which of their shards are missing or misplaced.
    pub is_counted: bool,
    /// Further losses of a `domain` that all readable data is sure to survive; 0 while that is not known.
    pub margin: usize,
    /// Nodes as soon as there are two.
    pub domain: FailureDomain,
    pub drive_margin: usize,
    /// Chunks with too few shards. They are no outage: nothing that comes back makes them readable.
    pub lost_chunks: u64,
    /// Present until a restore is confirmed.
    pub restore: Option<RestoreReport>,
    pub warnings: Vec<Warning>,
    /// Pending work of all groups; `None` until all have reported.
    pub work: Option<Work>,
}

impl Verdict {
    /// Whether reads work, apart from single lost objects. Health checks use this, because a restart cannot repair them.
    pub fn serves_reads(&self) -> bool {
        self.outage.is_none_or(Outage::affects_only_writes)
    }
}

/// The cluster as this node sees it now.
pub fn verdict(running: &Running) -> Verdict {
    judge(&Seen::by(running))
}

pub fn judge(seen: &Seen) -> Verdict {
    let map = &*seen.map;
    let standard = map.default_profile.and_then(|id| map.profiles.get(&id)).copied();
    let (Phase::Ready, Some(profile)) = (map.phase, standard) else { return forming() };
    let availability = Availability::of(seen, &profile);
    let (warnings, is_counted) = (warnings::of(seen, &availability), seen.is_counted());
    let sure = availability.sure_margin(seen);
    let is_available = availability.unreadable.is_empty() && availability.leaderless == 0 && sure.is_some();
    // Feature level 1 counts nothing, so the margin of the map is all that it can ever state.
    let sure = sure.filter(|_| is_counted || !map.has(Feature::WorkCounts));
    let Margin { domains: margin, drives: drive_margin } = sure.unwrap_or(Margin { domains: 0, drives: 0 });
    let writes = availability.taking >= availability.needed
        && availability.leaderless == 0
        && availability.short_of_space == 0;
    let (outage, lost_chunks) = (availability.outage(seen, is_available, writes), seen.lost_chunks());
    // Removing a dead rack lowers the designed margin, and makes nothing safer.
    let should_survive = availability.designed > 0 || domains::too_few(map, None).is_some();
    let level = if outage.is_some() || (availability.margin.domains == 0 && should_survive) {
        Level::Danger
    } else if seen.restore.is_some() {
        Level::Restored
    } else if lost_chunks > 0 || seen.may_have_lost_values() {
        Level::Danger
    } else if !is_counted {
        Level::Unknown
    } else if margin < availability.designed || availability.designed == 0 || !warnings.is_empty() {
        Level::Look
    } else {
        Level::Safe
    };
    let verdict = Verdict {
        level,
        line: String::new(),
        reads: is_available && lost_chunks == 0 && !seen.may_have_lost_values(),
        writes,
        outage,
        is_counted,
        margin,
        domain: map.margin_domain(),
        drive_margin,
        lost_chunks,
        warnings,
        work: seen.work(),
        restore: seen.restore.clone(),
    };
    Verdict { line: line(&verdict, &availability), ..verdict }
}

fn forming() -> Verdict {
    Verdict {
        level: Level::Unknown,
        line: Outage::NotBootstrapped.line(),
        reads: false,
        writes: false,
        outage: Some(Outage::NotBootstrapped),
        is_counted: false,
        margin: 0,
        domain: FailureDomain::default(),
        drive_margin: 0,
        lost_chunks: 0,
        restore: None,
        warnings: Vec::new(),
        work: None,
    }
}

fn line(verdict: &Verdict, availability: &Availability) -> String {
    if let Some(outage) = verdict.outage {
        return outage.line();
    }
    let (margin, domain) = (verdict.margin, verdict.domain.name());
    let is_class_unwritable = verdict.warnings.iter().any(|warning| warning.code == CLASS_UNWRITABLE);
    let work = if is_class_unwritable { "some writes fail" } else { "reads and writes work" };
    let other = if is_class_unwritable { work } else { "other reads and writes work" };
    match verdict.level {
        Level::Safe => {
            format!("SAFE: data survives the loss of {margin} more {}; {work}", counted(margin, domain))
        }
        Level::Unknown => format!("NOT KNOWN YET whether any shards are missing; {work}"),
        Level::Look if margin > 0 => {
            format!("LOOK: data survives the loss of {margin} more {}; {work}", counted(margin, domain))
        }
        Level::Look if availability.margin.domains > 0 => {
            format!("LOOK: some data may not survive the loss of a {domain}; {work}")
        }
        Level::Look => format!("LOOK: data does not survive the loss of a {domain}; {work}"),
        Level::Restored => "RESTORED: nothing is deleted until you run `ashlar restore confirm`".into(),
        Level::Danger if verdict.lost_chunks == 1 => format!("DANGER: 1 object is unreadable; {other}"),
        Level::Danger if verdict.lost_chunks > 1 => {
            format!("DANGER: up to {} objects are unreadable; {other}", verdict.lost_chunks)
        }
        Level::Danger if !verdict.reads => format!("DANGER: some small objects may be unreadable; {other}"),
        Level::Danger => format!("DANGER: the loss of one more {domain} makes data unreadable; {work}"),
    }
}
