//! Why a request failed.

use http::StatusCode;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("invalid request: {0}")]
    Invalid(String),
    #[error("cannot connect: {0}")]
    Connect(ashlar_outbound::Error),
    /// The client signs the next request for that region.
    #[error("the bucket is in the region {0}")]
    Region(String),
    #[error("the connection broke")]
    Broken,
    #[error("no answer in time")]
    Timeout,
    /// The request's own body failed.
    #[error("{0}")]
    Source(String),
    #[error("the answer is malformed or too long")]
    Malformed,
    /// `code` and `message` are empty if the answer has no error document.
    #[error("{}", format!("{} {code}: {message}", status.as_u16()).trim_end_matches([' ', ':', '.']))]
    Refused { status: StatusCode, code: String, message: String, server: String },
}

impl Error {
    /// From an error document, whose text is untrusted.
    pub fn refused(status: StatusCode, server: &str, document: &[u8]) -> Self {
        // Ashlar refuses admin calls in JSON.
        let text = |marks: [(&str, &str); 2]| {
            let text =
                marks.iter().find_map(|(before, after)| between(document, before, after)).unwrap_or_default();
            let text = text.replace("&apos;", "'").replace("&quot;", "\"").replace("&#39;", "'");
            text.chars().filter(|sign| !sign.is_control()).take(300).collect()
        };
        Self::Refused {
            status,
            code: text([("<Code>", "</Code>"), ("{\"code\":\"", "\"")]),
            message: text([("<Message>", "</Message>"), ("\"message\":\"", "\"}")]),
            server: server.to_owned(),
        }
    }

    /// Whether the store as a whole is unreachable or overloaded, so that the same request may succeed later.
    pub fn is_outage(&self) -> bool {
        match self {
            Self::Connect(_) | Self::Region(_) | Self::Broken | Self::Timeout => true,
            // The wrong clock of one node, on either side.
            Self::Refused { .. } if self.has_code("RequestTimeTooSkewed") => true,
            Self::Refused { status, .. } => matches!(status.as_u16(), 408 | 429 | 500 | 502..=504),
            Self::Invalid(_) | Self::Source(_) | Self::Malformed => false,
        }
    }

    pub fn has_code(&self, wanted: &str) -> bool {
        matches!(self, Self::Refused { code, .. } if code == wanted)
    }
}

/// The first text of a document between two marks.
pub fn between(document: &[u8], before: &str, after: &str) -> Option<String> {
    let start = memchr::memmem::find(document, before.as_bytes())? + before.len();
    let len = memchr::memmem::find(&document[start..], after.as_bytes())?;
    String::from_utf8(document[start..start + len].to_vec()).ok()
}
