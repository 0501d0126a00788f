//! CompleteMultipartUpload.

use super::{object_lock, page, written};
use crate::{
    answer::Answer,
    call::{Call, Digest},
    conformance::Difference,
    error::{ErrorCode, S3Error, S3Result},
    headers::{checksum, condition, encryption, number, text, version},
    settings::lifecycle::Expiring,
    xml::{Element, XmlWriter},
};
use ashlar_hashing::{combine_checksum, composite_checksum};
use ashlar_types::{
    Checksum, ChecksumAlgorithm, CompletedPart, ETag, ObjectError, PartInfo, Sealer, UploadId, UploadInfo,
    limits::{PAGE_MAX, PART_NUMBER_MAX},
    service::{CompleteUpload, ListParts},
};
use std::collections::BTreeMap;

pub(super) async fn handle(mut call: Call<'_>) -> S3Result<Answer> {
    let upload = call.upload()?;
    // The checksum headers of this request are of the object, not of the document.
    let root = match call.optional_xml(Digest::OfObject).await? {
        Some(root) if !root.elements().is_empty() => root,
        _ if call.shared.config.has(Difference::NoPartsCode) => return Err(ErrorCode::MalformedXML.into()),
        _ => {
            return Err(S3Error::new(ErrorCode::InvalidRequest).message("You must specify at least one part"));
        }
    };
    let mut parts = parts(&root)?;
    if call.shared.config.has(Difference::PartChecksumsOptional) {
        add_checksums(&call, upload, &mut parts).await;
    }
    let summed = parts.iter().find(|part| part.checksum.is_some()).map(|part| part.part_number);
    let mut declared = checksum::of_object(&call.headers, parts.len()).map_err(|error| {
        if call.shared.config.has(Difference::MalformedChecksumCode) {
            ErrorCode::BadDigest.into()
        } else {
            error
        }
    })?;
    let is_crc32 = declared
        .as_ref()
        .is_some_and(|sum| matches!(sum.algorithm(), ChecksumAlgorithm::Crc32 | ChecksumAlgorithm::Crc32c));
    let begun = checked_upload(&call, upload, summed.is_some() || is_crc32).await?;
    let lacks_algorithm = begun.as_ref().is_some_and(|begun| begun.checksum.is_none());
    if let Some(part_number) = summed.filter(|_| lacks_algorithm) {
        let error = refusal(&call, upload, &parts, ObjectError::InvalidPart { part_number }).await;
        return Err(error.message("The upload was created without a checksum algorithm, so its parts cannot be completed with checksums."));
    }
    // S3 accepts it, and the object gets the CRC-64/NVME that every object has.
    if let Some(declared) = declared.take_if(|_| is_crc32 && lacks_algorithm) {
        check_crc32(&declared, &parts, &stored_parts(&call, upload).await?)?;
    }
    let complete = CompleteUpload {
        bucket: call.bucket().clone(),
        key: call.key().clone(),
        upload,
        condition: condition::of_write(&call.headers)?,
        checksum: declared,
        checksum_kind: checksum::kind(&call.headers)?,
        size: text(&call.headers, "x-amz-mp-object-size")?
            .map(|size| number("x-amz-mp-object-size", size))
            .transpose()?,
        parts: parts.clone(),
    };
    let done = match call.shared.backend.complete_upload(complete).await {
        Ok(done) => done,
        Err(error) => return Err(refusal(&call, upload, &parts, error).await),
    };
    if let Some(period) = begun.and_then(|begun| begun.metadata.lock.period) {
        object_lock::complete_years(&call, period, &done).await?;
    }

    // If the version has been replaced already, its encryption is unknown, and no checksum is shown.
    let stored = written::stored(&call, &done).await;
    let checksum = stored
        .as_ref()
        .filter(|stored| encryption::shows_checksums(&stored.metadata, call.customer_key.as_deref()))
        // An object without a chosen checksum has one all the same, as in S3.
        .and_then(|stored| done.checksum.clone().or_else(|| checksum::full_crc64(stored)));

    let mut xml = XmlWriter::new("CompleteMultipartUploadResult");
    xml.element("Location", written::location(&call))
        .element("Bucket", call.bucket_name())
        .element("Key", call.key());
    page::etag(&mut xml, &done.etag);
    page::checksum(&mut xml, checksum.as_ref());
    let mut answer = Answer::xml(xml);
    version::show_written(done.version_id, &mut answer.headers);
    if let Some(stored) = stored {
        encryption::show(&stored.metadata, &mut answer.headers);
        written::show_expiration(&call, Expiring::of(&stored), &mut answer.headers);
    }
    Ok(answer)
}

