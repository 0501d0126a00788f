//! Whose a new object is, and who else may use it: what ownership controls, ACLs and the block of public access make of
//! a write's headers.

use super::{acl, object_lock};
use crate::{
    access::Bucket,
    acl::{Owners, is_asked_for},
    call::Call,
    error::{ErrorCode, S3Result, denied},
    headers::{
        metadata::{self, Text},
        text,
    },
    settings::Ownership,
    table::Operation,
};
use ashlar_types::{Acl, ObjectMetadata};

const TO_BUCKET_OWNER: &str = "bucket-owner-full-control";

/// All metadata that a write carries.
pub(crate) async fn metadata(call: &Call<'_>) -> S3Result<ObjectMetadata> {
    let (owner, acl) = owner_and_acl(call).await?;
    let written = if call.operation == Operation::PostObject { Text::Plain } else { Text::InWords };
    let lock = object_lock::of_new_object(call)?;
    Ok(ObjectMetadata { acl, lock, ..metadata::parse(&call.headers, written, &owner)? })
}

pub(crate) async fn owner_and_acl(call: &Call<'_>) -> S3Result<(String, Acl)> {
    let Bucket { info, settings, .. } = call.place();
    let canned = text(&call.headers, "x-amz-acl")?;
    let ownership = settings.ownership();
    if ownership == Ownership::BucketOwnerEnforced {
        // Older clients say `private` with every write. Where nobody chose to do without ACLs, that is no mistake: the
        // object is just that.
        let is_so_anyway =
            canned == Some(TO_BUCKET_OWNER) || (canned == Some("private") && !settings.ownership_is_chosen());
        if is_asked_for(&call.headers) && !is_so_anyway {
            return Err(ErrorCode::AccessControlListNotSupported.into());
        }
        return Ok((info.owner.clone(), Acl::Private));
    }
    let given_away = ownership == Ownership::BucketOwnerPreferred && canned == Some(TO_BUCKET_OWNER);
    let owner = if given_away { &info.owner } else { &call.identity.user.id };
    let owners = Owners { resource: owner, bucket: &info.owner };
    let acl = acl::of_headers(call, owners).await?.unwrap_or_default();
    if acl.is_public() && settings.public_access().block_public_acls {
        return Err(denied());
    }
    Ok((owner.clone(), acl))
}
