//! Icons: line drawings on a grid of 24 units. Each page has them once, as symbols.

use maud::{Markup, html};

const ICONS: [(&str, &str); 28] = [
    ("overview", "M4 4h7v9H4zM15 4h5v5h-5zM15 13h5v7h-5zM4 17h7v3H4z"),
    ("bucket", "M4 7c0-4 16-4 16 0s-16 4-16 0l2 11c1 3 11 3 12 0l2-11"),
    ("activity", "M3 12h4l3-8 4 16 3-8h4"),
    ("node", "M4 4h16v6H4zM4 14h16v6H4zM8 7h.01M8 17h.01"),
    ("jobs", "M20 10a8.2 8.2 0 0 0-15-2M4 4v5h5M4 14a8.2 8.2 0 0 0 15 2M20 20v-5h-5"),
    ("key", "M12 15a4.5 4.5 0 1 0-9 0 4.5 4.5 0 0 0 9 0zM11 12l9-9M16 7l3 3"),
    ("link", "M9 15l6-6M11 6l1.5-1.5a4.9 4.9 0 0 1 7 7L18 13M13 18l-1.5 1.5a4.9 4.9 0 0 1-7-7L6 11"),
    ("user", "M16 8a4 4 0 1 0-8 0 4 4 0 0 0 8 0zM4 21c0-8 16-8 16 0"),
    ("folder", "M3 5h6l2 3h10v11H3z"),
    ("file", "M6 3h8l5 5v13H6zM14 3v5h5"),
    ("upload", "M12 16V4M7 9l5-5 5 5M4 16v4h16v-4"),
    ("download", "M12 4v12M7 11l5 5 5-5M4 16v4h16v-4"),
    ("delete", "M4 7h16M9 7V4h6v3M6 7l1 13h10l1-13M10 11v5M14 11v5"),
    ("copy", "M9 9h11v11H9zM5 15H4V4h11v1"),
    ("edit", "M4 20l1-4L16 5l3 3L8 19zM14 7l3 3"),
    ("menu", "M4 6h16M4 12h16M4 18h16"),
    ("plus", "M12 5v14M5 12h14"),
    ("more", "M4.5 12a.5.5 0 1 0 0-.01zM11.5 12a.5.5 0 1 0 0-.01zM18.5 12a.5.5 0 1 0 0-.01z"),
    ("search", "M17 10.5a6.5 6.5 0 1 0-13 0 6.5 6.5 0 0 0 13 0zM15.5 15.5L20 20"),
    ("clock", "M21 12a9 9 0 1 0-18 0 9 9 0 0 0 18 0zM12 7v5l3 2"),
    ("undo", "M9 14L4 9l5-5M4 9h10a5.5 5.5 0 0 1 0 11h-3"),
    ("camera", "M3 8h4l2-3h6l2 3h4v11H3zM15 13a3 3 0 1 0-6 0 3 3 0 0 0 6 0z"),
    ("lock", "M5 11h14v9H5zM8 11V8a4 4 0 0 1 8 0v3"),
    ("theme", "M20 14A8.5 8.5 0 1 1 10 4a7 7 0 0 0 10 10z"),
    ("exit", "M10 4H4v16h6M15 8l4 4-4 4M9 12h10"),
    ("good", "M21 12a9 9 0 1 0-18 0 9 9 0 0 0 18 0zM8 12l3 3 5-6"),
    ("warn", "M12 4l9 16H3zM12 10v4M12 17h.01"),
    ("bad", "M8 3h8l5 5v8l-5 5H8l-5-5V8zM12 8v5M12 16h.01"),
];

pub(super) fn symbols() -> Markup {
    html! {
        svg hidden {
            @for (name, path) in ICONS { symbol id={ "icon-" (name) } viewBox="0 0 24 24" { path d=(path) {} } }
        }
    }
}

/// Nothing for an empty name.
pub(crate) fn icon(name: &str) -> Markup {
    html! { @if !name.is_empty() { svg.icon aria-hidden="true" { use href={ "#icon-" (name) } {} } } }
}
