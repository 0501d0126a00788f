//! The place in a bucket at which a call that walks its versions goes on, as text for the caller to send back.

use ashlar_types::{VersionId, VersionQuery};
use std::time::Duration;

const PAGE: u32 = 1000;
/// Of one call, so that its caller can say how far it is.
pub const CALL: Duration = Duration::from_secs(1);
pub const UPLOADS_PAGE: u32 = 1000;

/// The place behind a version, or behind all versions of a key. Never empty.
pub fn behind(key: &str, version: Option<VersionId>) -> String {
    format!("{} {key}", version.map(|version| version.to_string()).unwrap_or_default())
}

/// The page from a place on. Empty text is the beginning.
pub fn page_at(position: &str) -> VersionQuery {
    let (version, key) = position.split_once(' ').unwrap_or_default();
    VersionQuery {
        key_after: key.to_owned(),
        version_after: version.parse().ok(),
        max_entries: PAGE,
        ..VersionQuery::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_types::Sequence;

    #[test]
    fn any_key_and_version_come_back() {
        for version in [None, Some(VersionId::Null), Some(VersionId::Id { sequence: Sequence(7), salt: 0 })] {
            let page = page_at(&behind("null and void ", version));
            assert_eq!((&*page.key_after, page.version_after), ("null and void ", version));
        }
        assert_eq!(page_at("").key_after, "");
    }
}
