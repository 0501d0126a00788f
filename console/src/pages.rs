//! The table of pages and of changes.

mod access;
mod activity;
mod audit;
mod buckets;
mod changes;
mod connections;
mod copy;
mod delete;
mod hardware;
mod history;
mod jobs;
mod keys;
mod lifecycle;
mod limits;
mod listing;
mod new_bucket;
mod object;
mod object_copy;
pub(crate) mod outage;
mod overview;
mod plot;
mod policies;
mod protection;
mod replication;
mod retire;
mod rules;
mod selection;
mod settings;
mod shards;
pub(crate) mod transfer;
mod uploads;
mod users;
mod versions;
pub(crate) mod zip;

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
        "top" => activity::top(visit).boxed(),
        "trace" => activity::trace(visit).boxed(),
        "request" => activity::request(visit).boxed(),
        "nodes" => hardware::all(visit).boxed(),
        "node" => hardware::node(visit).boxed(),
        "drive" => hardware::drive(visit).boxed(),
        "may-stop" => hardware::may_stop(visit).boxed(),
        "retire" => retire::preview(visit).boxed(),
        "jobs" => jobs::page(visit).boxed(),
        "damaged" => jobs::damaged(visit).boxed(),
        "buckets" => buckets::page(visit).boxed(),
        "recoverable" => buckets::recoverable(visit).boxed(),
        "settings" => settings::general(visit).boxed(),
        "sharing" => settings::sharing(visit).boxed(),
        "replication" => replication::page(visit).boxed(),
        "rules" => rules::page(visit).boxed(),
        "history" => history::page(visit).boxed(),
        "deleted" => changes::page(visit).boxed(),
        "objects" => listing::page(visit).boxed(),
        "uploads" => uploads::page(visit).boxed(),
        "object" => object::page(visit).boxed(),
        "preview" => transfer::text(visit).boxed(),
        "shards" => shards::page(visit).boxed(),
        "users" => users::all(visit).boxed(),
        "user" => users::user(visit).boxed(),
        "groups" => users::groups(visit).boxed(),
        "policies" => policies::page(visit).boxed(),
        "explain" => ready(policies::question(visit)).boxed(),
        "audit" => audit::page(visit).boxed(),
        "keys" => keys::page(visit).boxed(),
        "remotes" => connections::remotes(visit).boxed(),
        "targets" => connections::targets(visit).boxed(),
        "site" => connections::site(visit).boxed(),
        _ => ready(Err(Problem::no_such("page"))).boxed(),
    }
}

/// The name of a change is its subject, a hyphen, and a verb. With the field `ask`, some only answer with their dialog.
pub(crate) fn change<'a>(visit: &'a Visit, name: &'a str) -> BoxFuture<'a, Result<Reply>> {
    match name.split_once('-').unwrap_or_default() {
        ("maintenance", verb) => hardware::maintenance(visit, verb).boxed(),
        ("retire", verb) => retire::change(visit, verb).boxed(),
        ("job", verb) => jobs::change(visit, verb).boxed(),
        ("bucket", "create") => new_bucket::create(visit).boxed(),
        ("bucket", "empty") => delete::empty_bucket(visit).boxed(),
        ("bucket", "delete") => delete::bucket(visit).boxed(),
        ("bucket", verb) => buckets::change(visit, verb).boxed(),
        ("set", "replication") => replication::change(visit).boxed(),
        ("set", "limits") => limits::change(visit).boxed(),
        ("set", setting) => settings::change(visit, setting).boxed(),
        ("rule", verb) => rules::change(visit, verb).boxed(),
        ("history", verb @ ("undelete" | "rollback")) => changes::restore(visit, verb).boxed(),
        ("history", verb) => history::change(visit, verb).boxed(),
        ("folder", "create") => listing::create_folder(visit).boxed(),
        ("objects", "delete") => delete::selected(visit).boxed(),
        ("objects", "zip") => zip::offer(visit).boxed(),
        ("objects", verb @ ("copy" | "rename")) => copy::selected(visit, verb).boxed(),
        ("object", verb @ ("delete" | "undelete" | "restore")) => versions::change(visit, verb).boxed(),
        ("object", verb @ ("retain" | "hold")) => protection::change(visit, verb).boxed(),
        ("object", verb) => object::change(visit, verb).boxed(),
        ("upload", verb) => transfer::multipart(visit, verb).boxed(),
        ("uploads", "abort") => uploads::abort(visit).boxed(),
        ("user", verb) => users::change_user(visit, verb).boxed(),
        ("group", verb) => users::change_group(visit, verb).boxed(),
        ("policy", verb) => policies::change(visit, verb).boxed(),
        ("key", verb) => keys::change(visit, verb).boxed(),
        ("remote", verb) => connections::change_remote(visit, verb).boxed(),
        ("target", verb) => connections::change_target(visit, verb).boxed(),
        _ => ready(Err(Problem::no_such("change"))).boxed(),
    }
}
