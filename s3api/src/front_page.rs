//! What a browser sees at the address of the S3 port: what this is, and how to use it. S3 clients never ask for HTML.

use crate::{answer::SERVER, response_body::ResponseBody, shared::Shared};
use bytes::Bytes;
use http::{HeaderValue, Method, Response, header, request::Parts};

/// The page names the store by the address that the browser has, so it is right behind a proxy as well.
const PAGE: &str = r#"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Ashlar</title>
<style>body{font:1rem/1.5 system-ui,sans-serif;max-width:42rem;margin:3rem auto;padding:0 1rem}
pre{background:#8882;padding:1rem;overflow:auto}</style>
<h1>This is an S3 object store</h1>
<p>Programs use it by the S3 protocol, which browsers do not speak.
You need an access key and its secret: who runs this store gives you one.</p>
<p>With the AWS command line, after <code>aws configure</code>:</p>
<pre>aws --endpoint-url <span>THIS ADDRESS</span> s3 ls
aws --endpoint-url <span>THIS ADDRESS</span> s3 cp FILE s3://BUCKET/</pre>
<p>Other S3 clients take the same address as their end point, with path-style access.</p>
<script>for(const span of document.querySelectorAll('span'))span.textContent=location.origin</script>
</html>
"#;

/// Whether a person looks: a plain GET of the root that prefers a page. Requests for S3 are signed, or name a bucket.
pub(crate) fn is_for(parts: &Parts) -> bool {
    let wants_page = parts
        .headers
        .get(header::ACCEPT)
        .and_then(|accept| accept.to_str().ok())
        .is_some_and(|accept| accept.contains("text/html"));
    parts.method == Method::GET
        && parts.uri.path() == "/"
        && parts.uri.query().is_none()
        && !parts.headers.contains_key(header::AUTHORIZATION)
        && wants_page
}

impl Shared {
    pub(crate) fn front_page(&self) -> Response<ResponseBody> {
        let mut response = Response::new(ResponseBody::unrecorded(Bytes::from_static(PAGE.as_bytes())));
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
        headers.insert(header::CONTENT_LENGTH, HeaderValue::from(PAGE.len()));
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        headers.insert(header::SERVER, SERVER);
        let date = crate::http_date::format_http(self.env.clock.wall());
        headers.insert(header::DATE, crate::headers::plain(date));
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::Request;

    const BROWSER: (&str, &str) = ("accept", "text/html,application/xhtml+xml,*/*;q=0.8");

    fn is_shown(method: &str, uri: &str, headers: &[(&str, &str)]) -> bool {
        let mut request = Request::builder().method(method).uri(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        is_for(&request.body(()).unwrap().into_parts().0)
    }

    #[test]
    fn browsers_see_the_page_and_s3_clients_never_do() {
        assert!(is_shown("GET", "/", &[BROWSER]));
        assert!(!is_shown("GET", "/", &[("accept", "*/*")]));
        assert!(!is_shown("GET", "/", &[BROWSER, ("authorization", "AWS4-HMAC-SHA256 ...")]));
        for (method, uri) in [("HEAD", "/"), ("GET", "/photos"), ("GET", "/?X-Amz-Signature=0")] {
            assert!(!is_shown(method, uri, &[BROWSER]), "{method} {uri}");
        }
    }
}
