//! The whole protocol without sockets: signed requests in, responses out, over a small model of the object service.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is its failure")]

mod access;
mod access_log;
mod additions;
mod administration;
mod archives;
mod attributes;
mod bad_input;
mod brought_policies;
mod bucket_logs;
mod client;
mod clock;
mod conditions;
mod copying;
mod crowds;
mod customer_keys;
mod documentation;
mod documents;
mod forms;
mod health;
mod http2;
mod inputs;
mod key_policies;
mod lifecycle;
mod listing;
mod locks;
mod logs;
mod matrix;
mod memory;
mod mfa_delete;
mod multipart;
mod objects;
mod recorded;
mod replication;
mod restoring;
mod rights;
mod serving;
mod settings;
mod slow;
mod store_keys;
mod tls;
mod versions;
mod virtual_hosts;
