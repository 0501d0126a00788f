//! Helpers for messages to operators.

/// The error and what caused it, in one line.
pub fn with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        // Some errors include the text of their cause.
        let more = error.to_string();
        if !text.ends_with(&more) {
            text = format!("{text}: {more}");
        }
        cause = error.source();
    }
    text
}

/// The word in singular or plural, to follow the number.
pub fn counted(count: usize, word: &str) -> String {
    if count == 1 { word.to_owned() } else { format!("{word}s") }
}

/// The first few.
pub fn listed(items: &[impl ToString]) -> String {
    const SHOWN_MAX: usize = 20;
    let shown = items.iter().take(SHOWN_MAX).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    if items.len() > SHOWN_MAX { format!("{shown} and {} more", items.len() - SHOWN_MAX) } else { shown }
}

/// A moment in UTC, to the minute.
pub fn utc_minute(at_ms: u64) -> String {
    let seconds = i64::try_from(at_ms / 1000).unwrap_or(i64::MAX);
    let time = time::OffsetDateTime::from_unix_timestamp(seconds);
    time.map_or_else(
        |_| "never".to_owned(),
        |time| format!("{} {:02}:{:02} UTC", time.date(), time.hour(), time.minute()),
    )
}

/// The day of a moment, in UTC.
pub fn utc_day(at_ms: u64) -> String {
    let seconds = i64::try_from(at_ms / 1000).unwrap_or(i64::MAX);
    let time = time::OffsetDateTime::from_unix_timestamp(seconds);
    time.map_or_else(|_| "never".to_owned(), |time| time.date().to_string())
}
