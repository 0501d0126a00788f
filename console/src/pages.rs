//! The table of pages and of changes.

mod access;
mod buckets;
mod hardware;
mod jobs;
mod keys;
mod listing;
mod object;
mod overview;
mod plot;
mod policies;
mod retire;
mod rules;
mod settings;
pub(crate) mod transfer;
mod users;

use crate::{
    problem::{Problem, Result},
    reply::Reply,
    visit::Visit,
};
use futures_util::{FutureExt, future::BoxFuture};
use std::future::ready;

pub(crate) fn show<'a>(visit: &'a Visit, name: &'a str) -> BoxFuture<'a, Result<Reply>> {
    match name {
        "overview" => overview::page(visit).boxed(),
        "nodes" => hardware::all(visit).boxed(),
        "node" => hardware::node(visit).boxed(),
        "drive" => hardware::drive(visit).boxed(),
        "may-stop" => hardware::may_stop(visit).boxed(),
        "retire" => retire::preview(visit).boxed(),
        "jobs" => jobs::page(visit).boxed(),
        "damaged" => jobs::damaged(visit).boxed(),
        "buckets" => buckets::page(visit).boxed(),
        "settings" => settings::general(visit).boxed(),
        "sharing" => settings::sharing(visit).boxed(),
        "replication" => settings::replication(visit).boxed(),
        "rules" => rules::page(visit).boxed(),
        "objects" => listing::page(visit).boxed(),
        "object" => object::page(visit).boxed(),
        "preview" => transfer::text(visit).boxed(),
        "shards" => object::shards(visit).boxed(),
        "users" => users::all(visit).boxed(),
        "user" => users::user(visit).boxed(),
        "groups" => users::groups(visit).boxed(),
        "policies" => policies::page(visit).boxed(),
        "explain" => ready(policies::question(visit)).boxed(),
        "audit" => access::audit(visit).boxed(),
        "keys" => keys::page(visit).boxed(),
        _ => ready(Err(Problem::no_such("page"))).boxed(),
    }
}

/// The name of a change is its subject, a hyphen, and a verb.
pub(crate) fn change<'a>(visit: &'a Visit, name: &'a str) -> BoxFuture<'a, Result<Reply>> {
    match name.split_once('-').unwrap_or_default() {
        ("maintenance", verb) => hardware::maintenance(visit, verb).boxed(),
        ("retire", verb) => retire::change(visit, verb).boxed(),
        ("job", verb) => jobs::change(visit, verb).boxed(),
        ("bucket", verb) => buckets::change(visit, verb).boxed(),
        ("set", setting) => settings::change(visit, setting).boxed(),
        ("rule", verb) => rules::change(visit, verb).boxed(),
        ("object", verb) => object::change(visit, verb).boxed(),
        ("upload", verb) => transfer::multipart(visit, verb).boxed(),
        ("user", verb) => users::change_user(visit, verb).boxed(),
        ("group", verb) => users::change_group(visit, verb).boxed(),
        ("policy", verb) => policies::change(visit, verb).boxed(),
        ("key", verb) => keys::change(visit, verb).boxed(),
        _ => ready(Err(Problem::no_such("change"))).boxed(),
    }
}
