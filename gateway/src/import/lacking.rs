//! Names what a version here lacks of the same version at the source. Anything more that it has does not count.

use ashlar_types::{Lock, LockMode, ObjectHeaders, ObjectMetadata, Timestamp};

/// The types that stores give to an object whose writer named none.
const DEFAULT_TYPES: [&str; 2] = ["binary/octet-stream", "application/octet-stream"];

fn names<const N: usize>(lacks: [(&'static str, bool); N]) -> Vec<&'static str> {
    lacks.into_iter().filter_map(|(name, lacks)| lacks.then_some(name)).collect()
}

pub(super) fn lacks_pair(here: &[(String, String)], there: &[(String, String)]) -> bool {
    there.iter().any(|pair| !here.contains(pair))
}

/// The parts of the source's lock that are in force and weaker here.
pub(super) fn of_lock(here: &Lock, there: &Lock, now: Timestamp) -> Vec<&'static str> {
    let is_shorter = there.retention.is_some_and(|there| {
        there.until > now && here.until(there.mode).max(here.until(LockMode::Compliance)) < Some(there.until)
    });
    let lacks_hold = there.legal_hold == Some(true) && here.legal_hold != Some(true);
    names([("legal hold", lacks_hold), ("retention", is_shorter)])
}

/// The headers and the user metadata of the source that are missing or different here.
pub(super) fn of_metadata(here: &ObjectMetadata, there: &ObjectMetadata) -> Vec<&'static str> {
    let lacks = |field: fn(&ObjectHeaders) -> Option<&str>| {
        field(&there.headers).is_some_and(|value| field(&here.headers) != Some(value))
    };
    names([
        (
            "Content-Type",
            lacks(|all| all.content_type.as_deref().filter(|name| !DEFAULT_TYPES.contains(name))),
        ),
        ("Cache-Control", lacks(|all| all.cache_control.as_deref())),
        ("Content-Disposition", lacks(|all| all.content_disposition.as_deref())),
        ("Content-Encoding", lacks(|all| all.content_encoding.as_deref())),
        ("Content-Language", lacks(|all| all.content_language.as_deref())),
        ("Expires", lacks(|all| all.expires.as_deref())),
        ("website redirect", lacks(|all| all.website_redirect.as_deref())),
        ("metadata", lacks_pair(&here.user, &there.user)),
    ])
}
