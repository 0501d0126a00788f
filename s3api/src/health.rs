//! What balancers and probes ask, answered without a signature and before anything that clients can use up.
//!
//! `/-/health/...` is always here: `-` can be no bucket. `/health/...` and `/minio/health/...`, which many balancers are
//! set to, could be objects. They are taken for health requests only in path style, unsigned, and while there is no such
//! bucket; everything else goes its way as any request of S3.

mod check;

pub use check::{Check, Question};

use crate::{
    answer::SERVER, backend::Health, http_date, incoming::Incoming, metrics, response_body::ResponseBody,
    shared::Shared, target::bucket_of_host,
};
use ashlar_runtime::{ClockExt, sync::lock};
use ashlar_types::{BucketName, ObjectError};
use bytes::Bytes;
use http::{HeaderValue, Method, Response, StatusCode, header, request::Parts};
use std::time::Duration;

/// Within which it is found out whether there is a bucket `health` or `minio`: probes wait only seconds.
const BUCKET_TIME_MAX: Duration = Duration::from_secs(1);

impl Question {
    pub fn ask(self, health: &(impl Health + ?Sized)) -> Check {
        match self {
            Self::Live => Check::well("this node serves"),
            Self::Ready | Self::Cluster | Self::ClusterRead | Self::ClusterWithoutThisNode => {
                health.check(self)
            }
        }
    }
}

/// A request that asks for health, if its bucket does not exist.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Probe {
    question: Question,
    /// `None`: the path can be no object.
    bucket: Option<&'static str>,
}

const ROUTES: [(&str, Option<&str>); 3] =
    [("/-/health/", None), ("/health/", Some("health")), ("/minio/health/", Some("minio"))];

impl Probe {
    pub(crate) fn of(parts: &Parts, domains: &[String]) -> Option<Self> {
        let path = parts.uri.path();
        let (name, bucket) =
            ROUTES.iter().find_map(|(prefix, bucket)| Some((path.strip_prefix(prefix)?, *bucket)))?;
        if !matches!(parts.method, Method::GET | Method::HEAD) {
            return None;
        }
        let query = parts.uri.query();
        let question = Question::parse(name, query)?;
        // Signatures are in a header or in the query, which a probe has no other use for.
        let is_plain = !parts.headers.contains_key(header::AUTHORIZATION)
            && query
                .unwrap_or_default()
                .split('&')
                .all(|pair| pair.is_empty() || pair.starts_with("maintenance="));
        if bucket.is_some() && !is_plain {
            return None;
        }
        // Some balancers send no host; then it names no bucket.
        let of_host = bucket_of_host(&parts.uri, &parts.headers, domains).ok().flatten();
        of_host.is_none().then_some(Self { question, bucket })
    }
}

impl Shared {
    /// `None`: it is a request for an object after all.
    pub(crate) async fn probed(
        &self,
        probe: Probe,
        method: &Method,
        body: &Incoming,
    ) -> Option<Response<ResponseBody>> {
        let check = match (self.backend.refusal(), probe.bucket) {
            // Whether it is an object's name is not known.
            (Some(refusal), Some(_)) => Check::failing(refusal),
            (None, Some(bucket)) => match self.is_free(bucket).await {
                Some(true) => probe.question.ask(&*self.backend),
                Some(false) => return None,
                None => Check::failing(format!(
                    "the metadata does not answer, so this may be an object of a bucket `{bucket}`: ask /-/health/{}",
                    probe.question.name()
                )),
            },
            (_, None) => probe.question.ask(&*self.backend),
        };
        // MinIO's answer to this one, which its tools know.
        let is_minios = probe.bucket == Some("minio") && probe.question == Question::ClusterWithoutThisNode;
        let status =
            if is_minios && !check.is_well { StatusCode::PRECONDITION_FAILED } else { check.status() };
        metrics::probed(&self.config.node, probe.question.name(), status.as_u16());
        let text = Bytes::from(check.to_json());
        let len = text.len();
        let text = if *method == Method::HEAD { Bytes::new() } else { text };
        let mut response = Response::new(ResponseBody::unrecorded(text));
        *response.status_mut() = status;
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(header::CONTENT_LENGTH, HeaderValue::from(len));
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        headers.insert(header::SERVER, SERVER);
        let date = http_date::format_http(self.env.clock.wall());
        headers.insert(header::DATE, crate::headers::plain(date));
        if !http_body::Body::is_end_stream(body) {
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        Some(response)
    }

    /// Whether no bucket has the name; `None`: that cannot be found out. A name that was free stays so while the metadata
    /// does not answer: nodes are not to be taken for dead because others are.
    pub(crate) async fn is_free(&self, name: &'static str) -> Option<bool> {
        let bucket = BucketName::parse(name).expect("a valid name");
        let asked = self.env.clock.timeout(BUCKET_TIME_MAX, self.backend.bucket(&bucket)).await;
        let mut free = lock(&self.free_names);
        match asked {
            Ok(Ok(_)) => {
                free.remove(name);
                Some(false)
            }
            Ok(Err(ObjectError::NoSuchBucket)) => {
                free.insert(name);
                Some(true)
            }
            Ok(Err(_)) | Err(_) => free.contains(name).then_some(true),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::Request;

    fn probe(method: &str, uri: &str, headers: &[(&str, &str)]) -> Option<(Question, Option<&'static str>)> {
        let mut request = Request::builder().method(method).uri(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let (parts, ()) = request.body(()).unwrap().into_parts();
        Probe::of(&parts, &["s3.test".to_owned()]).map(|probe| (probe.question, probe.bucket))
    }

    #[test]
    fn unsigned_requests_in_path_style_may_be_probes() {
        let host = [("host", "s3.test")];
        assert_eq!(probe("GET", "/-/health/live", &host), Some((Question::Live, None)));
        assert_eq!(probe("HEAD", "/health/ready", &host), Some((Question::Ready, Some("health"))));
        assert_eq!(probe("GET", "/minio/health/cluster", &[]), Some((Question::Cluster, Some("minio"))));
        assert_eq!(probe("GET", "/minio/health/cluster/read", &[]).unwrap().0, Question::ClusterRead);
        for uri in ["/-/health/cluster?maintenance=true", "/health/cluster?maintenance=true"] {
            assert_eq!(probe("GET", uri, &host).unwrap().0, Question::ClusterWithoutThisNode);
        }
        let signed = [("host", "s3.test"), ("authorization", "AWS4-HMAC-SHA256")];
        assert!(probe("GET", "/-/health/live", &signed).is_some());
        for (method, uri, headers) in [
            ("GET", "/health/live", &signed[..]),
            ("GET", "/health/live?X-Amz-Signature=0", &host),
            ("GET", "/health/live?versionId=null", &host),
            ("GET", "/health/live", &[("host", "photos.s3.test")]),
            ("GET", "/-/health/live", &[("host", "photos.s3.test")]),
            ("PUT", "/-/health/live", &host),
            ("GET", "/-/health/other", &host),
            ("GET", "/health", &host),
            ("GET", "/health/live/x", &host),
        ] {
            assert_eq!(probe(method, uri, headers), None, "{method} {uri}");
        }
    }

    #[test]
    fn a_reason_is_escaped() {
        let check = Check::failing("say \"no\"");
        assert_eq!(check.to_json(), "{\"reason\":\"say \\\"no\\\"\",\"status\":\"unavailable\"}\n");
    }
}
