//! The output of `ashlar drive replace`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use crate::{
    closed_output::{Server, ashlar},
    drive_inspect::TURN,
};
use std::{fs, process::Stdio};

#[tokio::test]
async fn a_replacement_names_its_cluster_once() {
    let _turn = TURN.lock().await;
    let folder = tempfile::tempdir().unwrap();
    let dev = Server::start(folder.path(), "dev --listen 127.0.0.1:0 --drives 1").await;
    let new = folder.path().join("new");
    fs::create_dir(&new).unwrap();
    let mut command = ashlar(folder.path(), "drive replace --same-device --yes 1");
    let output = command.arg(&new).stderr(Stdio::piped()).output().unwrap();
    let messages = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{messages}");
    assert_eq!(messages.matches(", via node 1 at ").count(), 1, "{messages}");
    dev.stop();
}
