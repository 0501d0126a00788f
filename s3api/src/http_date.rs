//! Dates in the forms that S3 uses: HTTP headers, XML and signatures.
//!
//! A date before 1970 is read as 1970, and one after the year 9999 is read and written as that year's end: neither says
//! anything different to a condition, and both ends are far from any object.

use ashlar_types::Timestamp;
use std::{ops::Range, time::Duration};
use time::{
    Month, OffsetDateTime, PrimitiveDateTime,
    format_description::{BorrowedFormatItem, well_known::Rfc2822, well_known::Rfc3339},
    macros::{datetime, format_description},
};

type Format = &'static [BorrowedFormatItem<'static>];

const IMF_FIXDATE: Format =
    format_description!("[weekday repr:short], [day] [month repr:short] [year] [hour]:[minute]:[second] GMT");
/// RFC 850 without weekday and century, which are cut off first.
const RFC_850: Format = format_description!("[day]-[month repr:short]-[year] [hour]:[minute]:[second] GMT");
const ASCTIME: Format = format_description!(
    "[weekday repr:short] [month repr:short] [day padding:space] [hour]:[minute]:[second] [year]"
);
const AMZ_DATE: Format = format_description!("[year][month][day]T[hour][minute][second]Z");

const LATEST: OffsetDateTime = datetime!(9999-12-31 23:59:59 UTC);

const WEEKDAYS: [&[u8; 3]; 7] = [b"Mon", b"Tue", b"Wed", b"Thu", b"Fri", b"Sat", b"Sun"];
const MONTHS: [&[u8; 3]; 12] =
    [b"Jan", b"Feb", b"Mar", b"Apr", b"May", b"Jun", b"Jul", b"Aug", b"Sep", b"Oct", b"Nov", b"Dec"];

/// `Sun, 06 Nov 1994 08:49:37 GMT`, as in `Last-Modified` and `Date`.
pub fn format_http(time: Timestamp) -> String {
    let mut text = *b"Day, 00 Mon 0000 00:00:00 GMT";
    let date = date(time);
    text[..3].copy_from_slice(WEEKDAYS[usize::from(date.weekday().number_days_from_monday())]);
    text[8..11].copy_from_slice(MONTHS[usize::from(u8::from(date.month())) - 1]);
    let [year, _, day, hour, minute, second] = numbers(date);
    let text = with_numbers(text, &[(5..7, day), (12..16, year)]);
    ascii(with_numbers(text, &[(17..19, hour), (20..22, minute), (23..25, second)]))
}

/// `06/Nov/1994:08:49:37 +0000`, as in logs of web servers.
pub fn format_log(time: Timestamp) -> String {
    let mut text = *b"00/Mon/0000:00:00:00 +0000";
    let date = date(time);
    text[3..6].copy_from_slice(MONTHS[usize::from(u8::from(date.month())) - 1]);
    let [year, _, day, hour, minute, second] = numbers(date);
    let text = with_numbers(text, &[(0..2, day), (7..11, year)]);
    ascii(with_numbers(text, &[(12..14, hour), (15..17, minute), (18..20, second)]))
}

/// The form of [`format_http`], the obsolete forms of RFC 9110 section 5.6.7, and RFC 2822 with any offset, which
/// some clients send.
pub fn parse_http(text: &str) -> Option<Timestamp> {
    let text = text.trim_ascii();
    if let Ok(date) = PrimitiveDateTime::parse(text, IMF_FIXDATE) {
        return Some(timestamp(date.assume_utc()));
    }
    if let Ok(date) = PrimitiveDateTime::parse(text, ASCTIME) {
        return Some(timestamp(date.assume_utc()));
    }
    if let Some(date) = rfc_850(text) {
        return Some(date);
    }
    OffsetDateTime::parse(text, &Rfc2822).ok().map(timestamp)
}

