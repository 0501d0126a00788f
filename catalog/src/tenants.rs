//! The limits of users, and usage by day and month. Group 0 stores both from feature level 6 on.

use crate::{encoding::Row, ranges::Usage};
use ashlar_types::{Timestamp, tenant::Limits};
use serde::{Deserialize, Serialize};

/// The user id under which the limits for new users are stored. No user has it.
pub const NEW_USERS: &str = "";
/// The most rows in one command or answer.
pub const USAGE_PAGE: usize = 1000;
/// Only users of the first release can have longer ids, and usage rows cut them.
const USER_LEN_MAX: usize = 1024;

impl Row for Limits {}
impl Row for Used {}

/// The length of time that a usage row covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Period {
    Day,
    Month,
}

impl Period {
    /// The name of the period that contains this time: `2027-01-31` or `2027-01`.
    pub fn name(self, time: Timestamp) -> String {
        let mut name = time.day();
        name.truncate(name.len() - if self == Self::Month { "-31".len() } else { 0 });
        name
    }

    /// The name of the oldest period that is kept.
    pub fn oldest(self, now: Timestamp) -> String {
        let days = if self == Self::Month { 400 } else { 40 };
        self.name(Timestamp(now.0.saturating_sub(days * 86_400_000)))
    }
}

/// The subject of a usage row.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct UsedBy {
    /// Empty for anonymous requests.
    pub user: String,
    /// Empty for requests without a bucket.
    pub bucket: String,
}

impl UsedBy {
    pub fn new(user: &str, bucket: &str) -> Self {
        let cut = |name: &str| name[..name.floor_char_boundary(USER_LEN_MAX)].replace('\0', "\u{fffd}");
        Self { user: cut(user), bucket: cut(bucket) }
    }
}

/// A user's requests to one bucket, and its size if the user owns it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Used {
    pub requests: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
    /// The highest samples of the period.
    pub stored: Usage,
}

impl Used {
    pub fn add(&mut self, more: &Self) {
        self.requests = self.requests.saturating_add(more.requests);
        self.received_bytes = self.received_bytes.saturating_add(more.received_bytes);
        self.sent_bytes = self.sent_bytes.saturating_add(more.sent_bytes);
        self.stored.bytes = self.stored.bytes.max(more.stored.bytes);
        self.stored.objects = self.stored.objects.max(more.stored.objects);
    }
}

/// Selects a page of the usage rows of one period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageQuery {
    pub period: Period,
    pub name: String,
    pub user: Option<String>,
    pub after: Option<UsedBy>,
}
