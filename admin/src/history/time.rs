//! Moments as people type them. A time without an offset is in UTC.

use super::History;
use ashlar_member::cluster::settings::duration::{parse_duration, show_duration};
use ashlar_s3api::http_date::{format_iso, parse_iso};
use ashlar_types::{
    Timestamp,
    history::{Alias, BucketRef, HistoryError, Moment},
};
use std::time::Duration;
use tonic::Status;

pub(super) const DAY_MS: u64 = 86_400_000;
const EXAMPLES: &str =
    "write yesterday, 2h, 14:30, 2027-01-04, \"2027-01-04 14:30\" or 2027-01-04T14:30:00+01:00";

impl History<'_> {
    /// A time, or a snapshot that exists.
    pub(super) fn moment(&self, text: &str) -> Result<Moment, Status> {
        let own = [self.name.clone(), BucketRef::Id(self.info.id)];
        let alias = Alias::parse(text).filter(|alias| own.contains(&alias.bucket));
        let moment = alias.map(|alias| alias.moment).or_else(|| parse(text, self.now()));
        let exists = |moment: &Moment| match moment {
            Moment::Time(_) => true,
            Moment::Snapshot(name) => self.status.settings.snapshot(name).is_ok(),
        };
        moment.filter(exists).ok_or_else(|| {
            let name = &self.name;
            Status::invalid_argument(format!(
                "`{text}` is neither a time nor a snapshot of {name}; {EXAMPLES}, or see `ashlar bucket snapshot list {name}`"
            ))
        })
    }

    /// The time of the earliest change that `since` selects.
    pub(super) fn since(&self, text: Option<&str>) -> Result<Option<Timestamp>, Status> {
        match text.map(|text| self.moment(text)).transpose()? {
            None => Ok(None),
            Some(Moment::Time(time)) if time > self.now() => Err(self.refused(HistoryError::Future)),
            Some(Moment::Time(time)) => Ok(Some(time)),
            Some(Moment::Snapshot(name)) => {
                let snapshot = self.status.settings.snapshot(&name).map_err(|error| self.refused(error))?;
                Ok(Some(Timestamp(snapshot.time.0 + 1)))
            }
        }
    }

    /// Warns of the periods since then whose changes are not all known.
    pub(super) fn blind_spots(&self, since: Option<Timestamp>) -> Vec<String> {
        let beginning = match self.oldest() {
            None => Some("history is off, so only the versions that a snapshot has are known".to_owned()),
            Some(oldest)
                if since.is_none()
                    && self.status.settings.snapshots.iter().any(|snapshot| snapshot.time < oldest) =>
            {
                Some(format!(
                    "a key that was deleted before {} gets the version that a snapshot has, which may be older than its last",
                    oldest.rfc3339()
                ))
            }
            Some(oldest) => since.filter(|since| *since < oldest).map(|_| {
                format!(
                    "the history begins at {}; earlier changes may be missing",
                    Timestamp(oldest.0.next_multiple_of(1000)).rfc3339()
                )
            }),
        };
        let gaps = self.status.coverage.iter().flat_map(|coverage| &coverage.gaps);
        let gaps = gaps.filter(|(_, until)| Some(*until) > since);
        beginning
            .into_iter()
            .chain(gaps.map(|(from, until)| HistoryError::Gap(*from, *until).to_string()))
            .collect()
    }
}

pub(super) fn parse(text: &str, now: Timestamp) -> Option<Moment> {
    let (text, ago) = (text.trim().to_ascii_lowercase(), |ms| Timestamp(now.0.saturating_sub(ms)));
    if let Ok(age) = milliseconds(text.strip_suffix("ago").unwrap_or(&text)) {
        return Some(Moment::Time(ago(age)));
    }
    let dated = match text.find(':') {
        Some(..=2) => format!("{} {text}", now.day()),
        _ => text.replace("today", &now.day()).replace("yesterday", &ago(DAY_MS).day()),
    };
    parse_date(&dated).map(Moment::Time).or_else(|| Moment::parse(&text))
}

/// RFC 3339 in lower case, in which the offset, the seconds or the whole time may be missing.
fn parse_date(text: &str) -> Option<Timestamp> {
    let (day, rest) = text.split_at_checked("2027-01-04".len())?;
    let rest = if rest.is_empty() { "00:00" } else { rest.strip_prefix(['t', ' '])? };
    let (clock, zone) = rest.split_at(rest.find(['z', '+', '-', ' ']).unwrap_or(rest.len()));
    let zero = if clock.find(':') == Some(1) { "0" } else { "" };
    let seconds = if clock.matches(':').count() == 1 { ":00" } else { "" };
    let zone = if matches!(zone.trim(), "" | "z" | "utc") { "Z" } else { zone.trim() };
    parse_iso(&format!("{day}T{zero}{clock}{seconds}{zone}"))
}

/// Text that [`parse`] reads as the same time whenever it is called.
pub(super) fn fixed(time: Timestamp) -> String {
    format_iso(time).replace(".000Z", "Z")
}

pub(super) fn milliseconds(text: &str) -> Result<u64, String> {
    let duration = parse_duration(text).map_err(|error| error.to_string())?;
    Ok(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

pub(super) fn duration(ms: u64) -> String {
    show_duration(Duration::from_millis(ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Noon of 2027-01-04.
    const NOW: Timestamp = Timestamp(1_799_064_000_000);

    #[test]
    fn times_are_read_as_people_type_them() {
        for (text, expected) in [
            ("Yesterday", "2027-01-03T00:00:00Z"),
            ("yesterday 14:30", "2027-01-03T14:30:00Z"),
            ("9:05", "2027-01-04T09:05:00Z"),
            ("2 hours ago", "2027-01-04T10:00:00Z"),
            ("2027-01-02 08:00 UTC", "2027-01-02T08:00:00Z"),
            ("2027-01-02T08:00-02:00", "2027-01-02T10:00:00Z"),
            ("2027-01-02T08:00:01.250Z", "2027-01-02T08:00:01.250Z"),
            ("20270102T0800Z", "2027-01-02T08:00:00Z"),
        ] {
            let Some(Moment::Time(time)) = parse(text, NOW) else { panic!("{text}") };
            assert_eq!(fixed(time), expected);
        }
    }

    #[test]
    fn nothing_is_guessed() {
        for text in ["", "2", "2027-02-30", "01/02/2027", "2027-01-02 08:00 CET", "2:30 pm", "25:00"] {
            assert_eq!(parse(text, NOW), None, "{text}");
        }
        assert_eq!(parse("today2", NOW), Some(Moment::Snapshot("today2".into())));
    }
}
