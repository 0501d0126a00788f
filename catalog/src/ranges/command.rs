//! The commands of a split bucket. One that is out of date is refused with `Conflict`.

use super::{
    directory::{Move, Slice},
    map::{KeySpan, RangeMap},
    query::Fences,
    share::{Obstacle, Share, Update, Usage},
    slice::{Cursor, Page},
};
use ashlar_types::{GroupId, Timestamp, WriteEpoch, service::Quota};
use serde::{Deserialize, Serialize};

/// Changes of the directory. Each answers `Number`: the generation, unless it says otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HomeCommand {
    /// Replaces the moves, if the move number is still this one. The first plan creates the directory.
    Plan {
        move_number: u64,
        moves: Vec<Move>,
        is_manual: bool,
    },
    AddMember(GroupId),
    /// Begins the slice after this generation. One whose source is its target is skipped. Refused with `Retry` during a
    /// pause, a delete or a distribution of the quota.
    BeginSlice {
        after: u64,
        slice: Slice,
    },
    EndSlice {
        generation: u64,
        has_moved: bool,
    },
    /// All members have this update.
    Synced {
        revision: u64,
        floor: WriteEpoch,
    },
    /// Answers the number of the round. Refused with `Retry` during another.
    BeginRound,
    EndRound(u64),
    /// Answers the revision at which writes stop.
    BeginDelete,
    /// Seals the bucket, or allows writes again.
    EndDelete {
        revision: u64,
        is_empty: bool,
    },
    BeginCheck,
    EndCheck {
        generation: u64,
        owners: RangeMap<Option<GroupId>>,
        members: Vec<GroupId>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShareCommand {
    /// Creates the share if there is none. Answers `Purged`; with `more` it has to be repeated.
    Update(Box<Update>),
    AddFences(Fences),
    /// Answers `Sealed`. A repetition has the same answer.
    Seal {
        generation: u64,
        span: KeySpan,
        not_after: Timestamp,
    },
    /// Answers `Taken`. Refused with `Retry` while the target's clock or settings are behind the source's.
    Take {
        generation: u64,
        page: Box<Page>,
    },
    /// Removes some rows of a slice that its target owns, or of keys that a check has taken away. Answers `Purged`.
    Drop {
        generation: u64,
        limit: u32,
    },
    /// Withdraws the allowance. Answers `Usage`.
    Freeze {
        round: u64,
        quota_revision: u64,
    },
    Grant {
        round: u64,
        quota_revision: u64,
        extra: Quota,
    },
    /// Stops the slice in progress, for a check. Answers `Share`.
    Inspect {
        generation: u64,
    },
    /// The result of the check.
    Assign {
        generation: u64,
        owned: Vec<KeySpan>,
    },
    /// Removes some rows of a deleted bucket. Answers `Purged`.
    Purge {
        limit: u32,
    },
    /// `Update` for a bucket that has or had history.
    UpdateWithHistory(Box<Update>, Box<crate::history::Settings>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RangeDone {
    Number(u64),
    Sealed(Result<(), Obstacle>),
    /// The page that the target needs next. `None`: it owns the slice.
    Taken(Option<Cursor>),
    Usage(Usage),
    Share(Box<Share>),
}
