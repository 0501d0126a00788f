//! Forms, each with the command that does the same.
//!
//! The subject of a form is in its address, because HTML changes the line breaks of hidden fields, and keys may have any.

use super::icon;
use crate::format::prose;
use maud::{Markup, Render, html};

/// As markup, it is a button that opens the form in a dialog.
pub(crate) struct Form {
    action: String,
    button: &'static str,
    command: Markup,
    /// The dialog's heading, and the words and the icon of the button that opens it.
    title: String,
    opener: (&'static str, &'static str),
    about: Markup,
    /// The words of the button that closes the dialog.
    closer: &'static str,
    /// Why the change is not possible. The dialog then shows nothing else.
    refusal: Option<&'static str>,
    is_primary: bool,
    is_permanent: bool,
    has_preview: bool,
}

impl Form {
    /// With an empty command, none is offered.
    pub(crate) fn new(action: impl ToString, button: &'static str, command: impl Render) -> Self {
        Self {
            action: action.to_string(),
            button,
            command: command.render(),
            title: button.to_owned(),
            opener: (button, ""),
            about: html! {},
            closer: "Cancel",
            refusal: None,
            is_primary: false,
            is_permanent: false,
            has_preview: false,
        }
    }

    pub(crate) fn title(self, title: impl ToString) -> Self {
        Self { title: title.to_string(), ..self }
    }

    /// Adds a paragraph on what the form does.
    pub(crate) fn about(self, text: impl AsRef<str>) -> Self {
        self.showing(html! { p { (prose(text.as_ref())) } })
    }

    pub(crate) fn showing(self, content: impl Render) -> Self {
        Self { about: html! { (self.about) (content) }, ..self }
    }

    pub(crate) fn opener(self, words: &'static str, icon: &'static str) -> Self {
        Self { opener: (words, icon), ..self }
    }

    /// For a form that changes nothing, so that there is nothing to cancel.
    pub(crate) fn harmless(self) -> Self {
        Self { closer: "Close", ..self }
    }

    pub(crate) fn refused(self, refusal: Option<&'static str>) -> Self {
        Self { refusal, ..self }
    }

    /// Makes it the main action of its page, which adds something.
    pub(crate) fn primary(self) -> Self {
        Self { is_primary: true, opener: (self.opener.0, "plus"), ..self }
    }

    /// Only changes that cannot be undone are red.
    pub(crate) fn permanent(self, is_permanent: bool) -> Self {
        Self { is_permanent, ..self }
    }

    /// Adds a first button, which sends the field `preview`.
    pub(crate) fn with_preview(self) -> Self {
        Self { has_preview: true, ..self }
    }

    /// The button that opens the dialog.
    pub(crate) fn fields(&self, fields: impl IntoIterator<Item = Markup>) -> Markup {
        let (words, name) = self.opener;
        html! {
            button.primary[self.is_primary].danger[self.is_permanent] type="button" aria-haspopup="dialog" {
                (icon(name)) (words)
            }
            template { (self.dialog(fields)) }
        }
    }

    /// As the answer to a request, it opens at once.
    pub(crate) fn dialog(&self, fields: impl IntoIterator<Item = Markup>) -> Markup {
        let close = |words: &str| html! { button type="button" data-close { (words) } };
        let body = match self.refusal {
            Some(why) => {
                html! { div.stack { (super::notice("warn", why)) div.actions.buttons { (close("Close")) } } }
            }
            None => self.body(fields, close(self.closer)),
        };
        html! { dialog aria-label=(self.title) { h2 { (self.title) } (body) } }
    }

    /// For a form that is the purpose of its page.
    pub(crate) fn inline(&self, fields: impl IntoIterator<Item = Markup>) -> Markup {
        self.body(fields, html! {})
    }

    fn body(&self, fields: impl IntoIterator<Item = Markup>, close: Markup) -> Markup {
        html! {
            form.stack method="post" action=(self.action) {
                div.about.stack { (self.about) }
                div.fields { @for field in fields { (field) } }
                div.result.stack aria-live="polite" {}
                div.actions.buttons {
                    (close)
                    @if self.has_preview { button name="preview" value="on" { "Preview" } }
                    button.primary.danger[self.is_permanent] { (self.button) }
                }
                (command(&self.command))
            }
        }
    }
}

impl Render for Form {
    fn render(&self) -> Markup {
        self.fields([])
    }
}

/// The equivalent command, folded away.
pub(crate) fn command(command: impl Render) -> Markup {
    let command = command.render();
    // The AWS CLI would replace such a key with the content of that file or address.
    let loads = |key: &str| {
        ["file:", "fileb:", "http:", "https:"]
            .iter()
            .any(|scheme| key.trim_start_matches(['$', '\'']).starts_with(scheme))
    };
    html! {
        @if !command.0.is_empty() && !command.0.split("--key=").skip(1).any(loads) {
            details.equivalent { summary { "Command line" } (super::copyable(html! { code.command { (command) } })) }
        }
    }
}

