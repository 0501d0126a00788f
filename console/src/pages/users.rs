//! Users and groups.

use super::{
    access::{framed, lockout_warning},
    keys, limits, policies,
};
use crate::{
    format::{name, word},
    params::link,
    problem::{Problem, Result},
    reply::Reply,
    view::{
        self, card_with,
        form::{self, Form, typed},
    },
    visit::Visit,
};
use ashlar_proto::admin as wire;
use maud::{Markup, html};

const PAGE: usize = 100;
const OWN_USER: &str = "This would lock you out. Ask another administrator, or use the command line.";

pub(super) async fn all(visit: &Visit) -> Result<Reply> {
    let mut users = visit.client.admin(wire::ListUsersRequest::default()).await?.users;
    users.retain(|user| user.id.as_str() > visit.get("after") && user.id.contains(visit.get("find").trim()));
    users.sort_by(|one, other| one.id.cmp(&other.id));
    let next = if users.len() > PAGE { users[PAGE - 1].id.as_str() } else { "" };
    let rows = users.iter().take(PAGE).map(|user| {
        html! {
            td.long { a href=(link("user", &[("user", &user.id)])) { (name(&user.id)) } }
            td { (keys::state(user.disabled)) }
            td.long.extra { (name(&user.groups.join(", "))) }
            td.long.extra { (name(&user.policies.join(", "))) }
            td.number { (user.access_keys.len()) }
        }
    });
    let create = Form::new("user-create", "Create user", html! { "ashlar user create " (typed("user")) });
    let create = create.primary().fields([form::required("User name", "user", "")]);
    let headings = ["Name", "State", "~Groups", "~Policies", "#Keys"];
    let content = html! {
        (view::toolbar(form::search("users", "Name contains", visit.get("find")), create))
        (view::table("Users", &headings, "No user has such a name. Clear the search to see all.", rows))
        (view::next_page(&visit.link("users", &["find"]), next))
    };
    framed(visit, "Users", &content)
}

pub(super) async fn user(visit: &Visit) -> Result<Reply> {
    let (users, offered) =
        (visit.client.admin(wire::ListUsersRequest::default()).await?.users, policies::names(visit).await);
    let user =
        users.iter().find(|user| user.id == visit.get("user")).ok_or_else(|| Problem::no_such("user"))?;
    let is_own = user.id == visit.session.user;
    let button = |title: &'static str| {
        let verb = title.to_lowercase();
        Form::new(
            visit.link(&format!("user-{verb}"), &["user"]),
            title,
            format!("ashlar user {verb} {}", word(&user.id)),
        )
        .about(format!(
            "{title} the user {} with all keys?{}",
            user.id,
            if title == "Delete" { " That is permanent." } else { "" }
        ))
        .permanent(title == "Delete")
        .refused((is_own && title != "Enable").then_some(OWN_USER))
    };
    let groups = user.groups.join(", ");
    let head = html! { div.actions { h2 { (name(&user.id)) } (keys::state(user.disabled)) } };
    let buttons = html! { (button(if user.disabled { "Enable" } else { "Disable" })) (button("Delete")) };
    let content = html! {
        (view::toolbar(head, buttons))
        (view::facts([("Name", if user.display_name == user.id { "" } else { &user.display_name }), ("Provider", &user.provider), ("Groups", &groups)]))
        div.columns {
            (keys::of_user(visit, user))
            (policies::attached(("user", &user.id), &user.policies, &offered, &lockout_warning(visit, is_own)))
            (limits::card(visit, ("user", &user.id), true).await)
        }
    };
    framed(visit, "Users", &content)
}

pub(super) async fn change_user(visit: &Visit, verb: &str) -> Result<Reply> {
    let id = visit.get("user").to_owned();
    match verb {
        "disable" | "delete" if id == visit.session.user => Err(Problem::invalid(OWN_USER)),
        "create" => {
            // For a name that exists, the call would add a key to that user.
            let users = visit.client.admin(wire::ListUsersRequest::default()).await?.users;
            if users.iter().any(|user| user.id == id.trim()) {
                return Err(Problem::invalid("A user of this name already exists."));
            }
            let new = visit
                .client
                .admin(wire::CreateUserRequest { id: visit.typed("user"), ..Default::default() })
                .await?;
            Ok(keys::reveal(&new.access_key, &new.secret_key, &[]))
        }
        "delete" => {
            visit.client.admin(wire::DeleteUserRequest { id }).await?;
            visit.done("users", "The user was deleted.")
        }
        "enable" | "disable" => {
            let updated = visit
                .client
                .admin(wire::SetUserStateRequest {
                    user: id,
                    disabled: Some(verb == "disable"),
                    default_rights: None,
                })
                .await?;
            visit.updated(&visit.link("user", &["user"]), &format!("The user was {verb}d."), updated)
        }
        _ => Err(Problem::no_such("change")),
    }
}

