//! The oracle of the past: what a moment may show, given only when each client's write began and ended.
//!
//! A moment is a window of true time. A key may show any state that it could have had within the window. All keys of
//! a snapshot must fit one instant, so each read narrows its window. That is what forbids a later write without an
//! earlier one that it followed.

use crate::buckets::DAY;
use ashlar_sim::world::clock::SimTime;
use ashlar_types::{ETag, Timestamp};
use bytes::Bytes;
use std::collections::BTreeMap;

/// The true time in microseconds. No two events have the same.
pub(in crate::operations) type Tick = u64;
pub(in crate::operations) const SECOND: Tick = 1_000_000;
/// The groups' clocks differ from the true time by less.
pub(in crate::operations) const SKEW: Tick = SECOND / 4;
/// A command without a response takes effect within this time, or before any that begins after it.
const IN_FLIGHT: Tick = 60 * SECOND;

pub(in crate::operations) fn tick_of(time: Timestamp) -> Tick {
    time.0 * 1000
}

pub(in crate::operations) enum Effect {
    Put(Bytes),
    Delete,
    /// Any earlier state may return: by a delete of a version, a job or a restore.
    Revert,
}

struct Write {
    effect: Effect,
    began: Tick,
    acknowledged: Option<Tick>,
}

impl Write {
    fn end(&self) -> Tick {
        self.acknowledged.unwrap_or(self.began + IN_FLIGHT)
    }
}

/// A write that has begun. If it is dropped, its outcome stays unknown.
pub(in crate::operations) struct Begun(String, usize);

#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    pub(super) from: Tick,
    pub(super) until: Tick,
}

/// The fields of an object that both a listing and a read show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Shown {
    pub(super) size: u64,
    pub(super) etag: ETag,
    pub(super) modified: Timestamp,
}

/// A moment, and what clients have seen of it.
pub(super) struct View {
    pub(super) window: Window,
    /// Of a snapshot: the instants that explain all reads so far.
    instant: Option<Window>,
    seen: BTreeMap<String, Option<Shown>>,
}

impl View {
    pub(super) fn of_time(time: Timestamp) -> Self {
        let window = Window { from: tick_of(time) - SKEW, until: tick_of(time) + SKEW };
        Self { window, instant: None, seen: BTreeMap::new() }
    }

    /// Its window must be closed when the snapshot is known to exist.
    pub(super) fn of_snapshot(began: Tick) -> Self {
        let window = Window { from: began, until: Tick::MAX };
        Self { window, instant: Some(window), seen: BTreeMap::new() }
    }
}

#[derive(Default)]
pub(in crate::operations) struct Model {
    time: SimTime,
    last: Tick,
    writes: BTreeMap<String, Vec<Write>>,
    /// The prefix of the keys that a lifecycle rule deletes after a day.
    pub(super) expiring: Option<&'static str>,
    /// Moments before the tick may lack the key.
    purged: BTreeMap<String, Tick>,
}

impl Model {
    pub(super) fn new(time: SimTime) -> Self {
        Self { time, ..Self::default() }
    }

    pub(super) fn now(&mut self) -> Tick {
        self.last = tick_of(Timestamp(self.time.wall())).max(self.last + 1);
        self.last
    }

    pub(super) fn keys(&self) -> Vec<String> {
        self.writes.keys().cloned().collect()
    }

    pub(super) fn expires(&self, key: &str) -> bool {
        self.expiring.is_some_and(|prefix| key.starts_with(prefix))
    }

    pub(super) fn begin(&mut self, key: &str, effect: Effect) -> Begun {
        let (began, writes) = (self.now(), self.writes.entry(key.to_owned()).or_default());
        writes.push(Write { effect, began, acknowledged: None });
        Begun(key.to_owned(), writes.len() - 1)
    }

    pub(super) fn acknowledge(&mut self, Begun(key, index): Begun) {
        let now = self.now();
        self.writes.entry(key).or_default()[index].acknowledged = Some(now);
    }

    /// At the end of the window, a restore may have undone the writes within it.
    pub(super) fn lose(&mut self, lost: Window) {
        for writes in self.writes.values_mut() {
            if writes.iter().any(|write| write.end() >= lost.from) {
                writes.push(Write {
                    effect: Effect::Revert,
                    began: lost.until,
                    acknowledged: Some(lost.until),
                });
            }
        }
    }

    pub(super) fn purge(&mut self, key: &str) {
        let until = self.now() + IN_FLIGHT;
        self.purged.insert(key.to_owned(), until);
    }

    pub(super) fn is_purged(&self, key: &str, view: &View) -> bool {
        self.purged.get(key).is_some_and(|until| view.window.from < *until)
    }

