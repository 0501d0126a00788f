//! The quotas and rate limits of a user or a bucket.

use crate::{
    format::{exact_size, number, size, word},
    params::link,
    problem::{Problem, Result},
    reply::Reply,
    view::{
        self,
        form::{self, Form},
    },
    visit::Visit,
};
use ashlar_proto::admin as wire;
use maud::{Markup, html};

/// Their names in requests, and their titles.
const LIMITS: [(&str, &str); 5] = [
    ("quota_bytes", "Size"),
    ("quota_objects", "Objects"),
    ("quota_buckets", "Buckets"),
    ("requests_per_second", "Requests a second"),
    ("bytes_per_second", "Bytes a second"),
];

fn typed_value(state: &wire::LimitState) -> String {
    let show = if state.name.contains("bytes") { exact_size } else { |count: u64| count.to_string() };
    state.limit.map_or("none".to_owned(), show)
}

/// `subject` is `user` or `bucket`, and its name. Nothing if the cluster or the user has no access to limits.
pub(super) async fn card(visit: &Visit, (kind, subject): (&str, &str), can_edit: bool) -> Markup {
    let [user, bucket] =
        ["user", "bucket"].map(|own| if own == kind { subject.to_owned() } else { String::new() });
    let found = match visit.client.admin(wire::LimitsRequest { user, bucket, new_users: false }).await {
        Ok(found) => found.limits,
        Err(problem) if problem.status.is_client_error() => return html! {},
        Err(problem) => return view::card("Limits", problem),
    };
    // The quota of a bucket has a card of its own.
    let known = LIMITS.into_iter().filter(|(name, _)| kind == "user" || !name.starts_with("quota"));
    let states: Vec<_> = known
        .filter_map(|(name, title)| Some((title, found.iter().find(|state| state.name == name)?)))
        .collect();
    let command = html! {
        "ashlar limits --" (kind) " " (word(subject))
        @for (_, state) in &states { (form::flag(&format!("--{}", state.name.replace('_', "-")), &state.name)) }
    };
    let edit = Form::new(link("set-limits", &[(kind, subject)]), "Save limits", command)
        .title("Limits")
        .opener("Edit limits", "edit")
        .about("Each is a number, a size such as `10 GiB`, or `none`.")
        .fields(states.iter().map(|(title, state)| form::required(title, &state.name, &typed_value(state))));
    let list = html! {
        dl {
            @for (title, state) in &states {
                @let show = if state.name.contains("bytes") { size } else { number };
                dt { (title) }
                dd {
                    @match (state.used, state.limit) {
                        (Some(used), Some(limit)) => { (show(used)) " of " (show(limit)) (view::fill(title, used, limit)) }
                        (Some(used), None) => { (show(used)) ", no limit" }
                        (None, limit) => (limit.map_or("No limit".to_owned(), show)),
                    }
                }
            }
        }
    };
    view::card_with(
        if kind == "user" { "Quotas and limits" } else { "Rate limits" },
        html! { @if can_edit { (edit) } },
        list,
    )
}

pub(super) async fn change(visit: &Visit) -> Result<Reply> {
    let [quota_bytes, quota_objects, quota_buckets, requests_per_second, bytes_per_second] =
        LIMITS.map(|(name, _)| visit.typed(name));
    let (user, bucket) = (visit.get("user").to_owned(), visit.typed("bucket"));
    let page = match (user.is_empty(), bucket.is_empty()) {
        (false, true) => visit.link("user", &["user"]),
        (true, false) => visit.link("settings", &["bucket"]),
        _ => return Err(Problem::invalid("Limits belong to one user or one bucket.")),
    };
    let request = wire::SetLimitsRequest {
        user,
        bucket,
        new_users: false,
        quota_bytes,
        quota_objects,
        quota_buckets,
        requests_per_second,
        bytes_per_second,
    };
    visit.updated(&page, "The limits were saved.", visit.client.admin(request).await?)
}
