//! From an authenticated request to one that may be run: its bucket, what was set for it, and the permit.
//!
//! What a decision hangs on is looked up here; `access` decides. A request that may not know whether a key exists gets
//! the same refusal either way.

mod inherited;
mod initiator;
mod limits;
mod past;
mod source;

use crate::{
    access::{Bucket, Origin, Permit, Request, RequestTags, Right, View, check_expected_owner, check_payer},
    action::{AclRight, Action},
    auth::{self, Identity, PayloadMode},
    bucket_log::{self, Logged},
    call::{Call, Source},
    conformance::Difference,
    connection::Connection,
    error::{ErrorCode, S3Error, S3Result, denied, tells_of_keys},
    headers::{BUCKET_REGION, encryption, plain, text, unsupported, version},
    incoming::Incoming,
    policy::{Policy, PolicyOf},
    shared::Shared,
    table::Operation,
    target::{Query, Resource},
};
use ashlar_runtime::sync::lock;
use ashlar_types::{
    BucketName, CustomerKey, ObjectError, ObjectKey, ReadCondition, UploadId, UploadInfo, VersionId,
    VersionInfo, Versioning,
    service::{BucketInfo, GetObject, ListParts, PolicyDocument, Selection},
};
use http::{HeaderMap, Method};
use std::sync::{Arc, OnceLock};

/// Policies of users that are kept in memory at a time.
const POLICIES_MAX: usize = 1024;

/// A request whose sender is known.
pub(crate) struct Asked<'l> {
    pub(crate) operation: Operation,
    pub(crate) resource: Resource,
    pub(crate) query: Query,
    pub(crate) headers: HeaderMap,
    pub(crate) identity: Identity,
    pub(crate) payload: PayloadMode,
    pub(crate) connection: Connection,
    pub(crate) body: Incoming,
    /// Filled in if the owner of the bucket wants a log.
    pub(crate) logged: &'l OnceLock<Box<Logged>>,
    pub(crate) request_id: &'l str,
}

/// What is asked of an object that a decision hangs on.
pub(crate) struct Wanted<'a> {
    pub(crate) rights: &'a [Right],
    pub(crate) bucket: &'a Arc<BucketInfo>,
    pub(crate) key: &'a ObjectKey,
    pub(crate) version: Option<VersionId>,
}

impl Call<'_> {
    /// One of many writes that this request carries, authorised as if it were a request with this key and these headers.
    /// The signer's rights are read again, because the request can take minutes.
    pub(crate) async fn for_entry(&self, key: ObjectKey, headers: HeaderMap) -> S3Result<Self> {
        let mut identity = self.identity.clone();
        if !identity.is_anonymous() {
            self.shared.renew(&mut identity, self.session_token().as_deref()).await?;
        }
        let asked = Asked {
            operation: self.operation,
            resource: Resource::Object(self.bucket_name().clone(), key),
            query: self.query.clone(),
            headers,
            identity,
            payload: PayloadMode::Unsigned,
            connection: self.connection,
            body: self.body.clone(),
            logged: self.logged,
            request_id: self.request_id,
        };
        let entry = Box::pin(self.shared.authorize(asked)).await?;
        if entry.bucket().id == self.bucket().id { Ok(entry) } else { Err(ObjectError::BucketBusy.into()) }
    }
}

