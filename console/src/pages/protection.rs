//! The retention and the legal hold of one version.

use super::object::{KEPT, command};
use crate::{
    format::iso_time,
    guard::text,
    params::link,
    problem::{Problem, Result},
    reply::Reply,
    view::{
        self,
        form::{self, Form, typed},
    },
    visit::Visit,
};
use http::{HeaderMap, Request};
use maud::{Markup, html};

/// Its forms name the version that is shown, which need not be current when they are sent.
pub(super) fn card(visit: &Visit, headers: &HeaderMap) -> Markup {
    let [mode, until, hold, version] =
        ["object-lock-mode", "object-lock-retain-until-date", "object-lock-legal-hold", "version-id"]
            .map(|name| text(headers, &format!("x-amz-{name}")));
    let form = |action, button, operation: &str, rest: Markup| {
        let command = html! { (command(visit, operation, visit.get("key"), version)) (rest) };
        Form::new(link(&visit.link(action, &["bucket", "key"]), &[("version", version)]), button, command)
    };
    let retention = html! { " --retention Mode=" (typed("mode")) ",RetainUntilDate=" (typed("until")) "Z" (form::flag("--bypass-governance-retention", "bypass")) };
    let retain = form("object-retain", "Save retention", "put-object-retention", retention)
        .title("Retention")
        .opener("Set retention", "lock")
        .about(
            "In compliance mode nobody can delete this version, or shorten its retention, before that ends.",
        )
        .permanent(true)
        .fields([
            form::choice(
                "Mode",
                "mode",
                ["GOVERNANCE", "COMPLIANCE"],
                if mode.is_empty() { "GOVERNANCE" } else { mode },
            ),
            form::time("Until (UTC)", "until", until),
            form::tick("Shorten or weaken a retention in governance mode", "bypass"),
        ]);
    let (action, button, status) = if hold == "ON" {
        ("object-hold?status=OFF", "Release legal hold", "OFF")
    } else {
        ("object-hold?status=ON", "Place legal hold", "ON")
    };
    let switch = form(action, button, "put-object-legal-hold", html! { " --legal-hold Status=" (status) })
        .about("A version under a legal hold cannot be deleted until the hold is released.");
    let state = html! {
        p { @if mode.is_empty() { "There is no retention." } @else { "Retained in " (mode.to_lowercase()) " mode until " (iso_time(until)) "." } }
        p { @if hold == "ON" { "A legal hold is in place." } @else { "There is no legal hold." } }
    };
    view::card_with("Object Lock", html! { @if visit.past().is_none() { (retain) (switch) } }, state)
}

pub(super) async fn change(visit: &Visit, verb: &str) -> Result<Reply> {
    if verb == "hold" {
        visit
            .client
            .put(visit.object("?legal-hold")?, html! { LegalHold { Status { (visit.get("status")) } } }.0)
            .await?;
        return visit.done(&visit.link("object", KEPT), "The legal hold was saved.");
    }
    let until =
        visit.time("until")?.ok_or_else(|| Problem::invalid("Give the end of the retention."))?.rfc3339();
    let mut request = Request::put(visit.object("?retention")?);
    if visit.has("bypass") {
        request = request.header("x-amz-bypass-governance-retention", "true");
    }
    visit
        .client
        .send(request, html! { Retention { Mode { (visit.get("mode")) } RetainUntilDate { (until) } } }.0)
        .await?;
    visit.done(&visit.link("object", KEPT), "The retention was saved.")
}