fn group(visit: &Visit, group: &wire::UserGroup, offered: &Result<Vec<String>>) -> Markup {
    let warning = lockout_warning(visit, group.members.contains(&visit.session.user));
    let action =
        |verb: &str, user: &str| link(&format!("group-{verb}"), &[("group", &group.name), ("user", user)]);
    let command = |verb: &str| format!("ashlar user group {verb} {}", word(&group.name));
    let remove = |user: &str| {
        Form::new(action("remove", user), "Remove", format!("{} --user {}", command("remove"), word(user)))
            .about(format!("Remove {user} from the group?"))
            .showing(lockout_warning(visit, user == visit.session.user))
    };
    let members =
        group.members.iter().map(|user| html! { td.long { (name(user)) } td.buttons { (remove(user)) } });
    let add =
        Form::new(action("add", ""), "Add member", html! { (command("add")) " --user " (typed("user")) });
    let buttons = html! {
        @if group.disabled {
            (Form::new(action("enable", ""), "Enable group", command("enable")).about("Give its members their rights back?"))
        }
        (Form::new(action("delete", ""), "Delete group", command("delete")).about("Delete this group? That is permanent.").showing(&warning).permanent(true))
    };
    let members = view::table(
        "Members",
        &["Member", ""],
        "There are no members. Add users to give them its policies.",
        members,
    );
    html! {
        (view::toolbar(html! { h2 { (name(&group.name)) } }, buttons))
        div.columns {
            (card_with("Members", add.fields([form::required("User name", "user", "")]), members))
            (policies::attached(("group", &group.name), &group.policies, offered, &warning))
        }
    }
}

pub(super) async fn groups(visit: &Visit) -> Result<Reply> {
    let (groups, offered) = (
        visit.client.admin(wire::ListUserGroupsRequest::default()).await?.groups,
        policies::names(visit).await,
    );
    let rows = groups.iter().map(|group| {
        html! {
            td.long { a href=(link("groups", &[("group", &group.name)])) { (name(&group.name)) } @if group.disabled { " " (keys::state(true)) } }
            td.long { (name(&group.policies.join(", "))) }
            td.number { (group.members.len()) }
        }
    });
    let create =
        Form::new("group-create", "Create group", html! { "ashlar user group create " (typed("group")) });
    let create = create.primary().fields([form::required("Group name", "group", "")]);
    let content = html! {
        @if let Some(open) = groups.iter().find(|group| group.name == visit.get("group")) {
            (group(visit, open, &offered))
        } @else {
            (view::toolbar(html! { p { "A group gives its policies to all its members." } }, create))
            (view::table("Groups", &["Name", "Policies", "#Members"], "There are no groups. Create one for each team.", rows))
        }
    };
    framed(visit, "Groups", &content)
}

pub(super) async fn change_group(visit: &Visit, verb: &str) -> Result<Reply> {
    let (client, name) = (&visit.client, visit.typed("group"));
    let page = link("groups", &[("group", &name)]);
    let (updated, message) = match verb {
        "create" => (client.admin(wire::CreateUserGroupRequest { name }).await?, "The group was created."),
        "delete" => (client.admin(wire::DeleteUserGroupRequest { name }).await?, "The group was deleted."),
        "enable" => (
            client.admin(wire::SetUserGroupStateRequest { name, disabled: false }).await?,
            "The group was enabled.",
        ),
        "add" | "remove" => (
            client
                .admin(wire::SetGroupMemberRequest {
                    group: name,
                    user: visit.typed("user"),
                    remove: verb == "remove",
                })
                .await?,
            "The members were changed.",
        ),
        _ => return Err(Problem::no_such("change")),
    };
    visit.updated(&page, message, updated)
}