impl Shared {
    /// Authorises a request, and holds it to the limits of its tenant and its bucket.
    pub(crate) async fn authorize<'a>(&'a self, asked: Asked<'a>) -> S3Result<Call<'a>> {
        if let Some((ticket, key)) = asked.body.ticket().zip(asked.resource.key()) {
            ticket.key.get_or_init(|| key.to_string());
        }
        let bucket = match &asked.resource {
            Resource::Past(alias, _) => Some(Box::pin(self.place_of_alias(alias, asked.operation)).await?),
            Resource::Bucket(name) | Resource::Object(name, _)
                if asked.operation != Operation::CreateBucket =>
            {
                Some(self.place(name).await?)
            }
            Resource::Service | Resource::Bucket(_) | Resource::Object(..) => None,
        };
        if let Some(bucket) = &bucket {
            self.begin_logs(&asked, bucket);
        }
        let Asked {
            operation,
            resource,
            query,
            mut headers,
            identity,
            payload,
            connection,
            body,
            logged,
            request_id,
        } = asked;
        if operation == Operation::UploadPart && self.config.has(Difference::EncryptionOnParts) {
            encryption::remove_store_keys(&mut headers);
        }
        unsupported::refuse(operation, &headers)?;
        let (policies, limits) = (self.policies(&identity)?, self.limits(&identity)?);
        let bucket = match bucket {
            Some(bucket) => {
                check_expected_owner(text(&headers, "x-amz-expected-bucket-owner")?, &bucket.info)?;
                check_payer(&bucket, &identity, &headers)?;
                Some(bucket)
            }
            None => None,
        };
        let mut request = Request {
            identity: &identity,
            policies: &policies,
            limits: &limits,
            bucket: bucket.as_ref(),
            key: resource.key(),
            operation,
            version: query.get("versionId"),
            key_is_free: false,
            is_initiator: false,
            origin: Origin::Request,
            headers: &headers,
            query: &query,
            tags: if matches!(
                operation,
                Operation::PutObjectTagging | Operation::PutObjectRetention | Operation::PutObjectLegalHold
            ) {
                RequestTags::InBody
            } else {
                RequestTags::InHeaders
            },
            client: connection.client,
            security: connection.security,
            now: self.env.clock.wall(),
            writers_overwrite: self.config.has(Difference::WritersOverwrite),
        };
        let mut past = None;
        if let Some(alias) = resource.alias() {
            let opened = Box::pin(self.open_past(&request, alias, &body, request.bucket)).await;
            past = Some(opened.map_err(|error| self.with_region(&request, error))?);
            request.bucket = past.as_ref();
        }
        let mut permit = if inherited::is_needed(&request) {
            Box::pin(self.permit_inherited(&request)).await
        } else {
            self.permit(operation, &request, resource.bucket()).await
        };
        if permit.is_err() && self.is_initiator(&request).await? {
            let request = Request { is_initiator: true, ..request };
            permit = self.permit(operation, &request, resource.bucket()).await;
        }
        let permit = permit.map_err(|error| self.with_region(&request, error))?;
        if operation == Operation::DeleteObject {
            self.check_unversioned(&request, &mut None).await?;
        }
        let mut source =
            if operation.row().copies { Some(Box::pin(self.source(&request, &body)).await?) } else { None };
        if let Some(Source { source, .. }) = &mut source {
            source.customer_key = self.only_in_private(encryption::of_source(&headers)?, connection)?;
        }
        let customer_key = if matches!(operation.row().method, Method::GET | Method::HEAD) {
            encryption::of_reader(&headers)?
        } else {
            encryption::of_object(&headers)?
        };
        let customer_key = self.only_in_private(customer_key, connection)?.map(Box::new);
        if !permit.is_provisional {
            self.enter(&body, bucket.as_ref(), &identity).await?;
        }
        Ok(Call {
            shared: self,
            operation,
            identity,
            policies,
            limits,
            connection,
            headers,
            query,
            resource,
            bucket: past.or(bucket),
            source,
            payload,
            body,
            permit,
            customer_key,
            document_memory: None,
            logged,
            request_id,
        })
    }

    fn begin_logs(&self, asked: &Asked<'_>, bucket: &Bucket) {
        if bucket.view == View::Past
            && let Some(ticket) = asked.body.ticket()
        {
            ticket.bucket.get_or_init(|| bucket.info.name.clone());
        }
        if self.config.bucket_log.is_some() && bucket.settings.logging().is_some() {
            let Asked { operation, resource, query, headers, identity, connection, .. } = asked;
            let (operation, connection) = (*operation, *connection);
            let request = bucket_log::Request { operation, resource, query, headers, identity, connection };
            asked.logged.get_or_init(|| Box::new(Logged::new(&request, bucket, self.config.serves_websites)));
        }
    }

    /// SDKs learn a bucket's region even from a denial. They would take a 400 with a region for a redirect.
    fn with_region(&self, request: &Request<'_>, error: S3Error) -> S3Error {
        let lists = matches!(
            request.operation,
            Operation::HeadBucket | Operation::ListObjects | Operation::ListObjectsV2
        );
        match request.bucket.filter(|_| lists && error.code == ErrorCode::AccessDenied) {
            Some(bucket) => error.header(BUCKET_REGION, plain(self.region_of(&bucket.info))),
            None => error,
        }
    }

