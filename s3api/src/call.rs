//! An authenticated, routed and authorised request, as an operation sees it.

use crate::{
    access::{Bucket, Origin, Permit, Request, RequestTags, Right},
    auth::{self, Identity, PayloadMode},
    body,
    bucket_log::{self, LogRecord, Logged, VersionLine},
    conformance::Difference,
    connection::Connection,
    digests::Digests,
    document_memory::Charge,
    documents,
    error::{ErrorCode, S3Error, S3Result, denied, tells_of_keys},
    headers::{checksum, encryption, has, version},
    incoming::Incoming,
    policy::Policy,
    shared::Shared,
    table::{BodyKind, Operation},
    target::{Query, Resource},
    xml::Element,
};
use ashlar_types::{
    BodyStream, BucketName, ChecksumAlgorithm, CustomerKey, ObjectError, ObjectKey, ReadCondition, SealWith,
    UploadId, VersionId, VersionInfo,
    limits::{PART_NUMBER_MAX, PUT_MAX_LEN},
    service::{BucketInfo, CopySource, ExpectedChecksum, GetObject, Payload, Selection, Written},
};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, header};
use http_body::Body;
use std::{
    borrow::Cow,
    sync::{Arc, OnceLock},
};

pub(crate) struct Call<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) operation: Operation,
    pub(crate) identity: Identity,
    /// Of the user.
    pub(crate) policies: Vec<Arc<Policy>>,
    /// Of the session or service account.
    pub(crate) limits: Vec<Arc<Policy>>,
    pub(crate) connection: Connection,
    pub(crate) headers: HeaderMap,
    pub(crate) query: Query,
    pub(crate) resource: Resource,
    /// The bucket of the resource, if the operation needs it to exist.
    pub(crate) bucket: Option<Bucket>,
    /// What `x-amz-copy-source` names, if the operation copies.
    pub(crate) source: Option<Source>,
    pub(crate) payload: PayloadMode,
    pub(crate) body: Incoming,
    pub(crate) permit: Permit,
    /// For the bytes of the object.
    pub(crate) customer_key: Option<Box<CustomerKey>>,
    /// Of a long document, for as long as it is worked on.
    pub(crate) document_memory: Option<Charge>,
    /// The request's line in its bucket's access log, if the bucket has one.
    pub(crate) logged: &'a OnceLock<Box<Logged>>,
    pub(crate) request_id: &'a str,
}

/// A source that the sender may read.
pub(crate) struct Source {
    pub(crate) source: CopySource,
    /// The sender may not learn which keys are there.
    pub(crate) is_hidden: bool,
    pub(crate) bucket: Bucket,
}

/// What digest a document comes with, besides the signed one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Digest {
    Optional,
    /// `Content-MD5` or a checksum.
    Required,
    /// The checksum headers are not about the document but about the object that it makes. A trailer is.
    OfObject,
}

