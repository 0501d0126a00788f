//! The headers of a part, and the parameters of header values.

use crate::{
    error::{ErrorCode, S3Error, S3Result},
    target::decode,
};

/// RFC 2046 section 5.1.1.
const BOUNDARY_LEN_MAX: usize = 70;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PartHead {
    /// In lower case.
    pub(super) name: String,
    /// As sent, with whatever path is in front of it.
    pub(super) filename: Option<String>,
    pub(super) content_type: Option<String>,
}

pub(super) fn malformed(why: &str) -> S3Error {
    S3Error::new(ErrorCode::MalformedPOSTRequest)
        .message(format!("The body of your POST request is not well-formed multipart/form-data. {why}"))
}

/// The boundary that the request's `Content-Type` names.
pub(super) fn boundary(content_type: &str) -> S3Result<String> {
    let (kind, rest) = content_type.split_once(';').unwrap_or((content_type, ""));
    if !kind.trim_ascii().eq_ignore_ascii_case("multipart/form-data") {
        // AWS answers this, although its list of errors has `RequestIsNotMultiPartContent` for the case.
        return Err(S3Error::new(ErrorCode::PreconditionFailed)
            .element("Condition", "Bucket POST must be of the enclosure-type multipart/form-data"));
    }
    let parameters = parameters(rest).ok_or_else(|| malformed("The Content-Type is malformed."))?;
    let boundary = parameters.into_iter().find(|(name, _)| name == "boundary").map(|(_, value)| value);
    boundary
        .filter(|boundary| (1..=BOUNDARY_LEN_MAX).contains(&boundary.len()))
        .filter(|boundary| boundary.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic()))
        .ok_or_else(|| malformed("The Content-Type has no valid boundary."))
}

/// `text`: the lines of the headers and the empty line behind them.
pub(super) fn parse(text: &[u8]) -> S3Result<PartHead> {
    let text = std::str::from_utf8(text).map_err(|_| malformed("The header of a part is not UTF-8."))?;
    let mut head = PartHead::default();
    let mut named = false;
    for line in text.split("\r\n").filter(|line| !line.is_empty()) {
        let (name, value) =
            line.split_once(':').ok_or_else(|| malformed("A part has a malformed header."))?;
        // A continuation line begins with white space.
        if name.bytes().any(|byte| byte.is_ascii_whitespace()) {
            return Err(malformed("A part has a malformed header."));
        }
        if name.eq_ignore_ascii_case("content-type") {
            head.content_type = Some(value.trim_ascii().to_owned());
        } else if name.eq_ignore_ascii_case("content-disposition") {
            if named {
                return Err(malformed("A part has two names."));
            }
            named = true;
            (head.name, head.filename) =
                disposition(value).ok_or_else(|| malformed("A part has a malformed Content-Disposition."))?;
        }
    }
    if named { Ok(head) } else { Err(malformed("A part has no name.")) }
}

/// `form-data; name="NAME"; filename="FILE"`.
fn disposition(value: &str) -> Option<(String, Option<String>)> {
    let (kind, rest) = value.split_once(';')?;
    if !kind.trim_ascii().eq_ignore_ascii_case("form-data") {
        return None;
    }
    let parameters = parameters(rest)?;
    let get = |wanted: &str| parameters.iter().find(|(name, _)| name == wanted).map(|(_, value)| value);
    // RFC 7578 forbids the second form, and older HTTP libraries send nothing else for names beyond ASCII.
    let extended = || get("filename*")?.split_once("''").and_then(|(_, encoded)| decode(encoded).ok());
    Some((get("name")?.to_ascii_lowercase(), get("filename").cloned().or_else(extended)))
}

/// `a=b; c="d"`, names in lower case. `None`: malformed, or a name twice.
fn parameters(mut text: &str) -> Option<Vec<(String, String)>> {
    let mut parameters: Vec<(String, String)> = Vec::new();
    loop {
        text = text.trim_ascii_start();
        if text.is_empty() {
            return Some(parameters);
        }
        let (name, rest) = text.split_once('=')?;
        let name = name.trim_ascii().to_ascii_lowercase();
        let value;
        (value, text) = match rest.strip_prefix('"') {
            Some(rest) => quoted(rest)?,
            None => {
                let (value, rest) = rest.split_at(rest.find(';').unwrap_or(rest.len()));
                (value.trim_ascii().to_owned(), rest)
            }
        };
        if name.is_empty() || parameters.iter().any(|(known, _)| *known == name) {
            return None;
        }
        parameters.push((name, value));
        text = text.trim_ascii_start();
        text = if text.is_empty() { text } else { text.strip_prefix(';')? };
    }
}

