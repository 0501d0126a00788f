//! The settings `split-size` and `split-rate`, above which a bucket's keys in one metadata group are split.

use super::upkeep::ClusterSettings;
use crate::size::parse_size;

pub(crate) const SIZE: &str = "split-size";
pub(crate) const RATE: &str = "split-rate";
pub(crate) const OFF: &str = "off";
/// Half of what a group should have at most, so that a new replica is copied within minutes.
pub const SIZE_DEFAULT: u64 = 10 << 30;
/// Well below what a group can commit, so that it has room for the move.
pub const RATE_DEFAULT: u64 = 3000;
/// One slice.
const SIZE_MIN: u64 = 1 << 20;
/// Lower rates give too few samples.
const RATE_MIN: u64 = 50;

/// `None`: off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SplitLimits {
    pub bytes: Option<u64>,
    pub rate: Option<u64>,
}

impl SplitLimits {
    pub fn of(upkeep: &ClusterSettings) -> Self {
        Self {
            bytes: upkeep
                .get(SIZE)
                .and_then(|text| parse_size_limit(&text).ok())
                .unwrap_or(Some(SIZE_DEFAULT)),
            rate: upkeep
                .get(RATE)
                .and_then(|text| parse_rate_limit(&text).ok())
                .unwrap_or(Some(RATE_DEFAULT)),
        }
    }
}

pub(crate) fn parse_size_limit(text: &str) -> Result<Option<u64>, String> {
    match parse_size(text) {
        _ if text.trim().eq_ignore_ascii_case(OFF) => Ok(None),
        Ok(bytes) if bytes >= SIZE_MIN => Ok(Some(bytes)),
        Ok(_) => Err(format!("{SIZE} must be at least 1 MiB, or {OFF}")),
        Err(error) => Err(format!("{error}; use `{OFF}` to never split by size")),
    }
}

pub(crate) fn parse_rate_limit(text: &str) -> Result<Option<u64>, String> {
    match text.trim().parse() {
        _ if text.trim().eq_ignore_ascii_case(OFF) => Ok(None),
        Ok(rate) if rate >= RATE_MIN => Ok(Some(rate)),
        Ok(_) | Err(_) => {
            Err(format!("invalid value `{text}`: use a whole number of at least {RATE_MIN}, or {OFF}"))
        }
    }
}
