//! A warning of `ashlar status`.

use std::fmt;

/// A problem that an operator should know about, and its remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    pub what: String,
    pub to_do: String,
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.what, self.to_do)
    }
}
