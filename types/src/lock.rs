//! Object lock: what keeps a version from being deleted
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/object-lock.html>).

use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockMode {
    /// A user with the permission may end it early.
    Governance,
    /// Nobody ends it earlier.
    Compliance,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    pub mode: LockMode,
    /// By the clock of the bucket's group.
    pub until: Timestamp,
}

/// How long a bucket keeps versions whose writers say nothing of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionPeriod {
    pub mode: LockMode,
    pub millis: u64,
}

/// Whether a request may end a GOVERNANCE retention.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Bypass {
    #[default]
    Nothing,
    Governance,
}

/// What protects a version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lock {
    pub retention: Option<Retention>,
    /// Of a version that is being written without a retention of its own: becomes one when it is committed.
    pub period: Option<RetentionPeriod>,
    /// `None`: it was never set.
    pub legal_hold: Option<bool>,
    /// The end of a GOVERNANCE retention that applies after a shorter COMPLIANCE one. Two sites have set one each.
    pub then: Option<Timestamp>,
}

impl LockMode {
    pub const ALL: [Self; 2] = [Self::Governance, Self::Compliance];

    /// As in headers and documents.
    pub fn name(self) -> &'static str {
        match self {
            Self::Governance => "GOVERNANCE",
            Self::Compliance => "COMPLIANCE",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mode| mode.name() == name)
    }
}

impl Lock {
    /// The retention that clients see at this time.
    pub fn retention_at(&self, now: Timestamp) -> Option<Retention> {
        let then = self.then.map(|until| Retention { mode: LockMode::Governance, until });
        self.retention.filter(|kept| kept.until > now).or(then).or(self.retention)
    }

    /// The end of the retention of this mode.
    pub fn until(&self, mode: LockMode) -> Option<Timestamp> {
        let then = self.then.filter(|_| mode == LockMode::Governance);
        self.retention.filter(|kept| kept.mode == mode).map(|kept| kept.until).or(then)
    }

    /// Replaces the retention that applies now. A longer one that follows it stays.
    pub fn set_retention(&mut self, retention: Option<Retention>, now: Timestamp) {
        let is_waiting = self.retention.is_some_and(|kept| kept.until > now);
        self.then = self.then.filter(|then| is_waiting && retention.is_some_and(|new| new.until < *then));
        self.retention = retention;
    }

    /// This lock after it has followed another as far as it may. Only with `lifts` does it get weaker, and never COMPLIANCE.
    #[must_use]
    pub fn following(
        mut self,
        retention: Option<Retention>,
        legal_hold: Option<bool>,
        now: Timestamp,
        lifts: bool,
    ) -> Self {
        let grows = self
            .retention
            .zip(retention)
            .is_some_and(|(own, other)| other.mode == LockMode::Compliance && other.until >= own.until);
        if self.may_become(retention, now, if lifts || grows { Bypass::Governance } else { Bypass::Nothing })
        {
            self.set_retention(retention, now);
        }
        if lifts || self.legal_hold != Some(true) {
            self.legal_hold = legal_hold;
        }
        self
    }

    pub fn is_unset(&self) -> bool {
        *self == Self::default()
    }

    /// Whether the version may not be deleted.
    pub fn holds(&self, now: Timestamp, bypass: Bypass) -> bool {
        let is_bypassed = |mode| bypass == Bypass::Governance && mode == LockMode::Governance;
        self.legal_hold == Some(true)
            || self.retention_at(now).is_some_and(|kept| kept.until > now && !is_bypassed(kept.mode))
    }

    /// Whether another retention may take the place of this one. Longer is always allowed.
    pub fn may_become(&self, other: Option<Retention>, now: Timestamp, bypass: Bypass) -> bool {
        match self.retention_at(now).filter(|kept| kept.until > now) {
            None => true,
            Some(kept) => {
                let is_longer =
                    other.is_some_and(|other| other.mode == kept.mode && other.until >= kept.until);
                is_longer || (bypass == Bypass::Governance && kept.mode == LockMode::Governance)
            }
        }
    }

    /// What a version has that is committed now.
    #[must_use]
    pub fn committed(mut self, now: Timestamp) -> Self {
        let period = self.period.take();
        let of_bucket = period.map(|RetentionPeriod { mode, millis }| Retention {
            mode,
            until: Timestamp(now.0.saturating_add(millis)),
        });
        Self { retention: self.retention.or(of_bucket), ..self }
    }

    /// As records keep it: words with a space between them.
    pub(crate) fn to_text(self) -> String {
        let mode = |mode| match mode {
            LockMode::Governance => "governance",
            LockMode::Compliance => "compliance",
        };
        let retention = self.retention.map(|kept| format!("{}={}", mode(kept.mode), kept.until.0));
        let period = self.period.map(|period| format!("{}+{}", mode(period.mode), period.millis));
        let hold = self.legal_hold.map(|on| if on { "hold" } else { "no-hold" }.to_owned());
        let then = self.then.map(|until| format!("then={}", until.0));
        [retention, period, hold, then].into_iter().flatten().collect::<Vec<_>>().join(" ")
    }

