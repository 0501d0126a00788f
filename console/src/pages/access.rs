//! The frame of the pages about access, and the audit log.

use crate::{
    format::{iso_time, name},
    problem::Result,
    reply::Reply,
    view,
    visit::Visit,
};
use ashlar_proto::admin as wire;
use maud::{Markup, html};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

const TABS: [(&str, &str); 6] = [
    ("Users", "users"),
    ("Groups", "groups"),
    ("Policies", "policies"),
    ("Why is this allowed?", "explain"),
    ("Audit log", "audit"),
    ("My keys", "keys"),
];

pub(super) fn framed(visit: &Visit, tab: &str, content: &Markup) -> Result<Reply> {
    let tabs = TABS
        .into_iter()
        .filter(|(_, page)| !visit.session.hidden.contains(page))
        .map(|(title, page)| (title, page.to_owned()));
    let title = if visit.has("user") { visit.get("user") } else { tab };
    view::page(visit, "Access", title, html! { (view::tabs(tabs, tab)) (content) })
}

/// Its kind, and then its fields. Other and shortened entries stay as they are.
fn change(json: &str) -> Markup {
    let Ok(kinds) = serde_json::from_str::<BTreeMap<String, Map<String, Value>>>(json) else {
        return name(json);
    };
    html! {
        @for (kind, fields) in kinds {
            strong { (name(&kind)) }
            @for (field, value) in fields { " " small { (name(&field)) } " " code { (name(&value.to_string())) } }
        }
    }
}

pub(super) async fn audit(visit: &Visit) -> Result<Reply> {
    let found =
        visit.client.admin(wire::AuditEntriesRequest { after: visit.get("after").to_owned() }).await?;
    let rows = found.entries.iter().map(|entry| {
        html! {
            td { (iso_time(&entry.time)) }
            td.number { (entry.node) }
            td.long { (name(&entry.by)) }
            td.long { (change(&entry.change)) }
        }
    });
    let table = view::table("Audit log", &["Time", "#Node", "By", "Change"], "There are no entries.", rows);
    let content =
        html! { (view::missing(&found.missing_nodes)) (table) (view::next_page("audit", &found.next)) };
    framed(visit, "Audit log", &content)
}
