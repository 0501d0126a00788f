//! Numbers, times and words as pages show them.

use ashlar_member::size::parse_size;
pub(crate) use ashlar_member::size::show_size as size;
use ashlar_s3api::http_date;
use ashlar_types::Timestamp;
use maud::{Markup, html};

pub(crate) fn notice(tone: &str, text: &str) -> Markup {
    html! { p.notice.(tone) { (prose(text)) } }
}

pub(crate) fn warnings(warnings: &[String]) -> Markup {
    html! { @for warning in warnings { p.notice.warn { (sentence(warning)) } } }
}

pub(crate) fn number(value: u64) -> String {
    match value {
        0..1000 => value.to_string(),
        _ => format!("{},{:03}", number(value / 1000), value % 1000),
    }
}

pub(crate) fn counted(count: impl TryInto<u64>, word: &str) -> String {
    let count = count.try_into().unwrap_or_default();
    format!("{} {word}{}", number(count), if count == 1 { "" } else { "s" })
}

/// In the largest unit of which there are two.
pub(crate) fn span(seconds: u64) -> String {
    let units = [(365 * 86_400, "year"), (86_400, "day"), (3600, "hour"), (60, "minute")];
    let (len, unit) = units.into_iter().find(|(len, _)| seconds >= 2 * len).unwrap_or((1, "second"));
    counted(seconds / len, unit)
}

pub(crate) fn ago(millis: u64, now: Timestamp) -> String {
    format!("{} ago", span(now.0.saturating_sub(millis) / 1000))
}

pub(crate) fn latency(micros: u64) -> String {
    format!("{}.{} ms", number(micros / 1000), micros / 100 % 10)
}

/// A size that can be typed again without changing it.
pub(crate) fn exact_size(bytes: u64) -> String {
    if parse_size(&size(bytes)).ok() == Some(bytes) { size(bytes) } else { format!("{bytes} B") }
}

pub(crate) fn time(millis: u64) -> Markup {
    iso_time(&http_date::format_iso_seconds(Timestamp(millis)))
}

pub(crate) fn iso_time(text: &str) -> Markup {
    let shown = utc(text);
    // A narrow screen breaks the line only after the date.
    let (date, rest) = shown.split_once(' ').unwrap_or((&shown, ""));
    html! { time { span { (date) } " " span { (rest) } } }
}

fn utc(iso: &str) -> String {
    iso.get(..19).map_or_else(|| iso.to_owned(), |time| time.replace('T', " ") + " UTC")
}

/// The date of an HTTP header, written like other times. Empty if it is none.
pub(crate) fn http_time(text: &str) -> String {
    http_date::parse_http(text).map(|time| utc(&http_date::format_iso_seconds(time))).unwrap_or_default()
}

/// A message of the cluster, with its commands marked.
pub(crate) fn prose(text: &str) -> Markup {
    html! {
        @for (index, part) in text.split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

/// The same with a capital letter, for a message that does not begin with a name.
pub(crate) fn sentence(text: &str) -> Markup {
    let (first, rest) = text.split_at_checked(1).unwrap_or(("", text));
    prose(&(first.to_uppercase() + rest))
}

/// A user's text, whose control characters are visible and whose direction does not affect its neighbours.
pub(crate) fn name(text: &str) -> Markup {
    let is_hidden =
        |sign: char| sign.is_control() || matches!(sign, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let shown =
        |sign: char| if is_hidden(sign) { sign.escape_default().to_string() } else { sign.to_string() };
    html! { bdi { (text.chars().map(shown).collect::<String>()) } }
}

/// One word of a shell command.
pub(crate) fn word(text: &str) -> String {
    if !text.is_empty()
        && text.chars().all(|sign| sign.is_ascii_alphanumeric() || "@%+=:,./_-".contains(sign))
    {
        text.to_owned()
    } else if text.contains(char::is_control) {
        // A terminal would act on them when they are pasted.
        format!("$'{}'", text.as_bytes().escape_ascii())
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_stays_text_in_pages_and_commands() {
        assert_eq!(name("<b>\u{202e}\n").0, r"<bdi>&lt;b&gt;\u{202e}\n</bdi>");
        assert_eq!(["a/b.txt", "$(x) 'y'", "a'\n"].map(word), ["a/b.txt", r"'$(x) '\''y'\'''", r"$'a\'\n'"]);
    }
}
