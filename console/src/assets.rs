//! The style sheet, the scripts and the icon, from the binary.

use crate::reply::{self, Reply};

pub(crate) fn find(name: &str) -> Option<Reply> {
    const SCRIPT: &str = "text/javascript; charset=utf-8";
    let (content_type, text) = match name {
        "console.css" => ("text/css; charset=utf-8", include_str!("../assets/console.css")),
        "icon.svg" => ("image/svg+xml", include_str!("../assets/icon.svg")),
        "dialogs.js" => (SCRIPT, include_str!("../assets/dialogs.js")),
        "forms.js" => (SCRIPT, include_str!("../assets/forms.js")),
        "live.js" => (SCRIPT, include_str!("../assets/live.js")),
        "menus.js" => (SCRIPT, include_str!("../assets/menus.js")),
        "page.js" => (SCRIPT, include_str!("../assets/page.js")),
        "plots.js" => (SCRIPT, include_str!("../assets/plots.js")),
        "tables.js" => (SCRIPT, include_str!("../assets/tables.js")),
        "trace.js" => (SCRIPT, include_str!("../assets/trace.js")),
        "request.js" => (SCRIPT, include_str!("../assets/request.js")),
        "upload.js" => (SCRIPT, include_str!("../assets/upload.js")),
        _ => return None,
    };
    Some(reply::bytes(content_type, text))
}
