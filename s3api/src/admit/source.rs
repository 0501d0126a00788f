//! Whether a sender may copy what `x-amz-copy-source` names.

use super::{Wanted, hide};
use crate::{
    access::{Decision, Request, RequestTags, Right, check_expected_owner, check_payer},
    action::Action,
    call::Source,
    error::{ErrorCode, S3Result, denied},
    headers::{
        copy_source::{self, NamedSource},
        text,
    },
    incoming::Incoming,
    shared::Shared,
    table::Operation,
    target::NamedBucket,
};
use ashlar_types::{EtagCondition, VersionId, VersionInfo, service::CopySource};

impl Shared {
    /// What `x-amz-copy-source` names, if the sender may read it. A `+` stands for a space, as in S3, unless only the key with a
    /// plus is there.
    pub(super) async fn source(&self, request: &Request<'_>, body: &Incoming) -> S3Result<Source> {
        if let Some(spaced) = copy_source::parse_spaced(request.headers, request.now)? {
            match self.source_there(request, body, spaced).await {
                // A failure of the moment says nothing of the key, and must not copy another object.
                Err(error)
                    if matches!(
                        error.code,
                        ErrorCode::NoSuchKey | ErrorCode::NoSuchVersion | ErrorCode::AccessDenied
                    ) => {}
                found => return found,
            }
        }
        self.source_named(request, body, copy_source::parse(request.headers, request.now)?).await
    }

    /// The same as `source_named`, and an error if it is not there.
    async fn source_there(
        &self,
        request: &Request<'_>,
        body: &Incoming,
        named: NamedSource,
    ) -> S3Result<Source> {
        let found = self.source_named(request, body, named).await?;
        let CopySource { bucket, key, version, .. } = &found.source;
        self.look_up(&Wanted { rights: &[], bucket, key, version: *version }).await?;
        Ok(found)
    }

    async fn source_named(
        &self,
        request: &Request<'_>,
        body: &Incoming,
        named: NamedSource,
    ) -> S3Result<Source> {
        let bucket = match &named.bucket {
            NamedBucket::Present(name) => self.place(name).await?,
            NamedBucket::Past(alias) => Box::pin(self.place_of_alias(alias, Operation::GetObject)).await?,
        };
        crate::headers::version::check_own(named.version, bucket.settings.has_foreign_ids())?;
        let expected = text(request.headers, "x-amz-source-expected-bucket-owner")?;
        check_expected_owner(expected, &bucket.info)?;
        check_payer(&bucket, request.identity, request.headers)?;
        let version = named.version.map(|version| version.to_string());
        let of_source = Request {
            bucket: Some(&bucket),
            key: None,
            operation: Operation::GetObject,
            version: version.as_deref(),
            ..*request
        };
        let bucket = match &named.bucket {
            NamedBucket::Present(_) => bucket.clone(),
            NamedBucket::Past(alias) => {
                let of_source = Request { key: Some(&named.key), ..of_source };
                Box::pin(self.open_past(&of_source, alias, body, request.bucket)).await?
            }
        };
        let mut source = named.of(&bucket.info);
        let of_source = Request { bucket: Some(&bucket), key: Some(&source.key), ..of_source };
        let rights: Vec<Right> = of_source.rights().collect();
        let wanted =
            Wanted { rights: &rights, bucket: &source.bucket, key: &source.key, version: source.version };
        let look_up = async || self.look_up(&wanted).await.map_err(|error| hide(&of_source, &wanted, error));
        let mut judged = None;
        if of_source.permit(&rights, None)?.is_none() {
            let object = look_up().await?;
            of_source.permit(&rights, Some(&object))?.ok_or_else(denied)?;
            judged = Some(object);
        }
        if request.copies_tags() && !may_copy_any_tags(request, &of_source) {
            let object = match judged {
                Some(object) => object,
                None => look_up().await?,
            };
            self.permit_tags(request, &of_source, &object).await?;
            judged = Some(object);
        }
        let is_hidden = !of_source.may_list();
        if let Some(object) = &judged {
            pin(&mut source, object);
        }
        Ok(Source { source, is_hidden, bucket })
    }

    /// Tags are read at the source and written at the target, which are rights of their own. An object without tags
    /// can be copied without them.
    async fn permit_tags(
        &self,
        request: &Request<'_>,
        of_source: &Request<'_>,
        object: &VersionInfo,
    ) -> S3Result<()> {
        let tags = &object.metadata.tags;
        if tags.is_empty() {
            return Ok(());
        }
        of_source.permit(&[of_source.to_read_tags()], Some(object))?.ok_or_else(denied)?;
        let (Some(bucket), Some(key)) = (request.bucket, request.key) else { return Err(denied()) };
        let request = Request { tags: RequestTags::Are(tags), ..*request };
        let wanted = Wanted { rights: &[TO_WRITE_TAGS], bucket: &bucket.info, key, version: None };
        self.permit_on_key(&request, &wanted).await.map(drop)
    }
}

const TO_WRITE_TAGS: Right = Right { action: Action::PutObjectTagging, as_part_of: Action::PutObject };

/// Whatever the tags are, so that the source need not be looked at.
fn may_copy_any_tags(request: &Request<'_>, of_source: &Request<'_>) -> bool {
    let request = Request { tags: RequestTags::InBody, ..*request };
    of_source.decide(of_source.to_read_tags(), None) == Decision::Allowed
        && request.decide(TO_WRITE_TAGS, None) == Decision::Allowed
}

/// Makes sure that the version read is the one that was judged.
fn pin(source: &mut CopySource, judged: &VersionInfo) {
    match judged.version_id {
        id @ VersionId::Id { .. } => source.version = Some(id),
        // A null version may be replaced by another one; its tag then differs.
        VersionId::Null => {
            let wanted = source.condition.if_match.as_ref();
            if wanted.is_none_or(|wanted| wanted.matches(&judged.etag)) {
                source.condition.if_match = Some(EtagCondition::OneOf(vec![judged.etag.clone()]));
            }
        }
    }
}
