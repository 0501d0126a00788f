//! Sums requests and bytes by user, bucket, client and operation, for `ashlar top`, `ashlar usage` and the metrics.

use crate::traffic::Traffic;
use ashlar_runtime::sync::{Striped, lock};
use serde::{Deserialize, Serialize};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap, VecDeque},
    net::IpAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

pub const TOP_SECONDS: u32 = 5;
/// The rows of a table that are kept for each second and order.
pub const TOP_ROWS: usize = 100;
/// So many users, and as many buckets, have metric series of their own.
pub const SERIES_MAX: usize = 200;
const SERIES_IDLE: Duration = Duration::from_mins(10);
/// The pairs of user and bucket whose usage waits to be stored. Further ones are added to [`OTHER`].
const UNSTORED_MAX: usize = 200_000;

pub const ANONYMOUS: &str = "(anonymous)";
pub const OTHER: &str = "(other)";
const NOT_AUTHORISED: &str = "(not authorised)";

/// The measures by which rows can be the busiest.
pub const ORDERS: [(&str, Order); 3] = [
    ("requests", |tally| tally.traffic.requests()),
    ("bytes", |tally| tally.traffic.received_bytes + tally.traffic.sent_bytes),
    ("errors", |tally| tally.traffic.errors + tally.client_errors),
];

pub type Order = fn(&Tally) -> u64;
/// A user and a bucket. The first is empty for anonymous requests, the second for those without a bucket.
pub type Pair = (Arc<str>, Arc<str>);
/// Requests, received bytes and sent bytes.
pub type Amounts = [u64; 3];
/// The tables of users, buckets, clients and operations.
pub type Top = [BTreeMap<String, Tally>; 4];

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Tally {
    pub traffic: Traffic,
    pub client_errors: u64,
}

