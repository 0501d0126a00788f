//! Tags as documents: of buckets, and of objects (in requests for them and in POST forms).

use super::Document;
use crate::{
    error::{ErrorCode, S3Error, S3Result},
    headers::tagging::{self, Tagged},
    xml::{Element, XmlWriter},
};

/// In the order given.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BucketTags(pub(crate) Vec<(String, String)>);

impl Document for BucketTags {
    const NAME: &'static str = "tagging";
    const ROOT: &'static str = "Tagging";
    const ABSENT: ErrorCode = ErrorCode::NoSuchTagSet;

    fn read(root: &Element) -> S3Result<Self> {
        read(root, Tagged::Bucket).map(Self)
    }

    fn write(&self, xml: &mut XmlWriter) {
        write(&self.0, xml);
    }
}

/// The tags of a `Tagging` element.
pub(crate) fn read(root: &Element, of: Tagged) -> S3Result<Vec<(String, String)>> {
    match root.child("TagSet") {
        Some(set) => read_set(set, of),
        None => Ok(Vec::new()),
    }
}

/// The `Tag` elements of a set, whatever the document calls it.
pub(crate) fn read_set(set: &Element, of: Tagged) -> S3Result<Vec<(String, String)>> {
    let malformed = || S3Error::new(ErrorCode::MalformedXML);
    let mut tags = Vec::new();
    for tag in set.children("Tag") {
        let key = tag.child_text("Key").ok_or_else(malformed)?;
        let value = tag.child_text("Value").ok_or_else(malformed)?;
        tagging::add(&mut tags, key.to_owned(), value.to_owned(), of)?;
    }
    Ok(tags)
}

pub(crate) fn write(tags: &[(String, String)], xml: &mut XmlWriter) {
    xml.open("TagSet");
    for (key, value) in tags {
        xml.open("Tag").element("Key", key).element("Value", value).close();
    }
    xml.close();
}
