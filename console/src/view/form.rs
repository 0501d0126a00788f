//! Forms, each with the command that does the same.
//!
//! The subject of a form is in its address, because HTML changes the line breaks of hidden fields, and keys may have any.

use maud::{Markup, Render, html};

pub(crate) struct Form {
    action: String,
    button: &'static str,
    command: Markup,
    question: Option<String>,
    has_preview: bool,
}

impl Form {
    pub(crate) fn new(action: impl ToString, button: &'static str, command: impl Render) -> Self {
        Self {
            action: action.to_string(),
            button,
            command: command.render(),
            question: None,
            has_preview: false,
        }
    }

    /// Asks before it is sent.
    pub(crate) fn confirm(self, question: impl ToString) -> Self {
        Self { question: Some(question.to_string()), ..self }
    }

    /// Adds a first button, which sends the field `preview`.
    pub(crate) fn with_preview(self) -> Self {
        Self { has_preview: true, ..self }
    }

    pub(crate) fn fields(&self, fields: impl IntoIterator<Item = Markup>) -> Markup {
        let class = if self.question.is_some() { "danger" } else { "primary" };
        html! {
            form.stack method="post" action=(self.action) {
                div.fields { @for field in fields { (field) } }
                div.actions {
                    @if self.has_preview { button.primary name="preview" value="on" { "Preview" } }
                    button.(class) data-confirm=[&self.question] { (self.button) }
                }
                div.result.stack aria-live="polite" {}
                code.command title="The equivalent command" { (self.command) }
            }
        }
    }

    /// Only the button, for a row of a table. Its confirmation shows the command.
    pub(crate) fn small(self, question: impl ToString) -> Markup {
        html! {
            form.small method="post" action=(self.action) {
                button data-confirm=(question.to_string()) { (self.button) }
                code.command hidden { (self.command) }
            }
        }
    }
}

impl Render for Form {
    fn render(&self) -> Markup {
        self.fields([])
    }
}

/// The place in a command that follows a field.
pub(crate) fn typed(field: &str) -> Markup {
    html! { var data-field=(field) { (field.to_uppercase()) } }
}

/// The same for a flag that is left out while the field is empty or not ticked.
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

pub(crate) fn tick(label: &str, field: &str) -> Markup {
    html! { label.tick { input type="checkbox" name=(field); (label) } }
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
            button { "Find" }
        }
    }
}
