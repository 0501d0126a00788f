//! Release builds have no switch for planted bugs.

#![allow(clippy::unwrap_used, reason = "a test file: what helpers cannot do fails the test")]

use std::{fs, path::Path, process::Command};

/// Whether a crate compiles that has the `planted.rs` of `folder` and this line.
fn compiles(folder: &str, debug_assertions: &str, line: &str) -> bool {
    let planted = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(folder).join("src/planted.rs");
    let dir = tempfile::tempdir().unwrap();
    let source = dir.path().join("probe.rs");
    fs::write(&source, format!("#[path = {planted:?}] mod planted; {line}")).unwrap();
    let mut rustc = Command::new("rustc");
    rustc.args(["--edition=2024", "--crate-type=lib", "--emit=metadata", "--cap-lints=allow"]);
    rustc.arg(format!("-Cdebug-assertions={debug_assertions}")).arg("--out-dir").arg(dir.path()).arg(source);
    rustc.output().unwrap().status.success()
}

#[test]
fn without_debug_assertions_nothing_can_be_planted() {
    for (folder, bug) in [
        ("catalog", "VoteNotSynced"),
        ("storage", "NoFlush"),
        ("datapath", "AckAtK"),
        ("placement", "UnlabelledJoins"),
    ] {
        assert!(compiles(folder, "on", "use planted::plant;"), "{folder}");
        assert!(!compiles(folder, "off", "use planted::plant;"), "{folder}");
        let is_constant = format!("const _: () = assert!(!planted::planted(planted::Plant::{bug}));");
        assert!(compiles(folder, "off", &is_constant), "{folder}");
    }
}

#[test]
fn no_profile_turns_debug_assertions_on() {
    for file in ["Cargo.toml", ".cargo/config.toml"] {
        let text = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file)).unwrap();
        for line in text.lines().filter(|line| line.contains("debug-assertions")) {
            assert_eq!(line, "debug-assertions = false", "{file}");
        }
    }
}
