//! What an operation answers, before the headers that every answer has.

use crate::{
    error::{S3Error, S3Result},
    xml::XmlWriter,
};
use ashlar_types::ReadStream;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use std::pin::Pin;

/// Status, headers and body of one answer.
/// The `Server` of every answer.
pub(crate) const SERVER: HeaderValue = HeaderValue::from_static("Ashlar");

pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: AnswerBody,
}

pub(crate) type LateWork = Pin<Box<dyn Future<Output = S3Result<XmlWriter>> + Send>>;

pub(crate) enum AnswerBody {
    Bytes(Bytes),
    /// Exactly `len` bytes.
    Stream {
        stream: ReadStream,
        len: u64,
    },
    /// None, though the headers speak of one of `len` bytes: an answer to HEAD.
    Withheld {
        len: u64,
    },
    /// Of unknown length. An error aborts the connection.
    Open(ReadStream),
    /// A document that is still being worked for. White space keeps the client waiting.
    Late(LateWork),
}

impl Answer {
    pub(crate) fn empty(status: StatusCode) -> Self {
        Self { status, headers: HeaderMap::new(), body: AnswerBody::Bytes(Bytes::new()) }
    }

    pub(crate) fn xml(document: XmlWriter) -> Self {
        Self::document(document.finish())
    }

    /// A whole XML document.
    pub(crate) fn document(document: Vec<u8>) -> Self {
        let mut answer = Self::empty(StatusCode::OK);
        answer.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
        answer.body = AnswerBody::Bytes(Bytes::from(document));
        answer
    }
}

impl S3Error {
    /// The body of the answer. Unlike S3's other documents it has no namespace.
    pub fn to_xml(&self, resource: &str, request_id: &str, host_id: &str) -> Vec<u8> {
        let mut xml = XmlWriter::without_namespace("Error");
        xml.element("Code", self.code.name()).element("Message", &self.message);
        for (name, value) in &self.elements {
            xml.element(name, value);
        }
        xml.element("Resource", resource).element("RequestId", request_id).element("HostId", host_id);
        xml.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorCode;

    #[test]
    fn the_document_has_all_elements_in_s3_order() {
        let error = S3Error::new(ErrorCode::NoSuchBucket).element("BucketName", "a<b");
        let text = String::from_utf8(error.to_xml("/a<b/k", "R1", "H1")).unwrap();
        assert_eq!(
            text,
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<Error><Code>NoSuchBucket</Code>\
             <Message>The specified bucket does not exist</Message><BucketName>a&lt;b</BucketName>\
             <Resource>/a&lt;b/k</Resource><RequestId>R1</RequestId><HostId>H1</HostId></Error>"
        );
    }
}
