//! The frame of the pages about access, and what they need to protect users from locking themselves out.

use crate::{problem::Result, reply::Reply, view, visit::Visit};
use ashlar_proto::admin as wire;
use ashlar_types::identity::ROOT_USER;
use maud::{Markup, html};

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

/// `None` for a user who may not list users.
pub(super) async fn own_user(visit: &Visit) -> Result<Option<wire::User>> {
    match visit.client.admin(wire::ListUsersRequest::default()).await {
        Err(problem) if problem.is_denied() => Ok(None),
        found => Ok(found?.users.into_iter().find(|user| user.id == visit.session.user)),
    }
}

/// The policies of the signed-in user and of their groups, as far as they may list them.
pub(super) async fn own_policies(visit: &Visit) -> Vec<String> {
    let Ok(Some(user)) = own_user(visit).await else { return Vec::new() };
    let groups = visit.client.admin(wire::ListUserGroupsRequest::default()).await.unwrap_or_default().groups;
    let of_groups = groups.into_iter().filter(|group| group.members.contains(&user.id));
    of_groups.flat_map(|group| group.policies).chain(user.policies.iter().cloned()).collect()
}

/// For a change that takes rights from the signed-in user if `is_own`. Root cannot lose any.
pub(super) fn lockout_warning(visit: &Visit, is_own: bool) -> Markup {
    let text = "This changes your own rights, and can lock you out. Only root or another administrator could then undo it.";
    html! { @if is_own && visit.session.user != ROOT_USER { (view::notice("warn", text)) } }
}
