//! The requests that bring replicas.

use crate::client::Client;
use ashlar_s3api::replication::wire;
use ashlar_types::{
    ETag, Timestamp, VersionId,
    lineage::Origin,
    replication::{Encryption, Message, Replica},
};

#[tokio::test]
async fn a_replica_s_message_is_only_the_one_that_its_signed_header_names() {
    let client = Client::with_bucket().await;
    let [(header, signed), (_, other)] =
        [false, true].map(|has_locks| wire::encode(&Message::Probe { has_locks }, None));
    let send = |body: &[u8]| {
        let ask = client.post("/bucket/key?ashlar-replica").header(wire::HEADER, &header);
        ask.body(String::from_utf8(body.to_vec()).unwrap()).send()
    };
    assert_eq!(send(&signed).await.status, 200);
    assert_eq!(send(&other).await.code(), "InvalidRequest");
    assert_eq!(send(&[]).await.code(), "InvalidRequest");
    let probe = Message::Probe { has_locks: false };
    assert_eq!(client.replication.take_received(), Some((probe, None, Vec::new())));
}

#[tokio::test]
async fn a_replica_has_the_limits_of_a_put() {
    const YEAR_2100: Timestamp = Timestamp(4_102_444_800_000);
    let client = Client::with_bucket().await;
    let send = async |change: fn(&mut Replica)| {
        let origin = Origin {
            version_id: VersionId::Null,
            time: Timestamp(1),
            size: 0,
            etag: ETag::from_md5([0; 16]),
            crc64: 0,
            checksum: None,
            is_resent: false,
        };
        let mut replica = Replica {
            origin,
            is_delete_marker: false,
            changeable: Default::default(),
            headers: Default::default(),
            user: Vec::new(),
            storage_class: None,
            encryption: Encryption::None,
        };
        change(&mut replica);
        let (header, body) = wire::encode(&Message::Begin(Box::new(replica)), None);
        client.post("/bucket/key?ashlar-replica").header(wire::HEADER, &header).body(body).send().await
    };
    fn pairs(count: usize) -> Vec<(String, String)> {
        (0..count).map(|number| (number.to_string(), "v".repeat(200))).collect()
    }
    assert_eq!(
        send(|replica| (replica.changeable.tags, replica.user) = (pairs(10), pairs(10))).await.status,
        200
    );
    assert_eq!(send(|replica| replica.changeable.tags = pairs(11)).await.code(), "InvalidTag");
    assert_eq!(send(|replica| replica.user = pairs(200)).await.code(), "MetadataTooLarge");
    assert_eq!(send(|replica| replica.origin.time = YEAR_2100).await.code(), "InvalidRequest");
    assert_eq!(send(|replica| replica.changeable.changed.tags = YEAR_2100).await.code(), "InvalidRequest");
    assert_eq!(send(|replica| replica.is_delete_marker = true).await.code(), "InvalidRequest");
}
