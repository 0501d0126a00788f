//! The text of one line of the access log.
//!
//! Whatever a client chose is escaped, down to printable ASCII without quotes, and cut where no honest request is so
//! long: nobody can end a line or a field but this file.

use ashlar_types::{BucketName, Timestamp};
use http::Version;
use std::{fmt::Write, net::IpAddr, time::Duration};

/// How lines look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessLogFormat {
    /// One object a line.
    Json,
    /// As web servers write them: client, `-`, access key, time, request, status, bytes; then request id, operation,
    /// microseconds, error code, received bytes and `traceparent`.
    Common,
}

/// A bucket and a key of 1024 bytes, each of them percent-encoded.
const TEXT_LEN_MAX: usize = 4 << 10;

/// What is known of a request when its head has come.
#[derive(Debug)]
pub(super) struct Asked {
    pub(super) at: Timestamp,
    pub(super) client: Option<IpAddr>,
    /// Without the query.
    pub(super) path: String,
    pub(super) version: Version,
    pub(super) bucket: Option<BucketName>,
}

/// An answered request.
pub(super) struct Line<'a> {
    pub(super) asked: &'a Asked,
    pub(super) access_key: Option<&'a str>,
    pub(super) method: &'a str,
    pub(super) status: u16,
    pub(super) sent_bytes: u64,
    pub(super) request_id: &'a str,
    pub(super) operation: &'static str,
    pub(super) duration: Duration,
    pub(super) error: Option<&'static str>,
    pub(super) received_bytes: u64,
    pub(super) traceparent: Option<&'a str>,
}

impl Line<'_> {
    /// With its end.
    pub(super) fn text(&self, format: AccessLogFormat) -> String {
        match format {
            AccessLogFormat::Json => self.json(),
            AccessLogFormat::Common => self.common(),
        }
    }

    fn common(&self) -> String {
        let Asked { at, client, path, version, .. } = self.asked;
        let client = client.map_or_else(|| "-".to_owned(), |client| client.to_string());
        let time = crate::http_date::format_log(*at);
        format!(
            "{client} - {} [{time}] \"{} {} {version:?}\" {} {} {} {} {} {} {} {}\n",
            self.access_key.map_or_else(|| "-".to_owned(), |key| escaped(key).replace(' ', "\\x20")),
            escaped(self.method),
            escaped(path),
            self.status,
            self.sent_bytes,
            self.request_id,
            self.operation,
            self.duration.as_micros(),
            self.error.unwrap_or("-"),
            self.received_bytes,
            self.traceparent.unwrap_or("-"),
        )
    }

    fn json(&self) -> String {
        let Asked { at, client, path, version, bucket } = self.asked;
        let text = |text: Option<String>| text.map_or_else(|| "null".to_owned(), |text| json_text(&text));
        format!(
            "{{\"time\":\"{}\",\"client\":{},\"access_key\":{},\"method\":{},\"path\":{},\"protocol\":\"{version:?}\",\
             \"status\":{},\"sent_bytes\":{},\"request_id\":{},\"operation\":\"{}\",\"bucket\":{},\"duration_us\":{},\
             \"error\":{},\"received_bytes\":{},\"traceparent\":{}}}\n",
            crate::http_date::format_iso(*at),
            text(client.map(|client| client.to_string())),
            text(self.access_key.map(str::to_owned)),
            json_text(self.method),
            json_text(path),
            self.status,
            self.sent_bytes,
            json_text(self.request_id),
            self.operation,
            text(bucket.as_ref().map(|bucket| bucket.as_str().to_owned())),
            self.duration.as_micros(),
            text(self.error.map(str::to_owned)),
            self.received_bytes,
            text(self.traceparent.map(str::to_owned)),
        )
    }
}

/// At most `TEXT_LEN_MAX` bytes of a text, in whole characters.
fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_LEN_MAX)]
}

/// As Apache does: `\"`, `\\`, and `\xhh` for each other byte that does not print.
fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len().min(TEXT_LEN_MAX));
    for byte in cut(text).bytes() {
        match byte {
            b'"' | b'\\' => out.extend(['\\', char::from(byte)]),
            b' '..=b'~' => out.push(char::from(byte)),
            _ => write!(out, "\\x{byte:02x}").expect("a string takes any text"),
        }
    }
    out
}

