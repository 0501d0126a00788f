//! PostObject: stores a form's file as an object and redirects the browser if requested.

use super::{fan_out, new_object, written};
use crate::{
    answer::Answer,
    call::Call,
    error::{S3Error, S3Result},
    form::{FANOUT_LIST, Form},
    headers::{checksum, encryption, metadata, plain},
    xml::XmlWriter,
};
use ashlar_types::{
    ETag, WriteCondition,
    service::{Payload, PutObject},
};
use http::{StatusCode, Uri, header};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

pub(crate) async fn post_object(call: Call<'_>, form: Form) -> S3Result<Answer> {
    let mut metadata = new_object::metadata(&call).await?;
    metadata::add_fields(&mut metadata, form.fields.iter())?;
    if let Some(list) = form.fields.get(FANOUT_LIST) {
        let list = list.to_owned();
        return fan_out::handle(call, form, metadata, &list).await;
    }
    let tags = metadata.tags.clone();
    let seal = call.seal()?;
    let put = PutObject {
        bucket: call.bucket().clone(),
        key: call.key().clone(),
        metadata,
        condition: WriteCondition::default(),
        append_at: None,
        payload: payload(&call, form.file.body)?,
        seal: seal.clone(),
    };
    let done = call.shared.backend.put_object(put).await.map_err(|error| call.about_key(error))?;
    let mut answer = answer(&call, &form.fields, &done.etag);
    written::show(&done.etag, done.version_id, done.checksum.as_ref(), &mut answer.headers);
    encryption::show_written(&seal, &mut answer.headers);
    written::show_new_expiration(&call, &tags, &done, &mut answer.headers);
    Ok(answer)
}

/// The bytes of the file, with the checksum that a field declares.
pub(super) fn payload(call: &Call<'_>, body: ashlar_types::BodyStream) -> Result<Payload, S3Error> {
    let content_md5 = checksum::content_md5(&call.headers)?;
    Ok(Payload { body, len: None, content_md5, checksum: checksum::declared(&call.headers)? })
}

fn answer(call: &Call<'_>, fields: &crate::form::Fields, etag: &ETag) -> Answer {
    let redirect = fields.get("success_action_redirect").or_else(|| fields.get("redirect"));
    if let Some(url) = redirect.and_then(|url| redirect_to(call, url, etag)) {
        let mut answer = Answer::empty(StatusCode::SEE_OTHER);
        answer.headers.insert(header::LOCATION, plain(url));
        return answer;
    }
    let location = written::location(call);
    let mut answer = match fields.get("success_action_status") {
        Some("200") => Answer::empty(StatusCode::OK),
        Some("201") => {
            let mut xml = XmlWriter::without_namespace("PostResponse");
            xml.element("Location", &location)
                .element("Bucket", call.bucket_name())
                .element("Key", call.key())
                .element("ETag", etag.quoted());
            let mut answer = Answer::xml(xml);
            answer.status = StatusCode::CREATED;
            answer
        }
        // Any other value counts for nothing.
        _ => Answer::empty(StatusCode::NO_CONTENT),
    };
    answer.headers.insert(header::LOCATION, plain(location));
    answer
}

/// `None`: not a URL that a browser should be sent to, which S3 ignores.
fn redirect_to(call: &Call<'_>, url: &str, etag: &ETag) -> Option<String> {
    let parsed: Uri = url.parse().ok()?;
    if !matches!(parsed.scheme_str(), Some("http" | "https")) {
        return None;
    }
    let encode = |text: &str| utf8_percent_encode(text, super::page::ENCODED).to_string();
    let separator = if parsed.query().is_some() { '&' } else { '?' };
    let tag = utf8_percent_encode(&etag.quoted(), NON_ALPHANUMERIC).to_string().replace("%2D", "-");
    Some(format!(
        "{url}{separator}bucket={}&key={}&etag={tag}",
        call.bucket_name(),
        encode(call.key().as_str())
    ))
}
