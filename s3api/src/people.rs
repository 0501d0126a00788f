//! Names of users, as answers show them beside their ids.

use crate::xml::XmlWriter;
use std::collections::BTreeMap;

/// Display names by id. A user without an entry is shown by id.
#[derive(Debug, Default)]
pub(crate) struct People(BTreeMap<String, String>);

impl People {
    pub(crate) fn new(names: BTreeMap<String, String>) -> Self {
        Self(names)
    }

    pub(crate) fn name<'a>(&'a self, id: &'a str) -> &'a str {
        self.0.get(id).map_or(id, String::as_str)
    }

    /// An `Owner`, `Initiator` or the like.
    pub(crate) fn write(&self, xml: &mut XmlWriter, element: &'static str, id: &str) {
        xml.open(element).element("ID", id).element("DisplayName", self.name(id)).close();
    }
}
