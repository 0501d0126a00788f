//! What a run does: which requests, of what size, by how many clients, for how long.

use serde::{Deserialize, Serialize};
use std::{fmt, time::Duration};

/// Of one object: its bytes are in memory.
pub const LEN_MAX: u64 = 1 << 30;
/// What S3 takes as a part that is not the last.
const PART_MIN: u64 = 5 << 20;
const PARTS_MAX: u64 = 10_000;
const CLIENTS_MAX: usize = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Operation {
    Put,
    Get,
    Head,
    /// A page of a thousand keys.
    List,
    Delete,
    /// All requests of one upload in parts, which count as one.
    Multipart,
}

impl Operation {
    pub const ALL: [(Self, &str); 6] = [
        (Self::Put, "put"),
        (Self::Get, "get"),
        (Self::Head, "head"),
        (Self::List, "list"),
        (Self::Delete, "delete"),
        (Self::Multipart, "multipart"),
    ];

    pub fn name(self) -> &'static str {
        Self::ALL.into_iter().find(|(operation, _)| *operation == self).map_or("", |(_, name)| name)
    }

    pub fn parse(text: &str) -> Option<Self> {
        let wanted = text.trim().to_ascii_lowercase();
        Self::ALL.into_iter().find(|(_, name)| *name == wanted).map(|(operation, _)| operation)
    }

    /// Needs objects that are there before.
    pub(crate) fn reads(self) -> bool {
        matches!(self, Self::Get | Self::Head | Self::List)
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// Things with how often each is taken, against the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Weighted<T>(Vec<(T, u32)>);

impl<T: Copy> Weighted<T> {
    /// Written as `ONE`, or `ONE=70,OTHER=30`. What an item is, `item` knows.
    pub fn parse<E: fmt::Display>(
        text: &str,
        item: impl Fn(&str) -> Result<T, E>,
    ) -> Result<Self, PlanError> {
        let choice = |part: &str| {
            let (name, weight) = part.split_once('=').unwrap_or((part, "1"));
            let weight: u32 = weight.trim().trim_end_matches('%').parse().map_err(|_| {
                PlanError::Mix(format!("`{part}`: the weight after `=` must be a whole number"))
            })?;
            Ok((item(name.trim()).map_err(|error| PlanError::Mix(error.to_string()))?, weight))
        };
        let choices: Vec<(T, u32)> = text.split(',').map(choice).collect::<Result<_, PlanError>>()?;
        if choices.iter().all(|(_, weight)| *weight == 0) {
            return Err(PlanError::Mix(format!(
                "`{text}` selects nothing: write, for example, `put=1` or `get=70,put=30`"
            )));
        }
        Ok(Self(choices))
    }

    pub fn one(item: T) -> Self {
        Self(vec![(item, 1)])
    }

    /// The same for the same number.
    pub(crate) fn pick(&self, random: u64) -> T {
        let sum: u64 = self.0.iter().map(|(_, weight)| u64::from(*weight)).sum();
        let mut left = random % sum.max(1);
        for (item, weight) in &self.0 {
            if left < u64::from(*weight) {
                return *item;
            }
            left -= u64::from(*weight);
        }
        self.0[0].0
    }

    pub fn items(&self) -> impl Iterator<Item = T> + '_ {
        self.0.iter().filter(|(_, weight)| *weight > 0).map(|(item, _)| *item)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    #[error("{0}")]
    Mix(String),
    #[error("the object size must be 1 to {LEN_MAX} bytes, not {0}")]
    Len(u64),
    #[error("parts must have at least {PART_MIN} bytes, and an upload at most {PARTS_MAX} parts")]
    Parts,
    #[error("the number of clients must be 1 to {CLIENTS_MAX}, not {0}")]
    Clients(usize),
    #[error("each of the {buckets} buckets needs a client, but there are only {clients}")]
    Buckets { buckets: usize, clients: usize },
    #[error("a run must last at least one second")]
    Time,
    #[error("the rate must be more than 0 requests per second")]
    Rate,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    pub mix: Weighted<Operation>,
    /// In bytes.
    pub sizes: Weighted<u64>,
    pub part_size: u64,
    pub clients: usize,
    /// Requests a second of all clients together, begun when they are due, whatever the store does. `None`: each client has
    /// one request at a time, and begins the next when that is answered.
    pub rate: Option<f64>,
    /// Not counted.
    pub warm_up: Duration,
    pub time: Duration,
    /// There before the run, for requests that read.
    pub objects: u64,
    /// Every byte that is read is compared with what was written.
    pub verify: bool,
    pub seed: u64,
    /// `None`: one is made, and deleted afterwards.
    pub bucket: Option<String>,
    /// The objects stay in that bucket.
    #[serde(default)]
    pub keep: bool,
    /// Buckets that the run makes; clients and objects are spread over them.
    #[serde(default = "one")]
    pub buckets: usize,
}

/// Runs that were kept before there could be several buckets had one.
fn one() -> usize {
    1
}

impl Plan {
    pub fn check(&self) -> Result<(), PlanError> {
        if let Some(len) = self.sizes.items().find(|len| !(1..=LEN_MAX).contains(len)) {
            return Err(PlanError::Len(len));
        }
        let has_parts = self.mix.items().any(|operation| operation == Operation::Multipart);
        let too_many = self.sizes.items().any(|len| len.div_ceil(self.part_size.max(1)) > PARTS_MAX);
        if has_parts && (self.part_size < PART_MIN || too_many) {
            return Err(PlanError::Parts);
        }
        if !(1..=CLIENTS_MAX).contains(&self.clients) {
            return Err(PlanError::Clients(self.clients));
        }
        if !(1..=self.clients).contains(&self.buckets) {
            return Err(PlanError::Buckets { buckets: self.buckets, clients: self.clients });
        }
        if self.time < Duration::from_secs(1) {
            return Err(PlanError::Time);
        }
        if self.rate.is_some_and(|rate| !rate.is_finite() || rate <= 0.0) {
            return Err(PlanError::Rate);
        }
        Ok(())
    }

    pub(crate) fn reads(&self) -> bool {
        self.mix.items().any(Operation::reads)
    }

    /// A client that has nothing to delete writes an object first.
    pub(crate) fn writes(&self) -> bool {
        self.mix.items().any(|operation| !operation.reads())
    }

    pub(crate) fn longest(&self) -> u64 {
        self.sizes.items().max().unwrap_or(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn operations(text: &str) -> Result<Weighted<Operation>, PlanError> {
        Weighted::parse(text, |name| Operation::parse(name).ok_or(format!("no {name}")))
    }

    #[test]
    fn a_mix_is_taken_as_people_write_it() {
        let mix = operations("GET=70%, put = 30").unwrap();
        let gets = (0..100).filter(|random| mix.pick(*random) == Operation::Get).count();
        assert_eq!(gets, 70);
        assert_eq!(operations("list").unwrap(), Weighted::one(Operation::List));
        for wrong in ["", "get=x", "post", "get=0", "get=-1", "get,,put"] {
            assert!(operations(wrong).is_err(), "{wrong}");
        }
    }
}
