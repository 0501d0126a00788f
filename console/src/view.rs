//! The frame of a page, and the parts that pages share.

pub(crate) mod form;
mod icons;

pub(crate) use crate::format::{notice, warnings};
pub(crate) use icons::icon;

use crate::{
    format::{name, prose},
    problem::Result,
    reply::{self, Reply},
    visit::Visit,
};
use ashlar_runtime::sync::lock;
use maud::{DOCTYPE, Markup, Render, html};

/// Each entry leads to the first of its pages that the user may see.
const NAVIGATION: [(&str, &str, &[&str]); 7] = [
    ("Overview", "overview", &["overview"]),
    ("Buckets", "bucket", &["buckets"]),
    ("Activity", "activity", &["top", "trace"]),
    ("Nodes and drives", "node", &["nodes"]),
    ("Jobs", "jobs", &["jobs"]),
    ("Access", "key", &["users", "keys"]),
    ("Connections", "link", &["remotes", "targets", "site"]),
];
const SCRIPTS: [&str; 6] = ["dialogs.js", "forms.js", "live.js", "menus.js", "plots.js", "tables.js"];

pub(crate) fn document(title: &str, head: Markup, body: Markup) -> Reply {
    reply::markup(html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Ashlar" }
                link rel="icon" href="icon.svg";
                link rel="stylesheet" href="console.css";
                (head)
            }
            body { (body) }
        }
    })
}

/// An empty document, whose script requests the page with the session's token.
pub(crate) fn frame(head: Markup) -> Reply {
    let head = html! {
        (head)
        @for script in SCRIPTS.into_iter().chain(["request.js"]) { link rel="modulepreload" href=(script); }
        script type="module" src="page.js" {}
    };
    document(
        "Loading",
        head,
        html! { main.loading { noscript { p.notice.warn { "The console needs JavaScript." } } } },
    )
}

/// `section` is the title of its entry in the navigation.
pub(crate) fn page(visit: &Visit, section: &str, title: &str, content: Markup) -> Result<Reply> {
    let session = &visit.session;
    let message = if visit.is_scripted {
        html! {}
    } else {
        std::mem::take(&mut *lock(&session.message))
    };
    let head = html! { @for script in SCRIPTS { script type="module" src=(script) {} } };
    let account = html! {
        button type="button" data-theme { (icon("theme")) "Switch light and dark" }
        form method="post" action="logout" { button { (icon("exit")) "Sign out" } }
    };
    let body = html! {
        (icons::symbols())
        header {
            a.skip href="#main" { "Skip to content" }
            a.brand href="./" { img src="icon.svg" alt=""; "Ashlar" }
            button.narrow type="button" popovertarget="pages" { (icon("menu")) "Menu" }
            nav id="pages" popover aria-label="Main" {
                @for (title, name, pages) in NAVIGATION {
                    @if let Some(page) = pages.iter().find(|page| !session.hidden.contains(page)) {
                        a href=(page) aria-current=[(title == section).then_some("page")] { (icon(name)) (title) }
                    }
                }
            }
            div.account { (menu(html! { (icon("user")) span.unseen { "Account " } (name(&session.user)) }, account)) }
        }
        main id="main" {
            div id="stale" role="alert" {}
            h1 { (name(title)) }
            div.stack id="message" role="status" { (message) }
            (content)
        }
    };
    Ok(document(title, head, body))
}

