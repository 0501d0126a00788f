//! Parses and formats durations: `30s`, `1.5h`, `1h30m`, `90 min`, `2 hours`, `1d 12h`.

use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{text}` is not a duration: {problem}; write a number and a unit, for example 30s, 90min, 1.5h or 1d"
)]
pub struct DurationError {
    text: String,
    problem: String,
}

/// Milliseconds per unit, and the unit's names. Output uses the first name.
const UNITS: [(u64, &[&str]); 6] = [
    (604_800_000, &["w", "week", "weeks"]),
    (86_400_000, &["d", "day", "days"]),
    (3_600_000, &["h", "hr", "hrs", "hour", "hours"]),
    (60_000, &["min", "m", "mins", "minute", "minutes"]),
    (1000, &["s", "sec", "secs", "second", "seconds"]),
    (1, &["ms", "millisecond", "milliseconds"]),
];

/// Ignores letter case and spaces. Several units add up. Fractions are rounded down to milliseconds.
pub fn parse_duration(text: &str) -> Result<Duration, DurationError> {
    let wrong = |problem: String| DurationError { text: text.to_owned(), problem };
    let lower = text.to_ascii_lowercase();
    let mut rest = lower.trim();
    if rest.is_empty() {
        return Err(wrong("it is empty".into()));
    }
    let mut millis = 0_u64;
    while !rest.is_empty() {
        let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(rest.len());
        let (number, after) = rest.split_at(end);
        let after = after.trim_start();
        let (unit, after) = after.split_at(after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len()));
        if number.is_empty() {
            return Err(wrong(format!("a number is missing before `{rest}`")));
        }
        let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
        if fraction.is_empty() || fraction.contains('.') {
            return Err(wrong(format!("`{number}` is not a number")));
        }
        if unit.is_empty() {
            return Err(wrong(format!("{number} has no unit")));
        }
        let known = UNITS.iter().find(|(_, names)| names.contains(&unit));
        let (factor, _) = known.ok_or_else(|| wrong(format!("`{unit}` is not a unit")))?;
        let whole = if whole.is_empty() { Some(0) } else { whole.parse::<u64>().ok() };
        let sum = whole.and_then(|whole| {
            whole.checked_mul(*factor)?.checked_add(fraction_millis(fraction, *factor))?.checked_add(millis)
        });
        millis = sum.ok_or_else(|| wrong("it is too long".into()))?;
        rest = after.trim_start();
    }
    // Zero often means "at once" or "no limit", so rounding must not produce it.
    if millis == 0 && lower.contains(|c| matches!(c, '1'..='9')) {
        return Err(wrong("it is shorter than a millisecond".into()));
    }
    Ok(Duration::from_millis(millis))
}

/// `0.DIGITS` times `factor`, rounded down. Long multiplication is exact for any number of digits.
fn fraction_millis(digits: &str, factor: u64) -> u64 {
    digits.bytes().rev().fold(0, |carry, digit| (u64::from(digit - b'0') * factor + carry) / 10)
}

/// Formats with the largest unit, up to days, that gives a whole number. [`parse_duration`] reads the result.
pub fn show_duration(duration: Duration) -> String {
    let millis = duration.as_millis();
    let whole = |(factor, _): &&(u64, &[&str])| millis.is_multiple_of(u128::from(*factor));
    match UNITS[1..].iter().find(whole) {
        Some((factor, names)) if millis > 0 => format!("{}{}", millis / u128::from(*factor), names[0]),
        Some(_) | None => "0s".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_spellings_are_accepted() {
        for (text, seconds) in [
            ("30s", 30),
            ("1h", 3600),
            ("90 min", 5400),
            ("90m", 5400),
            ("2 Hours", 7200),
            ("1D", 86_400),
            (" 1h 30min ", 5400),
            ("1h30m", 5400),
            ("1.5h", 5400),
            (".5 d", 43_200),
            ("0.1h 0.5min", 390),
            ("1.000000000000000000000000001s", 1),
            ("0.0h", 0),
            ("0s", 0),
            ("2w", 1_209_600),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        assert_eq!(parse_duration("250ms"), Ok(Duration::from_millis(250)));
    }

    #[test]
    fn an_error_names_the_mistake_and_gives_examples() {
        for (text, problem) in [
            ("", "empty"),
            ("5", "5 has no unit"),
            ("h", "number is missing before `h`"),
            ("-1s", "number is missing before `-1s`"),
            ("1.5", "1.5 has no unit"),
            ("1.h", "`1.` is not a number"),
            ("1.2.3h", "`1.2.3` is not a number"),
            ("0.0001s", "shorter than a millisecond"),
            ("5 fortnights", "`fortnights` is not a unit"),
            ("99999999999999999999s", "too long"),
        ] {
            let message = parse_duration(text).unwrap_err().to_string();
            assert!(message.contains(problem) && message.contains("30s"), "{text}: {message}");
        }
    }

    #[test]
    fn formatted_durations_parse_back() {
        for (millis, shown) in
            [(0, "0s"), (1, "1ms"), (1500, "1500ms"), (5_400_000, "90min"), (604_800_000, "7d")]
        {
            let duration = Duration::from_millis(millis);
            assert_eq!(show_duration(duration), shown);
            assert_eq!(parse_duration(shown), Ok(duration));
        }
    }
}
