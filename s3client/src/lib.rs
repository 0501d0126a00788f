//! The client for requests to other S3 stores: a pool of connections, streaming bodies, time-outs and retries.
//!
//! It knows no S3 operation and follows no redirect. Bodies are sent plain with their length, because some stores keep
//! the frames of `aws-chunked` as data.

mod body;
mod client;
mod connect;
mod error;
mod reply;

pub use body::Body;
pub use client::{Client, Signer};
pub use connect::Endpoint;
pub use error::{Error, between};
pub use reply::Reply;