/// `2006-02-03T16:45:09.000Z`, as in XML.
pub fn format_iso(time: Timestamp) -> String {
    let date = date(time);
    let [year, month, day, hour, minute, second] = numbers(date);
    let time = [(11..13, hour), (14..16, minute), (17..19, second), (20..23, date.millisecond().into())];
    let text = with_numbers(*b"0000-00-00T00:00:00.000Z", &[(0..4, year), (5..7, month), (8..10, day)]);
    ascii(with_numbers(text, &time))
}

/// The same of the second's beginning: S3 keeps no fractions, so that a listing and a `Last-Modified` are equal.
pub fn format_iso_seconds(time: Timestamp) -> String {
    format_iso(Timestamp(time.seconds() * 1000))
}

/// Any form of RFC 3339: with or without fraction, with any offset.
pub fn parse_iso(text: &str) -> Option<Timestamp> {
    OffsetDateTime::parse(text.trim_ascii(), &Rfc3339).ok().map(timestamp)
}

/// `20130524T000000Z`, as in `x-amz-date`.
pub fn format_amz(time: Timestamp) -> String {
    let [year, month, day, hour, minute, second] = numbers(date(time));
    let text = with_numbers(*b"00000000T000000Z", &[(0..4, year), (4..6, month), (6..8, day)]);
    ascii(with_numbers(text, &[(9..11, hour), (11..13, minute), (13..15, second)]))
}

/// Exactly the form of [`format_amz`].
pub fn parse_amz(text: &str) -> Option<Timestamp> {
    // The parser takes signs and more digits for a year.
    if text.len() != 16 || text.bytes().filter(u8::is_ascii_digit).count() != 14 {
        return None;
    }
    PrimitiveDateTime::parse(text, AMZ_DATE).ok().map(|date| timestamp(date.assume_utc()))
}

/// The same day and time so many years later. 29 February becomes 1 March in a year that has none.
pub(crate) fn years_after(time: Timestamp, years: u64) -> Timestamp {
    let start = date(time);
    let year = start.year().saturating_add(i32::try_from(years).unwrap_or(i32::MAX));
    let later = start
        .replace_year(year)
        .or_else(|_| start.replace_day(1)?.replace_month(Month::March)?.replace_year(year));
    timestamp(later.unwrap_or(LATEST))
}

fn rfc_850(text: &str) -> Option<Timestamp> {
    let (_weekday, rest) = text.split_once(", ")?;
    let (day_and_month, year_and_time) = rest.split_at_checked(7)?;
    let year: u32 = year_and_time.get(..2)?.parse().ok()?;
    // The rule of POSIX for two digits.
    let century = if year < 69 { "20" } else { "19" };
    let date = PrimitiveDateTime::parse(&format!("{day_and_month}{century}{year_and_time}"), RFC_850).ok()?;
    Some(timestamp(date.assume_utc()))
}

fn date(time: Timestamp) -> OffsetDateTime {
    let seconds = i64::try_from(time.0 / 1000).unwrap_or(i64::MAX);
    let fraction = Duration::from_millis(time.0 % 1000);
    OffsetDateTime::from_unix_timestamp(seconds).map_or(LATEST, |date| (date + fraction).min(LATEST))
}

/// From the year to the second.
fn numbers(date: OffsetDateTime) -> [usize; 6] {
    let year = usize::try_from(date.year()).unwrap_or(0);
    let rest = [u8::from(date.month()), date.day(), date.hour(), date.minute(), date.second()];
    let [month, day, hour, minute, second] = rest.map(usize::from);
    [year, month, day, hour, minute, second]
}

/// Puts decimal numbers into their places. A page of a listing has a thousand dates, which formatting by a description
/// would make the larger part of its cost.
fn with_numbers<const LEN: usize>(mut text: [u8; LEN], numbers: &[(Range<usize>, usize)]) -> [u8; LEN] {
    for (place, number) in numbers {
        let mut rest = *number;
        for digit in text[place.clone()].iter_mut().rev() {
            *digit = b"0123456789"[rest % 10];
            rest /= 10;
        }
    }
    text
}

fn ascii<const LEN: usize>(text: [u8; LEN]) -> String {
    String::from_utf8(text.to_vec()).expect("letters and digits are UTF-8")
}

