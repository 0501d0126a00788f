//! Verification of the audit log's hash chain.

use super::line::{Entry, Link};
use std::collections::BTreeSet;

/// Consecutive lines. They may start and end anywhere in the log.
#[derive(Debug, Default)]
pub struct Chain {
    pub changes: u64,
    /// Number and time of the first and the last entry.
    pub from: Option<(u64, String)>,
    pub until: Option<(u64, String)>,
    links: BTreeSet<Link>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Broken {
    #[error("line {line} was modified or is damaged")]
    Changed { line: usize },
    #[error("lines are missing or out of order before line {line}")]
    Missing { line: usize },
}

impl Chain {
    /// Adds the next file. It may start by repeating lines of earlier files, as a copy delivered twice does.
    pub fn extend(&mut self, text: &str) -> Result<(), Broken> {
        let mut before: Option<Link> = None;
        for (line, text) in (1..).zip(text.lines()) {
            let (entry, link) = Entry::of_line(text).ok_or(Broken::Changed { line })?;
            let is_repeated = self.links.contains(&link);
            let last = if is_repeated { before.as_ref() } else { self.links.last() };
            let follows = |last: &Link| (entry.number, &entry.previous) == (last.number + 1, &last.hash);
            if !last.is_none_or(follows) {
                return Err(Broken::Missing { line });
            }
            if !is_repeated {
                let at = Some((entry.number, entry.time));
                self.from = self.from.take().or_else(|| at.clone());
                (self.changes, self.until) = (self.changes + 1, at);
                self.links.insert(link.clone());
            }
            before = Some(link);
        }
        Ok(())
    }
}
