//! Bucket and object arguments, as plain names or as `s3://BUCKET/KEY`.
//!
//! As in the AWS CLI, a key is taken literally and is not percent-decoded. The node validates the names.

const SCHEME: &str = "s3://";

/// The bucket, and the key unless it is empty.
pub(super) fn split(text: &str) -> (&str, Option<&str>) {
    let rest = match text.split_at_checked(SCHEME.len()) {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case(SCHEME) => rest,
        Some(_) | None => text,
    };
    let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
    (bucket, Some(key).filter(|key| !key.is_empty()))
}

/// Parses `BUCKET` or `s3://BUCKET`. A key is an error: the command would affect the whole bucket.
pub(super) fn bucket(text: &str) -> Result<String, &'static str> {
    match split(text) {
        (bucket, None) => Ok(bucket.to_owned()),
        (_, Some(_)) => Err("expected a whole bucket, without an object key or a prefix"),
    }
}

/// Parses `s3://BUCKET/KEY`, or a bucket followed by a key, into the bucket and the key.
pub(super) fn object(first: &str, second: Option<&str>) -> Result<(String, String), &'static str> {
    match (split(first), second) {
        ((bucket, Some(key)), None) | ((bucket, None), Some(key)) => Ok((bucket.to_owned(), key.to_owned())),
        ((_, None), None) => Err("the object key is missing: write s3://BUCKET/KEY, or BUCKET KEY"),
        ((_, Some(_)), Some(_)) => Err("there are two object keys: quote a key that contains spaces"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_may_be_a_uri_without_a_key() {
        for text in ["photos", "photos/", "s3://photos", "S3://photos/"] {
            assert_eq!(bucket(text).as_deref(), Ok("photos"), "{text}");
        }
        for text in ["s3://photos/2024/", "photos/cat.jpg", "s3://photos//", "https://n1/photos"] {
            assert!(bucket(text).is_err(), "{text}");
        }
    }

    #[test]
    fn an_object_has_exactly_one_key() {
        for (first, second, key) in [
            ("photos", Some("a/b"), "a/b"),
            ("photos", Some("s3://a/b"), "s3://a/b"),
            ("s3://photos", Some("a"), "a"),
            ("s3://photos/a/b%20c/", None, "a/b%20c/"),
            ("s3://photos//a", None, "/a"),
            ("photos/\u{e9}", None, "\u{e9}"),
        ] {
            assert_eq!(object(first, second), Ok(("photos".to_owned(), key.to_owned())), "{first}");
        }
        assert!(object("s3://photos/", None).unwrap_err().contains("missing"));
        assert!(object("s3://photos/my", Some("cat")).unwrap_err().contains("two"));
    }
}
