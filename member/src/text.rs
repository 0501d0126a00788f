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
