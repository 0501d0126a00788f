//! The version that a request names, without its bytes, for operations on what is said about it.

use crate::{
    call::Call,
    error::{S3Error, S3Result},
    headers::version,
    table::Operation,
};
use ashlar_types::{
    ObjectError, OpenWith, ReadCondition,
    service::{GetObject, ObjectRead, Selection},
};

pub(super) async fn head(call: &Call<'_>, selection: Selection) -> S3Result<ObjectRead> {
    // Sizes and checksums require the ability to read the object; tags and the like are not its bytes.
    let key_of_bytes = if matches!(call.operation, Operation::GetObjectAttributes) {
        OpenWith::Request(call.customer_key())
    } else {
        OpenWith::Nothing
    };
    let get = GetObject {
        bucket: call.bucket().clone(),
        key: call.key().clone(),
        version: version::asked(&call.query)?,
        selection,
        condition: ReadCondition::default(),
        head: true,
        key_of_bytes,
    };
    let found = call.shared.backend.get_object(get).await.map_err(|error| about_marker(call, error))?;
    call.judge(&found.info)?;
    Ok(found)
}

/// A delete marker that is the latest version: to S3 its key is there for tags and for a new ACL, and not there for what else is
/// asked.
pub(super) fn about_marker(call: &Call<'_>, error: ObjectError) -> S3Error {
    use Operation::{GetObjectAcl, GetObjectAttributes, GetObjectTorrent};
    let reads = matches!(call.operation, GetObjectAcl | GetObjectAttributes | GetObjectTorrent);
    if let ObjectError::NoSuchKey { delete_marker: Some(version_id) } = error
        && !reads
    {
        return call.about_key(ObjectError::IsDeleteMarker { version_id, last_modified: None });
    }
    call.about_key(error)
}
