//! Object lock of a bucket: that versions can be locked, and how long new ones are kept whose writers say nothing of it.

use super::{Document, word};
use crate::{
    error::{ErrorCode, S3Error, S3Result},
    http_date,
    xml::{Element, XmlWriter},
};
use ashlar_types::{LockMode, Retention, RetentionPeriod, Timestamp};

const DAY_MILLIS: u64 = 86_400_000;
/// As AWS has them.
const DAYS_MAX: u64 = 36_500;
const YEARS_MAX: u64 = 100;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ObjectLock {
    rule: Option<Rule>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Rule {
    mode: LockMode,
    term: Term,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Term {
    Days(u64),
    Years(u64),
}

impl ObjectLock {
    /// The default retention of a version whose write begins `now`.
    ///
    /// It counts from the commit, which is at most a day later. The length of a year depends on when it begins, so
    /// the longer one is taken: a retention may end a day late, never early.
    pub(crate) fn period(self, now: Timestamp) -> Option<RetentionPeriod> {
        self.rule.map(|Rule { mode, term }| {
            let millis = term.millis_from(now).max(term.millis_from(Timestamp(now.0 + DAY_MILLIS)));
            RetentionPeriod { mode, millis }
        })
    }

    pub(crate) fn counts_years(self) -> bool {
        matches!(self.rule, Some(Rule { term: Term::Years(_), .. }))
    }

    /// An upload may stay open until its years contain another leap day than when it began with `period`. Gives the
    /// retention that its version needs then. `None`: the period is long enough, or is that of an earlier rule.
    pub(crate) fn corrected(self, period: RetentionPeriod, committed: Timestamp) -> Option<Retention> {
        let Rule { mode, term: term @ Term::Years(years) } = self.rule? else { return None };
        let needed = term.millis_from(committed);
        let lacks_leap_days =
            mode == period.mode && (years * 365 * DAY_MILLIS..needed).contains(&period.millis);
        lacks_leap_days.then_some(Retention { mode, until: Timestamp(committed.0 + needed) })
    }
}

impl Term {
    fn millis_from(self, start: Timestamp) -> u64 {
        match self {
            Self::Days(days) => days * DAY_MILLIS,
            Self::Years(years) => http_date::years_after(start, years).0.saturating_sub(start.0),
        }
    }
}

impl Document for ObjectLock {
    const NAME: &'static str = "object-lock";
    const ROOT: &'static str = "ObjectLockConfiguration";
    const ABSENT: ErrorCode = ErrorCode::ObjectLockConfigurationNotFoundError;

    fn read(root: &Element) -> S3Result<Self> {
        if word(root, "ObjectLockEnabled")? != "Enabled" {
            return Err(ErrorCode::MalformedXML.into());
        }
        let Some(rule) = root.child("Rule") else { return Ok(Self::default()) };
        let retention = rule.child("DefaultRetention").ok_or(ErrorCode::MalformedXML)?;
        let mode = LockMode::from_name(word(retention, "Mode")?).ok_or(ErrorCode::MalformedXML)?;
        let number = |name: &str, max: u64| -> S3Result<Option<u64>> {
            let Some(text) = retention.child(name).map(Element::trimmed) else { return Ok(None) };
            let number: i64 = text.parse().map_err(|_| ErrorCode::MalformedXML)?;
            match u64::try_from(number) {
                Ok(0) | Err(_) => Err(ErrorCode::InvalidRetentionPeriod.into()),
                Ok(number) if number > max => {
                    Err(S3Error::invalid_argument(name, text, "Default retention period too large."))
                }
                Ok(number) => Ok(Some(number)),
            }
        };
        let term = match (number("Days", DAYS_MAX)?, number("Years", YEARS_MAX)?) {
            (Some(days), None) => Term::Days(days),
            (None, Some(years)) => Term::Years(years),
            (Some(_), Some(_)) | (None, None) => return Err(ErrorCode::MalformedXML.into()),
        };
        Ok(Self { rule: Some(Rule { mode, term }) })
    }

    fn write(&self, xml: &mut XmlWriter) {
        xml.element("ObjectLockEnabled", "Enabled");
        let Some(Rule { mode, term }) = self.rule else { return };
        xml.open("Rule").open("DefaultRetention").element("Mode", mode.name());
        match term {
            Term::Days(days) => xml.element("Days", days),
            Term::Years(years) => xml.element("Years", years),
        };
        xml.close().close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_years(years: u64) -> ObjectLock {
        ObjectLock { rule: Some(Rule { mode: LockMode::Compliance, term: Term::Years(years) }) }
    }

    fn noon(day: &str) -> Timestamp {
        http_date::parse_iso(&format!("{day}T12:00:00Z")).unwrap()
    }

    #[test]
    fn years_are_those_of_the_calendar() {
        for (begins, years, ends) in [
            ("2026-12-26", 1, "2027-12-26"),
            ("2026-12-26", 7, "2033-12-26"),
            ("2027-03-01", 1, "2028-03-01"),
            ("2028-02-29", 1, "2029-03-01"),
            ("2028-02-29", 4, "2032-02-29"),
            ("2096-02-29", 4, "2100-03-01"),
            ("2026-06-01", 100, "2126-06-01"),
        ] {
            let period = of_years(years).period(noon(begins)).unwrap();
            assert_eq!(Timestamp(noon(begins).0 + period.millis), noon(ends), "{begins} and {years}");
        }
    }

    #[test]
    fn a_write_that_takes_up_to_a_day_is_never_released_early() {
        for (day, years) in (0..1500).flat_map(|day| [1, 4, 7].map(|years| (day, years))) {
            let begins = Timestamp(noon("2026-01-01").0 + day * DAY_MILLIS);
            let period = of_years(years).period(begins).unwrap();
            for committed in [begins.0, begins.0 + DAY_MILLIS] {
                let due = http_date::years_after(Timestamp(committed), years).0;
                assert!((due..=due + DAY_MILLIS).contains(&(committed + period.millis)), "{day} {years}");
            }
        }
    }
}
