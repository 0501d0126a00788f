//! PostObject up to its handler: a form says who sent it in its fields, so the body is read before anybody is known.
//!
//! From there on the form is a PutObject of the key that it names: the same permit, the same headers.

use crate::{
    access::check_expected_owner,
    access_log,
    admit::Asked,
    answer::Answer,
    auth, body,
    bucket_log::Logged,
    connection::Connection,
    error::{ErrorCode, S3Error, S3Result},
    form::{self, Form},
    headers::{text, unsupported},
    incoming::Incoming,
    operation,
    routed::Routed,
    shared::Shared,
    table::Operation,
    target::{Query, Resource},
};
use ashlar_types::BucketName;
use http::{HeaderMap, header, request::Parts};
use std::sync::{Arc, OnceLock};

impl Shared {
    pub(crate) async fn post_object(
        &self,
        parts: &mut Parts,
        mut routed: Routed,
        bucket: &BucketName,
        connection: Connection,
        body: Incoming,
        (logged, request_id): (&OnceLock<Box<Logged>>, &str),
    ) -> S3Result<Answer> {
        // The bucket is looked up before the body is read; this reveals no more than its name alone would.
        let place = self.place(bucket).await?;
        let headers = routed.headers.as_ref().unwrap_or(&parts.headers);
        check_expected_owner(text(headers, "x-amz-expected-bucket-owner")?, &place.info)?;
        // The fields say what becomes of the file. What the head asks for besides would be dropped.
        unsupported::refuse(Operation::PostObject, headers)?;
        let verified = auth::verify(parts, (), &*self.backend, &*self.env.clock, &self.config.auth).await?;
        let ((), identity, payload) = verified.into_parts();
        if !identity.is_anonymous() {
            return Err(S3Error::new(ErrorCode::InvalidRequest)
                .message("A form is signed in its fields, not in the head of its request."));
        }
        let headers = routed.take_headers(parts);
        let content_type = text(&headers, "content-type")?.unwrap_or_default().to_owned();
        let clock = Arc::clone(&self.env.clock);
        let (stream, _) = body::decode(
            body.clone(),
            &headers,
            payload,
            self.lanes.clone(),
            clock,
            self.config.body_idle_max,
        )?;
        // The signature may follow the longest field.
        let form = Form::read(&content_type, stream, self.documents.charge("")).await?;
        let form =
            auth::verify_form(form, bucket, &*self.backend, &*self.env.clock, &self.config.auth).await?;
        access_log::signed_by(parts, form.identity());
        let (form, identity, payload) = form.into_parts();
        let asked = Asked {
            operation: Operation::PostObject,
            resource: Resource::Object(bucket.clone(), form.key()?),
            query: Query::default(),
            headers: with_host(form::headers(&form)?, &headers),
            identity,
            payload,
            connection,
            body,
            logged,
            request_id,
        };
        let call = self.authorize(asked).await?;
        // The name may have another bucket by now than the one that was looked at before the form was read.
        check_expected_owner(text(&headers, "x-amz-expected-bucket-owner")?, call.bucket())?;
        operation::with_request(call, |call| operation::post_object(call, form)).await
    }
}

/// The answer names the new object's address.
fn with_host(mut of_form: HeaderMap, of_request: &HeaderMap) -> HeaderMap {
    if let Some(host) = of_request.get(header::HOST) {
        of_form.insert(header::HOST, host.clone());
    }
    of_form
}
