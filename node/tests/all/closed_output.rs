//! Output that cannot be written does not make a command panic, cut off a change, or stop a server.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use crate::drive_inspect::TURN;
use ashlar_runtime::{Clock, RealClock};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs::{self, File},
    io,
    path::Path,
    process::{Child, Command, Stdio},
    time::Duration,
};

/// A pipe whose reader has gone.
fn closed() -> Stdio {
    io::pipe().unwrap().1.into()
}

/// The command, with both of its outputs closed.
pub(crate) fn ashlar(folder: &Path, line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ashlar"));
    command.args(line.split(' ')).current_dir(folder).env_clear().stdout(closed()).stderr(closed());
    command
}

/// A server that is killed if its test fails.
pub(crate) struct Server(Child);

impl Server {
    pub(crate) async fn start(folder: &Path, line: &str) -> Self {
        let mut command = ashlar(folder, &format!("{line} --ready-file ready"));
        let (mut server, clock) =
            (Self(command.env("ASHLAR_LOG", "info").spawn().unwrap()), RealClock::new());
        let deadline = clock.monotonic() + Duration::from_secs(60);
        while !folder.join("ready").exists() {
            assert_eq!(server.0.try_wait().unwrap(), None, "{line} has ended");
            assert!(clock.monotonic() < deadline, "{line} is not ready");
            clock.sleep(Duration::from_millis(20)).await;
        }
        server
    }

    pub(crate) fn stop(mut self) {
        kill_process(Pid::from_child(&self.0), Signal::TERM).unwrap();
        assert_eq!(self.0.wait().unwrap().code(), Some(0));
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Both fail harmlessly after `stop`.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn a_closed_pipe_does_not_change_the_exit_code() {
    let _turn = TURN.blocking_lock();
    let folder = tempfile::tempdir().unwrap();
    for line in [
        "--help",
        "version",
        "completions bash",
        "preflight --data-dir .",
        "mb photos",
        "status --admin absent",
    ] {
        let read = ashlar(folder.path(), line).stdout(Stdio::null()).stderr(Stdio::null()).status().unwrap();
        let unread = ashlar(folder.path(), line).status().unwrap();
        assert!(matches!(unread.code(), Some(0..=2)), "{line}: {unread}");
        // The verdict of `preflight` depends on the speed of the disk at that moment.
        assert!(unread == read || line.starts_with("preflight"), "{line}: {unread}, not {read}");
    }
}

#[tokio::test]
async fn dev_runs_and_changes_complete_without_a_reader() {
    let _turn = TURN.lock().await;
    let folder = tempfile::tempdir().unwrap();
    let dev = Server::start(folder.path(), "dev --listen 127.0.0.1:0 --drives 1").await;
    for line in ["user create alice", "bucket create photos --owner alice", "status --watch", "jobs --watch"]
    {
        assert_eq!(ashlar(folder.path(), line).status().unwrap().code(), Some(0), "{line}");
    }

    let full = File::options().write(true).open("/dev/full").unwrap();
    let output =
        ashlar(folder.path(), "user create bob").stdout(full).stderr(Stdio::piped()).output().unwrap();
    let messages = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{messages}");
    assert_eq!(messages.matches("cannot write to standard output").count(), 1, "{messages}");

    for line in ["bucket info photos", "user info bob"] {
        assert!(ashlar(folder.path(), line).status().unwrap().success(), "{line}");
    }
    dev.stop();
}

#[tokio::test]
async fn a_server_runs_without_a_reader_of_its_log() {
    let _turn = TURN.lock().await;
    let folder = tempfile::tempdir().unwrap();
    let config = "data_dir = 'data'\ndrives = ['d1']\ns3_listen = '127.0.0.1:0'\nrpc_listen = '127.0.0.1:0'";
    fs::write(folder.path().join("node.toml"), config).unwrap();
    let server = Server::start(folder.path(), "server --config node.toml").await;
    for line in ["cluster init --admin data/admin.sock", "cluster token --admin data/admin.sock"] {
        assert!(ashlar(folder.path(), line).status().unwrap().success(), "{line}");
    }
    server.stop();
}
