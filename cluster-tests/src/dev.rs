//! `ashlar dev`: a whole cluster in one process.

use crate::{
    cli,
    client::Access,
    node::{ReadyFile, ReadyNode},
    ports::Port,
    process::{Process, Signal},
    status::Status,
};
use anyhow::{Context, Result, ensure};
use aws_sdk_s3::Client;
use serde::Deserialize;
use std::{
    ffi::{OsStr, OsString},
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

/// It forms a cluster before it says that it is ready.
const READY_WITHIN: Duration = Duration::from_secs(60);
const STOP_WITHIN: Duration = Duration::from_secs(30);
/// The ports of `dev` for RPC, metrics, websites and the console are within this distance of its S3 port.
const PORT_SPAN: u16 = 512;

const ACCESS_KEY: &str = "AKDEVSTORY2345672345";
const SECRET_KEY: &str = "onlyThisStoryKnowsTheSecretOfItsCluster0";

/// What stays the same when it is started again.
#[derive(Debug)]
pub struct Dev {
    data: PathBuf,
    /// Holds the log and the ready file, apart from the data, whose file system may disappear.
    side: PathBuf,
    port: Port,
    /// Added to the port.
    moved_by: u16,
    flags: Vec<String>,
}

/// A started one.
#[derive(Debug)]
pub struct RunningDev {
    process: Process,
    ready: ReadyFile,
}

impl Dev {
    /// So many nodes with their data in `data`; `flags` as in `--read-grace 1s`.
    pub fn prepare(data: PathBuf, side: &Path, nodes: u16, flags: &[&str]) -> Result<Self> {
        let nodes = nodes.to_string();
        Self::with_flags(data, side, &[&["--nodes", &nodes], flags].concat())
    }

    /// A start without `--nodes`: of the store in `data`, or of one new node where there is none.
    pub fn found(data: PathBuf, side: &Path) -> Result<Self> {
        Self::with_flags(data, side, &[])
    }

    fn with_flags(data: PathBuf, side: &Path, flags: &[&str]) -> Result<Self> {
        std::fs::create_dir_all(side).with_context(|| format!("cannot make {}", side.display()))?;
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        Ok(Self { data, side: side.to_owned(), port: Port::block(PORT_SPAN)?, moved_by: 0, flags })
    }

    /// So many ports above those of before, of which the nodes' may be among them.
    pub fn moved_by(self, ports: u16) -> Self {
        Self { moved_by: ports, ..self }
    }

    fn listen(&self) -> SocketAddr {
        let mut address = self.port.address();
        address.set_port(address.port() + self.moved_by);
        address
    }

    /// Tries with other flags, which has to be refused, and gives what it said.
    pub async fn refused(&self, flags: &[&str]) -> Result<String> {
        let data = self.data.display().to_string();
        let listen = self.listen().to_string();
        let output = cli::run([&["dev", "--dir", &data, "--listen", &listen], flags].concat()).await?;
        ensure!(!output.status.success(), "it ran with {flags:?}");
        Ok(String::from_utf8_lossy(&output.stderr).into_owned())
    }

    pub async fn start(&self) -> Result<RunningDev> {
        let mut process = self.spawn()?;
        let ready = ReadyFile::wait(&self.ready_path(), &mut process, READY_WITHIN).await?;
        Ok(RunningDev { process, ready })
    }

    fn ready_path(&self) -> PathBuf {
        self.side.join("ready.json")
    }

    /// Does not wait until it is ready.
    pub fn spawn(&self) -> Result<Process> {
        let mut args: Vec<OsString> = vec!["dev".into(), "--dir".into(), self.data.clone().into()];
        for (flag, value) in [
            ("--listen", self.listen().to_string()),
            ("--access-key", ACCESS_KEY.to_owned()),
            ("--secret-key", SECRET_KEY.to_owned()),
        ] {
            args.extend([flag.into(), value.into()]);
        }
        args.extend(["--ready-file".into(), self.ready_path().into()]);
        args.extend(self.flags.iter().map(OsString::from));
        Process::spawn(args, &self.side.join("stderr.log"))
    }
}

impl RunningDev {
    pub fn node(&self) -> Result<&ReadyNode> {
        self.ready.nodes.first().context("a cluster has a node")
    }

    /// As the first node sees the cluster.
    pub async fn status(&self) -> Result<Status> {
        Ok(serde_json::from_value(cli::admin(&self.node()?.admin, &["status"]).await?)?)
    }

    /// On all drives, without those of the metadata archive.
    pub async fn object_shards(&self) -> Result<u64> {
        let mut shards = 0;
        for node in &self.ready.nodes {
            shards += cli::object_shards(&node.admin).await?;
        }
        Ok(shards)
    }

    pub fn client(&self) -> Result<Client> {
        Ok(Access::new(ACCESS_KEY, SECRET_KEY).patient(&self.node()?.s3))
    }

    /// The access key of root and its secret.
    pub fn keys(&self) -> (&'static str, &'static str) {
        (ACCESS_KEY, SECRET_KEY)
    }

    pub fn nodes(&self) -> usize {
        self.ready.nodes.len()
    }

    /// Through the node that was started last.
    pub fn client_of_last(&self) -> Result<Client> {
        let last = self.ready.nodes.last().context("a cluster has a node")?;
        Ok(Access::new(ACCESS_KEY, SECRET_KEY).patient(&last.s3))
    }

    pub fn exact_client(&self) -> Result<Client> {
        Ok(Access::new(ACCESS_KEY, SECRET_KEY).exact(&self.node()?.s3))
    }

    /// Through something that passes bytes on to the first node.
    pub fn client_at(&self, url: &str) -> Client {
        Access::new(ACCESS_KEY, SECRET_KEY).patient(url)
    }

    pub fn signal(&self, which: Signal) -> Result<()> {
        self.process.signal(which)
    }

    pub async fn stop(self, by: Signal) -> Result<()> {
        self.process.stop(by, STOP_WITHIN).await
    }

    pub async fn kill(self) -> Result<()> {
        self.process.kill().await
    }
}

/// What a stopped node's drive says of itself after all of it was read.
#[derive(Debug, Deserialize)]
pub struct Inspected {
    pub shards: u64,
    pub sound: bool,
}

/// Inspects the drives of a node that is stopped. Damage is an error.
pub async fn inspect(drives: &[PathBuf]) -> Result<Vec<Inspected>> {
    let mut inspected = Vec::new();
    for dir in drives {
        let args: [&OsStr; 5] =
            ["drive".as_ref(), "inspect".as_ref(), dir.as_ref(), "--verify".as_ref(), "--json".as_ref()];
        let output = cli::run(args).await?;
        let told = || {
            let [out, err] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
            format!("{} ({}): {out}{err}", dir.display(), output.status)
        };
        ensure!(output.status.success(), "a drive is not sound: {}", told());
        let drive: Inspected = serde_json::from_slice(&output.stdout).with_context(told)?;
        ensure!(drive.sound, "the exit code says sound, the text does not: {}", told());
        inspected.push(drive);
    }
    Ok(inspected)
}
