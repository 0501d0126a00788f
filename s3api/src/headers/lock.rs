//! Object lock in headers: what a writer wants for a new version, what a reader is shown, and whether a GOVERNANCE retention is
//! to be bypassed.

use super::{plain, text};
use crate::{
    error::{S3Error, S3Result},
    http_date,
};
use ashlar_types::{Bypass, Lock, LockMode, Retention};
use http::HeaderMap;

pub(crate) const MODE: &str = "x-amz-object-lock-mode";
pub(crate) const UNTIL: &str = "x-amz-object-lock-retain-until-date";
pub(crate) const HOLD: &str = "x-amz-object-lock-legal-hold";
const BYPASS: &str = "x-amz-bypass-governance-retention";
const OF_BUCKET: &str = "x-amz-bucket-object-lock-enabled";

/// Of a new version.
pub(crate) fn of_object(headers: &HeaderMap) -> S3Result<Lock> {
    let retention = match (text(headers, MODE)?, text(headers, UNTIL)?) {
        (None, None) => None,
        (Some(mode), Some(until)) => Some(Retention {
            mode: LockMode::from_name(mode)
                .ok_or_else(|| S3Error::invalid_argument(MODE, mode, "Unknown wormMode directive."))?,
            until: http_date::parse_iso(until).ok_or_else(|| {
                S3Error::invalid_argument(
                    UNTIL,
                    until,
                    "The retain until date must be provided in ISO 8601 format",
                )
            })?,
        }),
        (mode, _) => {
            return Err(S3Error::invalid_argument(
                MODE,
                mode.unwrap_or_default(),
                "x-amz-object-lock-retain-until-date and x-amz-object-lock-mode must both be supplied",
            ));
        }
    };
    let legal_hold = match text(headers, HOLD)? {
        None => None,
        Some("ON") => Some(true),
        Some("OFF") => Some(false),
        Some(other) => {
            return Err(S3Error::invalid_argument(HOLD, other, "Legal Hold must be either of 'ON' or 'OFF'"));
        }
    };
    Ok(Lock { retention, legal_hold, ..Lock::default() })
}

pub(crate) fn show_retention(retention: Retention, out: &mut HeaderMap) {
    out.insert(MODE, plain(retention.mode.name()));
    out.insert(UNTIL, plain(http_date::format_iso(retention.until)));
}

pub(crate) fn show_hold(on: bool, out: &mut HeaderMap) {
    out.insert(HOLD, plain(if on { "ON" } else { "OFF" }));
}

pub(crate) fn bypass(headers: &HeaderMap) -> S3Result<Bypass> {
    Ok(if switch(headers, BYPASS)? { Bypass::Governance } else { Bypass::Nothing })
}

/// Whether versions in a new bucket can be locked.
pub(crate) fn of_bucket(headers: &HeaderMap) -> S3Result<bool> {
    switch(headers, OF_BUCKET)
}

fn switch(headers: &HeaderMap, name: &'static str) -> S3Result<bool> {
    match text(headers, name)? {
        None => Ok(false),
        Some(value) if value.eq_ignore_ascii_case("true") => Ok(true),
        Some(value) if value.eq_ignore_ascii_case("false") => Ok(false),
        Some(value) => Err(S3Error::invalid_argument(name, value, "The value must be true or false.")),
    }
}
