//! A warning of `ashlar status`.

use std::{collections::BTreeMap, fmt};

/// A problem that an operator should know about, and its remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    /// Names the kind of problem for programs, so it never changes.
    pub code: &'static str,
    /// What it is about: `node`, `drive`, `group`, `job`, `class` or `bucket`.
    pub fields: BTreeMap<&'static str, String>,
    pub what: String,
    pub to_do: String,
}

impl Warning {
    pub fn new(code: &'static str, what: impl Into<String>, to_do: impl Into<String>) -> Self {
        Self { code, fields: BTreeMap::new(), what: what.into(), to_do: to_do.into() }
    }

    #[must_use]
    pub fn with(mut self, field: &'static str, value: impl ToString) -> Self {
        self.fields.insert(field, value.to_string());
        self
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.what, self.to_do)
    }
}
