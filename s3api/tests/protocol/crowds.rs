//! More clients than there are places, and slow ones: new clients are answered, and nobody who asked is cut off.

use crate::{
    client::{Ask, Signer},
    http2::{request, speak},
    serving::{Server, bytes, ended, is_silent, response, serve},
};
use ashlar_s3api::ConnectionLimits;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

const SECOND: Duration = Duration::from_secs(1);

async fn crowded(open_max: usize) -> Server {
    serve(ConnectionLimits { open_max, ..ConnectionLimits::default() }).await
}

async fn send(server: &Server, stream: &mut DuplexStream, ask: Ask<'_>) {
    let (head, body) = bytes(ask, "").await;
    stream.write_all(&[&head[..], &body].concat()).await.unwrap();
    server.client.clock.advance(Duration::ZERO).await;
}

async fn pass(server: &Server, seconds: u32) {
    for _ in 0..seconds {
        server.client.clock.advance(SECOND).await;
    }
}

#[tokio::test]
async fn at_the_limit_the_connection_that_is_idle_longest_is_closed() {
    let server = crowded(3).await;
    let mut streams = Vec::new();
    for _ in 0..3 {
        let mut stream = server.connect().await;
        send(&server, &mut stream, server.client.get("/bucket")).await;
        assert_eq!(response(&mut stream).await.0, 200);
        pass(&server, 3).await;
        streams.push(stream);
    }
    // The first asks again, so that the second is idle longest.
    send(&server, &mut streams[0], server.client.get("/bucket")).await;
    assert_eq!(response(&mut streams[0]).await.0, 200);
    pass(&server, 3).await;
    let mut new = server.connect().await;
    send(&server, &mut new, server.client.get("/bucket")).await;
    assert_eq!(response(&mut new).await.0, 200);
    assert!(ended(&mut streams[1]).await);
    for index in [0, 2] {
        assert!(is_silent(&mut streams[index]).await);
        send(&server, &mut streams[index], server.client.get("/bucket")).await;
        assert_eq!(response(&mut streams[index]).await.0, 200);
    }
    server.stop().await;
}

#[tokio::test]
async fn silent_clients_shut_nobody_out() {
    let server = crowded(4).await;
    let mut silent = Vec::new();
    for _ in 0..20 {
        silent.push(server.connect().await);
        pass(&server, 1).await;
    }
    let mut new = server.connect().await;
    send(&server, &mut new, server.client.get("/bucket")).await;
    pass(&server, 2).await;
    assert_eq!(response(&mut new).await.0, 200);
    drop(silent);
    server.stop().await;
}

#[tokio::test]
async fn a_request_in_flight_keeps_its_connection_and_gives_the_place_with_its_answer() {
    let server = crowded(1).await;
    let mut busy = server.connect().await;
    let (head, body) = bytes(server.client.put("/bucket/key").body("hello"), "").await;
    busy.write_all(&head).await.unwrap();
    busy.write_all(&body[..3]).await.unwrap();
    pass(&server, 1).await;
    let mut new = server.connect().await;
    send(&server, &mut new, server.client.get("/bucket/key")).await;
    pass(&server, 10).await;
    assert!(is_silent(&mut new).await && is_silent(&mut busy).await, "there is one place");
    busy.write_all(&body[3..]).await.unwrap();
    let (status, head, _) = response(&mut busy).await;
    assert_eq!(status, 200);
    assert!(head.contains("connection: close"), "the client is told: {head}");
    let (status, _, body) = response(&mut new).await;
    assert_eq!((status, &body[..]), (200, &b"hello"[..]));
    server.stop().await;
}

#[tokio::test]
async fn bodies_and_long_heads_pass_without_wide_buffers() {
    for wide_max in [0, 1] {
        let server = serve(ConnectionLimits { wide_max, ..ConnectionLimits::default() }).await;
        let (mut stream, mut other) = (server.connect().await, server.connect().await);
        let body = vec![b'x'; 3 << 20];
        for stream in [&mut stream, &mut other] {
            let (head, put) = bytes(server.client.put("/bucket/key").body(body.clone()), "").await;
            stream.write_all(&[&head[..], &put].concat()).await.unwrap();
            assert_eq!(response(stream).await.0, 200);
            let (head, _) = bytes(server.client.get("/bucket/key"), "").await;
            stream.write_all(&head).await.unwrap();
            let (status, _, got) = response(stream).await;
            assert!(status == 200 && got == body);
            // Idle connections give their wide places back.
            pass(&server, 3).await;
        }
        let (mut head, _) = bytes(server.client.get("/bucket/key"), "").await;
        head.truncate(head.len() - 2);
        head.extend_from_slice(format!("x-long: {}\r\n\r\n", "l".repeat(40 << 10)).as_bytes());
        other.write_all(&head).await.unwrap();
        if wide_max == 0 {
            assert!(is_silent(&mut other).await, "a long head needs room");
            pass(&server, 31).await;
            assert!(ended(&mut other).await);
        } else {
            assert_eq!(response(&mut other).await.0, 200);
        }
        drop(other);
        server.stop().await;
    }
}

