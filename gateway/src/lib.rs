//! The S3 side of a node: the backend of the S3 API, buckets, users, and the access and audit logs.

pub mod access_log;
pub mod audit;
pub mod backend;
pub mod bucket_logs;
pub mod buckets;
pub mod certificate;
pub mod events;
pub mod gateway;
pub mod identities;
pub mod import;
mod limits;
mod mfa_delete;
pub mod policy_check;
pub mod position;
pub mod remotes;
pub mod replication;
pub mod self_signed;
pub mod site;
mod standby;
pub mod users;