    /// A key over a connection that anybody can read is refused, unless the operator allows it.
    fn only_in_private(
        &self,
        key: Option<CustomerKey>,
        connection: Connection,
    ) -> S3Result<Option<CustomerKey>> {
        if key.is_some() && !connection.security.is_tls() && !self.config.customer_keys_over_http {
            let why = "Requests specifying Server Side Encryption with Customer provided keys must be made over a secure connection.";
            let error = S3Error::new(ErrorCode::InvalidArgument).message(why);
            return Err(error.element("ArgumentName", encryption::METHOD));
        }
        Ok(key)
    }

    /// A bucket and its settings, or that there is none.
    pub(crate) async fn place(&self, name: &BucketName) -> S3Result<Bucket> {
        let _timer = ashlar_runtime::request::timer(ashlar_runtime::request::Wait::Metadata);
        let named = |error| S3Error::from(error).element("BucketName", name.as_str());
        let info = self.backend.bucket(name).await.map_err(named)?;
        let settings = self.settings.get(&*self.backend, &info).await.map_err(named)?;
        Ok(Bucket { info: Arc::new(info), settings, view: View::Present })
    }

    async fn permit(
        &self,
        operation: Operation,
        request: &Request<'_>,
        name: Option<&BucketName>,
    ) -> S3Result<Permit> {
        let rights: Vec<Right> = request.rights().collect();
        if let (Operation::CreateBucket, Some(name)) = (operation, name) {
            return request.permit_to_create(name);
        }
        match (operation, request.bucket, request.key) {
            (Operation::GetObjectLambda, ..) if request.identity.is_anonymous() => {
                Err(denied().message("Object Lambda needs a signed request."))
            }
            // Each key is decided on by itself.
            (Operation::DeleteObjects, ..) if request.may_delete_something() => Ok(Permit::of_nothing()),
            (_, Some(bucket), Some(key)) => {
                // Authorise before parsing the version: a caller without rights gets no error about it.
                match request.permit(&rights, None) {
                    Ok(Some(permit)) => return Ok(permit),
                    Ok(None) => {}
                    Err(refusal) => {
                        let wanted = Wanted { rights: &rights, bucket: &bucket.info, key, version: None };
                        return Err(Box::pin(self.absence(request, &wanted)).await.unwrap_or(refusal));
                    }
                }
                let version = version::asked(request.query)?;
                version::check_own(version, bucket.settings.has_foreign_ids())?;
                self.permit_on_key(request, &Wanted { rights: &rights, bucket: &bucket.info, key, version })
                    .await
            }
            _ => request.permit(&rights, None)?.ok_or_else(denied),
        }
    }

    /// The answer to a refused read of a key that does not exist, for a sender who may list it: 404, as in S3 and as
    /// where ACLs are in force. `None`: the refusal stands.
    async fn absence(&self, request: &Request<'_>, wanted: &Wanted<'_>) -> Option<S3Error> {
        let reads = matches!(request.operation, Operation::GetObject | Operation::HeadObject);
        if !reads || request.version.is_some() || request.denies(Action::GetObject) || !request.may_list() {
            return None;
        }
        let error = self.look_up(wanted).await.err().filter(tells_of_keys)?;
        Some(hide(request, wanted, error))
    }

    /// The permit for rights on one key, which is looked at if the decision hangs on what is there.
    pub(crate) async fn permit_on_key(&self, request: &Request<'_>, wanted: &Wanted<'_>) -> S3Result<Permit> {
        let rights = wanted.rights;
        if let Some(permit) = request.permit(rights, None)? {
            return Ok(permit);
        }
        let writes_or_deletes = rights.first().is_some_and(|right| {
            matches!(right.action.acl_right(), AclRight::Bucket(_))
                || right.action == Action::DeleteObjectVersion
        });
        let object = match self.look_up(wanted).await {
            // A new key has no tags that could forbid to write it, and what is gone may be deleted again.
            Err(error) if tells_of_keys(&error) && writes_or_deletes => {
                let request = Request { key_is_free: true, ..*request };
                return request.permit(rights, None)?.ok_or_else(denied);
            }
            Err(ObjectError::NoSuchKey { delete_marker: Some(version_id) })
                if request.operation == Operation::PutObjectAcl =>
            {
                return Err(hide(
                    request,
                    wanted,
                    ObjectError::IsDeleteMarker { version_id, last_modified: None },
                ));
            }
            found => found.map_err(|error| hide(request, wanted, error))?,
        };
        match request.permit(rights, Some(&object))? {
            Some(permit) => Ok(permit),
            // It hangs on tags in the body, which are read next and judged then.
            None if matches!(request.tags, RequestTags::InBody) => Ok(Permit::provisional(&object)),
            None => Err(denied()),
        }
    }

