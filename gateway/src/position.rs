//! Resume position of a paged scan of a bucket's versions, as text that the caller sends back.

use ashlar_types::{VersionId, VersionQuery};
use std::time::Duration;

const PAGE: u32 = 1000;
/// Duration of one call, short enough for the caller to show progress.
pub const CALL: Duration = Duration::from_secs(1);
pub const UPLOADS_PAGE: u32 = 1000;

/// The position after a version, or after all versions of a key. Never empty.
pub fn behind(key: &str, version: Option<VersionId>) -> String {
    format!("{} {key}", version.map(|version| version.to_string()).unwrap_or_default())
}

/// The query for the page after a position. Empty text means the start.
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
