//! `ashlar server --check` names each mistake that would prevent a start, and creates nothing.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use crate::drive_inspect::TURN;
use std::{fs, path::Path, process::Command};

/// Returns whether the configuration is valid, and the messages.
fn check(folder: &Path, drive: &str, more: &str) -> (bool, String) {
    let _turn = TURN.blocking_lock();
    let ports = "s3_listen = ':9000'\nrpc_listen = '127.0.0.1:9100'";
    fs::write(folder.join("node.toml"), format!("data_dir = 'data'\ndrives = ['{drive}']\n{ports}\n{more}"))
        .unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_ashlar"))
        .args(["server", "--check", "--config", "node.toml"])
        .current_dir(folder)
        .env_remove("CREDENTIALS_DIRECTORY")
        .output()
        .unwrap();
    (output.status.success(), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn mistakes_are_named() {
    let folder = tempfile::tempdir().unwrap();
    for (drive, more, expected) in [
        ("data", "", "a directory of its own"),
        ("d1', 'd1/inner", "", "also holds d1/inner"),
        ("d1", "s3.access_log = '.'", "is a directory"),
        ("~/d1", "", "not expanded"),
        ("disk{1...4}", "", "not expanded"),
        ("d1", "metrics_listen = '127.0.0.1:9000'", "`s3_listen` and `metrics_listen` both use port 9000"),
        ("d1", "console_listen = '[::]:9100'", "`rpc_listen` and `console_listen`"),
        ("d1", "s3 = { tls_cert = 'absent.pem', tls_key = 'absent.key' }", "absent."),
        ("d1", "s3.access_log = 'absent/log'", "absent is not a directory"),
        ("d1", "key_file = 'absent'", "cannot read absent"),
        ("d1", "key_file = 'node.toml'", "line 1 is not a key"),
    ] {
        let (is_valid, messages) = check(folder.path(), drive, more);
        assert!(!is_valid && messages.contains(expected), "{drive} {more}: {messages}");
    }
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
}

#[test]
fn unusual_configurations_that_start_are_valid() {
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("disk{1...4}")).unwrap();
    let more = "metrics_listen = '127.0.0.2:9100'\nkey_file = 'credential:keys'\ns3.access_log = 'data/log'";
    let (is_valid, messages) = check(folder.path(), "disk{1...4}", more);
    assert!(is_valid && messages.contains("`key_file` was not checked"), "{messages}");
}
