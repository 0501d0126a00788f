//! The ports of `ashlar dev`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use crate::{closed_output::Server, drive_inspect::TURN};
use std::{fs, net::SocketAddr};

#[tokio::test]
async fn port_0_gives_no_privileged_port() {
    let _turn = TURN.lock().await;
    let folder = tempfile::tempdir().unwrap();
    let dev = Server::start(folder.path(), "dev --listen 127.0.0.1:0 --drives 1").await;
    let ready: serde_json::Value =
        serde_json::from_slice(&fs::read(folder.path().join("ready")).unwrap()).unwrap();
    let rpc: SocketAddr = ready["nodes"][0]["rpc"].as_str().unwrap().parse().unwrap();
    assert!(rpc.port() >= 1024, "{ready}");
    dev.stop();
}