    /// The states that the key could have had in the window, each with the part in which it could.
    fn states(&self, key: &str, window: Window) -> Vec<(Option<&Bytes>, Window)> {
        let writes = self.writes.get(key).map_or(&[][..], Vec::as_slice);
        let replaced = |end: Tick| {
            let later = writes.iter().filter(|write| write.began > end);
            later.filter_map(|write| write.acknowledged).fold(window.until, Tick::min)
        };
        let mut states = vec![(None, Window { from: window.from, until: replaced(0) })];
        for write in writes {
            let part = Window { from: write.began.max(window.from), until: replaced(write.end()) };
            if let Effect::Put(bytes) = &write.effect {
                let from = (write.began + DAY.as_secs() * SECOND - SKEW).max(window.from);
                states.extend(self.expires(key).then_some((None, Window { from, ..part })));
                states.push((Some(bytes), part));
                continue;
            }
            states.push((None, part));
            for earlier in writes.iter().filter(|earlier| earlier.began < write.end()) {
                if let (Effect::Revert, Effect::Put(bytes)) = (&write.effect, &earlier.effect) {
                    states.push((Some(bytes), part));
                }
            }
        }
        states.retain(|(_, part)| part.from <= part.until);
        states
    }

    /// Whether the moment certainly has an object of this length.
    pub(super) fn must_have(&self, view: &View, key: &str, len: usize) -> bool {
        let states = self.states(key, view.window);
        !self.is_purged(key, view) && states.iter().all(|(state, _)| state.map(Bytes::len) == Some(len))
    }

    /// Judges one key of a read or a listing. A listing has no bytes.
    pub(super) fn check(
        &self,
        view: &mut View,
        key: &str,
        shown: Option<&Shown>,
        bytes: Option<&[u8]>,
    ) -> Result<(), String> {
        if shown.is_none() && self.is_purged(key, view) {
            return Ok(());
        }
        let (size, states) = (shown.map(|shown| shown.size), self.states(key, view.window));
        let fitting = states.iter().filter(|(state, _)| {
            state.map(|state| state.len() as u64) == size
                && state.zip(bytes).is_none_or(|(state, bytes)| state[..] == *bytes)
        });
        let hull = |a: Window, b: Window| Window { from: a.from.min(b.from), until: a.until.max(b.until) };
        let Some(part) = fitting.map(|(_, part)| *part).reduce(hull) else {
            let sizes = Vec::from_iter(states.iter().map(|(state, _)| state.map(Bytes::len)));
            return Err(format!(
                "{key} is not as it was: it shows {shown:?}, and could have the sizes {sizes:?}"
            ));
        };
        let first = view.seen.entry(key.to_owned()).or_insert_with(|| shown.cloned());
        if first.as_ref() != shown {
            return Err(format!("two reads of {key} differ: {first:?} and {shown:?}"));
        }
        let Some(instant) = &mut view.instant else { return Ok(()) };
        if part.from > instant.until || part.until < instant.from {
            return Err(format!(
                "it has a later write without an earlier one: {key} with the size {size:?} fits {part:?}, and the other keys {instant:?}"
            ));
        }
        *instant = Window { from: instant.from.max(part.from), until: instant.until.min(part.until) };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Key `a` is written before the snapshot's command, `b` and then `c` during it, and `d` after it.
    fn judge(reads: &[(&str, Option<&str>)]) -> Result<(), String> {
        let put = |model: &mut Model, key| {
            let begun = model.begin(key, Effect::Put("x".into()));
            model.acknowledge(begun);
        };
        let mut model = Model::default();
        put(&mut model, "a");
        let mut view = View::of_snapshot(model.now());
        put(&mut model, "b");
        put(&mut model, "c");
        view.window.until = model.now();
        put(&mut model, "d");
        let shown = Shown { size: 1, etag: crate::content::tag_of(b"x"), modified: Timestamp(0) };
        reads.iter().try_for_each(|(key, text)| {
            model.check(&mut view, key, text.map(|_| &shown), text.map(str::as_bytes))
        })
    }

    #[test]
    fn a_snapshot_is_one_instant_during_its_command() {
        let x = Some("x");
        for (b, c) in [(None, None), (x, None), (x, x)] {
            assert_eq!(judge(&[("a", x), ("b", b), ("c", c), ("d", None)]), Ok(()));
        }
        for wrong in [("a", None), ("a", Some("y")), ("d", x), ("unwritten", x)] {
            assert!(judge(&[wrong]).unwrap_err().contains("not as it was"), "{wrong:?}");
        }
        assert!(judge(&[("b", None), ("c", x)]).unwrap_err().contains("without an earlier one"));
        assert!(judge(&[("b", None), ("b", x)]).unwrap_err().contains("differ"));
    }
}
