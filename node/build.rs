//! Tells the program which commit it is built from: for `ashlar --version`, `ashlar version` and so for the
//! version of its packages.
//!
//! Debug builds have no commit, so that a commit recompiles nothing for them.

use std::{path::Path, process::Command};

/// `git archive` writes the commit into it; in a checkout it has the placeholders that ask for that.
const ARCHIVED: &str = "src/commit.txt";

/// Characters of a commit's name: always as many, so that a shallow clone makes the same binary.
const COMMIT_LEN: usize = 12;

struct Commit {
    name: String,
    date: String,
    /// When it was committed, since 1970.
    seconds: u64,
}

impl Commit {
    /// From git's format `%H %cs %ct`.
    fn parse(text: &str) -> Option<Self> {
        let mut words = text.split_whitespace();
        // A placeholder is shorter than that.
        let name = words.next()?.get(..COMMIT_LEN)?.to_owned();
        Some(Self { name, date: words.next()?.to_owned(), seconds: words.next()?.parse().ok()? })
    }
}

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed={ARCHIVED}");
    // Packages find their debug symbols by it. Not every C compiler asks the linker for one.
    println!("cargo::rustc-link-arg-bins=-Wl,--build-id=sha1");
    let mut version = env!("CARGO_PKG_VERSION").to_owned();
    if std::env::var("PROFILE").as_deref() != Ok("release") {
        version.push_str(" (debug build)");
    } else if let Some(Commit { name, date, seconds }) = archived().or_else(checked_out) {
        version = format!("{version} ({name} {date})");
        println!("cargo::rustc-env=ASHLAR_COMMIT={name}");
        println!("cargo::rustc-env=ASHLAR_COMMIT_SECONDS={seconds}");
    }
    println!("cargo::rustc-env=ASHLAR_VERSION={version}");
}

fn archived() -> Option<Commit> {
    Commit::parse(&std::fs::read_to_string(ARCHIVED).ok()?)
}

/// `None` where there is no git, and where the repository around these files is somebody else's.
fn checked_out() -> Option<Commit> {
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    // HEAD says which branch, its log grows with each commit.
    for name in ["HEAD", "logs/HEAD"] {
        let path = git(&["rev-parse", "--git-path", name])?;
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    Commit::parse(&git(&["log", "-1", "--no-show-signature", "--format=%H %cs %ct"])?)
}

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
