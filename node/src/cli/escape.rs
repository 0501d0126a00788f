//! Makes text safe for a terminal. Object keys, user ids and labels may hold any character, and control characters
//! would move the cursor, change colours or forge lines.

use std::{borrow::Cow, fmt::Write};

/// Control characters, line separators, and the marks that reverse the order in which text is shown.
fn is_unsafe(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escaped(text: &str, is_kept: impl Fn(char) -> bool) -> Cow<'_, str> {
    let is_escaped = |character| is_unsafe(character) && !is_kept(character);
    if !text.contains(is_escaped) {
        return Cow::Borrowed(text);
    }
    let mut safe = String::with_capacity(text.len() + 8);
    for character in text.chars() {
        if is_escaped(character) { safe.extend(character.escape_default()) } else { safe.push(character) }
    }
    Cow::Owned(safe)
}

/// For text that has to stay on one line.
pub(super) fn line(text: &str) -> Cow<'_, str> {
    escaped(text, |_| false)
}

/// For a document or a table: line breaks and tabs stay.
pub(super) fn lines(text: &str) -> Cow<'_, str> {
    let is_kept = |character| matches!(character, '\n' | '\t');
    if text.contains("\r\n") {
        return Cow::Owned(escaped(&text.replace("\r\n", "\n"), is_kept).into_owned());
    }
    escaped(text, is_kept)
}

/// For `text` that was formatted by `format`: only the line breaks of the format string stay.
pub(super) fn formatted(format: &str, text: &str) -> String {
    if text.matches('\n').count() == format.matches('\n').count() {
        return escaped(text, |character| character == '\n').into_owned();
    }
    let (before, rest) = text.split_at(format.len() - format.trim_start_matches('\n').len());
    let (middle, after) = rest.split_at(rest.len() - (format.len() - format.trim_end_matches('\n').len()));
    format!("{before}{}{after}", line(middle))
}

/// For a JSON document. A parser reads the same values from it.
pub(super) fn json(document: &str) -> String {
    let mut safe = String::with_capacity(document.len());
    for character in document.chars() {
        // JSON has escaped the characters below the space already, wherever they are part of a string.
        if character > ' ' && is_unsafe(character) {
            write!(safe, "\\u{:04x}", u32::from(character)).expect("a string takes all text");
        } else {
            safe.push(character);
        }
    }
    safe
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: &str = "a\u{1b}[2J\r\n\u{9b}\u{7f}\u{202e}\u{e9}";

    #[test]
    fn no_control_character_reaches_the_terminal() {
        let safe = r"a\u{1b}[2J\r\n\u{9b}\u{7f}\u{202e}".to_owned() + "\u{e9}";
        assert_eq!(line(HOSTILE), safe);
        assert_eq!(formatted("\nkey {}\n", &format!("\nkey {HOSTILE}\n")), format!("\nkey {safe}\n"));
        assert_eq!(formatted("a\n{}", "a\n\u{7}"), "a\n\\u{7}");
        assert_eq!(lines("a\r\n\tb\rc"), "a\n\tb\\rc");
    }

    #[test]
    fn json_keeps_its_values() {
        let document = json(&serde_json::to_string_pretty(&[HOSTILE]).unwrap());
        assert!(!document.contains(|character| character != '\n' && is_unsafe(character)), "{document:?}");
        assert_eq!(serde_json::from_str::<[String; 1]>(&document).unwrap(), [HOSTILE]);
    }
}
