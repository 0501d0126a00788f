//! Version ids in queries and headers.

use super::plain;
use crate::{
    error::{S3Error, S3Result},
    target::Query,
};
use ashlar_types::VersionId;
use http::{HeaderMap, HeaderName};

pub(crate) const VERSION_ID: HeaderName = HeaderName::from_static("x-amz-version-id");
pub(crate) const DELETE_MARKER: HeaderName = HeaderName::from_static("x-amz-delete-marker");

/// No bucket reaches this number: each of at most 4,095 restores adds less than 2^41.
const SEQUENCE_MAX: u64 = 1 << 54;

/// `None` also for an id of another store that has the length and alphabet of ours.
pub(crate) fn parse(id: &str) -> Option<VersionId> {
    id.parse().ok().filter(|id: &VersionId| {
        id.is_foreign() || !matches!(id, VersionId::Id { sequence, .. } if sequence.0 >= SEQUENCE_MAX)
    })
}

/// The version that `?versionId=` names.
pub(crate) fn asked(query: &Query) -> S3Result<Option<VersionId>> {
    match query.get("versionId") {
        None => Ok(None),
        Some("") => Err(S3Error::invalid_argument("versionId", "", "Version id cannot be the empty string")),
        Some(id) => match parse(id) {
            Some(id) => Ok(Some(id)),
            None => Err(S3Error::invalid_argument("versionId", id, "Invalid version id specified")),
        },
    }
}

/// Refuses the id of another store, unless the bucket has imported versions.
pub(crate) fn check_own(id: Option<VersionId>, has_foreign_ids: bool) -> S3Result<()> {
    match id.filter(|id| id.is_foreign() && !has_foreign_ids) {
        Some(id) => {
            Err(S3Error::invalid_argument("versionId", id.to_string(), "Invalid version id specified"))
        }
        None => Ok(()),
    }
}

/// Of what was just written. S3 does not name the null version here.
pub(crate) fn show_written(id: Option<VersionId>, out: &mut HeaderMap) {
    show(id.filter(|id| *id != VersionId::Null), out);
}

pub(crate) fn show(id: Option<VersionId>, out: &mut HeaderMap) {
    if let Some(id) = id {
        out.insert(VERSION_ID, plain(id.to_string()));
    }
}
