//! Health requests, and a node that cannot answer requests of S3.

use crate::{
    client::Client,
    serving::{bytes, response, serve_as},
};
use ashlar_s3api::{ConnectionLimits, S3Config, auth::AuthConfig};
use bytes::Bytes;
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Empty};
use tokio::io::AsyncWriteExt;

async fn ask(client: &Client, method: Method, uri: &str) -> (StatusCode, String, http::HeaderMap) {
    let request = Request::builder().method(method).uri(uri).header("host", "s3.test");
    let response = client.service.handle(request.body(Empty::<Bytes>::new()).unwrap()).await;
    let (parts, body) = response.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    (parts.status, String::from_utf8(body.to_vec()).unwrap(), parts.headers)
}

async fn get(client: &Client, uri: &str) -> (u16, String) {
    let (status, body, _) = ask(client, Method::GET, uri).await;
    (status.as_u16(), body)
}

#[tokio::test]
async fn health_is_reported_to_anonymous_clients_with_its_reason() {
    let client = Client::new();
    for prefix in ["/-", "", "/minio"] {
        for (question, status) in [("live", 200), ("ready", 200), ("cluster", 200)] {
            let (got, text, headers) =
                ask(&client, Method::GET, &format!("{prefix}/health/{question}")).await;
            assert_eq!(got, status, "{prefix} {question}: {text}");
            assert_eq!(headers[header::CACHE_CONTROL], "no-store");
            assert_eq!(headers[header::CONTENT_TYPE], "application/json");
            assert!(text.starts_with("{\"reason\":\""), "{text}");
            let (head, none, of_head) =
                ask(&client, Method::HEAD, &format!("{prefix}/health/{question}")).await;
            assert_eq!((head, none.as_str()), (got, ""));
            assert_eq!(of_head[header::CONTENT_LENGTH], text.len().to_string());
        }
        let (status, text) = get(&client, &format!("{prefix}/health/cluster?maintenance=true")).await;
        assert_eq!(status, if prefix == "/minio" { 412 } else { 503 });
        assert!(text.contains("there is no other node"));
    }
}

#[tokio::test]
async fn a_bucket_that_is_called_health_is_a_bucket() {
    let client = Client::new();
    assert_eq!(get(&client, "/health/live").await.0, 200);
    client.put("/health").ok().await;
    client.put_object("/health/live", "an object").await;
    let (status, text) = get(&client, "/health/live").await;
    assert!(status == 403 && text.contains("AccessDenied"), "{status} {text}");
    assert_eq!(get(&client, "/minio/health/live").await.0, 200);
    assert_eq!(get(&client, "/-/health/live").await.0, 200);
    client.delete("/health/live").ok().await;
    client.delete("/health").ok().await;
    assert_eq!(get(&client, "/health/live").await.0, 200);
}

#[tokio::test]
async fn a_node_that_is_starting_says_so_at_once() {
    let client = Client::new();
    client.put("/bucket").ok().await;
    client.backend.refuse(Some("This node is starting."));
    let refused = client.get("/bucket").send().await;
    assert_eq!(refused.status, 503);
    assert_eq!(refused.headers[header::RETRY_AFTER], "1");
    let text = String::from_utf8(refused.body.to_vec()).unwrap();
    assert!(
        text.contains("<Code>ServiceUnavailable</Code><Message>This node is starting.</Message>"),
        "{text}"
    );
    assert_eq!(get(&client, "/-/health/live").await.0, 200);
    for uri in ["/-/health/ready", "/-/health/cluster", "/health/live", "/minio/health/live"] {
        let (status, text) = get(&client, uri).await;
        assert!(status == 503 && text.contains("This node is starting."), "{uri}: {status} {text}");
    }
    client.backend.refuse(None);
    assert_eq!(get(&client, "/-/health/ready").await.0, 200);
    client.get("/bucket").ok().await;
}

#[tokio::test]
async fn a_path_below_the_host_of_a_bucket_is_a_key() {
    let auth = AuthConfig { domains: vec!["s3.test".to_owned()], ..AuthConfig::default() };
    let client = Client::with(S3Config { auth, ..S3Config::default() });
    let request = Request::get("/-/health/live").header("host", "photos.s3.test");
    let response = client.service.handle(request.body(Empty::<Bytes>::new()).unwrap()).await;
    assert_eq!(response.status(), 404, "there is no bucket `photos`");
}

#[tokio::test]
async fn probes_are_answered_while_nothing_else_is_free() {
    let limits = ConnectionLimits { open_max: 1, wide_max: 0, ..ConnectionLimits::default() };
    let documents = ashlar_runtime::ByteBudget::new(0);
    let server = serve_as(S3Config { connections: limits, documents, ..S3Config::default() }).await;
    let mut stream = server.connect().await;
    // HTTP/1.0 without a host, as HAProxy sends by default.
    stream.write_all(b"GET /-/health/ready HTTP/1.0\r\n\r\n").await.unwrap();
    assert_eq!(response(&mut stream).await.0, 200);
    let mut stream = server.connect().await;
    stream.write_all(b"GET /-/health/ready HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
    assert_eq!(response(&mut stream).await.0, 200);
    let (head, _) = bytes(server.client.get("/bucket"), "").await;
    stream.write_all(&head).await.unwrap();
    assert_eq!(response(&mut stream).await.0, 200, "the connection goes on");
    drop(stream);
    server.stop().await;
}
