//! Resume position of a paged scan of a bucket's versions, as text that the caller sends back.

use ashlar_catalog::{
    history::{Cursor, HiddenVersion, Keys},
    query::BucketRow,
};
use ashlar_member::member::Member;
use ashlar_types::{
    Feature, ListEntry, ObjectError, VersionId, VersionInfo, VersionQuery, history::BucketRef,
    service::BucketInfo,
};
use std::time::Duration;

const PAGE: u32 = 1000;
/// Duration of one call, short enough for the caller to show progress.
pub const CALL: Duration = Duration::from_secs(1);
pub const UPLOADS_PAGE: u32 = 1000;
/// Begins the positions among hidden versions. No version id does.
const HIDDEN: &str = "hidden:";

/// A version whose data the cluster keeps.
pub enum Stored {
    Visible(VersionInfo),
    Hidden(HiddenVersion),
}

impl Stored {
    pub fn info(&self) -> &VersionInfo {
        let (Self::Visible(info) | Self::Hidden(HiddenVersion { info, .. })) = self;
        info
    }
}

/// The name that commands accept for the bucket. The former name of a deleted one may belong to another.
pub fn name_of(row: &BucketRow) -> BucketRef {
    if row.deletion().is_some() { BucketRef::Id(row.info.id) } else { BucketRef::Name(row.info.name.clone()) }
}

/// A page of all versions of an active or deleted bucket, and the position of the next one.
///
/// Hidden versions come last. None becomes visible again, so the scan meets a version that is deleted meanwhile.
#[ashlar_runtime::boxed]
pub async fn stored_at(
    member: &Member,
    bucket: &BucketInfo,
    position: &str,
) -> Result<(Vec<Stored>, Option<String>), ObjectError> {
    if let Some(from) = hidden_cursor(position) {
        let page = member.store.hidden_versions(bucket, Keys::Prefix(String::new()), from, PAGE).await?;
        return Ok((
            page.entries.into_iter().map(Stored::Hidden).collect(),
            page.next.as_ref().map(hidden_position),
        ));
    }
    let listed = member.store.list_versions(bucket, page_at(position)).await;
    let hidden = member.has(Feature::History).then(|| hidden_position(&Cursor::default()));
    let page = match listed {
        Err(ObjectError::NoSuchBucket) if hidden.is_some() => return Ok((Vec::new(), hidden)),
        page => page?,
    };
    let versions = page.entries.into_iter().filter_map(|entry| {
        let ListEntry::Object(info) = entry else { return None };
        Some(Stored::Visible(*info))
    });
    Ok((versions.collect(), page.next.map(|(key, version)| behind(&key, version)).or(hidden)))
}

fn hidden_position(cursor: &Cursor) -> String {
    format!("{HIDDEN}{}", serde_json::json!(cursor))
}

fn hidden_cursor(position: &str) -> Option<Cursor> {
    Some(serde_json::from_str(position.strip_prefix(HIDDEN)?).unwrap_or_default())
}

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
    fn no_key_makes_a_visible_position_a_hidden_one() {
        let cursor = Cursor { key: "a \"b\"\0".into(), within: vec![0, 255] };
        let position = hidden_position(&cursor);
        assert_eq!(hidden_cursor(&position), Some(cursor));
        assert_eq!(hidden_cursor(&behind(&position, None)), None);
    }

    #[test]
    fn any_key_and_version_come_back() {
        for version in [None, Some(VersionId::Null), Some(VersionId::Id { sequence: Sequence(7), salt: 0 })] {
            let page = page_at(&behind("null and void ", version));
            assert_eq!((&*page.key_after, page.version_after), ("null and void ", version));
        }
        assert_eq!(page_at("").key_after, "");
    }
}
