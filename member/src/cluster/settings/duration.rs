//! Durations as people write them: `30s`, `1h`, `90 min`, `2 hours`, `1d 12h`.

use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not a duration: {problem}; write a number and a unit, for example 30s, 90min, 2h or 1d")]
pub struct DurationError {
    text: String,
    problem: String,
}

/// Milliseconds of each unit, under all names it is taken by; the first is the one that is shown.
const UNITS: [(u64, &[&str]); 6] = [
    (604_800_000, &["w", "week", "weeks"]),
    (86_400_000, &["d", "day", "days"]),
    (3_600_000, &["h", "hr", "hrs", "hour", "hours"]),
    (60_000, &["min", "m", "mins", "minute", "minutes"]),
    (1000, &["s", "sec", "secs", "second", "seconds"]),
    (1, &["ms", "millisecond", "milliseconds"]),
];

/// Letter case and spaces do not matter; several units add up.
pub fn parse_duration(text: &str) -> Result<Duration, DurationError> {
    let wrong = |problem: String| DurationError { text: text.to_owned(), problem };
    let lower = text.to_ascii_lowercase();
    let mut rest = lower.trim();
    if rest.is_empty() {
        return Err(wrong("it is empty".into()));
    }
    let mut millis = 0_u64;
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit()).unwrap_or(rest.len()));
        let after = after.trim_start();
        let (unit, after) = after.split_at(after.find(|c: char| !c.is_alphabetic()).unwrap_or(after.len()));
        if number.is_empty() {
            return Err(wrong(format!("a whole number is missing before `{rest}`")));
        }
        if unit.is_empty() {
            return Err(wrong(format!("{number} has no unit")));
        }
        let known = UNITS.iter().find(|(_, names)| names.contains(&unit));
        let (factor, _) = known.ok_or_else(|| wrong(format!("`{unit}` is no unit")))?;
        let part = number.parse::<u64>().ok().and_then(|number| number.checked_mul(*factor));
        let sum = part.and_then(|part| millis.checked_add(part));
        millis = sum.ok_or_else(|| wrong("it is too long".into()))?;
        rest = after.trim_start();
    }
    Ok(Duration::from_millis(millis))
}

/// In the largest unit that says it exactly with one number, up to days; [`parse_duration`] takes it.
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
    fn durations_are_taken_as_people_write_them() {
        for (text, seconds) in [
            ("30s", 30),
            ("1h", 3600),
            ("90 min", 5400),
            ("90m", 5400),
            ("2 Hours", 7200),
            ("1D", 86_400),
            (" 1h 30min ", 5400),
            ("1h30m", 5400),
            ("0s", 0),
            ("2w", 1_209_600),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        assert_eq!(parse_duration("250ms"), Ok(Duration::from_millis(250)));
    }

    #[test]
    fn an_error_names_what_was_wrong_and_what_is_taken() {
        for (text, problem) in [
            ("", "empty"),
            ("5", "5 has no unit"),
            ("h", "number is missing before `h`"),
            ("-1s", "number is missing before `-1s`"),
            ("1.5h", "1 has no unit"),
            ("5 fortnights", "`fortnights` is no unit"),
            ("99999999999999999999s", "too long"),
        ] {
            let told = parse_duration(text).unwrap_err().to_string();
            assert!(told.contains(problem) && told.contains("30s"), "{text}: {told}");
        }
    }

    #[test]
    fn what_is_shown_is_taken_again() {
        for (millis, shown) in
            [(0, "0s"), (1, "1ms"), (1500, "1500ms"), (5_400_000, "90min"), (604_800_000, "7d")]
        {
            let duration = Duration::from_millis(millis);
            assert_eq!(show_duration(duration), shown);
            assert_eq!(parse_duration(shown), Ok(duration));
        }
    }
}
