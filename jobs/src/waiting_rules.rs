//! Buckets whose lifecycle rules are not applied, because an earlier build stored them without applying them.

use ashlar_member::{size::show_size, text::counted, warning::Warning};
use ashlar_runtime::sync::lock;
use std::sync::Mutex;

/// Buckets that a warning names.
pub(crate) const NAMED_MAX: usize = 3;

/// As this node saw them last.
#[derive(Debug, Default)]
pub struct WaitingRules(Mutex<Vec<Waiting>>);

/// A bucket, and what its rules would delete as far as that is counted.
#[derive(Clone, Debug, Default)]
pub(crate) struct Waiting {
    pub(crate) bucket: String,
    pub(crate) versions: u64,
    pub(crate) bytes: u64,
    /// The position at which the count continues; `None`: it is complete.
    pub(crate) next: Option<String>,
}

impl Waiting {
    fn shown(&self) -> String {
        let Self { bucket, versions, bytes, next } = self;
        let so_far = if next.is_some() { " so far, still counting" } else { "" };
        let word = counted(usize::try_from(*versions).unwrap_or(usize::MAX), "version");
        format!("{bucket} (would delete {versions} {word}, {}{so_far})", show_size(*bytes))
    }
}

impl WaitingRules {
    pub(crate) fn set(&self, buckets: Vec<Waiting>) {
        *lock(&self.0) = buckets;
    }

    pub fn warning(&self) -> Option<Warning> {
        let buckets = lock(&self.0);
        let first = &buckets.first()?.bucket;
        let mut named = buckets.iter().take(NAMED_MAX).map(Waiting::shown).collect::<Vec<_>>().join(", ");
        if let more @ 1.. = buckets.len().saturating_sub(NAMED_MAX) {
            named = format!("{named} and {more} more");
        }
        Some(Warning {
            code: "lifecycle-waiting",
            fields: [("bucket", first.to_string())].into(),
            what: format!("lifecycle rules of an earlier build or an import are not applied to {named}"),
            to_do: format!(
                "`ashlar bucket lifecycle plan {first}` shows what they would delete; `ashlar bucket lifecycle start {first}` applies them"
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_buckets_are_named_with_what_they_would_lose() {
        let waiting = WaitingRules::default();
        assert_eq!(waiting.warning(), None);
        let bucket = |name: &str| Waiting { bucket: name.into(), versions: 7, bytes: 2048, next: None };
        waiting.set(vec![bucket("a"), Waiting { next: Some("k".into()), versions: 1, ..bucket("b") }]);
        let named = "to a (would delete 7 versions, 2.0 KiB), b (would delete 1 version, 2.0 KiB so far, still counting)";
        assert!(waiting.warning().unwrap().what.ends_with(named));
        waiting.set(["a", "b", "c", "d", "e"].map(bucket).to_vec());
        assert!(waiting.warning().unwrap().what.ends_with("c (would delete 7 versions, 2.0 KiB) and 2 more"));
    }
}