/// A value up to its closing quote, and what follows. A backslash escapes a quote and itself; before anything else it is
/// one, since browsers on Windows sent whole paths.
fn quoted(text: &str) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut characters = text.char_indices().peekable();
    while let Some((at, character)) = characters.next() {
        match character {
            '"' => return Some((value, &text[at + 1..])),
            '\\' => value
                .push(characters.next_if(|(_, next)| matches!(next, '"' | '\\')).map_or('\\', |(_, c)| c)),
            _ => value.push(character),
        }
    }
    None
}

/// A file's name without the path that some clients send with it.
pub(super) fn last_component(filename: &str) -> &str {
    filename.rsplit(['/', '\\']).next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_boundary_is_found_among_parameters() {
        for (content_type, expected) in [
            ("multipart/form-data; boundary=abc", Ok("abc")),
            ("Multipart/Form-Data;charset=utf-8; BOUNDARY=\"a b;c\"", Ok("a b;c")),
            ("multipart/form-data;boundary=----WebKitFormBoundary7MA4 ", Ok("----WebKitFormBoundary7MA4")),
            ("multipart/form-data", Err(ErrorCode::MalformedPOSTRequest)),
            ("multipart/form-data; boundary=", Err(ErrorCode::MalformedPOSTRequest)),
            ("multipart/form-data; boundary=a; boundary=b", Err(ErrorCode::MalformedPOSTRequest)),
            ("multipart/form-data; boundary=\"a", Err(ErrorCode::MalformedPOSTRequest)),
            ("multipart/form-data; boundary=\"\u{e9}\"", Err(ErrorCode::MalformedPOSTRequest)),
            ("multipart/mixed; boundary=a", Err(ErrorCode::PreconditionFailed)),
            ("application/x-www-form-urlencoded", Err(ErrorCode::PreconditionFailed)),
            ("", Err(ErrorCode::PreconditionFailed)),
        ] {
            assert_eq!(boundary(content_type).as_deref().map_err(|e| e.code), expected, "{content_type}");
        }
        assert!(boundary(&format!("multipart/form-data; boundary={}", "b".repeat(71))).is_err());
    }

    #[test]
    fn a_part_says_its_name_and_that_of_its_file() {
        for (line, name, filename) in [
            ("form-data; name=\"Key\"", "key", None),
            ("form-data; name=file; filename=a.txt", "file", Some("a.txt")),
            ("form-data; filename=\"a;b=\\\"c\\\".txt\" ; name=\"file\"", "file", Some("a;b=\"c\".txt")),
            (
                r#"form-data; name="file"; filename="C:\Program Files\a.txt""#,
                "file",
                Some(r"C:\Program Files\a.txt"),
            ),
            ("form-data; name=\"file\"; filename*=utf-8''%C3%A9.txt", "file", Some("\u{e9}.txt")),
            ("form-data; name=\"file\"; filename=\"\"", "file", Some("")),
        ] {
            let head = parse(format!("content-disposition: {line}\r\nContent-Type: a/b\r\n\r\n").as_bytes())
                .unwrap();
            assert_eq!((head.name.as_str(), head.filename.as_deref()), (name, filename), "{line}");
            assert_eq!(head.content_type.as_deref(), Some("a/b"));
        }
        for text in [
            "\r\n\r\n",
            "Content-Type: a/b\r\n\r\n",
            "Content-Disposition: form-data\r\n\r\n",
            "Content-Disposition: attachment; name=a\r\n\r\n",
            "Content-Disposition: form-data; name=\"a\r\n\r\n",
            "Content-Disposition: form-data; name=\"a\"b\r\n\r\n",
            "Content-Disposition: form-data; name=a; name=b\r\n\r\n",
            "Content-Disposition: form-data; name=a\r\nContent-Disposition: form-data; name=b\r\n\r\n",
            "Content-Disposition: form-data; name=a\r\n ; filename=\"b:c\"\r\n\r\n",
        ] {
            assert_eq!(
                parse(text.as_bytes()).map_err(|e| e.code),
                Err(ErrorCode::MalformedPOSTRequest),
                "{text}"
            );
        }
    }

    #[test]
    fn only_the_last_component_of_a_path_is_a_name() {
        for (path, name) in [
            ("a.txt", "a.txt"),
            ("C:\\Program Files\\directory1\\file.txt", "file.txt"),
            ("/tmp/a/b.txt", "b.txt"),
            ("a\\b/c", "c"),
            ("a/", ""),
            ("", ""),
        ] {
            assert_eq!(last_component(path), name);
        }
    }
}