    /// `None`: a later release wrote it, or nobody did.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut lock = Self::default();
        for word in text.split(' ') {
            match word {
                "hold" => lock.legal_hold = Some(true),
                "no-hold" => lock.legal_hold = Some(false),
                _ if word.starts_with("then=") => {
                    lock.then = Some(Timestamp(word["then=".len()..].parse().ok()?))
                }
                _ => {
                    let at = word.find(['=', '+'])?;
                    let mode = match &word[..at] {
                        "governance" => LockMode::Governance,
                        "compliance" => LockMode::Compliance,
                        _ => return None,
                    };
                    let number = word[at + 1..].parse().ok()?;
                    if word.as_bytes()[at] == b'=' {
                        lock.retention = Some(Retention { mode, until: Timestamp(number) });
                    } else {
                        lock.period = Some(RetentionPeriod { mode, millis: number });
                    }
                }
            }
        }
        Some(lock)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use LockMode::{Compliance, Governance};
    use proptest::prelude::*;

    const NOW: Timestamp = Timestamp(1000);

    fn retention(mode: LockMode, until: u64) -> Option<Retention> {
        Some(Retention { mode, until: Timestamp(until) })
    }

    #[test]
    fn a_version_is_held_until_its_time_or_as_long_as_somebody_wants() {
        let lock = |retention, legal_hold| Lock { retention, legal_hold, ..Lock::default() };
        for (lock, holds, holds_bypassed) in [
            (lock(None, None), false, false),
            (lock(None, Some(false)), false, false),
            (lock(retention(Governance, 1001), None), true, false),
            (lock(retention(Compliance, 1001), None), true, true),
            (lock(retention(Compliance, 1000), None), false, false),
            (lock(retention(Governance, 1001), Some(true)), true, true),
        ] {
            assert_eq!(lock.holds(NOW, Bypass::Nothing), holds, "{lock:?}");
            assert_eq!(lock.holds(NOW, Bypass::Governance), holds_bypassed, "{lock:?}");
        }
    }

    #[test]
    fn a_retention_becomes_longer_and_shorter_only_by_those_who_may() {
        for (kept, other, allowed, allowed_bypassing) in [
            (None, retention(Governance, 5), true, true),
            (retention(Compliance, 1000), None, true, true),
            (retention(Governance, 2000), retention(Governance, 2000), true, true),
            (retention(Governance, 2000), retention(Governance, 1999), false, true),
            (retention(Governance, 2000), retention(Compliance, 3000), false, true),
            (retention(Governance, 2000), None, false, true),
            (retention(Compliance, 2000), retention(Compliance, 3000), true, true),
            (retention(Compliance, 2000), retention(Compliance, 1999), false, false),
            (retention(Compliance, 2000), retention(Governance, 3000), false, false),
        ] {
            let lock = Lock { retention: kept, ..Lock::default() };
            assert_eq!(lock.may_become(other, NOW, Bypass::Nothing), allowed, "{kept:?} {other:?}");
            assert_eq!(
                lock.may_become(other, NOW, Bypass::Governance),
                allowed_bypassing,
                "{kept:?} {other:?}"
            );
        }
    }

    #[test]
    fn a_bucket_keeps_what_has_no_retention_of_its_own() {
        let period = Some(RetentionPeriod { mode: Governance, millis: 50 });
        let lock = Lock { period, ..Lock::default() };
        assert_eq!(lock.committed(NOW), Lock { retention: retention(Governance, 1050), ..Lock::default() });
        let own = Lock { retention: retention(Compliance, 1001), period, ..Lock::default() };
        assert_eq!(own.committed(NOW), Lock { period: None, ..own });
    }

    proptest! {
        #[test]
        fn locks_are_kept_as_text(
            until in proptest::option::of((any::<bool>(), any::<u64>())),
            millis in proptest::option::of((any::<bool>(), any::<u64>())),
            legal_hold: Option<bool>,
            then: Option<u64>,
        ) {
            let mode = |strict| if strict { Compliance } else { Governance };
            let lock = Lock {
                retention: until.map(|(strict, at)| Retention { mode: mode(strict), until: Timestamp(at) }),
                period: millis.map(|(strict, millis)| RetentionPeriod { mode: mode(strict), millis }),
                legal_hold,
                then: then.map(Timestamp),
            };
            prop_assert_eq!(Lock::parse(&lock.to_text()), (!lock.is_unset()).then_some(lock));
        }
    }

    #[test]
    fn other_words_are_no_lock() {
        for text in ["", "held", "governance", "governance=", "compliance=-1", "hold  no-hold"] {
            assert_eq!(Lock::parse(text), None, "{text}");
        }
    }
}
