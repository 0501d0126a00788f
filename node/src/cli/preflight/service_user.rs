//! Checks directories with the rights of the service user, because root may write to all of them.

use ashlar_preflight::{
    finding::{Check, Finding, State},
    report::Report,
};
use std::{path::Path, process::Command};

/// The user that the packages create.
pub(super) const PACKAGED: &str = "ashlar";

pub(super) struct ServiceUser {
    name: String,
    group: u32,
}

impl ServiceUser {
    pub(super) fn find(name: &str) -> Option<Self> {
        let output = Command::new("id").args(["-g", "--", name]).output().ok()?;
        Some(Self { name: name.to_owned(), group: str::from_utf8(&output.stdout).ok()?.trim().parse().ok()? })
    }

    /// Corrects the findings about directories that root could write to.
    pub(super) fn check(&self, report: &mut Report) {
        let directories = report.findings.iter_mut().filter(|finding| finding.id == Check::Directory);
        for finding in directories.filter(|finding| finding.state != State::Failed) {
            if let Some(problem) = self.problem(&finding.about) {
                report.state = report.state.max(problem.state);
                *finding = problem;
            }
        }
    }

    fn problem(&self, directory: &str) -> Option<Finding> {
        let Self { name, group } = self;
        let absolute = std::path::absolute(directory).ok()?;
        let existing = absolute.ancestors().find(|path| path.exists()).unwrap_or(Path::new("/"));
        let tested = Command::new("setpriv")
            .args([format!("--reuid={name}"), format!("--regid={group}")])
            .args(["--init-groups", "sh", "-c", r#"test -w "$1" && test -x "$1""#, "sh"])
            .arg(existing)
            .output();
        match tested {
            Ok(output) if output.status.success() => None,
            Ok(output) if output.status.code() == Some(1) => Some(Finding::failed(
                Check::Directory,
                directory,
                format!("the service user {name} cannot write to {}", existing.display()),
                format!(
                    "run `install -d -o {name} -g {group} {directory}` and let that user enter its parent directories, \
                     or name the node's user with --user"
                ),
            )),
            Ok(_) | Err(_) => Some(Finding::warning(
                Check::Directory,
                directory,
                format!("writable by root; `setpriv` could not check it for {name}"),
                format!("run preflight as {name}"),
            )),
        }
    }
}
