//! The door for MinIO's admin API: which requests are for it, and who signed them. The node translates them into
//! admin methods, each of which needs its own right.

use super::{Administration, LIST_LEN, MinioCall, MinioReply, Refusal, Session};
use crate::{
    actor::acting,
    connection::is_private,
    error::denied,
    incoming::Incoming,
    response_body::ResponseBody,
    settings::of_store::StoreSetting,
    shared::Shared,
    target::{Query, Target, bucket_of_host},
};
use bytes::Bytes;
use http::{Method, Response, StatusCode, header, request::Parts};

const PATHS: [&str; 3] = ["/minio/admin/v3/", "/minio/admin/v4/", "/minio/kms/"];
/// `mc replicate status` asks the bucket for it.
const REPLICATION_METRICS: &str = "replication-metrics";

/// Whether a path in path style can be that of an admin call.
pub(crate) fn has_admin_path(parts: &Parts) -> bool {
    PATHS.iter().any(|path| parts.uri.path().starts_with(path))
}

/// Admin clients sign without a region, and the one for Go names itself.
fn is_of_admin_client(parts: &Parts) -> bool {
    let has = |name, mark| {
        parts
            .headers
            .get(name)
            .and_then(|value| value.to_str().ok())
            .is_some_and(|text: &str| text.contains(mark))
    };
    has(header::AUTHORIZATION, "//s3/aws4_request") || has(header::USER_AGENT, "madmin-go")
}

impl Shared {
    /// The route of a request, with the query that it implies. `None`: it is an S3 request.
    pub(crate) async fn minio_route(&self, parts: &Parts) -> Option<(String, String)> {
        let (domains, query) = (&self.config.auth.domains, parts.uri.query().unwrap_or_default());
        if parts.method == Method::GET && query.split('=').next() == Some(REPLICATION_METRICS) {
            let target =
                Target::parse(parts, domains).ok().filter(|target| target.resource.key().is_none())?;
            return Some((
                REPLICATION_METRICS.to_owned(),
                format!("bucket={}&{query}", target.resource.bucket()?),
            ));
        }
        let path = parts.uri.path();
        let route = PATHS.iter().find_map(|prefix| path.strip_prefix(prefix))?;
        let route = if path.starts_with("/minio/kms/") { "kms" } else { route };
        // The path is a key in virtual-host style, and for the S3 clients of a bucket `minio`.
        let is_admin = matches!(bucket_of_host(&parts.uri, &parts.headers, domains), Ok(None))
            && (is_of_admin_client(parts) || self.is_free("minio").await == Some(true));
        is_admin.then(|| (route.to_owned(), query.to_owned()))
    }

    pub(crate) async fn minio_admin(
        &self,
        administration: &dyn Administration,
        (route, query): (String, String),
        parts: &Parts,
        body: Incoming,
    ) -> Response<ResponseBody> {
        let (status, reply) = match self.translate(administration, (route, &query), parts, body.clone()).await
        {
            Ok(MinioReply::NoContent) => (StatusCode::NO_CONTENT, ResponseBody::unrecorded(Bytes::new())),
            Ok(MinioReply::Document(bytes)) => (StatusCode::OK, ResponseBody::unrecorded(bytes)),
            Ok(MinioReply::Stream(stream)) => (StatusCode::OK, ResponseBody::unrecorded_stream(stream)),
            Err(Refusal { status, code, message }) => {
                let document = serde_json::json!({ "Code": code, "Message": message });
                (status, ResponseBody::unrecorded(document.to_string().into()))
            }
        };
        self.admin_response(status, reply, &body)
    }

    async fn translate(
        &self,
        administration: &dyn Administration,
        (route, query): (String, &str),
        parts: &Parts,
        body: Incoming,
    ) -> Result<MinioReply, Refusal> {
        if !is_private(parts) && self.backend.store_setting(StoreSetting::MinioAdminOverHttp).is_none() {
            return Err(denied()
                .message("Admin calls from other machines need TLS, or `ashlar cluster set minio-admin-over-http on`. A proxy that ends TLS must be in `s3.trusted_proxies`.")
                .into());
        }
        let (session, payload) = self.admin_session(administration, parts).await?;
        let (user, query) = (session.user().to_owned(), Query::parse(query)?);
        let (mut memory, mut of_list) = (self.documents.charge(&user), self.lists.charge(&user));
        let body = if parts.method == Method::GET {
            of_list.begin_list(LIST_LEN).await?;
            Bytes::new()
        } else {
            self.admin_document(parts, payload, body, &mut memory).await?
        };
        let call = MinioCall {
            session: Box::new(session),
            method: parts.method.clone(),
            route: route.clone(),
            query,
            body,
            memory,
        };
        let reply = acting(&user, administration.translate(call)).await;
        let outcome = reply.as_ref().map_or_else(|refusal| refusal.code.as_str(), |_| "done");
        tracing::info!(user, route = format!("{route:.100}"), outcome, "MinIO admin call");
        Ok(match reply? {
            MinioReply::Document(bytes) => MinioReply::Document(of_list.end_list(bytes).await?),
            reply @ (MinioReply::NoContent | MinioReply::Stream(_)) => reply,
        })
    }
}
