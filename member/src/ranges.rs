//! Split buckets as an operator sees them: the moves that a command asks for, and the notes behind `ashlar status`.

mod notes;
mod plan;

pub use ashlar_metadata::ranges::{Progress, RangeError, ScanLease, SlicePause, SplitBucket};
pub use notes::Note;
pub use plan::{Layout, SplitError};
