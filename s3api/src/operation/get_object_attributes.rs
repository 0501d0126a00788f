//! GetObjectAttributes: chosen facts about an object, its parts among them.

use super::{get_object::shows_parts, head::head};
use crate::{
    answer::Answer,
    call::Call,
    conformance::Difference,
    error::{S3Error, S3Result},
    headers::{checksum, list, metadata, number, plain, text, version},
    http_date,
    xml::XmlWriter,
};
use ashlar_types::{
    limits::PAGE_MAX,
    service::{ObjectRead, Selection},
};
use http::header;

const NAMES: [&str; 5] = ["ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"];

pub(super) async fn handle(call: Call<'_>) -> S3Result<Answer> {
    let wanted = list(&call.headers, "x-amz-object-attributes")?.unwrap_or_default();
    let wanted: Vec<&str> = wanted.split(',').map(str::trim_ascii).filter(|name| !name.is_empty()).collect();
    if wanted.is_empty() || wanted.iter().any(|name| !NAMES.contains(name)) {
        return Err(S3Error::invalid_argument(
            "x-amz-object-attributes",
            wanted.join(","),
            "Invalid attribute name specified.",
        ));
    }
    let found = head(&call, Selection::Parts).await?;
    let wants = |name: &str| wanted.contains(&name);
    let info = &found.info;

    let mut xml = XmlWriter::new("GetObjectAttributesResponse");
    if wants("ETag") {
        // Unlike elsewhere, without quotes.
        xml.element("ETag", &info.etag);
    }
    if wants("Checksum")
        && let Some(known) = info.checksum.clone().or_else(|| checksum::full_crc64(info))
    {
        // Unlike elsewhere, without the number of parts.
        let shown = if call.shared.config.has(Difference::PartCountInAttributes) {
            known.display()
        } else {
            known.checksum.to_base64()
        };
        xml.open("Checksum")
            .element(known.checksum.algorithm().element(), shown)
            .element("ChecksumType", known.kind.name())
            .close();
    }
    if wants("ObjectParts") && info.parts_count.is_some() {
        parts(&call, &found, &mut xml)?;
    }
    if wants("StorageClass") {
        xml.element("StorageClass", metadata::class_name(&info.metadata));
    }
    if wants("ObjectSize") {
        xml.element("ObjectSize", info.size);
    }
    let mut answer = Answer::xml(xml);
    answer.headers.insert(header::LAST_MODIFIED, plain(http_date::format_http(info.last_modified)));
    version::show(found.show_version_id.then_some(info.version_id), &mut answer.headers);
    Ok(answer)
}

fn parts(call: &Call<'_>, found: &ObjectRead, xml: &mut XmlWriter) -> S3Result<()> {
    let header = |name| -> S3Result<Option<u32>> {
        text(&call.headers, name)?.map(|value| number(name, value)).transpose()
    };
    let max = header("x-amz-max-parts")?.unwrap_or(PAGE_MAX).min(PAGE_MAX);
    let marker = header("x-amz-part-number-marker")?.unwrap_or(0);
    if !shows_parts(call, &found.info) {
        xml.open("ObjectParts").element("PartsCount", found.parts.len()).close();
        return Ok(());
    }
    let rest = found.parts.iter().filter(|part| u32::from(part.part_number) > marker);
    let shown = rest.clone().take(usize::try_from(max).unwrap_or(usize::MAX));
    let last = shown.clone().last().map_or(marker, |part| u32::from(part.part_number));
    xml.open("ObjectParts")
        .element("PartsCount", found.parts.len())
        .element("PartNumberMarker", marker)
        .element("NextPartNumberMarker", last)
        .element("MaxParts", max)
        .element("IsTruncated", rest.count() > shown.clone().count());
    for part in shown {
        xml.open("Part").element("PartNumber", part.part_number).element("Size", part.size);
        if let Some(checksum) = &part.checksum {
            xml.element(checksum.algorithm().element(), checksum.to_base64());
        }
        xml.close();
    }
    xml.close();
    Ok(())
}
