//! The page in place of all others while metadata group 0 has no leader. It shows only health, as this node knows it.

use super::{hardware, overview};
use crate::{
    problem::{Problem, Result},
    reply::{self, Reply},
    view,
    visit::Visit,
};
use ashlar_proto::admin as wire;
use http::StatusCode;
use maud::html;
use std::sync::atomic::Ordering;

/// `is_whole`: the browser asks for a page, not for a part or an update of one.
pub(crate) fn page(visit: &Visit, status: &wire::StatusReply, is_whole: bool) -> Result<Reply> {
    // The health route gives this line to anybody.
    let line = status.verdict.as_ref().map_or("", |verdict| &verdict.line);
    let is_administrator = visit.session.may_see_health.load(Ordering::Relaxed);
    let content = if is_administrator {
        html! {
            (overview::verdict(visit, status, false))
            p {
                "This is what node " (status.node) " knows. Other pages and all changes need a majority of the nodes. "
                "They return automatically, and you stay signed in."
            }
            (hardware::summary(visit, status))
        }
    } else {
        view::notice("bad", &format!("{line}. This page returns automatically when the cluster is back."))
    };
    if !is_whole && !visit.has("refresh") {
        return Err(Problem::unavailable(line));
    }
    let page = view::page(visit, "", "The cluster is unavailable", view::live("outage", content))?;
    Ok(reply::with_status(page, StatusCode::SERVICE_UNAVAILABLE))
}
