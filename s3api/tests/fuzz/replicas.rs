//! Messages from a replicating cluster, and the receipts for them.
//!
//! An input is a message with its optional envelope. The header that names it is computed, so that the decoder is reached.

use super::{text, world};
use crate::client::replication::Received;
use ashlar_hashing::sha256;
use ashlar_s3api::replication::wire;
use ashlar_types::{
    Bypass, ETag, PieceTag, Sequence, Timestamp, UploadId, VersionId,
    lineage::Origin,
    replication::{Changeable, Encryption, Envelope, Message, Piece, Replica},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use http::StatusCode;

/// The bytes that follow every message.
const PIECE: &[u8] = b"piece";

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let (tag, upload) = (PieceTag::Md5([1; 16]), UploadId { sequence: Sequence(5), salt: 6 });
    let version_id = VersionId::Id { sequence: Sequence(7), salt: 8 };
    let (time, etag) = (Timestamp(1000), ETag::from_md5([1; 16]));
    let replica = |encryption| {
        Box::new(Replica {
            origin: Origin {
                version_id,
                time,
                size: 5,
                etag: etag.clone(),
                crc64: 9,
                checksum: None,
                is_resent: false,
            },
            is_delete_marker: false,
            changeable: Changeable { tags: vec![("team".into(), "a".into())], ..Changeable::default() },
            headers: Default::default(),
            user: vec![("colour".into(), "blue".into())],
            storage_class: Some("STANDARD".into()),
            encryption,
        })
    };
    let piece = |number| Piece { number, size: 5, tag, checksum: None, sealed: None };
    let messages = [
        Message::Probe { has_locks: true },
        Message::Offer(replica(Encryption::None)),
        Message::Put(replica(Encryption::Store), piece(0)),
        Message::Begin(replica(Encryption::Named { id: "key".into(), context: None })),
        Message::Part(upload, piece(1)),
        Message::Complete(upload, vec![(1, tag), (2, tag)]),
        Message::Abort(upload),
        Message::Delete(replica(Encryption::None), Bypass::Governance),
        Message::Describe(version_id),
    ];
    let envelope = Envelope::default();
    let forms = |message| [None, Some(&envelope)].map(|envelope| wire::encode(message, envelope).1.to_vec());
    messages.iter().flat_map(forms).collect()
}

/// The status, the error code, and what the replication service received.
fn send(front: &[u8], piece_len: usize) -> Result<(StatusCode, String, Option<Received>), String> {
    let named = format!("{} {}", front.len(), STANDARD.encode(sha256(front)));
    let head = format!("POST /bucket/key?{}\n{}: {named}\n\n", wire::PARAMETER, wire::HEADER);
    let request = text::request(&[head.as_bytes(), front, PIECE].concat()).expect("the head is valid");
    world::with_new(|world| {
        let reply = world.send_signed(request, piece_len)?;
        Ok((reply.status, world::code(&reply), world.client.replication.take_received()))
    })
}

pub(crate) fn run(input: &[u8]) -> Result<bool, String> {
    if let Some(receipt) = wire::decode_receipt(input) {
        let bytes = postcard::to_vec(&receipt).map_err(|error| error.to_string())?;
        if wire::decode_receipt(&bytes) != Some(receipt) {
            return Err(format!("{receipt:?} does not survive a round trip"));
        }
    }
    let (whole, split) = (send(input, usize::MAX)?, send(input, 1 + input.len() % 7)?);
    if whole != split {
        return Err(format!("the outcome depends on how the body is split: {whole:?} {split:?}"));
    }
    match &whole {
        (StatusCode::OK, _, Some((message, envelope, piece))) if piece == PIECE => {
            let again = send(&wire::encode(message, envelope.as_ref()).1, usize::MAX)?;
            if again == whole {
                Ok(true)
            } else {
                Err(format!("{whole:?} became {again:?} when it was sent on"))
            }
        }
        (status, _, None) if !status.is_success() => Ok(false),
        _ => Err(format!("the reply does not match what the service received: {whole:?}")),
    }
}