/// With the details of the part that it is about.
async fn refusal(call: &Call<'_>, upload: UploadId, parts: &[CompletedPart], error: ObjectError) -> S3Error {
    let (ObjectError::InvalidPart { part_number } | ObjectError::EntityTooSmall { part_number }) = error
    else {
        let names_key = error == ObjectError::ConditionalConflict;
        let refusal = call.about_upload(error);
        return if names_key { refusal.element("Key", call.key().as_str()) } else { refusal };
    };
    let part = parts.iter().find(|part| part.part_number == part_number);
    let refusal = S3Error::from(error).element("ETag", part.map_or("", |part| part.etag.as_str()));
    if refusal.code == ErrorCode::InvalidPart {
        return refusal.element("UploadId", upload.to_string());
    }
    let (bucket, key, part_number_after) =
        (call.bucket().clone(), call.key().clone(), part_number.saturating_sub(1));
    let page = call
        .shared
        .backend
        .list_parts(ListParts { bucket, key, upload, part_number_after, max_parts: 1 })
        .await;
    match page.ok().and_then(|page| page.parts.into_iter().next()) {
        Some(part) => refusal.element("ProposedSize", part.size.to_string()),
        None => refusal,
    }
}

/// The upload as it was created, where the request or the bucket needs that. `None` also for one that is gone: the
/// backend knows whether this is a repeated completion.
async fn checked_upload(
    call: &Call<'_>,
    upload: UploadId,
    has_checksums: bool,
) -> S3Result<Option<UploadInfo>> {
    let needs_key = call.shared.config.has(Difference::CompleteNeedsCustomerKey);
    let names_encryption = call.headers.keys().any(|name| name.as_str().starts_with(encryption::METHOD));
    let counts_years = call.place().settings.object_lock().is_some_and(|lock| lock.counts_years());
    if !(has_checksums || needs_key || names_encryption || counts_years) {
        return Ok(None);
    }
    let Some(begun) = call.shared.begun(call.bucket(), call.key(), upload).await? else { return Ok(None) };
    let sealer = begun.metadata.seal.as_ref().map(|seal| &seal.by);
    encryption::check_repeated(&call.headers, sealer)?;
    if needs_key && matches!(sealer, Some(Sealer::Customer { .. })) && call.customer_key.is_none() {
        return Err(ErrorCode::InvalidRequest.into());
    }
    Ok(Some(begun))
}

/// All parts by number. Empty if the upload is gone: the backend knows whether this is a repeated completion.
async fn stored_parts(call: &Call<'_>, upload: UploadId) -> S3Result<BTreeMap<u16, PartInfo>> {
    let mut parts: BTreeMap<u16, PartInfo> = BTreeMap::new();
    loop {
        let (bucket, key) = (call.bucket().clone(), call.key().clone());
        let part_number_after = parts.last_key_value().map_or(0, |(number, _)| *number);
        let list = ListParts { bucket, key, upload, part_number_after, max_parts: PAGE_MAX };
        let page = match call.shared.backend.list_parts(list).await {
            Err(ObjectError::NoSuchUpload) => return Ok(BTreeMap::new()),
            page => page?,
        };
        let is_last = !page.truncated || page.parts.is_empty();
        parts.extend(page.parts.into_iter().map(|part| (part.part_number, part)));
        if is_last {
            return Ok(parts);
        }
    }
}

