//! A node tells systemd how it is, on the socket that systemd names: up, living, reloading, stopping.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    binary,
    node::Node,
    process::{Signal, signal_all},
    story::Story,
};
use std::{os::unix::net::UnixDatagram, time::Duration};
use tokio::process::Command;

/// Starting a build without optimisation on a busy machine.
const TOLD_WITHIN: Duration = Duration::from_secs(60);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let path = story.dir().join("notify");
    let socket = UnixDatagram::bind(&path)?;
    socket.set_read_timeout(Some(TOLD_WITHIN))?;
    let node = Node::prepare(story.dir().join("node"), 1)?;
    let mut process = Command::new(binary::ashlar()?)
        .args(node.args())
        .env("NOTIFY_SOCKET", &path)
        .env("WATCHDOG_USEC", "200000")
        .stderr(std::fs::File::create(node.log())?)
        .kill_on_drop(true)
        .spawn()?;
    let pid = process.id().context("a process that was just started has an id")?;

    hears(&socket, "STATUS=opening")?;
    ensure!(hears(&socket, "READY=1")?.contains("belongs to no cluster"), "it says how it is");
    ensure!(node.log().exists() && std::net::TcpStream::connect(node.s3_address()).is_ok(), "it is up");
    hears(&socket, "WATCHDOG=1")?;
    signal_all(Signal::Hangup, &[pid])?;
    let reloading = hears(&socket, "RELOADING=1")?;
    ensure!(reloading.contains("\nMONOTONIC_USEC="), "{reloading:?} has no time");
    hears(&socket, "READY=1")?;
    signal_all(Signal::Term, &[pid])?;
    hears(&socket, "STOPPING=1")?;
    ensure!(process.wait().await?.success(), "it did not end in order");
    Ok(())
}

/// The next message that begins so; signs of life may come before it.
fn hears(socket: &UnixDatagram, beginning: &str) -> Result<String> {
    let mut message = [0; 512];
    loop {
        let len = socket.recv(&mut message).with_context(|| format!("no {beginning} was heard"))?;
        let text = String::from_utf8(message[..len].to_vec())?;
        if text.starts_with(beginning) {
            return Ok(text);
        }
        ensure!(text.starts_with("WATCHDOG=1"), "heard {text:?} in place of {beginning}");
    }
}