/// A button whose dialog the node builds on request, because it is costly or one of many.
pub(crate) fn asking(action: &str, words: &str, name: &str) -> Markup {
    html! { form method="post" action=(action) { button name="ask" value="on" { (icon(name)) (words) } } }
}

/// The place in a command that follows a field.
pub(crate) fn typed(field: &str) -> Markup {
    html! { var data-field=(field) { (field.to_uppercase()) } }
}

/// A part of a command that is shown only while the field is filled or ticked.
pub(crate) fn when(field: &str, part: impl Render) -> Markup {
    html! { span data-when=(field) { (part) } }
}

/// A flag that is left out while the field is empty or not ticked.
pub(crate) fn flag(flag: &str, field: &str) -> Markup {
    html! { var data-field=(field) data-flag=(flag) {} }
}

fn input(label: &str, field: &str, value: &str, hint: Option<&str>) -> Markup {
    html! {
        label {
            (label)
            input name=(field) value=(value) placeholder=[hint] required[hint.is_none()]
                autocomplete="off" autocapitalize="none" spellcheck="false";
        }
    }
}

/// For a key or another long text.
pub(crate) fn wide(field: Markup) -> Markup {
    html! { div.wide { (field) } }
}

pub(crate) fn required(label: &str, field: &str, value: &str) -> Markup {
    input(label, field, value, None)
}

pub(crate) fn optional(label: &str, field: &str, value: &str, hint: &str) -> Markup {
    input(label, field, value, Some(hint))
}

/// With an empty `chosen`, the user has to choose.
pub(crate) fn choice<T: AsRef<str>>(
    label: &str,
    field: &str,
    options: impl IntoIterator<Item = T>,
    chosen: &str,
) -> Markup {
    html! {
        label {
            (label)
            select name=(field) aria-label=(label) required {
                @if chosen.is_empty() { option value="" { "Choose…" } }
                @for option in options { option selected[option.as_ref() == chosen] { (option.as_ref()) } }
            }
        }
    }
}

/// A text of several lines, such as certificates.
pub(crate) fn lines(label: &str, field: &str, text: &str, hint: &str) -> Markup {
    html! {
        label.wide {
            (label)
            textarea name=(field) aria-label=(label) rows="2" placeholder=(hint) spellcheck="false" { (text) }
        }
    }
}

pub(crate) fn secret(label: &str, field: &str) -> Markup {
    html! { label { (label) input type="password" name=(field) autocomplete="new-password"; } }
}

/// A time in UTC. `value` is in the format of RFC 3339, or empty.
pub(crate) fn time(label: &str, field: &str, value: &str) -> Markup {
    html! { label { (label) input type="datetime-local" step="1" name=(field) value=[value.get(..19)] required; } }
}

/// The value must have no line breaks.
pub(crate) fn hidden(field: &str, value: &str) -> Markup {
    html! { input type="hidden" name=(field) value=(value); }
}

pub(crate) fn tick(label: &str, field: &str) -> Markup {
    ticked(label, field, false)
}

pub(crate) fn ticked(label: &str, field: &str, is_ticked: bool) -> Markup {
    html! { label.tick.wide { input type="checkbox" name=(field) checked[is_ticked]; (label) } }
}

/// Fields that few people need, folded away unless `is_open`.
pub(crate) fn further(title: &str, is_open: bool, fields: impl IntoIterator<Item = Markup>) -> Markup {
    html! { details.wide open[is_open] { summary { (title) } div.fields { @for field in fields { (field) } } } }
}

/// With `check`, that address reviews the text while it is typed.
pub(crate) fn editor(label: &str, text: &str, check: Option<&str>) -> Markup {
    let rows = text.lines().count().clamp(4, 24) + 1;
    html! {
        label.wide {
            (label)
            textarea name="document" aria-label=(label) rows=(rows) spellcheck="false" data-check=[check] { (text) }
        }
        @if check.is_some() { div.wide.review.stack aria-live="polite" {} }
    }
}

/// Opens `page` with what is typed as `find`.
pub(crate) fn search(page: &str, label: &str, value: &str) -> Markup {
    html! {
        form.search role="search" action=(page) {
            input type="search" name="find" value=(value) aria-label=(label) placeholder=(label);
            button aria-label="Find" { (icon("search")) }
        }
    }
}

/// Opens `page` with the fields as its query.
pub(crate) fn filters(page: &str, button: &str, fields: impl IntoIterator<Item = Markup>) -> Markup {
    html! { form.filters action=(page) { @for field in fields { (field) } button { (icon("search")) (button) } } }
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_command_has_a_key_that_names_a_local_file() {
        let is_shown =
            |key: &str| !super::command(format!("aws --key={}", crate::format::word(key))).0.is_empty();
        assert_eq!(
            ["file:///a", "fileb://a b", "file://\n", "a/file://"].map(is_shown),
            [false, false, false, true]
        );
    }
}
