//! Spans of object keys, and a value for every key.

use serde::{Deserialize, Serialize};

/// The keys from `start` up to, but without, `end`. The default is all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySpan {
    pub start: String,
    pub end: Option<String>,
}

impl KeySpan {
    pub fn contains(&self, key: &str) -> bool {
        self.start.as_str() <= key && self.end.as_deref().is_none_or(|end| key < end)
    }

    pub fn is_empty(&self) -> bool {
        !self.contains(&self.start)
    }

    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        let end = self.end.iter().chain(&other.end).min().cloned();
        Self { start: (&self.start).max(&other.start).clone(), end }
    }
}

/// Invariant: the first range starts at the empty text, starts ascend, and neighbours have different values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeMap<T>(Vec<(String, T)>);

impl<T: Default> Default for RangeMap<T> {
    fn default() -> Self {
        Self(vec![(String::new(), T::default())])
    }
}

impl<T: Copy + PartialEq> RangeMap<T> {
    pub fn new(value: T) -> Self {
        Self(vec![(String::new(), value)])
    }

    fn index(&self, key: &str) -> usize {
        self.0.partition_point(|(start, _)| start.as_str() <= key).saturating_sub(1)
    }

    pub fn get(&self, key: &str) -> T {
        self.0[self.index(key)].1
    }

    /// From the key to the end of its range.
    pub fn rest(&self, key: &str) -> KeySpan {
        KeySpan {
            start: key.to_owned(),
            end: self.0.get(self.index(key) + 1).map(|(start, _)| start.clone()),
        }
    }

    pub fn is_all(&self, span: &KeySpan, value: T) -> bool {
        self.get(&span.start) == value && self.rest(&span.start).intersection(span) == *span
    }

    pub fn set(&mut self, span: &KeySpan, value: T) {
        if span.is_empty() {
            return;
        }
        let after = span.end.clone().map(|end| (self.get(&end), end));
        self.0.retain(|(start, _)| !span.contains(start) && Some(start) != span.end.as_ref());
        let at = self.0.partition_point(|(start, _)| *start < span.start);
        let new = [(span.start.clone(), value)].into_iter().chain(after.map(|(value, end)| (end, value)));
        self.0.splice(at..at, new);
        self.0.dedup_by_key(|(_, value)| *value);
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = (KeySpan, T)> {
        self.0.iter().map(|(start, value)| (self.rest(start), *value))
    }

    pub fn spans_of(&self, wanted: T) -> impl Iterator<Item = KeySpan> {
        self.0.iter().filter(move |(_, value)| *value == wanted).map(|(start, _)| self.rest(start))
    }

    pub fn has(&self, wanted: T) -> bool {
        self.0.iter().any(|(_, value)| *value == wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_two_changes_give_each_key_its_last_value_in_the_fewest_ranges() {
        let keys = ["", "a", "a\0", "b", "c"];
        let ends = keys.map(Some).into_iter().chain([None]);
        let spans: Vec<_> = ends
            .flat_map(|end| keys.map(|start| KeySpan { start: start.into(), end: end.map(String::from) }))
            .collect();
        for (first, second, value) in
            spans.iter().flat_map(|a| spans.iter().flat_map(move |b| [0, 1, 2].map(|value| (a, b, value))))
        {
            let mut map = RangeMap::new(0);
            map.set(first, 1);
            map.set(second, value);
            let expected =
                keys.map(|key| if second.contains(key) { value } else { first.contains(key).into() });
            assert_eq!(keys.map(|key| map.get(key)), expected, "{first:?} {second:?}");
            assert_eq!(map.iter().len(), expected.chunk_by(i32::eq).count());
        }
    }
}
