//! The frame of the pages about access.

use crate::{problem::Result, reply::Reply, view, visit::Visit};
use maud::Markup;

const TABS: [(&str, &str); 6] = [
    ("Users", "users"),
    ("Groups", "groups"),
    ("Policies", "policies"),
    ("Why is this allowed?", "explain"),
    ("Audit log", "audit"),
    ("My keys", "keys"),
];

pub(super) fn framed(visit: &Visit, tab: &str, content: &Markup) -> Result<Reply> {
    view::section(visit, ("Access", &TABS), tab, content)
}