/// Compares the checksum of an upload without an algorithm with those that its parts came with. It may be of either
/// type. If a part has no such checksum, there is nothing to compare.
fn check_crc32(
    declared: &Checksum,
    named: &[CompletedPart],
    stored: &BTreeMap<u16, PartInfo>,
) -> S3Result<()> {
    let of_part = |named: &CompletedPart| {
        let part = stored.get(&named.part_number).filter(|part| part.etag == named.etag)?;
        let sum = part.checksum.clone().filter(|sum| sum.algorithm() == declared.algorithm())?;
        Some((sum, part.size))
    };
    let Some(parts) = named.iter().map(of_part).collect::<Option<Vec<_>>>() else { return Ok(()) };
    let of_nothing = ashlar_hashing::checksum(declared.algorithm(), b"");
    let whole = parts.iter().try_fold(of_nothing, |whole, (sum, size)| combine_checksum(&whole, sum, *size));
    let sums: Vec<Checksum> = parts.into_iter().map(|(sum, _)| sum).collect();
    if whole.as_ref() == Some(declared) || composite_checksum(&sums).as_ref() == Some(declared) {
        Ok(())
    } else {
        Err(ObjectError::BadChecksum(declared.algorithm()).into())
    }
}

/// Fills in the checksums of parts that the request leaves out.
async fn add_checksums(call: &Call<'_>, upload: UploadId, parts: &mut [CompletedPart]) {
    let (bucket, key) = (call.bucket().clone(), call.key().clone());
    let list = ListParts { bucket, key, upload, part_number_after: 0, max_parts: PAGE_MAX };
    let Ok(page) = call.shared.backend.list_parts(list).await else { return };
    if page.upload.checksum.is_none() {
        return;
    }
    for part in parts.iter_mut().filter(|part| part.checksum.is_none()) {
        let known = page.parts.iter().find(|known| known.part_number == part.part_number);
        part.checksum = known.and_then(|known| known.checksum.clone());
    }
}

/// The parts in the order named, which has to be ascending. Of a part that is there again, as from a client that sent it
/// twice, the last word counts.
fn parts(root: &Element) -> S3Result<Vec<CompletedPart>> {
    let mut parts: Vec<CompletedPart> = Vec::new();
    for part in root.children("Part").map(part) {
        let part = part?;
        if parts.last().is_some_and(|last| last.part_number == part.part_number) {
            parts.pop();
        }
        parts.push(part);
    }
    if parts.is_empty() || parts.len() > usize::from(PART_NUMBER_MAX) {
        return Err(S3Error::new(ErrorCode::MalformedXML));
    }
    if !parts.is_sorted_by(|a, b| a.part_number < b.part_number) {
        return Err(S3Error::new(ErrorCode::InvalidPartOrder));
    }
    Ok(parts)
}

fn part(element: &Element) -> S3Result<CompletedPart> {
    let malformed = || S3Error::new(ErrorCode::MalformedXML);
    let word = |name: &str| element.child(name).map(|child| child.trimmed());
    let number_text = word("PartNumber").ok_or_else(malformed)?;
    let part_number: i64 = number_text.parse().map_err(|_| malformed())?;
    let part_number =
        u16::try_from(part_number).ok().filter(|n| (1..=PART_NUMBER_MAX).contains(n)).ok_or_else(|| {
            S3Error::invalid_argument(
                "PartNumber",
                number_text,
                format!("Part number must be an integer between 1 and {PART_NUMBER_MAX}, inclusive"),
            )
        })?;
    let etag = word("ETag").map(ETag::parse).ok_or_else(malformed)?;
    let mut checksum = None;
    for algorithm in ChecksumAlgorithm::ALL {
        if let Some(value) = word(algorithm.element()) {
            let value = Checksum::from_base64(algorithm, value).ok_or_else(malformed)?;
            if checksum.replace(value).is_some() {
                return Err(malformed());
            }
        }
    }
    Ok(CompletedPart { part_number, etag, checksum })
}
