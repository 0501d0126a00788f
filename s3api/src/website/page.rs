//! Errors of the website port as HTML, in the layout of S3.

use crate::{
    answer::{Answer, AnswerBody},
    error::S3Error,
};
use http::{HeaderValue, header};
use quick_xml::escape::escape;

fn list(error: &S3Error, ids: &[(&str, &str)]) -> String {
    let named = [("Code", error.code.name()), ("Message", &error.message)].into_iter();
    let items = named
        .chain(error.elements.iter().map(|(name, value)| (*name, value.as_str())))
        .chain(ids.iter().copied());
    let items: String = items.map(|(name, value)| format!("<li>{name}: {}</li>\n", escape(value))).collect();
    format!("<ul>\n{items}</ul>\n")
}

/// `of_document`: why the bucket's own error document is not served.
pub(crate) fn error_page(
    error: &S3Error,
    of_document: Option<&S3Error>,
    request_id: &str,
    host_id: &str,
) -> Answer {
    let status = error.status();
    let mut page = format!("<html>\n<head><title>{status}</title></head>\n<body>\n<h1>{status}</h1>\n");
    page += &list(error, &[("RequestId", request_id), ("HostId", host_id)]);
    if let Some(also) = of_document {
        page += "<h3>An Error Occurred While Attempting to Retrieve a Custom Error Document</h3>\n";
        page += &list(also, &[]);
    }
    page += "<hr/>\n</body>\n</html>\n";
    let mut answer = Answer::empty(status);
    answer.headers.extend(error.headers.iter().cloned());
    answer.headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
    answer.headers.insert("x-amz-error-code", HeaderValue::from_static(error.code.name()));
    answer.body = AnswerBody::Bytes(page.into());
    answer
}
