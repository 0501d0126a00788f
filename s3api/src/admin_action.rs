//! Admin actions as user policies name them: `admin:` and the method.
//!
//! Policies written for S3 must not gain rights: only patterns that begin with the prefix match these
//! actions. `*` and `NotAction` still cover only S3 actions.

use ashlar_proto::admin::{METHODS, Method};

const PREFIX: &str = "admin:";

/// The cluster, which all of them are about. Policies name it with `*`.
pub(crate) const RESOURCE: &str = "arn:ashlar:admin:::cluster";

pub(crate) fn find(name: &str) -> Option<&'static Method> {
    METHODS.iter().find(|method| method.name == name)
}

pub(crate) fn named(method: &str) -> String {
    format!("{PREFIX}{method}")
}

pub(crate) fn is_one(action: &str) -> bool {
    action.get(..PREFIX.len()).is_some_and(|start| start.eq_ignore_ascii_case(PREFIX))
}
