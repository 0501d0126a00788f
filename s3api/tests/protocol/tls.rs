//! TLS of the S3 port.

use crate::{
    http2,
    serving::{Server, bytes, ended, response, serve_as},
};
use ashlar_runtime::{Clock, RealClock};
use ashlar_s3api::{
    S3Config,
    server::{S3Tls, ServerCertificate},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use rcgen::{CertificateParams, KeyPair};
use rustls::{
    ClientConfig, RootCertStore, SupportedProtocolVersion,
    pki_types::{CertificateDer, ServerName},
    version::{TLS12, TLS13},
};
use std::{io, sync::Arc, time::Duration};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio_rustls::{TlsConnector, client::TlsStream};

fn certificate() -> (ServerCertificate, CertificateDer<'static>) {
    let key = KeyPair::generate().unwrap();
    let made = CertificateParams::new(vec!["s3.test".to_owned()]).unwrap().self_signed(&key).unwrap();
    let pem = |label: &str, der: &[u8]| {
        format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(der)).into_bytes()
    };
    let clock: Arc<dyn Clock> = Arc::new(RealClock::new());
    let (chain, key) = (pem("CERTIFICATE", made.der()), pem("PRIVATE KEY", &key.serialize_der()));
    (ServerCertificate::read(&chain, &key, &clock).unwrap(), made.der().clone())
}

async fn serve() -> (Server, S3Tls, CertificateDer<'static>) {
    let (certificate, trusted) = certificate();
    let tls = S3Tls::new(certificate);
    (serve_as(S3Config { tls: Some(tls.clone()), ..S3Config::default() }).await, tls, trusted)
}

async fn connect(
    server: &Server,
    trusted: &CertificateDer<'static>,
    version: &'static SupportedProtocolVersion,
    protocols: &[&str],
) -> io::Result<TlsStream<DuplexStream>> {
    let mut roots = RootCertStore::empty();
    roots.add(trusted.clone()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    let name = ServerName::try_from("s3.test").unwrap();
    TlsConnector::from(Arc::new(config)).connect(name, server.connect().await).await
}

#[tokio::test]
async fn clients_choose_the_versions_of_tls_and_http() {
    let (server, _, trusted) = serve().await;
    for version in [&TLS12, &TLS13] {
        let body = vec![b'x'; 3 << 20];
        for protocols in [&["http/1.1"][..], &[]] {
            let mut stream = connect(&server, &trusted, version, protocols).await.unwrap();
            let (head, put) = bytes(server.client.put("/bucket/key").body(body.clone()), "").await;
            stream.write_all(&[&head[..], &put].concat()).await.unwrap();
            assert_eq!(response(&mut stream).await.0, 200);
            let (head, _) = bytes(server.client.get("/bucket/key"), "").await;
            stream.write_all(&head).await.unwrap();
            let (status, _, got) = response(&mut stream).await;
            assert!(status == 200 && got == body);
        }
        let either = connect(&server, &trusted, version, &["h2", "http/1.1"]).await.unwrap();
        assert_eq!(either.get_ref().1.alpn_protocol(), Some(&b"http/1.1"[..]));
        let stream = connect(&server, &trusted, version, &["h2"]).await.unwrap();
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
        let mut sender = http2::speak(stream).await;
        let get = http2::request(server.client.get("/bucket/key"));
        let got = http2::whole(sender.send_request(get).await.unwrap()).await;
        assert!(got.0 == 200 && got.1 == body);
    }
    server.stop().await;
}

#[tokio::test]
async fn a_new_certificate_is_for_new_connections() {
    let (server, tls, first) = serve().await;
    let mut open = connect(&server, &first, &TLS13, &[]).await.unwrap();
    let (next, second) = certificate();
    assert!(connect(&server, &second, &TLS13, &[]).await.is_err());
    tls.replace(next);
    connect(&server, &second, &TLS13, &[]).await.unwrap();
    assert!(connect(&server, &first, &TLS13, &[]).await.is_err());
    let (head, _) = bytes(server.client.get("/bucket"), "").await;
    open.write_all(&head).await.unwrap();
    assert_eq!(response(&mut open).await.0, 200, "the old connection goes on");
    drop(open);
    server.stop().await;
}

#[tokio::test]
async fn a_refusal_reaches_a_client_that_is_still_sending() {
    let (server, _, trusted) = serve().await;
    let mut stream = connect(&server, &trusted, &TLS13, &[]).await.unwrap();
    let (head, body) = bytes(server.client.put("/absent/key").body(vec![b'x'; 4 << 20]), "").await;
    stream.write_all(&[&head[..], &body].concat()).await.unwrap();
    assert_eq!(response(&mut stream).await.0, 404);
    drop(stream);
    server.stop().await;
}

#[tokio::test]
async fn a_handshake_that_stalls_is_given_up_and_holds_nobody_up() {
    let (server, _, trusted) = serve().await;
    let mut silent = server.connect().await;
    let mut begun = server.connect().await;
    // The first bytes of a handshake record that is never completed.
    begun.write_all(&[0x16, 3, 1, 2, 0, 1]).await.unwrap();
    let mut secured = connect(&server, &trusted, &TLS13, &["h2"]).await.unwrap();
    server.client.clock.advance(Duration::from_secs(29)).await;
    connect(&server, &trusted, &TLS13, &[]).await.unwrap();
    server.client.clock.advance(Duration::from_secs(2)).await;
    assert!(ended(&mut silent).await && ended(&mut begun).await);
    assert!(secured.read_u8().await.is_err(), "it is secured, but nothing was asked");

    let mut plain = server.connect().await;
    plain.write_all(b"GET / HTTP/1.1\r\nhost: s3.test\r\n\r\n").await.unwrap();
    let mut all = Vec::new();
    let _ = plain.read_to_end(&mut all).await;
    assert!(!all.starts_with(b"HTTP"), "nothing is answered in the clear");
    server.stop().await;
}
