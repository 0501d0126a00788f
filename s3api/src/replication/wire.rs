//! `POST /BUCKET/KEY?ashlar-replica`, by which one Ashlar cluster sends a [`Message`] to another.
//!
//! The body is the message, its envelope, and the bytes of its piece. A signed header has the length and SHA-256 of the
//! first two.

use crate::{
    document_memory::Charge,
    error::{ErrorCode, S3Error, S3Result},
};
use ashlar_types::{
    BodyFrame, BodyStream, Checksum, Sealer, StorageClass,
    object::LATER,
    replication::{Encryption, Envelope, Message, Piece, Receipt, Replica},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures_util::{StreamExt, stream};

pub use crate::headers::SITE;

pub const PARAMETER: &str = "ashlar-replica";
pub const HEADER: &str = "x-amz-ashlar-message";
/// Enough to complete 10,000 parts.
const MESSAGE_LEN_MAX: usize = 256 << 10;
/// Of all metadata of a version: more than S3 allows a client.
const TEXT_LEN_MAX: usize = 48 << 10;
/// The end of the year 9999.
const TIME_MAX: u64 = 253_402_300_799_999;

/// The value of [`HEADER`], and the front of the body.
pub fn encode(message: &Message, envelope: Option<&Envelope>) -> (String, Bytes) {
    let bytes =
        envelope.map_or_else(|| postcard::to_vec(message), |envelope| postcard::to_vec(&(message, envelope)));
    let bytes = bytes.expect("all its lengths are known");
    (describe(&bytes), bytes.into())
}

fn describe(bytes: &[u8]) -> String {
    format!("{} {}", bytes.len(), STANDARD.encode(ashlar_hashing::sha256(bytes)))
}

pub(crate) fn encode_receipt(receipt: Receipt) -> Bytes {
    postcard::to_vec(&receipt).expect("all its lengths are known").into()
}

pub fn decode_receipt(bytes: &[u8]) -> Option<Receipt> {
    postcard::take_from_bytes(bytes).ok().filter(|(_, rest)| rest.is_empty()).map(|(receipt, _)| receipt)
}

/// Returns the message and the rest of the body.
pub(crate) async fn decode(
    header: &str,
    mut body: BodyStream,
    charge: &mut Charge,
) -> S3Result<((Message, Option<Envelope>), BodyStream)> {
    let malformed = || {
        S3Error::new(ErrorCode::InvalidRequest)
            .message("The replication message is malformed, or of a newer release.")
    };
    let len = header.split(' ').next().and_then(|len| len.parse().ok());
    let len: usize = len.filter(|len| *len <= MESSAGE_LEN_MAX).ok_or_else(malformed)?;
    let (mut front, mut rest) = (Vec::new(), Bytes::new());
    while front.len() < len {
        let frame = body.next().await.ok_or_else(malformed)?.map_err(ashlar_types::ObjectError::Body)?;
        let BodyFrame::Data(mut bytes) = frame else { return Err(malformed()) };
        rest = bytes.split_off(bytes.len().min(len - front.len()));
        charge.grow_to(front.len() + bytes.len()).await?;
        front.extend_from_slice(&bytes);
    }
    let message = parse(&front).filter(|(message, _)| describe(&front) == header && is_valid(message));
    Ok((message.ok_or_else(malformed)?, Box::pin(stream::iter([Ok(BodyFrame::Data(rest))]).chain(body))))
}

fn parse(front: &[u8]) -> Option<(Message, Option<Envelope>)> {
    let (message, rest) = postcard::take_from_bytes(front).ok()?;
    let envelope: Option<Envelope> =
        if rest.is_empty() { None } else { Some(postcard::from_bytes(rest).ok()?) };
    envelope
        .as_ref()
        .and_then(|envelope| envelope.then)
        .is_none_or(|then| then.0 <= TIME_MAX)
        .then_some((message, envelope))
}

/// Whether it has only what a client could have stored.
fn is_valid(message: &Message) -> bool {
    let is_piece = |piece: &Piece| piece.checksum.as_ref().is_none_or(is_checksum);
    match message {
        Message::Offer(replica) | Message::Begin(replica) | Message::Delete(replica, _) => {
            is_replica(replica)
        }
        Message::Put(replica, piece) => is_replica(replica) && is_piece(piece),
        Message::Part(_, piece) => is_piece(piece),
        Message::Probe { .. } | Message::Complete(..) | Message::Abort(_) | Message::Describe(_) => true,
    }
}

fn is_checksum(checksum: &Checksum) -> bool {
    checksum.value().len() == checksum.algorithm().value_len()
}

fn is_replica(replica: &Replica) -> bool {
    let Replica { origin, changeable, user, storage_class, encryption, .. } = replica;
    let is_word = |text: &str, max| {
        text.len() <= max && text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'"')
    };
    let is_id = |id: ashlar_types::VersionId| crate::headers::version::parse(&id.to_string()).is_some();
    postcard::serialized_size(replica).is_ok_and(|len| len <= TEXT_LEN_MAX)
        && is_id(origin.version_id)
        && is_word(origin.etag.as_str(), 128)
        && origin.checksum.as_ref().is_none_or(|whole| is_checksum(&whole.checksum))
        && changeable.retention.is_none_or(|retention| retention.until.0 <= TIME_MAX)
        && !user.iter().any(|(name, _)| name.starts_with(LATER))
        && storage_class.as_deref().is_none_or(|class| StorageClass::parse(class).is_some())
        && match encryption {
            Encryption::None | Encryption::Store => true,
            Encryption::Named { id, .. } => is_word(id, 2048),
            Encryption::Customer(seal) => matches!(seal.by, Sealer::Customer { .. }),
        }
}
