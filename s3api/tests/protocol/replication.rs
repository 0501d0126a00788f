//! The requests that bring replicas.

use crate::client::Client;
use ashlar_s3api::replication::wire;
use ashlar_types::replication::Message;

#[tokio::test]
async fn a_replica_s_message_is_only_the_one_that_its_signed_header_names() {
    let client = Client::with_bucket().await;
    let [(header, signed), (_, other)] =
        [false, true].map(|has_locks| wire::encode(&Message::Probe { has_locks }));
    let send = |body: &[u8]| {
        let ask = client.post("/bucket/key?ashlar-replica").header(wire::HEADER, &header);
        ask.body(String::from_utf8(body.to_vec()).unwrap()).send()
    };
    assert_eq!(send(&signed).await.status, 200);
    assert_eq!(send(&other).await.code(), "InvalidRequest");
    assert_eq!(send(&[]).await.code(), "InvalidRequest");
}
