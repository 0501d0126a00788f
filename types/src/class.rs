//! Storage classes, and the state of an archived version.

use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The storage classes, from warm to cold: lifecycle rules move versions in this direction alone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum StorageClass {
    #[default]
    Standard,
    ReducedRedundancy,
    StandardIa,
    IntelligentTiering,
    OnezoneIa,
    GlacierIr,
    Glacier,
    DeepArchive,
}

impl StorageClass {
    pub const ALL: [Self; 8] = [
        Self::Standard,
        Self::ReducedRedundancy,
        Self::StandardIa,
        Self::IntelligentTiering,
        Self::OnezoneIa,
        Self::GlacierIr,
        Self::Glacier,
        Self::DeepArchive,
    ];

    /// The name at AWS.
    pub fn name(self) -> &'static str {
        match self {
            Self::Standard => "STANDARD",
            Self::ReducedRedundancy => "REDUCED_REDUNDANCY",
            Self::StandardIa => "STANDARD_IA",
            Self::IntelligentTiering => "INTELLIGENT_TIERING",
            Self::OnezoneIa => "ONEZONE_IA",
            Self::GlacierIr => "GLACIER_IR",
            Self::Glacier => "GLACIER",
            Self::DeepArchive => "DEEP_ARCHIVE",
        }
    }

    /// Takes the names of compatible stores too. Versions keep a name as it was given.
    pub fn parse(name: &str) -> Option<Self> {
        match name {
            "IA" => Some(Self::StandardIa),
            "ARCHIVE" => Some(Self::Glacier),
            _ => Self::ALL.into_iter().find(|class| class.name() == name),
        }
    }

    /// The class of a version that keeps this name, or none.
    pub fn of(kept: Option<&str>) -> Self {
        kept.and_then(Self::parse).unwrap_or_default()
    }

    /// Whether the class is an archive once it has a profile.
    pub fn can_archive(self) -> bool {
        self >= Self::Glacier
    }
}

/// The state of an archived version. Its bytes are read only while it is restored.
///
/// ```text
/// Stored -RestoreObject-> Restoring -(every blob has its copy)-> Restored -(its time is over)-> Stored
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Archived {
    Stored,
    Restoring(RestoreTime),
    Restored { until: Timestamp },
}

/// The lifetime of a restored copy. The clock of the bucket's group makes a moment of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreTime {
    pub lasts_ms: u64,
    /// The end is rounded up to a multiple of this: to midnight, where days are real.
    pub step_ms: u64,
}

impl RestoreTime {
    pub fn end(self, from: Timestamp) -> Timestamp {
        let over = from.0.saturating_add(self.lasts_ms);
        Timestamp(over.checked_next_multiple_of(self.step_ms).unwrap_or(over))
    }
}

impl Archived {
    pub fn is_readable(self) -> bool {
        matches!(self, Self::Restored { .. })
    }

    /// The state after a RestoreObject; `None`: one is under way.
    pub fn restored(self, time: RestoreTime, now: Timestamp) -> Option<Self> {
        match self {
            Self::Stored => Some(Self::Restoring(time)),
            Self::Restoring(_) => None,
            Self::Restored { .. } => Some(Self::Restored { until: time.end(now) }),
        }
    }

    /// The form that records keep.
    pub(crate) fn to_text(self) -> String {
        match self {
            Self::Stored => "stored".to_owned(),
            Self::Restoring(RestoreTime { lasts_ms, step_ms }) => format!("restoring {lasts_ms} {step_ms}"),
            Self::Restored { until } => format!("restored {}", until.0),
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text.split(' ').collect::<Vec<_>>()[..] {
            ["stored"] => Some(Self::Stored),
            ["restoring", lasts, step] => Some(Self::Restoring(RestoreTime {
                lasts_ms: lasts.parse().ok()?,
                step_ms: step.parse().ok()?,
            })),
            ["restored", until] => Some(Self::Restored { until: Timestamp(until.parse().ok()?) }),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_are_kept_as_text() {
        let time = RestoreTime { lasts_ms: 200, step_ms: 100 };
        for (state, text) in [
            (Archived::Stored, "stored"),
            (Archived::Restoring(time), "restoring 200 100"),
            (Archived::Restored { until: time.end(Timestamp(101)) }, "restored 400"),
        ] {
            assert_eq!((state.to_text().as_str(), Archived::parse(text)), (text, Some(state)));
        }
        assert_eq!(Archived::parse("restored 1 more"), None);
    }
}
