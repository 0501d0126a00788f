//! RestoreObject: an archived version gets a copy that can be read for some days.

use super::head::head;
use crate::{
    answer::Answer,
    call::{Call, Digest},
    error::{ErrorCode, S3Error, S3Result},
    headers::version,
    xml::Element,
};
use ashlar_types::{
    Archived, ObjectError, StorageClass,
    service::{ChangeObject, ObjectChange, Selection},
};
use http::StatusCode;

/// 100 years. The end of a longer restore could not be written as a date.
const DAYS_MAX: u32 = 36_500;

pub(super) async fn handle(mut call: Call<'_>) -> S3Result<Answer> {
    let root = call.xml(Digest::Optional).await?;
    let days = days(&root)?;
    let info = head(&call, Selection::Whole).await?.info;
    check_tiers(&root, info.metadata.class())?;
    let status = match info.metadata.archived {
        None => return Err(call.about_key(ObjectError::NotArchived)),
        Some(Archived::Stored | Archived::Restoring(_)) => StatusCode::ACCEPTED,
        Some(Archived::Restored { .. }) => StatusCode::OK,
    };
    let change = ChangeObject {
        bucket: call.bucket().clone(),
        key: call.key().clone(),
        version: version::asked(&call.query)?,
        seen: Some(info.uid),
        change: ObjectChange::Restore(call.shared.config.calendar.restore_time(days)),
    };
    let changed = call.shared.backend.change_object(change).await.map_err(|error| call.about_key(error))?;
    let mut answer = Answer::empty(status);
    version::show(changed, &mut answer.headers);
    Ok(answer)
}

fn days(root: &Element) -> S3Result<u32> {
    let text = root.child("Days").map(Element::trimmed).unwrap_or_default();
    text.parse().ok().filter(|days| *days > 0).map(|days: u32| days.min(DAYS_MAX)).ok_or_else(|| {
        let message = "A restore needs Days, a positive number.";
        S3Error::invalid_argument("Days", text, message)
    })
}

/// Every restore begins at once, so a tier is only checked.
fn check_tiers(root: &Element, class: StorageClass) -> S3Result<()> {
    let parents = root.child("GlacierJobParameters").into_iter().chain([root]);
    parents.filter_map(|parent| parent.child("Tier")).try_for_each(|tier| match tier.trimmed() {
        tier @ "Expedited" if class == StorageClass::DeepArchive => Err(S3Error::invalid_argument(
            "Tier",
            tier,
            "Objects in DEEP_ARCHIVE are restored with the tier Standard or Bulk.",
        )),
        "Standard" | "Bulk" | "Expedited" => Ok(()),
        _ => Err(ErrorCode::MalformedXML.into()),
    })
}
