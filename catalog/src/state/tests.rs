//! Tests of the state machine as a whole: against a naive model of S3, and its rules one by one.

#![allow(clippy::wildcard_enum_match_arm, reason = "a test that gets another answer than it asks for fails")]

mod ages;
mod archive;
mod buckets;
mod changes;
mod digests;
mod extremes;
mod fences;
mod fixture;
mod garbage;
mod history;
mod identities;
mod import;
mod inspect;
mod listing;
mod locks;
mod long_scans;
mod many_versions;
mod map_changes;
mod model;
mod notify;
mod objects;
mod outcomes;
mod owners;
mod pages;
mod pg_sizes;
mod questions;
mod ranges;
mod replicas;
mod replication;
mod restripe;
mod rights;
mod salvage;
mod seen;
mod steps;
mod system;
mod tenants;
mod transfers;
mod upkeep;
mod uploads;
mod verify;
