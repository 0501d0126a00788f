//! The access keys of a user, and one's own service accounts.

use super::{
    access::{self, framed},
    limits,
};
use crate::{
    format::{name, time, word},
    params::link,
    problem::{Problem, Result},
    reply::Reply,
    view::{
        self, badge,
        form::{self, Form},
    },
    visit::Visit,
};
use ashlar_proto::admin as wire;
use maud::{Markup, html};

pub(super) fn state(is_disabled: bool) -> Markup {
    badge(if is_disabled { "disabled" } else { "enabled" })
}

pub(super) fn reveal(access_key: &str, secret_key: &str, warnings: &[String]) -> Reply {
    view::changed(html! {
        (view::notice("good", "Copy the secret key now. It is not shown again."))
        @for (title, key) in [("Access key", access_key), ("Secret key", secret_key)] {
            div { small { (title) } (view::copyable(html! { code.copy { (key) } })) }
        }
        (view::warnings(warnings))
    })
}

fn deletion(action: String, key: &str, command: &str) -> Form {
    Form::new(action, "Delete", format!("{command} {}", word(key)))
        .about(format!("Delete the key {key}? That is permanent, and its programs stop working."))
        .permanent(true)
}

/// The form for a key that can have a policy and an end.
fn new_account(user: &str, is_own: bool) -> Markup {
    let command = html! {
        "ashlar service-account create --user " (word(user))
        (form::flag("--description", "description")) (form::flag("--expires-in", "time"))
        (form::when("document", " --policy policy.json"))
    };
    let editor = form::editor("Policy as JSON", "", Some("policy-check"));
    let fields = [
        form::optional("Description", "description", "", ""),
        form::optional("Expires in", "time", "", "such as 30d"),
        form::further("Limit it with a policy", false, [editor]),
    ];
    let form = match is_own {
        true => Form::new("key-create", "Create key", command).primary(),
        false => Form::new(link("key-create", &[("user", user)]), "Create service account", command),
    };
    form.about("The key has its user's rights, or with a policy only those that both allow.").fields(fields)
}

pub(super) fn of_user(visit: &Visit, user: &wire::User) -> Markup {
    let action = |verb: &str, key: &str| link(&format!("key-{verb}"), &[("user", &user.id), ("key", key)]);
    let switch = |title: &'static str, key: &str| {
        let verb = title.to_lowercase();
        Form::new(action(&verb, key), title, format!("ashlar user key {verb} {}", word(key)))
            .about(format!("{title} the key {key}?"))
    };
    let rows = user.access_keys.iter().map(|key| html! {
        @let (is_disabled, refusal) = (user.disabled_keys.contains(key), refusal(visit, Some(user), key));
        td.long { code { (name(key)) } @if user.service_accounts.contains(key) { br; small { "service account" } } }
        td { (state(is_disabled)) }
        td.buttons {
            (view::more(html! {
                (switch(if is_disabled { "Enable" } else { "Disable" }, key).refused(refusal))
                (deletion(action("delete", key), key, "ashlar user key delete").refused(refusal))
            }))
        }
    });
    let add = Form::new(
        link("key-add", &[("user", &user.id)]),
        "Add key",
        format!("ashlar user key add --user {}", word(&user.id)),
    )
    .about("The key has all of the user's rights.");
    let empty = "There are no keys. Add one, so that the user can sign in.";
    view::card_with(
        "Keys",
        html! { (add) (new_account(&user.id, false)) },
        view::table("Keys", &["Access key", "State", ""], empty, rows),
    )
}

pub(super) async fn page(visit: &Visit) -> Result<Reply> {
    let accounts = visit.client.admin(wire::ListServiceAccountsRequest::default()).await?.accounts;
    let rows = accounts.iter().map(|account| html! {
        @let key = &account.access_key;
        td.long {
            code { (name(key)) } br; small { (name(&account.description)) }
            @if !account.document.is_empty() { details { summary { "Limited by a policy" } pre { (account.document) } } }
        }
        td { (state(account.disabled)) }
        td.extra { @if let Some(end) = account.expires_ms { (time(end)) } @else { "never" } }
        td.buttons { (deletion(link("key-revoke", &[("key", key)]), key, "ashlar service-account delete").refused(refusal(visit, None, key))) }
    });
    let about = html! { p { "These keys are service accounts for your programs. They have your rights, and never more." } };
    let empty = "You have none yet. Create one for each program, so that you can replace it alone.";
    let content = html! {
        (view::toolbar(about, new_account(&visit.session.user, true)))
        (view::table("Keys", &["Access key", "State", "~Expires", ""], empty, rows))
        (limits::card(visit, ("user", &visit.session.user), false).await)
    };
    framed(visit, "My keys", &content)
}

/// Why a key must not be deleted or disabled: it is that of this session, or the last enabled one of its user.
fn refusal(visit: &Visit, user: Option<&wire::User>, key: &str) -> Option<&'static str> {
    if visit.session.generation.as_ref().is_some_and(|(own, _)| own == key) {
        return Some(
            "You are signed in with this key, so this could lock you out. Sign in with another key first.",
        );
    }
    let user = user.filter(|user| user.id == visit.session.user)?;
    let lasting = user
        .access_keys
        .iter()
        .filter(|own| !user.disabled_keys.contains(own) && !user.service_accounts.contains(own));
    lasting.eq([key]).then_some("This is your only key, so this would lock you out. Add another one first.")
}

pub(super) async fn change(visit: &Visit, verb: &str) -> Result<Reply> {
    let (client, id, page) = (&visit.client, visit.get("key").to_owned(), visit.link("user", &["user"]));
    if matches!(verb, "revoke" | "delete" | "disable") {
        let own = access::own_user(visit).await?;
        refusal(visit, own.as_ref(), &id).map_or(Ok(()), |why| Err(Problem::invalid(why)))?;
    }
    match verb {
        "create" => {
            let new = client
                .admin(wire::CreateServiceAccountRequest {
                    description: visit.typed("description"),
                    life_ms: visit.duration("time")?,
                    user: visit.get("user").to_owned(),
                    document: visit.typed("document"),
                    ..Default::default()
                })
                .await?;
            Ok(reveal(&new.access_key, &new.secret_key, &new.warnings))
        }
        "revoke" => visit.updated(
            "keys",
            "The key was deleted.",
            client.admin(wire::DeleteServiceAccountRequest { access_key: id }).await?,
        ),
        "add" => {
            let new = client
                .admin(wire::AddAccessKeyRequest { user: visit.get("user").to_owned(), ..Default::default() })
                .await?;
            Ok(reveal(&new.access_key, &new.secret_key, &[]))
        }
        "delete" => {
            let warnings = client.admin(wire::DeleteAccessKeyRequest { id }).await?.warnings;
            visit.updated(&page, "The key was deleted.", wire::Updated { changed: true, warnings })
        }
        "enable" | "disable" => {
            let updated =
                client.admin(wire::SetAccessKeyStateRequest { id, disabled: verb == "disable" }).await?;
            visit.updated(&page, &format!("The key was {verb}d."), updated)
        }
        _ => Err(Problem::no_such("change")),
    }
}
