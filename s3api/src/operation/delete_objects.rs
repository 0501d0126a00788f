//! DeleteObjects: up to 1000 keys, one outcome each.

use super::{delete_object, mfa};
use crate::{
    access::{Request, RequestTags, Right},
    admit::Wanted,
    answer::{Answer, AnswerBody},
    bucket_log::DeletedKey,
    call::{Call, Digest},
    error::{ErrorCode, S3Error, S3Result},
    headers::{condition, lock, version},
    http_date,
    target::parse_key,
    xml::{Element, XmlWriter},
};
use ashlar_types::{
    ETag, EtagCondition, Versioning, WriteCondition,
    limits::PAGE_MAX,
    service::{DeleteKey, Deleted},
};

/// One key as the document names it.
struct Asked {
    key: String,
    version: Option<String>,
    /// What is handed on, or why it is not.
    delete: Result<DeleteKey, S3Error>,
}

pub(super) async fn handle(mut call: Call<'_>) -> S3Result<Answer> {
    let root = call.xml(Digest::Required).await?;
    let quiet = match root.child("Quiet").map(|quiet| quiet.trimmed()) {
        None | Some("" | "false") => false,
        Some("true") => true,
        Some(_) => return Err(S3Error::new(ErrorCode::MalformedXML)),
    };
    let mut asked = root.children("Object").map(read).collect::<S3Result<Vec<_>>>()?;
    if asked.is_empty() || asked.len() > PAGE_MAX as usize {
        return Err(S3Error::new(ErrorCode::MalformedXML));
    }
    let mut versioning = None;
    for asked in &mut asked {
        if let Ok(delete) = &asked.delete
            && let Err(refusal) = check(&call, delete, &mut versioning).await
        {
            call.body.ticket().inspect(|ticket| ticket.refused(&refusal));
            asked.delete = Err(refusal);
        } else if asked.delete.is_ok() {
            call.enter().await?;
        }
    }
    let keys: Vec<DeleteKey> = asked.iter().filter_map(|asked| asked.delete.clone().ok()).collect();
    if keys.iter().any(|key| key.version.is_some()) && mfa::is_required(&call) {
        mfa::check(&call).await?;
    }
    let outcomes = if keys.is_empty() {
        Vec::new()
    } else {
        call.shared.backend.delete_objects(call.bucket(), keys, lock::bypass(&call.headers)?).await?
    };

    let (mut outcomes, mut logged) = (outcomes.into_iter(), Vec::new());
    let mut xml = XmlWriter::of_keys("DeleteResult");
    for asked in &asked {
        let outcome = match &asked.delete {
            Err(error) => Err(error.clone()),
            Ok(delete) => delete_object::outcome(&call, &delete.key, outcomes.next()).map_err(S3Error::from),
        };
        if call.logged.get().is_some() {
            let error = outcome.as_ref().err().map(|error| error.code);
            logged.push(DeletedKey { key: asked.key.clone(), version_id: asked.version.clone(), error });
        }
        match outcome {
            Ok(_) if quiet => {}
            Ok(deleted) => show_deleted(&mut xml, asked, &deleted),
            Err(error) => show_error(&mut xml, asked, &error),
        }
    }
    if let Some(line) = call.logged.get() {
        line.add_deleted(logged);
    }
    // The result repeats the keys, so it keeps the request's charge until it is read.
    let mut answer = Answer::xml(xml);
    if let (Some(charge), AnswerBody::Bytes(result)) = (call.document_memory.take(), &mut answer.body) {
        *result = charge.reply(std::mem::take(result));
    }
    Ok(answer)
}

/// Policies may allow some keys only.
async fn check(call: &Call<'_>, delete: &DeleteKey, versioning: &mut Option<Versioning>) -> S3Result<()> {
    let DeleteKey { key, version, .. } = delete;
    version::check_own(*version, call.place().settings.has_foreign_ids())
        .map_err(|_| ErrorCode::NoSuchVersion)?;
    let named = version.map(|version| version.to_string());
    let request =
        Request { key: Some(key), version: named.as_deref(), ..call.request(RequestTags::InHeaders) };
    let compares = condition::compares_etags(&delete.condition);
    let rights: Vec<Right> = request.rights().chain(compares.then(|| request.to_read())).collect();
    let wanted = Wanted { rights: &rights, bucket: call.bucket(), key, version: *version };
    call.shared.permit_on_key(&request, &wanted).await?;
    call.shared.check_unversioned(&request, versioning).await
}

fn read(object: &Element) -> S3Result<Asked> {
    let key = object.child_text("Key").ok_or_else(|| S3Error::new(ErrorCode::MalformedXML))?;
    let malformed = || S3Error::new(ErrorCode::MalformedXML);
    let text = |name: &str| object.child(name).map(Element::trimmed);
    let if_match_size = text("Size").map(|size| size.parse().map_err(|_| malformed())).transpose()?;
    let if_match_last_modified = text("LastModifiedTime")
        .map(|time| http_date::parse_http(time).or_else(|| http_date::parse_iso(time)).ok_or_else(malformed))
        .transpose()?;
    let version = object.child("VersionId").map(|id| id.trimmed().to_owned()).filter(|id| !id.is_empty());
    let if_match = object.child("ETag").map(|tag| match tag.trimmed() {
        "*" => EtagCondition::Any,
        tag => EtagCondition::OneOf(vec![ETag::parse(tag)]),
    });
    let delete = parse_key(key).and_then(|key| {
        let version = match &version {
            None => None,
            // An id that does not parse is the id of no version.
            Some(id) => Some(version::parse(id).ok_or(ErrorCode::NoSuchVersion)?),
        };
        let condition =
            WriteCondition { if_match, if_none_match: None, if_match_size, if_match_last_modified };
        Ok(DeleteKey { key, version, condition })
    });
    Ok(Asked { key: key.to_owned(), version, delete })
}

fn show_deleted(xml: &mut XmlWriter, asked: &Asked, deleted: &Deleted) {
    xml.open("Deleted").element("Key", &asked.key);
    xml.optional("VersionId", deleted.version_id);
    if let Some(marker) = deleted.delete_marker {
        xml.element("DeleteMarker", true).element("DeleteMarkerVersionId", marker);
    }
    xml.close();
}

fn show_error(xml: &mut XmlWriter, asked: &Asked, error: &S3Error) {
    xml.open("Error").element("Key", &asked.key);
    xml.optional("VersionId", asked.version.as_ref());
    xml.element("Code", error.code.name()).element("Message", &error.message);
    xml.close();
}