#[tokio::test]
async fn a_refusal_waits_for_a_slow_client_that_sends_its_body_first() {
    let server = crowded(2).await;
    let mut slow = server.connect().await;
    let (head, body) = bytes(server.client.put("/absent/key").body(vec![b'x'; 1 << 20]), "").await;
    slow.write_all(&head).await.unwrap();
    // Two minutes, and never ten seconds without a byte.
    for part in body.chunks(64 << 10) {
        slow.write_all(part).await.unwrap();
        server.client.clock.advance(Duration::from_secs(8)).await;
    }
    let (status, head, _) = response(&mut slow).await;
    assert_eq!(status, 404);
    assert!(head.contains("connection: close"));
    // One that sends nothing more is not waited for.
    let mut gone = server.connect().await;
    let (head, _) = bytes(server.client.put("/absent/key").body(vec![b'x'; 1 << 20]), "").await;
    gone.write_all(&head).await.unwrap();
    server.client.clock.advance(Duration::from_secs(5)).await;
    gone.write_all(b"x").await.unwrap();
    server.client.clock.advance(Duration::from_secs(11)).await;
    server.client.clock.advance(Duration::from_secs(11)).await;
    assert!(gone.write_all(b"x").await.is_err());
    let mut all = Vec::new();
    let _ = gone.read_to_end(&mut all).await;
    assert!(all.starts_with(b"HTTP/1.1 404"));
    server.stop().await;
}

#[tokio::test]
async fn an_upload_over_a_slow_line_may_take_longer_than_any_other_request() {
    let server = crowded(2).await;
    let (mut long, mut stuck) = (server.connect().await, server.connect().await);
    let (head, body) = bytes(server.client.put("/bucket/key").body(vec![b'x'; 5 << 20]), "").await;
    for stream in [&mut long, &mut stuck] {
        stream.write_all(&head).await.unwrap();
    }
    // 43 minutes for one, and hardly a byte of the other.
    for part in body.chunks(48 << 10) {
        long.write_all(part).await.unwrap();
        let _ = stuck.write_all(b"x").await;
        server.client.clock.advance(Duration::from_secs(24)).await;
    }
    assert_eq!(response(&mut long).await.0, 200);
    assert_eq!(response(&mut stuck).await.0, 400);
    drop((long, stuck));
    server.stop().await;
}

#[tokio::test]
async fn stalled_uploads_of_one_user_leave_connections_for_another() {
    let server = crowded(20).await;
    let (head, _) = bytes(server.client.put("/bucket/key").body("hello"), "").await;
    let mut stalled = Vec::new();
    // Sixteen are admitted. After one wait has timed out, only two may wait.
    for number in 0..30 {
        let mut stream = server.connect().await;
        stream.write_all(&head).await.unwrap();
        server.client.clock.advance(Duration::ZERO).await;
        assert_eq!(is_silent(&mut stream).await, number < 19, "upload {number}");
        if number == 16 {
            pass(&server, 6).await;
            assert_eq!(response(&mut stream).await.0, 503);
        } else if number < 19 {
            stalled.push(stream);
        }
    }
    let mut new = server.connect().await;
    send(&server, &mut new, server.client.get("/").signed_by(Signer::Other)).await;
    assert_eq!(response(&mut new).await.0, 200);
    drop(stalled);
    server.stop().await;
}

#[tokio::test]
async fn refused_uploads_give_their_connections_to_new_clients() {
    let server = crowded(20).await;
    let (head, _) = bytes(server.client.put("/bucket/key").body(vec![b'x'; 1 << 20]), "").await;
    let mut stalled = Vec::new();
    for _ in 0..20 {
        let mut stream = server.connect().await;
        stream.write_all(&head).await.unwrap();
        stalled.push(stream);
    }
    pass(&server, 7).await;
    assert_eq!(response(&mut stalled[19]).await.0, 503);
    let mut new = server.connect().await;
    send(&server, &mut new, server.client.get("/").signed_by(Signer::Other)).await;
    assert!(!is_silent(&mut new).await);
    drop(stalled);
    server.stop().await;
}

#[tokio::test]
async fn a_user_is_charged_for_each_download_and_all_places_of_http2() {
    // The share is about 32 places. A connection without wide buffers takes three.
    for (wide_max, streams, admitted) in [(0, 1, 11), (200, 10, 32)] {
        let server = serve(ConnectionLimits { open_max: 40, wide_max, ..ConnectionLimits::default() }).await;
        server.client.put("/bucket/key").body(vec![b'x'; 1 << 20]).ok().await;
        let (mut senders, mut stalled) = (Vec::new(), Vec::new());
        for _ in 0..13 {
            let mut sender = speak(server.connect().await).await;
            for _ in 0..streams {
                let get = sender.send_request(request(server.client.get("/bucket/key")));
                tokio::select! {
                    biased;
                    response = get => stalled.extend(response.ok().filter(|response| response.status() == 200)),
                    () = crate::clock::settle() => {}
                }
            }
            senders.push(sender);
        }
        assert_eq!(stalled.len(), admitted, "{streams} requests on each connection");
        drop((senders, stalled));
        server.stop().await;
    }
}

#[tokio::test]
async fn a_silent_http2_client_gives_its_place_without_acknowledging() {
    let server = crowded(1).await;
    let mut silent = server.connect().await;
    silent.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
    let mut new = server.connect().await;
    send(&server, &mut new, server.client.get("/bucket")).await;
    pass(&server, 5).await;
    assert!(!is_silent(&mut new).await);
    server.stop().await;
}