impl Call<'_> {
    pub(crate) fn bucket_name(&self) -> &BucketName {
        self.resource.bucket().unwrap_or_else(|| &self.bucket().name)
    }

    /// The name that the client knows the bucket by, which may be an alias.
    pub(crate) fn shown_name(&self) -> Cow<'_, str> {
        self.resource
            .alias()
            .map_or_else(|| self.bucket_name().as_str().into(), |alias| alias.to_string().into())
    }

    /// The bucket with what was set for it.
    pub(crate) fn place(&self) -> &Bucket {
        self.bucket.as_ref().expect("the service looks the bucket up for all operations that need it")
    }

    pub(crate) fn bucket(&self) -> &Arc<BucketInfo> {
        &self.place().info
    }

    /// Whether `mc` or one of MinIO's libraries sent it. They need two answers that differ from AWS's.
    pub(crate) fn is_from_minio_client(&self) -> bool {
        self.headers
            .get(http::header::USER_AGENT)
            .is_some_and(|agent| agent.as_bytes().starts_with(b"MinIO ("))
    }

    /// As it is judged.
    pub(crate) fn request<'a>(&'a self, tags: RequestTags<'a>) -> Request<'a> {
        Request {
            identity: &self.identity,
            policies: &self.policies,
            limits: &self.limits,
            bucket: self.bucket.as_ref(),
            key: self.resource.key(),
            operation: self.operation,
            version: self.query.get("versionId"),
            key_is_free: false,
            is_initiator: false,
            origin: Origin::Request,
            headers: &self.headers,
            query: &self.query,
            tags,
            client: self.connection.client,
            security: self.connection.security,
            now: self.shared.env.clock.wall(),
            writers_overwrite: self.shared.config.has(Difference::WritersOverwrite),
        }
    }

    pub(crate) async fn check_quota(&self, len: Option<u64>) -> S3Result<()> {
        let (shared, waits) = (self.shared, self.headers.contains_key(header::EXPECT));
        shared
            .unlimited
            .check(&*shared.backend, self.bucket(), len, waits, shared.env.clock.monotonic())
            .await
    }

    /// For a document of this request.
    pub(crate) fn charge(&self) -> Charge {
        self.shared.documents.charge(self.signer().unwrap_or_default())
    }

    /// The user's id, unless the request is anonymous.
    pub(crate) fn signer(&self) -> Option<&str> {
        (!self.identity.is_anonymous()).then_some(&self.identity.user.id)
    }

    /// The token that the request was verified with.
    pub(crate) fn session_token(&self) -> Option<String> {
        let in_headers =
            self.headers.iter().filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?)));
        let mut named = in_headers.chain(self.query.iter()).filter(|(name, _)| auth::is_token_name(name));
        named.find(|(_, token)| !token.is_empty()).map(|(_, token)| token.to_owned())
    }

    /// Each of the many writes of one request has a line in the bucket's access log.
    pub(crate) fn log_entry(&self, key: &ObjectKey, written: &Written) {
        let Shared { config, env, .. } = self.shared;
        if let Some(log) = config.bucket_log.as_ref().filter(|_| self.logged.get().is_some()) {
            let (bucket, user) = (self.bucket(), self.signer().unwrap_or("-"));
            let line = VersionLine {
                operation: "BATCH.PUT.OBJECT",
                key,
                version: written.version_id.unwrap_or(VersionId::Null),
                size: written.size,
            };
            let line = line.line(bucket, user, env.clock.wall(), self.request_id, &config.host_id);
            log.write(LogRecord { bucket: bucket.name.clone(), id: bucket.id, line });
        }
    }

    /// The source of a copy has a line in its own bucket's access log.
    fn log_source(&self, source: &Source) {
        if self.shared.config.bucket_log.is_some() && source.bucket.settings.logging().is_some() {
            let Self { operation, resource, query, headers, identity, connection, .. } = self;
            let (operation, connection) = (*operation, *connection);
            let request = bucket_log::Request { operation, resource, query, headers, identity, connection };
            let of_source = Logged::new(&request, &source.bucket, false);
            let logged = self.logged.get_or_init(|| Box::new(of_source.clone().without_own_line()));
            logged.add_source(of_source, &source.source);
        }
    }

    pub(crate) fn customer_key(&self) -> Option<CustomerKey> {
        self.customer_key.as_deref().cloned()
    }

    /// Whether the request or its bucket says how a new object is encrypted.
    pub(crate) fn chooses_encryption(&self) -> bool {
        self.customer_key.is_some()
            || has(&self.headers, encryption::METHOD)
            || self.place().settings.encryption().is_some()
    }

    /// How a new object is encrypted.
    pub(crate) fn seal(&self) -> S3Result<SealWith> {
        let of_bucket = self.place().settings.encryption();
        let chosen = encryption::method(&self.headers, of_bucket)?;
        Ok(match self.customer_key() {
            Some(_) if self.place().settings.blocks_customer_keys() => {
                return Err(
                    denied().message("The bucket blocks uploads with customer-provided keys (SSE-C).")
                );
            }
            Some(key) => SealWith::Customer(key),
            None => chosen.or_else(|| of_bucket.cloned()).unwrap_or_else(|| {
                if self.shared.backend.encrypts_by_default() { SealWith::Store } else { SealWith::Nothing }
            }),
        })
    }

    /// Refuses a version other than the one the permit was issued for, unless it is also allowed.
    pub(crate) fn judge(&self, found: &VersionInfo) -> S3Result<()> {
        if self.permit.judged_by.is_none_or(|judged| judged == found.uid) {
            return Ok(());
        }
        let request = self.request(RequestTags::InHeaders);
        let rights: Vec<Right> = request.rights().collect();
        request.permit(&rights, Some(found))?.map(drop).ok_or_else(denied)
    }

    /// The last word where the permit was given before the tags of the request were known.
    pub(crate) async fn judge_again(&self, tags: RequestTags<'_>) -> S3Result<()> {
        let request = self.request(tags);
        let rights: Vec<Right> = request.rights().collect();
        if request.permit(&rights, None)?.is_some() {
            return self.enter().await;
        }
        let head = GetObject {
            bucket: self.bucket().clone(),
            key: self.key().clone(),
            version: version::asked(&self.query)?,
            selection: Selection::Whole,
            condition: ReadCondition::default(),
            head: true,
            key_of_bytes: Default::default(),
        };
        let found = self.shared.backend.get_object(head).await.map_err(|error| self.about_key(error))?;
        request.permit(&rights, Some(&found.info))?.ok_or_else(denied)?;
        self.enter().await
    }

    /// Sets or removes a document of the bucket.
    pub(crate) async fn set_document(&self, name: &str, text: Option<String>) -> S3Result<()> {
        let bucket = self.bucket();
        let set = self.shared.backend.set_document(bucket, name, text).await;
        set.map_err(|error| S3Error::from(error).element("BucketName", bucket.name.as_str()))
    }

    pub(crate) fn key(&self) -> &ObjectKey {
        self.resource.key().expect("the table gives the operation the level of objects")
    }

    pub(crate) fn take_source(&mut self) -> Source {
        let source =
            self.source.take().expect("the service reads the source of operations that the table lets copy");
        self.log_source(&source);
        source
    }

    /// An error about the resource's key. Only callers who may list the bucket learn whether a key exists.
    pub(crate) fn about_key(&self, error: ObjectError) -> S3Error {
        if tells_of_keys(&error) && !self.request(RequestTags::InHeaders).may_list() {
            return crate::error::hidden();
        }
        let names_key = matches!(error, ObjectError::NoSuchKey { .. } | ObjectError::NoSuchVersion);
        let error = S3Error::from(error);
        if names_key { error.element("Key", self.key().as_str()) } else { error }
    }

    /// A refusal that concerns the upload of the request.
    pub(crate) fn about_upload(&self, error: ObjectError) -> S3Error {
        if error == ObjectError::NoSuchUpload {
            let id = self.query.get("uploadId").unwrap_or_default();
            return S3Error::from(error).element("UploadId", id);
        }
        self.about_key(error)
    }

    /// `uploadId`. What does not parse is the id of no upload.
    pub(crate) fn upload(&self) -> S3Result<UploadId> {
        let id = self.query.get("uploadId").unwrap_or_default();
        id.parse().map_err(|_| S3Error::new(ErrorCode::NoSuchUpload).element("UploadId", id))
    }

    pub(crate) fn part_number(&self) -> S3Result<u16> {
        let number = self.query.get("partNumber").unwrap_or_default();
        number.parse().ok().filter(|n| (1..=PART_NUMBER_MAX).contains(n)).ok_or_else(|| {
            S3Error::invalid_argument(
                "partNumber",
                number,
                format!("Part number must be an integer between 1 and {PART_NUMBER_MAX}, inclusive"),
            )
        })
    }

    /// The body as a stream of its decoded bytes, and their count where the client declared it.
    pub(crate) fn stream(&mut self) -> S3Result<(BodyStream, Option<u64>)> {
        let payload = std::mem::replace(&mut self.payload, PayloadMode::Unsigned);
        body::decode(
            self.body.clone(),
            &self.headers,
            payload,
            self.shared.lanes.clone(),
            Arc::clone(&self.shared.env.clock),
            self.shared.config.body_idle_max,
        )
    }

    /// The bytes of an object or part, unread.
    pub(crate) fn object_payload(&mut self) -> S3Result<Payload> {
        debug_assert_eq!(self.operation.row().body, BodyKind::Streaming);
        let content_md5 = checksum::content_md5(&self.headers)?;
        let checksum = checksum::declared(&self.headers).map_err(|error| {
            let is_about_value = ChecksumAlgorithm::ALL.iter().any(|a| error.message.contains(a.header()));
            let code = if self.shared.config.has(Difference::MalformedChecksumCode) && is_about_value {
                ErrorCode::BadDigest
            } else {
                error.code
            };
            S3Error { code, ..error }
        })?;
        let (body, len) = self.stream()?;
        match len {
            Some(len) if len > PUT_MAX_LEN => Err(S3Error::new(ErrorCode::EntityTooLarge)
                .element("ProposedSize", len.to_string())
                .element("MaxSizeAllowed", PUT_MAX_LEN.to_string())),
            _ => Ok(Payload { body, len, content_md5, checksum }),
        }
    }

    /// The whole body of an operation that takes a document, verified against the digests that came with it.
    pub(crate) async fn document(&mut self, digest: Digest) -> S3Result<Bytes> {
        let BodyKind::Document { len_max } = self.operation.row().body else {
            panic!("only operations with documents ask for one");
        };
        self.collect(len_max, digest).await
    }

    /// The same for any body.
    pub(crate) async fn collect(&mut self, len_max: usize, digest: Digest) -> S3Result<Bytes> {
        let md5 = checksum::content_md5(&self.headers)?;
        let declared = match digest {
            Digest::Optional | Digest::Required => checksum::declared(&self.headers)?,
            Digest::OfObject => checksum::declared_in_trailer(&self.headers)?,
        };
        // Naming an algorithm alone proves nothing about the bytes.
        let proven =
            md5.is_some() || declared.as_ref().is_some_and(|d| d.expected != ExpectedChecksum::Compute);
        if digest == Digest::Required && !proven {
            return Err(checksum::invalid("Missing required header for this request: Content-MD5"));
        }
        let framed = |name| self.headers.contains_key(name);
        if !framed(header::CONTENT_LENGTH) && !framed(header::TRANSFER_ENCODING) && self.body.is_end_stream()
        {
            // Clients may leave the length of an empty body out. It is still held against the signed digest.
            self.headers.insert(header::CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        let (stream, len) = self.stream()?;
        if len.is_some_and(|len| len > len_max as u64) {
            return Err(S3Error::new(ErrorCode::MaxMessageLengthExceeded)
                .element("MaxMessageLengthBytes", len_max.to_string()));
        }
        let charge = self.document_memory.insert(self.charge());
        let (bytes, trailers) = body::collect_with_trailers(stream, len_max, Some(charge)).await?;
        if md5.is_some() || declared.is_some() {
            let mut digests = Digests::new(md5, declared);
            digests.update(&bytes);
            digests.verify(&trailers)?;
        }
        Ok(bytes)
    }

    /// The root of the operation's document, which says nothing that S3 does not know. `None` for an empty body.
    pub(crate) async fn optional_xml(&mut self, digest: Digest) -> S3Result<Option<Element>> {
        let document = self.document(digest).await?;
        if document.is_empty() {
            return Ok(None);
        }
        documents::of(self.operation).read(&document).map(Some)
    }

    pub(crate) async fn xml(&mut self, digest: Digest) -> S3Result<Element> {
        self.optional_xml(digest).await?.ok_or_else(|| S3Error::new(ErrorCode::MissingRequestBodyError))
    }
}
