//! Users and groups.

use super::{access::framed, keys, policies};
use crate::{
    format::{name, word},
    params::link,
    problem::{Problem, Result},
    reply::Reply,
    view::{
        self, badge, card,
        form::{self, Form, typed},
    },
    visit::Visit,
};
use ashlar_proto::admin as wire;
use maud::{Markup, html};

const PAGE: usize = 100;

pub(super) async fn all(visit: &Visit) -> Result<Reply> {
    let mut users = visit.client.admin(wire::ListUsersRequest::default()).await?.users;
    users.retain(|user| user.id.as_str() > visit.get("after") && user.id.contains(visit.get("find").trim()));
    users.sort_by(|one, other| one.id.cmp(&other.id));
    let next = if users.len() > PAGE { users[PAGE - 1].id.as_str() } else { "" };
    let rows = users.iter().take(PAGE).map(|user| {
        html! {
            td.long { a href=(link("user", &[("user", &user.id)])) { (name(&user.id)) } }
            td { (keys::state(user.disabled)) }
            td.long { (name(&user.groups.join(", "))) }
            td.long { (name(&user.policies.join(", "))) }
            td.number { (user.access_keys.len()) }
        }
    });
    let create = Form::new("user-create", "Create user", html! { "ashlar user create " (typed("user")) });
    let content = html! {
        (form::search("users", "Name contains", visit.get("find")))
        (view::table("Users", &["Name", "State", "Groups", "Policies", "#Keys"], "No users were found.", rows))
        (view::next_page(&visit.link("users", &["find"]), next))
        (card("New user", create.fields([form::required("User name", "user", "")])))
    };
    framed(visit, "Users", &content)
}

pub(super) async fn user(visit: &Visit) -> Result<Reply> {
    let (users, offered) =
        (visit.client.admin(wire::ListUsersRequest::default()).await?.users, policies::names(visit).await);
    let user =
        users.iter().find(|user| user.id == visit.get("user")).ok_or_else(|| Problem::no_such("user"))?;
    let button = |title: &'static str| {
        let verb = title.to_lowercase();
        Form::new(
            visit.link(&format!("user-{verb}"), &["user"]),
            title,
            format!("ashlar user {verb} {}", word(&user.id)),
        )
        .small(format!("{title} the user {} with all keys?", user.id))
    };
    let groups = user.groups.join(", ");
    let account = html! {
        (view::facts([("Name", &*user.display_name), ("Provider", &user.provider), ("Groups", &groups)]))
        div.actions {
            (badge(if user.disabled { "disabled" } else { "enabled" }))
            (button(if user.disabled { "Enable" } else { "Disable" }))
            (button("Delete"))
        }
    };
    let attached = card("Policies", policies::attached(("user", &user.id), &user.policies, &offered));
    framed(
        visit,
        "Users",
        &html! { (card("Account", account)) div.columns { (keys::of_user(user)) (attached) } },
    )
}

pub(super) async fn change_user(visit: &Visit, verb: &str) -> Result<Reply> {
    let id = visit.get("user").to_owned();
    match verb {
        "disable" | "delete" if id == visit.session.user => Err(Problem::invalid(
            "This would lock you out. Ask another administrator, or use the command line.",
        )),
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
            Ok(keys::reveal(&new.access_key, &new.secret_key, &[], &link("user", &[("user", &new.id)])))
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

fn group(group: &wire::UserGroup, offered: &Result<Vec<String>>) -> Markup {
    let action =
        |verb: &str, user: &str| link(&format!("group-{verb}"), &[("group", &group.name), ("user", user)]);
    let command = |verb: &str| format!("ashlar user group {verb} {}", word(&group.name));
    let remove = |user: &str| {
        Form::new(action("remove", user), "Remove", format!("{} --user {}", command("remove"), word(user)))
            .small(format!("Remove {user} from the group?"))
    };
    let members = group.members.iter().map(|user| html! { td.long { (name(user)) } td { (remove(user)) } });
    let add =
        Form::new(action("add", ""), "Add member", html! { (command("add")) " --user " (typed("user")) });
    html! {
        div.columns {
            div.stack {
                (view::table("Members", &["Member", ""], "There are no members.", members))
                (add.fields([form::required("User name", "user", "")]))
            }
            div.stack { (policies::attached(("group", &group.name), &group.policies, offered)) }
        }
        @if group.disabled {
            (Form::new(action("enable", ""), "Enable group", command("enable")).small("Give its members their rights back?"))
        }
        (Form::new(action("delete", ""), "Delete group", command("delete")).small("Delete this group?"))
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
    let content = html! {
        @if let Some(open) = groups.iter().find(|group| group.name == visit.get("group")) {
            (card(&open.name, group(open, &offered)))
        }
        (view::table("Groups", &["Name", "Policies", "#Members"], "There are no groups.", rows))
        (card("New group", create.fields([form::required("Group name", "group", "")])))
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
