//! Shard calls on the wire: units, errors and self descriptions, converted once at this border.
//!
//! Errors travel as a gRPC status whose message names the variant, so that the caller gets back the error
//! that the drive gave and not a text.

use ashlar_datapath::{ShardError, Unit};
use ashlar_proto::shard::{self as wire, put_frame::Frame};
use ashlar_rpc::payload::Parts;
use ashlar_types::{Interval, ShardId, ShardMeta, ShardStat, UnitSum};
use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use serde::{Serialize, de::DeserializeOwned};
use tonic::{
    Code, Status,
    metadata::{MetadataMap, MetadataValue},
};

/// First byte of every encoded description; a reader that does not know it refuses the call.
const FORMAT_VERSION: u8 = 1;

pub fn encode<T: Serialize>(value: &T) -> Bytes {
    let mut start = vec![FORMAT_VERSION];
    postcard::to_extend(value, &mut start).expect("plain data serialises into memory");
    Bytes::from(start)
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Status> {
    match bytes.split_first() {
        Some((&FORMAT_VERSION, rest)) => {
            postcard::from_bytes(rest).map_err(|_| Status::invalid_argument("malformed description"))
        }
        _ => Err(Status::invalid_argument("description of an unknown version")),
    }
}

pub fn shard_id(bytes: &[u8]) -> Result<ShardId, Status> {
    ShardId::decode(bytes).ok_or_else(|| Status::invalid_argument("malformed shard id"))
}

pub fn meta(bytes: &[u8]) -> Result<ShardMeta, Status> {
    decode(bytes)
}

pub fn stat(bytes: &[u8]) -> Result<ShardStat, Status> {
    decode(bytes)
}

pub fn unit_to_wire(unit: Unit) -> wire::Unit {
    wire::Unit { bytes: unit.bytes, crc64: unit.sum.crc64, data_crc64: unit.sum.data }
}

/// The message without a copy of the unit's bytes. They come last, so that all other fields share one frame.
pub fn unit_parts(unit: Unit) -> Parts {
    let mut rest = unit_to_wire(unit);
    let payload = std::mem::take(&mut rest.bytes);
    let mut head = BytesMut::from(&rest.encode_to_vec()[..]);
    if !payload.is_empty() {
        put_field(&mut head, 1, payload.len());
    }
    Parts { head: head.freeze(), payload }
}

/// The same within the frame of a put.
pub fn put_parts(frame: PutFrame) -> Parts {
    let whole = |frame| Parts::whole(&wire::PutFrame { frame: Some(frame), confirm: false });
    match frame {
        PutFrame::Unit { unit, confirm } => {
            let Parts { head: inner, payload } = unit_parts(unit);
            // Fields may come in any order.
            let mut head = BytesMut::from(&wire::PutFrame { frame: None, confirm }.encode_to_vec()[..]);
            put_field(&mut head, 2, inner.len() + payload.len());
            head.put(inner);
            Parts { head: head.freeze(), payload }
        }
        PutFrame::Open(open) => whole(Frame::Open(open)),
        PutFrame::Commit => whole(Frame::Commit(wire::Commit {})),
    }
}

/// A message of a Put call, before it is encoded.
#[derive(Debug)]
pub enum PutFrame {
    Open(wire::Open),
    /// `confirm` asks the server to say when it has taken the unit.
    Unit {
        unit: Unit,
        confirm: bool,
    },
    Commit,
}

/// Number and length of a field that has a length. Numbers up to 15 take a byte.
fn put_field(out: &mut BytesMut, number: u8, len: usize) {
    const HAS_LEN: u8 = 2;
    out.put_u8(number << 3 | HAS_LEN);
    prost::encode_length_delimiter(len, out).expect("the buffer grows");
}

pub fn unit_from_wire(unit: wire::Unit) -> Result<Unit, Status> {
    let len = u32::try_from(unit.bytes.len()).map_err(|_| Status::invalid_argument("unit too long"))?;
    Ok(Unit { sum: UnitSum { len, crc64: unit.crc64, data: unit.data_crc64 }, bytes: unit.bytes })
}

const NOT_MINE: &str = "not-mine";
const STALE_INTERVAL: &str = "stale-interval:";
/// Covers both busy and full, as release 47e26bb expects; [`REASON`] distinguishes them.
const OVERLOADED: &str = "overloaded";
/// Metadata key of a refusal. Older peers ignore it.
const REASON: &str = "ashlar-reason";
const FULL: &str = "full";
const BUSY: &str = "busy";
const CORRUPT: &str = "corrupt:";
const NOT_FOUND: &str = "not-found";
const FAILED: &str = "failed";

pub fn error_to_wire(error: &ShardError) -> Status {
    match error {
        ShardError::NotMine => Status::failed_precondition(NOT_MINE),
        ShardError::StaleInterval { current } => {
            Status::failed_precondition(format!("{STALE_INTERVAL}{current}"))
        }
        ShardError::Busy => overloaded(BUSY),
        ShardError::Full => overloaded(FULL),
        ShardError::Corrupt { unit } => Status::data_loss(format!("{CORRUPT}{unit}")),
        ShardError::NotFound => Status::not_found(NOT_FOUND),
        ShardError::Failed => Status::internal(FAILED),
        ShardError::Unreachable => Status::unavailable("unreachable"),
    }
}

fn overloaded(reason: &'static str) -> Status {
    let mut metadata = MetadataMap::new();
    metadata.insert(REASON, MetadataValue::from_static(reason));
    Status::with_metadata(Code::ResourceExhausted, OVERLOADED, metadata)
}

/// A status that did not come from a drive means that the node was unreachable.
pub fn error_from_wire(status: &Status) -> ShardError {
    let message = status.message();
    let number = |prefix: &str| message.strip_prefix(prefix).and_then(|text| text.parse::<u64>().ok());
    let code = status.code();
    let is = |wanted: Code, text: &str| code == wanted && message == text;
    if is(Code::FailedPrecondition, NOT_MINE) {
        ShardError::NotMine
    } else if is(Code::ResourceExhausted, OVERLOADED) {
        // Older peers send no reason; the condition that they report for the drive then decides.
        if status.metadata().get(REASON).is_some_and(|reason| reason == FULL) {
            ShardError::Full
        } else {
            ShardError::Busy
        }
    } else if is(Code::NotFound, NOT_FOUND) {
        ShardError::NotFound
    } else if is(Code::Internal, FAILED) {
        ShardError::Failed
    } else if let (Code::FailedPrecondition, Some(current)) = (code, number(STALE_INTERVAL)) {
        ShardError::StaleInterval { current: Interval(current) }
    } else if let (Code::DataLoss, Some(unit)) = (code, number(CORRUPT)) {
        ShardError::Corrupt { unit: u32::try_from(unit).unwrap_or(u32::MAX) }
    } else {
        ShardError::Unreachable
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_error_survives_the_wire() {
        for error in [
            ShardError::NotMine,
            ShardError::StaleInterval { current: Interval(7) },
            ShardError::Busy,
            ShardError::Full,
            ShardError::Corrupt { unit: 3 },
            ShardError::NotFound,
            ShardError::Failed,
            ShardError::Unreachable,
        ] {
            assert_eq!(error_from_wire(&error_to_wire(&error)), error);
        }
        assert_eq!(error_from_wire(&Status::internal("h2 protocol error")), ShardError::Unreachable);
        assert_eq!(error_from_wire(&Status::resource_exhausted("overloaded")), ShardError::Busy);
    }

    #[test]
    fn units_are_cut_as_they_are_encoded() {
        let joined = |parts: Parts| [parts.head, parts.payload].concat();
        for (len, data) in [(0, vec![]), (1, vec![7]), (300, vec![]), (70_000, vec![1, 2, 3])] {
            let sum = UnitSum { len, crc64: 5, data };
            let unit = Unit { bytes: vec![9; len as usize].into(), sum };
            let whole = unit_to_wire(unit.clone());
            assert_eq!(wire::Unit::decode(&joined(unit_parts(unit.clone()))[..]).unwrap(), whole);
            for confirm in [false, true] {
                let frame = wire::PutFrame { frame: Some(Frame::Unit(whole.clone())), confirm };
                let parts = put_parts(PutFrame::Unit { unit: unit.clone(), confirm });
                assert_eq!(wire::PutFrame::decode(&joined(parts)[..]).unwrap(), frame);
            }
        }
    }

    #[test]
    fn descriptions_of_other_versions_are_refused() {
        let mut bytes = encode(&Interval(5)).to_vec();
        assert_eq!(decode::<Interval>(&bytes).unwrap(), Interval(5));
        bytes[0] = 2;
        assert!(decode::<Interval>(&bytes).is_err());
        assert!(decode::<Interval>(&[]).is_err());
    }
}
