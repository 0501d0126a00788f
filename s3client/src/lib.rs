//! The client for requests to other S3 stores: addressing, streaming bodies, time-outs and retries.
//!
//! It knows no S3 operation and takes only the region of a redirect. Bodies are sent plain with their length, because
//! some stores keep the frames of `aws-chunked` as data.

mod body;
mod client;
mod endpoint;
mod error;
mod reply;

pub use body::Body;
pub use client::{Client, Region, Signer};
pub use endpoint::Endpoint;
pub use error::{Error, between};
pub use reply::Reply;
