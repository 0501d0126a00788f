//! Reads what another store says about its objects, buckets and policies, for an import. Errors are for operators.

pub mod object;
pub mod settings;
