//! MinIO's admin API as a translation onto the admin table.
//!
//! A route reaches the cluster only through [`calls::Calls`], which checks each method's right. So it can do nothing that
//! its caller could not do with the `ashlar` command. Clients match the error codes, and some of the messages.

mod accounts;
mod calls;
mod cluster;
#[cfg(test)]
mod fuzz;
mod groups;
mod policies;
mod policy_text;
mod remotes;
mod request;
mod sealed;
mod trace;
mod users;

pub(crate) use sealed::KeyThread;

use crate::host::Host;
use ashlar_s3api::administration::{MinioCall, MinioReply, Refusal};
use calls::Failure;
use http::StatusCode;
use request::Request;
use std::sync::Arc;

/// The command for each route that is not translated, by a part of its name.
const COMMANDS: [(&str, &str); 24] = [
    ("site-replication", "site"),
    ("replication", "bucket replication"),
    ("remote-target", "remote add --replace"),
    ("ldap", "idp"),
    ("idp", "idp"),
    ("token", "user revoke-sessions"),
    ("temporary", "user revoke-sessions"),
    ("-iam", "import identities`, or `ashlar backup metadata"),
    ("bucket-metadata", "import`, or `ashlar backup metadata"),
    ("accountinfo", "usage"),
    ("config", "cluster settings`, or `ashlar target"),
    ("kms", "key"),
    ("health", "preflight"),
    ("heal", "jobs"),
    ("rebalance", "jobs"),
    ("job", "jobs"),
    ("pools", "node drain"),
    ("tier", "cluster settings`: storage classes are on this cluster's drives. See also `ashlar drive label"),
    ("speedtest", "bench"),
    ("service", "maintenance`, and restart each node with `systemctl"),
    ("update", "upgrade"),
    ("top", "top"),
    ("metrics", "top"),
    ("inspect", "explain"),
];

pub(crate) async fn translate(
    host: Arc<dyn Host>,
    keys: KeyThread,
    call: MinioCall,
) -> Result<MinioReply, Refusal> {
    let (method, route) = (call.method.clone(), call.route.clone());
    let mut request = Request::new(host, keys, call);
    let reply = match (method.as_str(), route.as_str()) {
        ("GET", "info") => cluster::info(&request).await,
        ("GET", "datausageinfo") => cluster::usage(&request).await,
        ("GET", "get-bucket-quota") => cluster::quota(&request).await,
        ("PUT", "set-bucket-quota") => cluster::set_quota(&request).await,
        ("GET", "trace") => trace::open(request).await,

        ("PUT", "add-user") => users::add(&mut request).await,
        ("GET", "user-info") => users::show(&request).await,
        ("GET", "list-users") => users::list(&mut request).await,
        ("PUT", "set-user-status") => users::set_status(&request).await,
        ("DELETE", "remove-user") => users::remove(&request).await,

        ("PUT", "update-group-members") => groups::update(&request).await,
        ("GET", "group") => groups::show(&request).await,
        ("GET", "groups") => groups::list(&request).await,
        ("PUT", "set-group-status") => groups::set_status(&request).await,

        ("PUT", "add-canned-policy") => policies::add(&request).await,
        ("GET", "info-canned-policy") => policies::show(&request).await,
        ("GET", "list-canned-policies") => policies::list(&request).await,
        ("DELETE", "remove-canned-policy") => policies::remove(&request).await,
        ("POST", "idp/builtin/policy/attach") => policies::attach(&mut request).await,
        ("POST", "idp/builtin/policy/detach") => policies::detach(&mut request).await,
        ("PUT", "set-user-or-group-policy") => policies::replace(&request).await,
        ("GET", "idp/builtin/policy-entities") => policies::holders(&mut request).await,

        ("PUT", "add-service-account") => accounts::add(&mut request).await,
        ("POST", "update-service-account") => accounts::update(&mut request).await,
        ("GET", "info-service-account" | "info-access-key") => accounts::show(&mut request).await,
        ("GET", "list-service-accounts") => accounts::list(&mut request).await,
        ("GET", "list-access-keys-bulk") => accounts::list_by_user(&mut request).await,
        ("DELETE", "delete-service-account") => accounts::remove(&request).await,

        ("PUT", "set-remote-target") if !request.is_true("update") => remotes::add(&mut request).await,
        ("GET", "list-remote-targets") => remotes::list(&request).await,
        ("DELETE", "remove-remote-target") => remotes::remove(&request).await,
        ("GET", "replication-metrics") => remotes::metrics(&request).await,
        _ => Err(not_translated(&route)),
    };
    reply.map_err(Refusal::from)
}

/// Clients would retry most other statuses ten times.
fn not_translated(route: &str) -> Failure {
    let command =
        COMMANDS.iter().find(|(part, _)| route.contains(part)).map_or("--help", |(_, command)| command);
    let why = format!(
        "This is Ashlar, which does not have this part of MinIO's admin API. Use `ashlar {command}`."
    );
    Failure::new(StatusCode::NOT_IMPLEMENTED, "NotImplemented", why)
}
