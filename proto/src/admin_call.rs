//! Admin methods by their request, with their rules and encodings.
//!
//! The encodings are plain functions rather than bounds on `prost` and `serde`, so that they are compiled in this
//! crate and not again with every change of the command line.

use ashlar_types::Feature;
use bytes::Bytes;
use serde_json::Value;
use tonic::Status;

/// A method with its `MethodRule`, whose fields `admin.proto` describes.
#[derive(Debug)]
pub struct Method {
    pub name: &'static str,
    /// Of gRPC.
    pub path: &'static str,
    pub right: Right,
    pub named_from: Feature,
    pub needs: Option<Feature>,
    pub covered_by: Option<&'static str>,
    pub denied_with: Option<&'static str>,
    pub has_passphrase: bool,
    pub is_list: bool,
    pub issues_keys: bool,
    pub is_socket_only: bool,
    pub reveals_ca_key: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    Policy,
    Root,
    SelfService,
}

#[derive(Clone, Copy)]
pub enum Encoding {
    Protobuf,
    Json,
}

pub trait Call: Sized + 'static {
    type Reply;
    const RULE: Method;
    const METHOD: &'static str = Self::RULE.name;
    const PATH: &'static str = Self::RULE.path;

    fn to_protobuf(&self) -> Bytes;
    fn to_json(&self) -> serde_json::Result<Value>;
    fn reply_from_protobuf(bytes: Bytes) -> Result<Self::Reply, prost::DecodeError>;
    fn reply_from_json(bytes: &[u8]) -> serde_json::Result<Self::Reply>;
    fn decode(encoding: Encoding, bytes: &[u8]) -> Result<Self, Status>;
    fn encode_reply(encoding: Encoding, reply: &Self::Reply) -> Result<Vec<u8>, Status>;
}

pub(crate) fn internal(error: impl ToString) -> Status {
    Status::internal(error.to_string())
}

macro_rules! call {
    ($request:ty, $reply:ty, $rule:expr) => {
        impl Call for $request {
            type Reply = $reply;
            const RULE: Method = $rule;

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

            fn decode(encoding: Encoding, bytes: &[u8]) -> Result<Self, tonic::Status> {
                match encoding {
                    Encoding::Protobuf => prost::Message::decode(bytes).map_err(crate::admin_call::internal),
                    Encoding::Json => crate::json::read(bytes, Self::RULE.is_list),
                }
            }

            fn encode_reply(encoding: Encoding, reply: &$reply) -> Result<Vec<u8>, tonic::Status> {
                match encoding {
                    Encoding::Protobuf => Ok(prost::Message::encode_to_vec(reply)),
                    Encoding::Json => serde_json::to_vec(reply).map_err(crate::admin_call::internal),
                }
            }
        }
    };
}