/// A string of JSON, in ASCII.
fn json_text(text: &str) -> String {
    let mut out = String::with_capacity(text.len().min(TEXT_LEN_MAX) + 2);
    out.push('"');
    for char in cut(text).chars() {
        match char {
            '"' | '\\' => out.extend(['\\', char]),
            ' '..='~' => out.push(char),
            _ => {
                for unit in char.encode_utf16(&mut [0; 2]) {
                    write!(out, "\\u{unit:04x}").expect("a string takes any text");
                }
            }
        }
    }
    out.push('"');
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn asked(path: &str) -> Asked {
        Asked {
            at: Timestamp(1_790_000_000_123),
            client: Some([10, 0, 0, 1].into()),
            path: path.to_owned(),
            version: Version::HTTP_11,
            bucket: Some(BucketName::parse("bucket").unwrap()),
        }
    }

    fn line<'a>(asked: &'a Asked, method: &'a str, access_key: Option<&'a str>) -> Line<'a> {
        Line {
            asked,
            access_key,
            method,
            status: 200,
            sent_bytes: 5,
            request_id: "00000000000000ab",
            operation: "GetObject",
            duration: Duration::from_micros(1234),
            error: None,
            received_bytes: 7,
            traceparent: None,
        }
    }

    #[test]
    fn a_line_is_what_tools_expect() {
        let asked = asked("/bucket/a%20b");
        let line = line(&asked, "GET", Some("AKMAIN"));
        assert_eq!(
            line.text(AccessLogFormat::Common),
            "10.0.0.1 - AKMAIN [21/Sep/2026:14:13:20 +0000] \"GET /bucket/a%20b HTTP/1.1\" 200 5 00000000000000ab \
             GetObject 1234 - 7 -\n"
        );
        let json: serde_json::Value = serde_json::from_str(&line.text(AccessLogFormat::Json)).unwrap();
        assert_eq!(
            json,
            serde_json::json!({
                "time": "2026-09-21T14:13:20.123Z", "client": "10.0.0.1", "access_key": "AKMAIN", "method": "GET",
                "path": "/bucket/a%20b", "protocol": "HTTP/1.1", "status": 200, "sent_bytes": 5,
                "request_id": "00000000000000ab", "operation": "GetObject", "bucket": "bucket", "duration_us": 1234,
                "error": null, "received_bytes": 7, "traceparent": null,
            })
        );
    }

    #[test]
    fn what_is_not_known_is_a_dash() {
        let mut asked = asked("/");
        (asked.client, asked.bucket) = (None, None);
        let line = line(&asked, "GET", None);
        assert!(line.text(AccessLogFormat::Common).starts_with("- - - ["));
        assert!(line.text(AccessLogFormat::Json).contains("\"client\":null,\"access_key\":null"));
    }

    #[test]
    fn endless_texts_are_cut() {
        let asked = asked(&"/\u{e9}".repeat(64 << 10));
        let method = "X".repeat(64 << 10);
        for format in [AccessLogFormat::Common, AccessLogFormat::Json] {
            assert!(line(&asked, &method, None).text(format).len() < 8 * TEXT_LEN_MAX);
        }
    }

    proptest! {
        /// Read back by readers that know nothing of how lines are made.
        #[test]
        fn nobody_forges_a_line_or_a_field(path in "(\\PC|[\\x00-\\x1f\"\\\\ \u{2028}\u{85}\u{7f}]){0,40}", key in "[\\x00-\\x7f]{1,20}") {
            let asked = asked(&path);
            let line = line(&asked, "GET", Some(&key));
            let json = line.text(AccessLogFormat::Json);
            prop_assert_eq!(json.matches(|c: char| c.is_control() || !c.is_ascii()).count(), 1);
            let read: serde_json::Value = serde_json::from_str(&json).unwrap();
            prop_assert_eq!(read["path"].as_str(), Some(path.as_str()));
            prop_assert_eq!(read["access_key"].as_str(), Some(key.as_str()));
            prop_assert_eq!(read.as_object().unwrap().len(), 15);

            let common = line.text(AccessLogFormat::Common);
            prop_assert_eq!(common.matches(|c: char| c.is_control() || !c.is_ascii()).count(), 1);
            // Quotes that no backslash escapes: those around the request.
            let unescaped = common.replace("\\\\", "").replace("\\\"", "");
            prop_assert_eq!(unescaped.matches('"').count(), 2);
            prop_assert!(common.ends_with("HTTP/1.1\" 200 5 00000000000000ab GetObject 1234 - 7 -\n"));
        }
    }
}
