//! Chooses the size of slices. Other commands of both groups wait while one is applied, and its keys while it moves.

use std::time::Duration;

pub(super) const ROWS_MAX: u32 = 500;
/// The commits of a smaller slice cost more than its rows.
const ROWS_MIN: u32 = 64;
/// For a slice with all its commits, while clients throttle background work.
const TARGET: Duration = Duration::from_millis(250);

pub(super) struct SliceSize(u32);

impl Default for SliceSize {
    fn default() -> Self {
        Self(ROWS_MIN)
    }
}

impl SliceSize {
    pub(super) fn rows(&self) -> u32 {
        self.0
    }

    pub(super) fn adjust(&mut self, took: Duration, is_throttled: bool) {
        if !is_throttled || took < TARGET / 2 {
            self.0 = ROWS_MAX.min(self.0 * 2);
        } else if took > TARGET {
            self.0 = ROWS_MIN.max(self.0 / 2);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slices_shrink_only_while_they_are_slow_and_clients_are_affected() {
        let mut size = SliceSize::default();
        let mut sizes = |took, is_throttled| {
            [(); 4].map(|()| {
                size.adjust(took, is_throttled);
                size.rows()
            })
        };
        assert_eq!(sizes(TARGET * 2, false), [128, 256, 500, 500]);
        assert_eq!(sizes(TARGET * 2, true), [250, 125, 64, 64]);
        assert_eq!(sizes(TARGET, true), [64; 4]);
        assert_eq!(sizes(TARGET / 4, true), [128, 256, 500, 500]);
    }
}