/// The page with the tabs of its section that the user may see.
pub(crate) fn section(
    visit: &Visit,
    (section, all): (&str, &[(&'static str, &str)]),
    tab: &str,
    content: &Markup,
) -> Result<Reply> {
    let shown = all.iter().filter(|(_, page)| !visit.session.hidden.contains(page));
    let tabs = tabs(shown.map(|(title, page)| (*title, (*page).to_owned())), tab);
    page(visit, section, section, html! { (tabs) (content) })
}

/// A button that opens a list of links and buttons.
pub(crate) fn menu(button: Markup, items: Markup) -> Markup {
    html! { button type="button" data-menu { (button) } div.menu popover { (items) } }
}

pub(crate) fn more(items: Markup) -> Markup {
    menu(html! { (icon("more")) span.unseen { "More actions" } }, items)
}

/// A row with a heading or a description, and buttons at its end.
pub(crate) fn toolbar(start: impl Render, buttons: impl Render) -> Markup {
    html! { div.actions.toolbar { div.start { (start) } div.actions.end { (buttons) } } }
}

/// A card with buttons beside its title.
pub(crate) fn card_with(title: &str, buttons: impl Render, content: impl Render) -> Markup {
    html! { section.card { (toolbar(html! { h2 { (title) } }, buttons)) (content) } }
}

pub(crate) fn copyable(code: Markup) -> Markup {
    html! { div.copyable { (code) button type="button" data-copy { (icon("copy")) "Copy" } } }
}

/// The result of a form whose change is made. Its dialog hides the fields, and reloads the page when it closes.
pub(crate) fn changed(content: Markup) -> Reply {
    reply::markup(html! { div.stack data-changed { (content) } })
}

pub(crate) fn empty(text: &str) -> Markup {
    html! { p.empty { (prose(text)) } }
}

pub(crate) fn card(title: &str, content: impl Render) -> Markup {
    html! { section.card { h2 { (title) } (content) } }
}

/// A part of a page that fails by itself.
pub(crate) fn or_problem(part: Result<Markup>) -> Markup {
    part.unwrap_or_else(|problem| problem.render())
}

/// A part that is refreshed every few seconds. It must have no input fields.
pub(crate) fn live(id: &str, content: Markup) -> Markup {
    html! { div.stack id=(id) data-live { (content) } }
}

/// A part that may be slow, and is loaded after its page.
pub(crate) fn later(link: &str) -> Markup {
    html! { div.stack data-load=(link) { p.empty aria-busy="true" { "Loading…" } } }
}

/// A heading that begins with `^` sorts the page, by the `data-value` or else the text of its cells. One with `#` after
/// that is of numbers, an empty one of buttons, and `*` of boxes that select rows. With `~`, narrow screens leave it out.
pub(crate) fn table(
    label: &str,
    headings: &[&str],
    empty: &str,
    rows: impl Iterator<Item = Markup>,
) -> Markup {
    let rows = html! { @for cells in rows { tr { (cells) } } };
    let headings = html! {
        @for heading in headings {
            @let text = heading.trim_start_matches(['^', '#', '~']);
            th.number[heading.contains('#')].extra[heading.contains('~')].select[text == "*"] {
                @if text.is_empty() { span.unseen { "Actions" } }
                @else if text == "*" { input type="checkbox" data-all aria-label="Select all"; }
                @else if heading.starts_with('^') { button type="button" data-sort { (text) } }
                @else { (text) }
            }
        }
    };
    html! {
        @if rows.0.is_empty() {
            (self::empty(empty))
        } @else {
            div.scroll tabindex="0" role="group" aria-label=(label) {
                table { thead { tr { (headings) } } tbody { (rows) } }
            }
        }
    }
}

pub(crate) fn tabs(links: impl IntoIterator<Item = (&'static str, String)>, current: &str) -> Markup {
    html! {
        nav.tabs aria-label="Sections" {
            @for (title, link) in links { a href=(link) aria-current=[(title == current).then_some("page")] { (title) } }
        }
    }
}

pub(crate) fn figure(title: &str, value: impl Render, remark: impl Render) -> Markup {
    html! { div.figure { span { (title) } strong { (value) } small { (remark) } } }
}

/// Leaves out those without a value.
pub(crate) fn facts<'a>(facts: impl IntoIterator<Item = (&'a str, &'a str)>) -> Markup {
    html! { dl { @for (title, value) in facts { @if !value.is_empty() { dt { (title) } dd { (name(value)) } } } } }
}

/// The class that colours a state of the cluster, a node, a drive, a shard, a job or a user.
pub(crate) fn tone(state: &str) -> &'static str {
    match state {
        "safe" | "ok" | "up" | "running" | "enabled" | "allowed" | "current" | "on" | "finished" => "good",
        "danger" | "down" | "failed" | "lost" | "unreachable" | "missing" | "corrupt" | "failing"
        | "stuck" | "denied" | "unreadable" => "bad",
        "idle" | "out" | "waiting" | "built in" | "deleted" | "off" | "cancelled" => "plain",
        _ => "warn",
    }
}

pub(crate) fn badge(state: &str) -> Markup {
    html! { span.badge.(tone(state)) { (state) } }
}

pub(crate) fn fill(label: &str, used: u64, capacity: u64) -> Markup {
    html! { progress.high[used > capacity - capacity / 7] aria-label=(label) value=(used) max=(capacity.max(1)) {} }
}

pub(crate) fn missing(nodes: &[String]) -> Markup {
    html! { @if !nodes.is_empty() { p.notice.warn { "The following is incomplete: " (nodes.join("; ")) "." } } }
}

/// Nothing if `after` is empty.
pub(crate) fn next_page(page: &str, after: &str) -> Markup {
    let link = crate::params::link(page, &[("after", after)]);
    html! { @if !after.is_empty() { div.actions { a.button href=(link) { "Next page" } } } }
}
