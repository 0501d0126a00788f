//! Operations on what is set for a bucket, where a document is all there is to them: CORS, lifecycle, ownership
//! controls, the block of public access, request payment, encryption.

use crate::{
    answer::Answer,
    call::{Call, Digest},
    conformance::Difference,
    error::{ErrorCode, S3Error, S3Result},
    headers::text,
    settings::{
        Document, Encryption, Lifecycle, Ownership, RequestPayment,
        lifecycle::{
            Parts,
            expiry::{Smallest, in_force, parted},
        },
    },
    xml::XmlWriter,
};
use ashlar_types::{Acl, Feature, SealWith};
use http::{HeaderValue, StatusCode};

/// The error for a bucket without the document.
pub(super) fn absent(call: &Call<'_>, code: ErrorCode) -> S3Error {
    S3Error::new(code).element("BucketName", call.bucket_name().as_str())
}

pub(super) fn get<D: Document>(call: &Call<'_>) -> S3Result<Answer> {
    let document = call.place().settings.document(D::NAME).ok_or_else(|| absent(call, D::ABSENT))?;
    Ok(Answer::document(document.as_bytes().to_vec()))
}

pub(super) async fn put<D: Document>(mut call: Call<'_>, answer: StatusCode) -> S3Result<Answer> {
    let document = D::read(&call.xml(Digest::Optional).await?)?;
    call.set_document(D::NAME, Some(document.to_text())).await?;
    Ok(Answer::empty(answer))
}

/// How the rules are kept says that they are carried out.
pub(super) fn get_lifecycle(call: &Call<'_>) -> S3Result<Answer> {
    let document =
        call.place().settings.document(Lifecycle::NAME).ok_or_else(|| absent(call, Lifecycle::ABSENT))?;
    let (rules, smallest) = parted(document);
    Ok(with_smallest_transition(Answer::document(rules.as_bytes().to_vec()), smallest.unwrap_or_default()))
}

pub(super) async fn put_lifecycle(mut call: Call<'_>) -> S3Result<Answer> {
    let root = call.xml(Digest::Optional).await?;
    let parts =
        if call.shared.config.has(Difference::FilterWithoutAnd) { Parts::Anywhere } else { Parts::InAnd };
    let rules = Lifecycle::read_new(&root, parts)?.to_text();
    let smallest = match text(&call.headers, SMALLEST)? {
        Some(VARIES) => Smallest::Varies,
        Some(USUAL) => Smallest::Below128K,
        Some(other) => {
            let why = format!("It is {USUAL} or {VARIES}.");
            return Err(S3Error::invalid_argument(SMALLEST, other, why));
        }
        None if call.shared.config.has(Difference::SmallTransitions) => Smallest::None,
        None => Smallest::Below128K,
    };
    call.set_document(Lifecycle::NAME, Some(in_force(&rules, smallest))).await?;
    Ok(with_smallest_transition(Answer::empty(StatusCode::OK), smallest))
}

/// What is not there is deleted already.
pub(super) async fn delete<D: Document>(call: Call<'_>) -> S3Result<Answer> {
    if call.place().settings.document(D::NAME).is_some() {
        call.set_document(D::NAME, None).await?;
    }
    Ok(Answer::empty(StatusCode::NO_CONTENT))
}

const SMALLEST: &str = "x-amz-transition-default-minimum-object-size";
const USUAL: &str = "all_storage_classes_128K";
const VARIES: &str = "varies_by_storage_class";

/// Terraform's provider waits until the answer says which objects transitions leave out.
fn with_smallest_transition(mut answer: Answer, smallest: Smallest) -> Answer {
    let shown = if smallest == Smallest::Varies { VARIES } else { USUAL };
    answer.headers.insert(SMALLEST, HeaderValue::from_static(shown));
    answer
}

/// Where the cluster encrypts, so does a bucket whose owner never chose.
pub(super) fn get_encryption(call: &Call<'_>) -> S3Result<Answer> {
    if !call.shared.backend.encrypts_by_default() {
        return get::<Encryption>(call);
    }
    let kept = call.place().settings.document(Encryption::NAME).map(Encryption::of_text).transpose()?;
    let mut shown = kept.unwrap_or_default();
    shown.default.get_or_insert(SealWith::Store);
    Ok(Answer::document(shown.to_text().into_bytes()))
}

