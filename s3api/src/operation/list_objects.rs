//! ListObjects, the first version: markers are keys.

use super::{
    head_bucket::with_region,
    page::{Encoding, begin, object, owners, page_size, prefixes, versions},
};
use crate::{answer::Answer, call::Call, conformance::Difference, error::S3Result};
use ashlar_types::{ListPage, ListQuery};

pub(super) async fn handle(call: Call<'_>) -> S3Result<Answer> {
    let query = &call.query;
    let encoding = Encoding::parse(query)?;
    let max_entries = page_size(query, "max-keys")?;
    let prefix = query.get("prefix").unwrap_or_default();
    let delimiter = query.filled("delimiter").unwrap_or_default();
    let marker = query.get("marker").unwrap_or_default();
    let page = list(
        &call,
        ListQuery { prefix: prefix.into(), delimiter: delimiter.into(), after: marker.into(), max_entries },
    )
    .await?;
    // s3cmd would take this page for the end, and its sync would delete the rest.
    if call.bucket().past.is_some() && page.entries.is_empty() && page.next.is_some() {
        let why = "Too many keys are newer than that moment. List a longer prefix, or use ListObjectsV2.";
        return Err(crate::error::S3Error::new(crate::error::ErrorCode::InvalidMoment).message(why));
    }

    let people = owners(&call, &page.entries).await?;
    let shown_prefix = if call.shared.config.has(Difference::PlainListPrefix) {
        prefix.into()
    } else {
        encoding.encode(prefix)
    };
    let (mut xml, _turn) = begin("ListBucketResult").await;
    xml.element("Name", call.shown_name())
        .element("Prefix", shown_prefix)
        .element("Marker", encoding.encode(marker))
        .element("MaxKeys", max_entries);
    if !delimiter.is_empty() {
        xml.element("Delimiter", encoding.encode(delimiter));
    }
    encoding.show(&mut xml);
    xml.element("IsTruncated", page.next.is_some());
    // Also without a delimiter: a page cut short by the step budget may have no last key to continue from.
    xml.optional("NextMarker", page.next.as_deref().map(|next| encoding.encode(next)));
    for info in versions(&page.entries) {
        xml.open("Contents").text("Key", &encoding.encode(info.key.as_str()));
        object(&call, &mut xml, info);
        people.write(&mut xml, "Owner", &info.metadata.owner);
        xml.close();
    }
    encoding.common_prefixes(&mut xml, prefixes(&page.entries));
    Ok(with_region(&call, Answer::xml(xml)))
}

/// A page; an empty whole one where no entry is asked for.
pub(super) async fn list(call: &Call<'_>, query: ListQuery) -> S3Result<ListPage> {
    if query.max_entries == 0 {
        return Ok(ListPage::default());
    }
    Ok(call.shared.backend.list_objects(call.bucket(), query).await?)
}
