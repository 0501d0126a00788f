//! The list of commands in `ashlar --help`, under headings. Clap has headings only for options.

use clap::Command;

/// Every visible command under its heading, everyday commands first.
const HEADINGS: [(&str, &[&str]); 8] = [
    ("Everyday commands", &["status", "bucket", "user", "policy", "dev"]),
    ("Set up a cluster", &["plan", "preflight", "server", "cluster", "apply"]),
    ("Maintain a cluster", &["node", "drive", "maintenance", "upgrade", "jobs"]),
    ("Monitor and diagnose", &["traffic", "top", "trace", "usage", "explain", "objects", "check", "bench"]),
    ("Access and security", &["service-account", "idp", "limits", "key", "audit"]),
    ("Back up and recover", &["deleted", "undelete", "purge", "backup", "restore", "group"]),
    ("Connect to other systems", &["import", "remote", "site", "target"]),
    ("Other commands", &["version", "completions"]),
];

/// Replaces the flat list of commands in the help of `root`.
pub(super) fn with_headings(root: Command, width_max: usize) -> Command {
    // Clap aligns and wraps one list in the order of the headings, and adds `help` at its end.
    let entries = HEADINGS.iter().flat_map(|(_, names)| *names).enumerate().filter_map(|(order, name)| {
        Some(Command::new(*name).about(root.find_subcommand(name)?.get_about()?.clone()).display_order(order))
    });
    let mut flat =
        Command::new("ashlar").max_term_width(width_max).help_template("{subcommands}").subcommands(entries);
    let mut list = String::new();
    for line in flat.render_help().to_string().lines() {
        // The continuation of a description is indented further, so its name is empty.
        let name = line.strip_prefix("  ").and_then(|entry| entry.split(' ').next());
        if let Some((heading, _)) = HEADINGS.iter().find(|(_, names)| name == Some(names[0])) {
            list += &format!("\n{heading}:\n");
        }
        list += &format!("{line}\n");
    }
    root.help_template(format!("{{about}}\n\n{{usage-heading}} {{usage}}\n{list}\nOptions:\n{{options}}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::command;

    #[test]
    fn every_command_has_exactly_one_heading() {
        let root = command();
        let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
        let mut visible: Vec<&str> = visible.map(Command::get_name).collect();
        let mut listed: Vec<&str> = HEADINGS.iter().flat_map(|(_, names)| *names).copied().collect();
        visible.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, visible, "HEADINGS must list each visible command once");
    }

    #[test]
    fn the_help_shows_each_command_under_its_heading() {
        let help = command().render_help().to_string();
        for (heading, names) in HEADINGS {
            let (_, rest) = help.split_once(&format!("\n\n{heading}:\n")).expect(heading);
            let entries = rest.lines().take_while(|line| !line.ends_with(':'));
            let shown = entries.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
            let shown: Vec<&str> = shown.filter(|name| !["", "help"].contains(name)).collect();
            assert_eq!(shown, names, "{help}");
        }
        assert!(help.contains("--version") && !help.contains("Commands:"), "{help}");
    }
}