fn timestamp(date: OffsetDateTime) -> Timestamp {
    let milliseconds = (date.min(LATEST).unix_timestamp_nanos() / 1_000_000).max(0);
    Timestamp(u64::try_from(milliseconds).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const RFC_EXAMPLE: Timestamp = Timestamp(784_111_777_000);

    #[test]
    fn all_http_forms_of_the_rfc_are_read() {
        for text in [
            "Sun, 06 Nov 1994 08:49:37 GMT",
            "Sunday, 06-Nov-94 08:49:37 GMT",
            "Sun Nov  6 08:49:37 1994",
            " Sun, 06 Nov 1994 08:49:37 GMT ",
            "Sun, 06 Nov 1994 08:49:37 +0000",
            "Sun, 06 Nov 1994 09:49:37 +0100",
        ] {
            assert_eq!(parse_http(text), Some(RFC_EXAMPLE), "{text}");
        }
        assert_eq!(format_http(RFC_EXAMPLE), "Sun, 06 Nov 1994 08:49:37 GMT");
    }

    #[test]
    fn other_texts_are_no_dates() {
        for text in [
            "",
            "Bad Date",
            "Sun, 06 Nov 1994",
            "Sun, 32 Nov 1994 08:49:37 GMT",
            "Sun, 06 Nov 1994 08:49:37 PARIS",
            "Sunday, 06-Növ-94 08:49:37 GMT",
            "Sunday, ",
        ] {
            assert_eq!(parse_http(text), None, "{text}");
        }
        for text in [
            "",
            "20130524",
            "20130524T000000",
            "20130524T000000z",
            "20131324T000000Z",
            "20130524T240000Z",
            "+2130524T000000Z",
            "20130524T000000Z ",
            "2013-05-24T00:00:00Z",
        ] {
            assert_eq!(parse_amz(text), None, "{text}");
        }
        for text in ["", "2006-02-03", "2006-02-03T16:45:09", "2006-02-30T16:45:09Z"] {
            assert_eq!(parse_iso(text), None, "{text}");
        }
    }

    #[test]
    fn xml_dates_have_milliseconds() {
        assert_eq!(format_iso(Timestamp(1_138_985_109_000)), "2006-02-03T16:45:09.000Z");
        assert_eq!(format_iso(Timestamp(1_138_985_109_007)), "2006-02-03T16:45:09.007Z");
        assert_eq!(format_iso_seconds(Timestamp(1_138_985_109_007)), "2006-02-03T16:45:09.000Z");
        for text in ["2006-02-03T16:45:09Z", "2006-02-03T16:45:09.000Z", "2006-02-03T17:45:09.000+01:00"] {
            assert_eq!(parse_iso(text), Some(Timestamp(1_138_985_109_000)), "{text}");
        }
    }

    #[test]
    fn the_ends_of_time_are_clamped() {
        assert_eq!(parse_http("Tue, 07 Jul 1950 21:53:04 GMT"), Some(Timestamp(0)));
        assert_eq!(format_http(Timestamp(u64::MAX)), "Fri, 31 Dec 9999 23:59:59 GMT");
        let beyond = parse_iso("9999-12-31T23:00:00-01:00").unwrap();
        assert_eq!(parse_iso(&format_iso(beyond)), Some(beyond));
    }

    proptest! {
        #[test]
        fn every_time_round_trips(milliseconds in 0..253_402_300_799_000_u64) {
            let time = Timestamp(milliseconds);
            let seconds = Timestamp(time.seconds() * 1000);
            prop_assert_eq!(parse_http(&format_http(time)), Some(seconds));
            prop_assert_eq!(parse_amz(&format_amz(time)), Some(seconds));
            prop_assert_eq!(parse_iso(&format_iso(time)), Some(time));
        }

        #[test]
        fn no_text_brings_the_parsers_down(text in "\\PC{0,40}") {
            let _ = (parse_http(&text), parse_iso(&text), parse_amz(&text));
        }
    }
}