pub(super) async fn put_encryption(mut call: Call<'_>) -> S3Result<Answer> {
    let encryption = Encryption::read(&call.xml(Digest::Optional).await?)?;
    if encryption.blocks_customer_keys == Some(true) || encryption.default.is_none() {
        call.shared.require(Feature::BlockedEncryptionTypes)?;
    }
    if let Some(default) = &encryption.default {
        call.shared.backend.check_keys(default)?;
    }
    call.set_document(Encryption::NAME, Some(encryption.to_text())).await?;
    Ok(Answer::empty(StatusCode::OK))
}

/// A bucket whose owner never chose has controls too.
pub(super) fn get_ownership(call: &Call<'_>) -> S3Result<Answer> {
    let settings = &call.place().settings;
    let is_shown = !call.shared.config.has(Difference::NoDefaultOwnership) || settings.ownership_is_chosen();
    let controls =
        settings.ownership_controls().filter(|_| is_shown).ok_or_else(|| absent(call, Ownership::ABSENT))?;
    Ok(Answer::document(controls.to_text().into_bytes()))
}

/// A bucket without ownership controls has its ACLs in force.
pub(super) async fn remove_ownership(call: Call<'_>) -> S3Result<Answer> {
    if call.place().settings.ownership_controls().is_some() {
        call.set_document(Ownership::NAME, Some(Ownership::REMOVED.to_owned())).await?;
    }
    Ok(Answer::empty(StatusCode::NO_CONTENT))
}

/// ACLs cannot be given up while one is in use.
pub(super) async fn put_ownership(mut call: Call<'_>) -> S3Result<Answer> {
    let ownership = Ownership::read(&call.xml(Digest::Optional).await?)?;
    if ownership == Ownership::BucketOwnerEnforced && *call.place().settings.acl() != Acl::Private {
        let owner = &call.bucket().owner;
        let others = call.place().settings.acl().grants().iter();
        let to_others = |grant: &ashlar_types::Grant| !matches!(&grant.grantee, ashlar_types::Grantee::User(id) if id == owner);
        if others.into_iter().any(to_others) {
            return Err(ErrorCode::InvalidBucketAclWithObjectOwnership.into());
        }
    }
    call.set_document(Ownership::NAME, Some(ownership.to_text())).await?;
    Ok(Answer::empty(StatusCode::OK))
}

/// Without a setting the owner pays.
pub(super) fn get_payment(call: &Call<'_>) -> Answer {
    let kept = call.place().settings.document(RequestPayment::NAME).map(str::to_owned);
    Answer::document(kept.unwrap_or_else(|| RequestPayment::default().to_text()).into_bytes())
}

/// A document that asks for nothing to be done. Programs send them to make sure; what would have to be done is refused.
pub(super) async fn put_what_is_so(mut call: Call<'_>) -> S3Result<Answer> {
    // What else such a document can have is refused by its schema.
    match call.xml(Digest::Optional).await?.child_text("Status") {
        None | Some("Suspended") => Ok(Answer::empty(StatusCode::OK)),
        Some("Enabled") => Err(S3Error::new(ErrorCode::NotImplemented).element("Element", "Status")),
        Some(_) => Err(ErrorCode::MalformedXML.into()),
    }
}

/// Configurations of which a bucket may have many, each with an id. Here it has none.
pub(super) fn no_configuration(call: &Call<'_>, root: &'static str) -> S3Result<Answer> {
    if call.query.has("id") {
        return Err(ErrorCode::NoSuchConfiguration.into());
    }
    let mut xml = XmlWriter::new(root);
    xml.element("IsTruncated", false);
    Ok(Answer::xml(xml))
}

/// A configuration that S3 answers with an empty document where nothing was set, and nothing can be set here.
pub(super) fn never_set(root: &'static str) -> Answer {
    Answer::xml(XmlWriter::new(root))
}
