//! Admin methods by their request, with their encodings.
//!
//! The encodings are plain functions rather than bounds on `prost` and `serde`, so that they are compiled in this
//! crate and not again with every change of the command line.

use bytes::Bytes;
use serde_json::Value;

pub trait Call: 'static {
    type Reply;
    const METHOD: &'static str;
    /// Of gRPC.
    const PATH: &'static str;

    fn to_protobuf(&self) -> Bytes;
    fn to_json(&self) -> serde_json::Result<Value>;
    fn reply_from_protobuf(bytes: Bytes) -> Result<Self::Reply, prost::DecodeError>;
    fn reply_from_json(bytes: &[u8]) -> serde_json::Result<Self::Reply>;
}

macro_rules! call {
    ($request:ty, $reply:ty, $method:literal, $path:literal) => {
        impl Call for $request {
            type Reply = $reply;
            const METHOD: &'static str = $method;
            const PATH: &'static str = $path;

            fn to_protobuf(&self) -> bytes::Bytes {
                prost::Message::encode_to_vec(self).into()
            }

            fn to_json(&self) -> serde_json::Result<serde_json::Value> {
                serde_json::to_value(self)
            }

            fn reply_from_protobuf(bytes: bytes::Bytes) -> Result<$reply, prost::DecodeError> {
                prost::Message::decode(bytes)
            }

            fn reply_from_json(bytes: &[u8]) -> serde_json::Result<$reply> {
                serde_json::from_slice(bytes)
            }
        }
    };
}