    /// Where there are no versions, a delete leaves nothing: policies deny it by the action for objects and by that for
    /// versions (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_DeleteObject.html>).
    ///
    /// `versioning` is looked up where it is needed and not known yet.
    pub(crate) async fn check_unversioned(
        &self,
        request: &Request<'_>,
        versioning: &mut Option<Versioning>,
    ) -> S3Result<()> {
        let other = match request.version {
            None => Action::DeleteObjectVersion,
            Some(_) => Action::DeleteObject,
        };
        let Some(bucket) = request.bucket.filter(|_| request.denies(other)) else { return Ok(()) };
        let versioning = match *versioning {
            Some(known) => known,
            None => *versioning.insert(self.backend.versioning(&bucket.info).await?),
        };
        if versioning == Versioning::Unversioned {
            Err(request.refusal(other, &request.resource(), None))
        } else {
            Ok(())
        }
    }

    /// The version that a decision hangs on.
    pub(crate) async fn look_up(&self, wanted: &Wanted<'_>) -> Result<VersionInfo, ObjectError> {
        let head = GetObject {
            bucket: wanted.bucket.clone(),
            key: wanted.key.clone(),
            version: wanted.version,
            selection: Selection::Whole,
            condition: ReadCondition::default(),
            head: true,
            key_of_bytes: Default::default(),
        };
        self.backend.get_object(head).await.map(|found| found.info)
    }

    /// An upload as it was created. `None`: it is completed or aborted, or never existed.
    pub(crate) async fn begun(
        &self,
        bucket: &Arc<BucketInfo>,
        key: &ObjectKey,
        upload: UploadId,
    ) -> S3Result<Option<UploadInfo>> {
        let (bucket, key) = (Arc::clone(bucket), key.clone());
        match self
            .backend
            .list_parts(ListParts { bucket, key, upload, part_number_after: 0, max_parts: 1 })
            .await
        {
            Ok(page) => Ok(Some(page.upload)),
            Err(ObjectError::NoSuchUpload) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// The user's policies, each parsed once for every change of it.
    pub(crate) fn policies(&self, identity: &Identity) -> S3Result<Vec<Arc<Policy>>> {
        identity.parsed_policies(|document| self.policy(document))
    }

    /// Reads the rights of a verified signer again, and returns the secret key.
    pub(crate) async fn renew(&self, identity: &mut Identity, token: Option<&str>) -> S3Result<String> {
        let id = &identity.access_key_id;
        let now =
            self.backend.credentials(id, token).await.map_err(|rejected| auth::refusal(rejected, id))?;
        if now.key.user.id != identity.user.id {
            return Err(denied());
        }
        (identity.policies, identity.scope) = (now.key.policies, now.scope);
        Ok(now.key.secret)
    }

    /// The policies that limit a session or service account, each parsed once while it is in use.
    pub(crate) fn limits(&self, identity: &Identity) -> S3Result<Vec<Arc<Policy>>> {
        let limit = |text: &String| {
            if let Some(policy) = lock(&self.limits).get(text) {
                return Ok(Arc::clone(policy));
            }
            let policy = Arc::new(Policy::parse(text, PolicyOf::User).map_err(|_| denied())?);
            let mut known = lock(&self.limits);
            if known.len() >= POLICIES_MAX {
                known.clear();
            }
            known.insert(text.clone(), Arc::clone(&policy));
            Ok(policy)
        };
        identity.scope.limits.iter().map(limit).collect()
    }

    fn policy(&self, document: &PolicyDocument) -> S3Result<Arc<Policy>> {
        let mut known = lock(&self.policies);
        if let Some(policy) = known.get(&document.revision) {
            return Ok(Arc::clone(policy));
        }
        let policy = Policy::parse(&document.text, PolicyOf::User).map_err(|error| {
            tracing::error!(
                policy = document.name,
                %error,
                "cannot parse a user's policy; put the policy again"
            );
            denied()
        })?;
        if known.len() >= POLICIES_MAX {
            known.clear();
        }
        let policy = Arc::new(policy);
        known.insert(document.revision, Arc::clone(&policy));
        Ok(policy)
    }
}

/// Only callers who may list learn whether a key exists.
fn hide(request: &Request<'_>, wanted: &Wanted<'_>, error: ObjectError) -> S3Error {
    if tells_of_keys(&error) && !request.may_list() {
        return crate::error::hidden();
    }
    S3Error::from(error).element("Key", wanted.key.as_str())
}
