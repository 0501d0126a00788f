//! Explains why JSON that a person wrote cannot be parsed. No message quotes the text, which may hold a secret.

const COMMENTS: [(&str, &str); 3] = [("//", "\n"), ("#", "\n"), ("/*", "*/")];

/// The text after its leading comments and white space. Its first character tells JSON from other formats.
pub fn after_comments(text: &str) -> &str {
    let mut rest = text.trim_start();
    while let Some((_, end)) = COMMENTS.iter().find(|(start, _)| rest.starts_with(start)) {
        rest = rest.split_once(end).map_or("", |(_, rest)| rest.trim_start());
    }
    rest
}

/// The cause of a syntax error in `text`.
pub fn cause(text: &str, error: &serde_json::Error) -> String {
    if text.trim().is_empty() {
        return "the document is empty".to_owned();
    }
    let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
    let rest = line.get(error.column().saturating_sub(1)..).filter(|_| error.is_syntax()).unwrap_or_default();
    let found = match rest.chars().next() {
        _ if COMMENTS.iter().any(|(start, _)| rest.starts_with(start)) => {
            "a comment, which JSON does not allow"
        }
        Some('\'' | '‘' | '’' | '“' | '”' | '„') => "a quotation mark other than \"",
        Some('\u{feff}') => "a byte-order mark",
        Some('\u{a0}' | '\u{200b}') => "a non-breaking or invisible space",
        _ => return error.to_string(),
    };
    format!("line {} has {found}", error.line())
}
