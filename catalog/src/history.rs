//! The history of a bucket: its settings, its jobs, and the commands and queries about both. `state/history` applies them.

mod command;
mod job;
mod query;
mod settings;

pub use command::{DirectoryCommand, HOLD_TIME, HistoryCommand, HistoryDone, NewSnapshot, Undelete};
pub use job::{ChangeId, Cursor, Job, JobEnd, Keys, NAMED_MAX, Progress, Task};
pub use query::{
    Action, Actor, Change, ChangeKind, Coverage, Difference, Entries, HiddenVersion, HistoryAnswer,
    HistoryQuery, Listing, Page, Status, Summary, Usage,
};
pub use settings::{
    Budget, Deletion, Edit, KEEP_RANGE, Limit, Request, Schedule, Settings, Snapshot, SnapshotKind,
};