impl Tally {
    fn add(&mut self, other: &Self) {
        self.traffic.add(&other.traffic);
        self.client_errors += other.client_errors;
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Source {
    /// `None` unless the request was authorised.
    pub(super) charged: Option<Pair>,
    pub(super) client: Option<IpAddr>,
    pub(super) operation: &'static str,
}

#[derive(Debug, Default)]
pub struct Activity {
    /// The counts of the current second. Requests touch nothing else.
    counts: Striped<Mutex<HashMap<Source, Tally>>>,
    sums: Mutex<Sums>,
}

#[derive(Debug, Default)]
struct Sums {
    second: Top,
    seconds: VecDeque<Top>,
    unstored: BTreeMap<Pair, Amounts>,
    /// The totals of users and of buckets, each with the time of its last request.
    series: [BTreeMap<String, (Tally, Duration)>; 2],
}

impl Activity {
    pub(super) fn count(&self, source: Source, [received, sent]: [u64; 2], end: Option<(u16, Duration)>) {
        let mut counts = lock(self.counts.local());
        let tally = counts.entry(source).or_default();
        tally.traffic.received_bytes += received;
        tally.traffic.sent_bytes += sent;
        if let Some((status, duration)) = end {
            tally.traffic.count(status, duration);
            tally.client_errors += u64::from(status / 100 == 4);
        }
    }

    fn drain(&self, sums: &mut Sums) {
        for (source, tally) in self.counts.iter().flat_map(|counts| std::mem::take(&mut *lock(counts))) {
            let (user, bucket) = match &source.charged {
                Some((user, bucket)) => (if user.is_empty() { ANONYMOUS } else { user }, &**bucket),
                None => (NOT_AUTHORISED, ""),
            };
            let client = source.client.map(|client| client.to_string()).unwrap_or_default();
            for (table, name) in sums.second.iter_mut().zip([user, bucket, &client, source.operation]) {
                if !name.is_empty() {
                    table.entry(name.to_owned()).or_default().add(&tally);
                }
            }
            let Some(pair) = source.charged else { continue };
            let fits = sums.unstored.len() < UNSTORED_MAX || sums.unstored.contains_key(&pair);
            let [requests, received, sent] =
                sums.unstored.entry(if fits { pair } else { (OTHER.into(), "".into()) }).or_default();
            *requests += tally.traffic.requests();
            *received += tally.traffic.received_bytes;
            *sent += tally.traffic.sent_bytes;
        }
    }

    /// Ends a second.
    pub(super) fn collect(&self, now: Duration) {
        let sums = &mut *lock(&self.sums);
        self.drain(sums);
        let second = std::mem::take(&mut sums.second);
        for (series, table) in sums.series.iter_mut().zip(&second) {
            series.retain(|_, (_, last)| now < *last + SERIES_IDLE);
            for (name, tally) in busiest(table, ORDERS[0].1) {
                let name = if series.len() < SERIES_MAX || series.contains_key(name) { name } else { OTHER };
                let (total, last) = series.entry(name.to_owned()).or_default();
                total.add(tally);
                *last = now;
            }
        }
        sums.seconds.push_front(shortened(second));
        sums.seconds.truncate(TOP_SECONDS as usize);
    }

    /// The busiest rows of the last [`TOP_SECONDS`].
    pub fn top(&self) -> Top {
        shortened(merged(&lock(&self.sums).seconds))
    }

    /// The usage since the last call.
    pub fn take_usage(&self) -> BTreeMap<Pair, Amounts> {
        let sums = &mut *lock(&self.sums);
        self.drain(sums);
        std::mem::take(&mut sums.unstored)
    }

    /// The totals of the users, and of the buckets, that have metric series.
    pub fn series(&self) -> [Vec<(String, Tally)>; 2] {
        let sums = lock(&self.sums);
        sums.series
            .each_ref()
            .map(|series| series.iter().map(|(name, (total, _))| (name.clone(), total.clone())).collect())
    }
}

pub fn merged<'a>(parts: impl IntoIterator<Item = &'a Top>) -> Top {
    let mut all = Top::default();
    for (index, table) in parts.into_iter().flat_map(|part| part.iter().enumerate()) {
        table.iter().for_each(|(name, tally)| all[index].entry(name.clone()).or_default().add(tally));
    }
    all
}

/// The rows of a table, the busiest first. Bytes decide among equals.
pub fn busiest(table: &BTreeMap<String, Tally>, order: Order) -> Vec<(&String, &Tally)> {
    let mut rows = Vec::from_iter(table);
    rows.sort_by_cached_key(|(_, tally)| Reverse((order(tally), ORDERS[1].1(tally))));
    rows
}

fn shortened(top: Top) -> Top {
    top.map(|table| {
        let kept = ORDERS.iter().flat_map(|(_, order)| busiest(&table, *order).into_iter().take(TOP_ROWS));
        kept.map(|(name, tally)| (name.clone(), tally.clone())).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_busiest_are_found_among_many_in_bounded_memory_and_no_usage_is_lost() {
        let activity = Activity::default();
        let count = |name: &str, bytes| {
            let source =
                Source { charged: Some((name.into(), name.into())), client: None, operation: "GetObject" };
            activity.count(source, [0, bytes], Some((200, Duration::ZERO)));
        };
        for second in 0..21 {
            (0..10_000).for_each(|number| count(&format!("user-{second}-{number}"), 1));
            (0..3).for_each(|_| count("z-frequent", 0));
            count("z-large", 1000);
            activity.collect(Duration::from_secs(second));
        }
        let [users, ..] = activity.top();
        assert!(users.len() <= 3 * TOP_ROWS);
        assert_eq!((users["z-frequent"].traffic.requests(), users["z-large"].traffic.sent_bytes), (15, 5000));
        assert_eq!(activity.series().map(|series| series.len()), [SERIES_MAX + 1; 2]);
        let usage = activity.take_usage();
        assert_eq!(
            (usage.len(), usage.values().map(|amounts| amounts[0]).sum()),
            (UNSTORED_MAX + 1, 21 * 10_004_u64)
        );
    }
}
