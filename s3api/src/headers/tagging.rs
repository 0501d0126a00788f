//! Tags: their limits, and `x-amz-tagging`, which holds them in the form of a query string.

use crate::{
    error::{ErrorCode, S3Error, S3Result},
    target::decode,
};

/// In characters.
const TAG_KEY_LEN_MAX: usize = 128;
const TAG_VALUE_LEN_MAX: usize = 256;

/// What the tags belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tagged {
    Object,
    Bucket,
}

pub(crate) fn parse(header: &str) -> S3Result<Vec<(String, String)>> {
    let mut tags: Vec<(String, String)> = Vec::new();
    for pair in header.split('&').filter(|pair| !pair.is_empty()) {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        // The form encoding writes a space as `+`.
        let part = |text: &str| {
            decode(&text.replace('+', " ")).map_err(|_| {
                S3Error::invalid_argument("x-amz-tagging", header, "The header is not a valid query string.")
            })
        };
        let key = part(key)?;
        if tags.iter().any(|(known, _)| *known == key) {
            let why = "The header 'x-amz-tagging' shall be encoded as UTF-8 then URLEncoded URL query parameters without \
                       tag name duplicates.";
            return Err(S3Error::invalid_argument("x-amz-tagging", header, why));
        }
        add(&mut tags, key, part(value)?, Tagged::Object)?;
    }
    check_new(&tags)?;
    // The fields of a query string have no order.
    tags.sort();
    Ok(tags)
}

/// Refuses new tags with names that S3 keeps for itself, and with characters that it does not allow
/// (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_control_S3Tag.html>). Tags that are kept may have them.
pub(crate) fn check_new(tags: &[(String, String)]) -> S3Result<()> {
    tags.iter().try_for_each(|(key, value)| check(key, value))
}

fn check(key: &str, value: &str) -> S3Result<()> {
    let is_allowed = |c: char| c.is_alphanumeric() || c.is_whitespace() || "_.:/=+-@".contains(c);
    let refuse = |message: &str| S3Error::new(ErrorCode::InvalidTag).message(message).element("TagKey", key);
    if key.get(..4).is_some_and(|prefix| prefix.eq_ignore_ascii_case("aws:")) {
        return Err(refuse(
            "User-defined tag keys can't start with \"aws:\". This prefix is reserved for system tags. Remove \"aws:\" from your \
             tag keys and try again.",
        ));
    }
    if !key.chars().all(is_allowed) {
        return Err(refuse("The TagKey you have provided is invalid"));
    }
    if !value.chars().all(is_allowed) {
        return Err(refuse("The TagValue you have provided is invalid").element("TagValue", value));
    }
    Ok(())
}

/// Refuses a key that is there already, what is too long, and one tag too many.
pub(crate) fn add(tags: &mut Vec<(String, String)>, key: String, value: String, of: Tagged) -> S3Result<()> {
    let (name, max) = match of {
        Tagged::Object => ("Object", 10),
        Tagged::Bucket => ("Bucket", 50),
    };
    if tags.len() == max {
        return Err(
            S3Error::new(ErrorCode::InvalidTag).message(format!("{name} tags cannot be greater than {max}"))
        );
    }
    if key.is_empty() || key.chars().count() > TAG_KEY_LEN_MAX {
        return Err(S3Error::new(ErrorCode::InvalidTag)
            .message("The TagKey you have provided is invalid")
            .element("TagKey", key));
    }
    if value.chars().count() > TAG_VALUE_LEN_MAX {
        return Err(S3Error::new(ErrorCode::InvalidTag)
            .message("The TagValue you have provided is invalid")
            .element("TagKey", key)
            .element("TagValue", value));
    }
    if tags.iter().any(|(known, _)| *known == key) {
        return Err(S3Error::new(ErrorCode::InvalidTag)
            .message("Cannot provide multiple Tags with the same key")
            .element("TagKey", key));
    }
    tags.push((key, value));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_at_and_past_the_limits() {
        assert_eq!(
            parse("a+b=c%2Fd&e&").unwrap(),
            [("a b".to_owned(), "c/d".to_owned()), ("e".to_owned(), String::new())]
        );
        let count = |n: usize| (0..n).map(|i| format!("k{i}=v")).collect::<Vec<_>>().join("&");
        for good in ["", &count(10), &format!("{}={}", "é".repeat(128), "v".repeat(256))] {
            assert!(parse(good).is_ok(), "{good}");
        }
        for bad in [
            &count(11),
            "=v",
            "Aws:a=1",
            "a%2Cb=1",
            "a=b%26c",
            &format!("{}=v", "k".repeat(129)),
            &format!("k={}", "é".repeat(257)),
        ] {
            assert_eq!(parse(bad).map_err(|e| e.code), Err(ErrorCode::InvalidTag), "{bad}");
        }
        assert_eq!(parse("a=1&a=2").map_err(|e| e.code), Err(ErrorCode::InvalidArgument));
        assert_eq!(parse("a=%zz").map_err(|e| e.code), Err(ErrorCode::InvalidArgument));
    }
}
