//! HTTP/2: many requests on one connection, none of which can stand in the way of others for long.

use crate::{
    client::Ask,
    clock::settle,
    serving::{Server, serve_as},
};
use ashlar_runtime::Connection;
use ashlar_s3api::{ConnectionLimits, S3Config};
use bytes::Bytes;
use http::{Request, Response, StatusCode, Version};
use http_body_util::{BodyExt, Full};
use hyper::{
    body::Incoming,
    client::conn::http2::{self, SendRequest},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub(crate) type Sender = SendRequest<Full<Bytes>>;

/// Speaks HTTP/2 on a connection from now on.
pub(crate) async fn speak(stream: impl Connection + 'static) -> Sender {
    let (sender, connection) = http2::Builder::new(TokioExecutor::new())
        .initial_stream_window_size(64 << 10)
        .handshake(TokioIo::new(stream))
        .await
        .unwrap();
    ashlar_runtime::Tasks::real()
        .spawn("client", async move {
            // How it ended is seen by those who ask something of it.
            let _ = connection.await;
        })
        .detach();
    sender
}

/// The signed request as HTTP/2 has it: the host is in its target.
pub(crate) fn request(ask: Ask<'_>) -> Request<Full<Bytes>> {
    let (_, mut request) = ask.request();
    request.headers_mut().remove("host");
    let target = format!("http://s3.test{}", request.uri());
    *request.uri_mut() = target.parse().unwrap();
    request
}

pub(crate) async fn whole(response: Response<Incoming>) -> (StatusCode, Bytes) {
    let (parts, body) = response.into_parts();
    assert_eq!(parts.version, Version::HTTP_2);
    (parts.status, body.collect().await.unwrap().to_bytes())
}

async fn serve() -> (Server, Sender) {
    serve_within(ConnectionLimits::default()).await
}

async fn serve_within(connections: ConnectionLimits) -> (Server, Sender) {
    let server = serve_as(S3Config { connections, ..S3Config::default() }).await;
    let sender = speak(server.connect().await).await;
    (server, sender)
}

#[tokio::test]
async fn requests_go_side_by_side_with_bodies_longer_than_any_window() {
    // Without wide places to spare the windows are small.
    for wide_max in [0, 1, 100] {
        let (server, mut sender) = serve_within(ConnectionLimits { wide_max, ..Default::default() }).await;
        let body = |letter: u8| Bytes::from(vec![letter; 5 << 20]);
        let puts: Vec<_> = (b'a'..b'd')
            .map(|letter| {
                let key = format!("/bucket/{}", char::from(letter));
                sender.send_request(request(server.client.put(key).body(body(letter))))
            })
            .collect();
        for put in futures_util::future::join_all(puts).await {
            assert_eq!(whole(put.unwrap()).await.0, 200);
        }
        for letter in b'a'..b'd' {
            let get = request(server.client.get(format!("/bucket/{}", char::from(letter))));
            let got = whole(sender.send_request(get).await.unwrap()).await;
            assert!(got.0 == 200 && got.1 == body(letter));
        }
        drop(sender);
        server.stop().await;
    }
}

#[tokio::test]
async fn a_refused_upload_ends_only_its_own_stream() {
    let (server, mut sender) = serve().await;
    for _ in 0..10 {
        let put = request(server.client.put("/absent/key").body(vec![b'x'; 2 << 20]));
        let response = sender.send_request(put).await.unwrap();
        assert!(!response.headers().contains_key("connection"), "{response:?}");
        assert_eq!(response.status(), 404);
    }
    let get = request(server.client.get("/bucket"));
    assert_eq!(whole(sender.send_request(get).await.unwrap()).await.0, 200);
    drop(sender);
    server.stop().await;
}

#[tokio::test]
async fn an_unread_response_is_abandoned_and_others_continue() {
    let (server, mut sender) = serve().await;
    server.client.put("/bucket/key").body(vec![b'x'; 1 << 20]).ok().await;
    let stuck = sender.send_request(request(server.client.get("/bucket/key"))).await.unwrap();
    let (mut got, mut slow) =
        (0, sender.send_request(request(server.client.get("/bucket/key"))).await.unwrap());
    for _ in 0..6 {
        // Takes a little now and then.
        got += slow.body_mut().frame().await.unwrap().unwrap().into_data().unwrap().len();
        server.client.clock.advance(Duration::from_secs(12)).await;
    }
    let error = stuck.into_body().collect().await.unwrap_err();
    assert!(format!("{error:?}").contains("Reset"), "{error:?}");
    got += slow.into_body().collect().await.unwrap().to_bytes().len();
    assert_eq!(got, 1 << 20);
    drop(sender);
    server.stop().await;
}

#[tokio::test]
async fn a_connection_without_requests_is_closed() {
    let (server, mut sender) = serve().await;
    for _ in 0..4 {
        let get = request(server.client.get("/bucket"));
        assert_eq!(whole(sender.send_request(get).await.unwrap()).await.0, 200);
        server.client.clock.advance(Duration::from_secs(24)).await;
        assert!(!sender.is_closed());
    }
    for _ in 0..3 {
        server.client.clock.advance(Duration::from_secs(5)).await;
    }
    assert!(sender.is_closed());

    // One that never begins, though it says that it speaks HTTP/2, and answers nothing.
    let mut silent = server.connect().await;
    silent.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
    for _ in 0..11 {
        server.client.clock.advance(Duration::from_secs(10)).await;
    }
    let mut all = Vec::new();
    let _ = silent.read_to_end(&mut all).await;
    assert!(!all.is_empty(), "the server has sent its settings");
    server.stop().await;
}

#[tokio::test]
async fn an_idle_connection_gives_its_place_to_a_new_client() {
    let (server, mut sender) =
        serve_within(ConnectionLimits { open_max: 1, ..ConnectionLimits::default() }).await;
    let get = request(server.client.get("/bucket"));
    assert_eq!(whole(sender.send_request(get).await.unwrap()).await.0, 200);
    let mut new = Box::pin(speak(server.connect().await));
    let mut new = loop {
        tokio::select! {
            biased;
            new = &mut new => break new,
            () = server.client.clock.advance(Duration::from_secs(1)) => {}
        }
    };
    let get = new.send_request(request(server.client.get("/bucket")));
    let (response, ()) = tokio::join!(get, server.client.clock.advance(Duration::from_secs(6)));
    assert_eq!(whole(response.unwrap()).await.0, 200);
    assert!(sender.is_closed());
    drop(new);
    server.stop().await;
}

#[tokio::test]
async fn more_requests_than_allowed_wait_for_their_turn() {
    let limits = ConnectionLimits { http2_streams_max: 2, ..ConnectionLimits::default() };
    let (server, mut sender) = serve_within(limits).await;
    server.client.put("/bucket/key").body(vec![b'x'; 1 << 20]).ok().await;
    settle().await;
    let get = || request(server.client.get("/bucket/key"));
    let first = sender.send_request(get()).await.unwrap();
    let second = sender.send_request(get()).await.unwrap();
    let third = sender.send_request(get());
    tokio::pin!(third);
    tokio::select! {
        biased;
        _ = &mut third => panic!("there are two places"),
        () = settle() => {}
    }
    drop(first);
    assert_eq!(whole(third.await.unwrap()).await.0, 200);
    assert_eq!(whole(second).await.0, 200);
    drop(sender);
    server.stop().await;
}

#[tokio::test]
async fn shutdown_lets_requests_in_flight_finish() {
    let (server, mut sender) = serve().await;
    server.client.put("/bucket/key").body(vec![b'x'; 1 << 20]).ok().await;
    let response = sender.send_request(request(server.client.get("/bucket/key"))).await.unwrap();
    let stopping = server.stop();
    tokio::pin!(stopping);
    tokio::select! {
        biased;
        () = &mut stopping => panic!("a response is on its way"),
        () = settle() => {}
    }
    let (got, ()) = tokio::join!(whole(response), stopping);
    assert_eq!((got.0, got.1.len()), (StatusCode::OK, 1 << 20));
}
