//! UploadPartCopy: a part from bytes of another object.

use super::{
    copy_object::{show_source_version, source_refusal},
    long_copy::{self, Progress},
    page,
};
use crate::{
    answer::Answer,
    call::{Call, Source},
    conformance::Difference,
    error::{ErrorCode, S3Error, S3Result},
    headers::{copy_source, encryption},
    http_date,
    xml::XmlWriter,
};
use ashlar_types::{
    ObjectError, RangeRequest, ReadCondition, VersionId,
    service::{CopySource, GetObject, Selection, UploadPartCopy, WrittenPart},
};
use std::sync::Arc;

pub(super) async fn handle(mut call: Call<'_>) -> S3Result<Answer> {
    let Source { mut source, is_hidden, .. } = call.take_source();
    // A long copy sends its headers before it has a result, so the version is chosen here.
    let (shown_version, source_len) = find(&call, &source).await.unzip();
    source.version = source.version.or(shown_version.flatten());
    let (source_key, source_version) = (source.key.clone(), source.version);
    let copy = UploadPartCopy {
        bucket: call.bucket().clone(),
        key: call.key().clone(),
        part_number: call.part_number()?,
        upload: call.upload()?,
        range: copy_source::range(&call.headers)?,
        source,
        customer_key: call.customer_key(),
    };
    let upload = call.shared.begun(&copy.bucket, &copy.key, copy.upload).await?;
    let no_such_upload = call.about_upload(ObjectError::NoSuchUpload);
    let keeps_code = call.shared.config.has(Difference::CopyRangeCode);
    if let (Some(RangeRequest::Between { first, last }), Some(len)) = (copy.range, source_len)
        && first < len
        && last >= len
        && !keeps_code
    {
        let why = format!("Range specified is not valid for source object of size: {len}");
        return Err(S3Error::invalid_argument(
            "x-amz-copy-source-range",
            format!("bytes={first}-{last}"),
            why,
        ));
    }
    let len = long_copy::charged_len(&call, &copy.source, copy.range).await;
    let backend = Arc::clone(&call.shared.backend);
    let copying = async move {
        backend.upload_part_copy(copy).await.map_err(|error| {
            if error == ObjectError::NoSuchUpload {
                no_such_upload
            } else if error == ObjectError::InvalidRange && !keeps_code {
                S3Error::new(ErrorCode::InvalidRequest)
                    .message("The specified copy range is invalid for the source object size")
            } else {
                source_refusal(error, is_hidden).element("Key", source_key.as_str())
            }
        })
    };
    let mut answer = match long_copy::wait(&call, len, copying, document).await? {
        Progress::Done(part) => Answer::xml(document(&part)),
        Progress::GoesOn(answer) => answer,
    };
    let seal = upload.as_ref().and_then(|upload| upload.metadata.seal.as_ref());
    encryption::show_sealer(seal.map(|seal| &seal.by), &mut answer.headers);
    show_source_version(source_version, &mut answer.headers);
    Ok(answer)
}

/// The source's version id, if its bucket shows ids, and its size. The copy reports any error.
async fn find(call: &Call<'_>, source: &CopySource) -> Option<(Option<VersionId>, u64)> {
    let head = GetObject {
        bucket: source.bucket.clone(),
        key: source.key.clone(),
        version: source.version,
        selection: Selection::Whole,
        condition: ReadCondition::default(),
        head: true,
        key_of_bytes: Default::default(),
    };
    let found = call.shared.backend.get_object(head).await.ok()?;
    Some((found.show_version_id.then_some(found.info.version_id), found.info.size))
}

fn document(part: &WrittenPart) -> XmlWriter {
    let part = &part.info;
    let mut xml = XmlWriter::new("CopyPartResult");
    xml.element("LastModified", http_date::format_iso_seconds(part.last_modified));
    page::etag(&mut xml, &part.etag);
    if let Some(checksum) = &part.checksum {
        xml.element(checksum.algorithm().element(), checksum.to_base64());
    }
    xml
}
