//! The connection to a node: over its admin socket, or from any machine over its S3 port.
//!
//! The node is chosen once, by the first of: a flag, the environment, `./ashlar-data`, `/etc/ashlar`, a container's
//! volume. If that node does not respond, the command fails. Falling back to the next could change the
//! wrong cluster.

mod keys;
mod remote;
mod url;

use crate::compose::node::ADMIN_SOCKET;
use anyhow::{Context, anyhow, bail};
use ashlar_member::text_file;
use ashlar_proto::admin::{Call, StatusRequest};
use ashlar_proto::encoded::Encoded;
use ashlar_runtime::{Connection, Net, RealNet};
use bytes::Bytes;
use clap::Args;
use futures_util::future::LocalBoxFuture;
use hyper_util::rt::TokioIo;
pub(super) use keys::find as keys;
use remote::Remote;
pub(super) use remote::trust;
use std::{
    ffi::OsString,
    fmt,
    future::Future,
    io,
    path::{Path, PathBuf},
    pin::Pin,
    task::{self, Poll},
};
use tonic::{
    Code, Request, Status,
    client::Grpc,
    codegen::{
        Service,
        http::{Uri, uri::PathAndQuery},
    },
    transport::{Channel, Endpoint},
};
pub(super) use url::{Scheme, Url};

const SOCKET_VARIABLE: &str = "ASHLAR_ADMIN";
const ENDPOINT_VARIABLE: &str = "ASHLAR_ENDPOINT";
/// The default directory of `ashlar dev`.
const FOLDER: &str = "ashlar-data";
/// Where packages install the configuration.
pub(super) const CONFIG: &str = "/etc/ashlar/node.toml";
/// The directory of the store that the container image starts without a configuration.
pub(super) const VOLUME: &str = "/var/lib/ashlar";

/// The options that select a node and the output format.
#[derive(Args, Clone, Debug, Default)]
pub(super) struct Admin {
    /// Connect to this admin socket, DATA_DIR/admin.sock of a local node. Default: ASHLAR_ADMIN or
    /// ASHLAR_ENDPOINT, then the node in ./ashlar-data, then the node of /etc/ashlar/node.toml.
    #[arg(long, value_name = "PATH", conflicts_with = "endpoint")]
    admin: Option<PathBuf>,
    /// Connect to a node's S3 endpoint, https://HOST:PORT. Without a scheme, uses http for loopback and https
    /// otherwise. Signs with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or the keys of AWS_PROFILE.
    #[arg(long, value_name = "URL", alias = "endpoint-url")]
    endpoint: Option<String>,
    /// Print one JSON document.
    #[arg(long)]
    pub(super) json: bool,
}

/// Flags that may precede the command, as in `ashlar --endpoint URL status`, and whether each takes a value.
const BEFORE: [(&str, bool); 4] =
    [("--admin", true), ("--endpoint", true), ("--endpoint-url", true), ("--json", false)];
/// Further flags that may precede the subcommand of `jobs`, as in `ashlar jobs --all list`.
const BEFORE_IN_JOBS: &[(&str, bool)] =
    &[("--all", false), ("--watch", false), ("-a", false), ("-w", false), ("-aw", false), ("-wa", false)];

/// Moves those flags after the command, where each command defines them.
pub(super) fn flags_behind(arguments: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let mut arguments = arguments.peekable();
    let (mut line, mut flags): (Vec<OsString>, Vec<OsString>) = (Vec::new(), Vec::new());
    line.extend(arguments.next());
    while let Some(argument) = arguments.peek().and_then(|argument| argument.to_str()) {
        if line.len() == 1 && argument == "jobs" {
            line.extend(arguments.next());
            continue;
        }
        let mut known = BEFORE.iter().chain(if line.len() == 2 { BEFORE_IN_JOBS } else { &[] });
        let name = argument.split('=').next().unwrap_or_default();
        let Some((_, takes_value)) = known.find(|(flag, _)| *flag == name) else { break };
        let count = if *takes_value && !argument.contains('=') { 2 } else { 1 };
        flags.extend(arguments.by_ref().take(count));
    }
    line.extend(arguments);
    line.extend(flags);
    line
}

/// The address of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Address {
    Socket(PathBuf),
    Endpoint(String),
}

/// What selects the node when no flag does.
struct Defaults<'a> {
    variable: &'a dyn Fn(&str) -> Option<OsString>,
    folder: &'a Path,
    config: &'a Path,
}

impl Admin {
    /// Sends a read-only request.
    pub(super) async fn ask<C: Call>(&self, request: C) -> anyhow::Result<C::Reply> {
        self.open().await?.call(request).await
    }

    /// Sends a change, after printing which cluster it affects.
    pub(super) async fn change<C: Call>(&self, request: C) -> anyhow::Result<C::Reply> {
        self.open_to_change().await?.call(request).await
    }

    /// Connects and prints the cluster, for a change that takes several calls.
    pub(super) async fn open_to_change(&self) -> anyhow::Result<Client> {
        let mut client = self.open().await?;
        // The node may belong to no cluster, and the user may lack `admin:Status`.
        if let Ok(status) = client.call(StatusRequest {}).await
            && !status.cluster.is_empty()
        {
            eprintln!("cluster {}, via node {} at {client}", status.cluster, status.node);
        }
        Ok(client)
    }

    pub(super) async fn open(&self) -> anyhow::Result<Client> {
        let variable = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
        let defaults = Defaults { variable: &variable, folder: Path::new(FOLDER), config: Path::new(CONFIG) };
        match self.address(&defaults)? {
            Address::Socket(path) => Client::connect(path).await,
            Address::Endpoint(url) => Ok(Client::Remote(Remote::new(&url, &variable)?)),
        }
    }

    fn address(&self, defaults: &Defaults<'_>) -> anyhow::Result<Address> {
        let Defaults { variable, folder, config } = defaults;
        if let Some(path) = &self.admin {
            return Ok(Address::Socket(path.clone()));
        }
        if let Some(url) = &self.endpoint {
            return Ok(Address::Endpoint(url.clone()));
        }
        match (variable(SOCKET_VARIABLE), variable(ENDPOINT_VARIABLE)) {
            (Some(_), Some(_)) => {
                bail!("{SOCKET_VARIABLE} and {ENDPOINT_VARIABLE} are both set: unset one of them")
            }
            (Some(path), None) => return Ok(Address::Socket(path.into())),
            (None, Some(url)) => {
                let url = url.into_string();
                return url
                    .map(Address::Endpoint)
                    .map_err(|_| anyhow!("{ENDPOINT_VARIABLE} is not valid UTF-8"));
            }
            (None, None) => {}
        }
        if folder.is_dir() {
            return Ok(Address::Socket(folder.join("node-1/data").join(ADMIN_SOCKET)));
        }
        if config.exists() {
            let data_dir = data_dir(config)
                .with_context(|| format!("cannot read the data directory from {}", config.display()))?;
            return Ok(Address::Socket(data_dir.join(ADMIN_SOCKET)));
        }
        let in_volume = Path::new(VOLUME).join("node-1/data");
        if in_volume.is_dir() {
            return Ok(Address::Socket(in_volume.join(ADMIN_SOCKET)));
        }
        bail!(
            "no node to connect to: neither ./{} nor {} exists. Choose a node with --admin \
             DATA_DIR/{ADMIN_SOCKET} or --endpoint https://HOST:PORT",
            folder.display(),
            config.display()
        )
    }
}

/// Reads only `data_dir`: the file may have other mistakes while its node still runs with an earlier version.
fn data_dir(config: &Path) -> anyhow::Result<PathBuf> {
    let table: toml::Table = text_file::read(config)?.parse()?;
    let path = table.get("data_dir").and_then(toml::Value::as_str).context("`data_dir` is not set")?;
    Ok(path.into())
}

/// A connection to a node.
pub(super) enum Client {
    Socket { channel: Channel, path: PathBuf },
    Remote(Remote),
}

/// The address, for messages.
impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket { path, .. } => write!(f, "{}", path.display()),
            Self::Remote(remote) => remote.fmt(f),
        }
    }
}

impl Client {
    /// Connects immediately, so that a stopped node is reported before the first call.
    async fn connect(path: PathBuf) -> anyhow::Result<Self> {
        let endpoint = Endpoint::from_static("http://admin.invalid");
        match endpoint.connect_with_connector(SocketConnector(path.clone())).await {
            Ok(channel) => Ok(Self::Socket { channel, path }),
            // The transport's error wraps the cause in several layers. A second attempt returns it directly.
            Err(_) => Err(match RealNet.connect_unix(&path).await {
                Ok(_) => connection_lost(&path),
                Err(error) => not_connected(&path, &error),
            }),
        }
    }

    pub(super) async fn call<C: Call>(&mut self, request: C) -> anyhow::Result<C::Reply> {
        match self {
            Self::Socket { channel, path } => {
                let reply = call_socket(channel, path, (C::METHOD, C::PATH), request.to_protobuf()).await?;
                C::reply_from_protobuf(reply).context("the node's reply is malformed")
            }
            Self::Remote(remote) => C::reply_from_json(&remote.call(C::METHOD, &request.to_json()?).await?)
                .context("the response is not from an Ashlar node; check the endpoint"),
        }
    }
}

/// Takes and returns encoded messages, so that one copy of the gRPC client serves all methods.
fn call_socket<'a>(
    channel: &Channel,
    socket: &'a Path,
    (method, route): (&'static str, &'static str),
    request: Bytes,
) -> LocalBoxFuture<'a, anyhow::Result<Bytes>> {
    let mut client = Grpc::new(channel.clone()).max_decoding_message_size(ashlar_rpc::MAX_MESSAGE_BYTES);
    Box::pin(async move {
        client.ready().await.map_err(|_| connection_lost(socket))?;
        match client.unary(Request::new(request), PathAndQuery::from_static(route), Encoded).await {
            Ok(reply) => Ok(reply.into_inner()),
            // Only a status that the transport made has a source.
            Err(status) if std::error::Error::source(&status).is_some() => Err(connection_lost(socket)),
            Err(status) => Err(Refused::of(method, &status).into()),
        }
    })
}

fn not_connected(socket: &Path, error: &io::Error) -> anyhow::Error {
    let socket = socket.display();
    if error.kind() == io::ErrorKind::NotFound {
        not_running(&format!("its admin socket {socket} does not exist"))
    } else if error.kind() == io::ErrorKind::ConnectionRefused {
        not_running(&format!("nothing is listening on {socket}"))
    } else if error.kind() == io::ErrorKind::PermissionDenied {
        anyhow!("permission denied for {socket}: run the command with sudo, or use --endpoint")
    } else {
        anyhow!("cannot connect to {socket}: {error}")
    }
}

fn not_running(evidence: &str) -> anyhow::Error {
    anyhow!(
        "the node is not running: {evidence}. Start it (`systemctl start ashlar` or `ashlar dev`), or choose \
         another node with --admin or --endpoint"
    )
}

fn connection_lost(socket: &Path) -> anyhow::Error {
    anyhow!(
        "lost the connection to the node at {}; it may have stopped. If the command was a change, check \
         whether it took effect before you repeat it",
        socket.display()
    )
}

/// The node refused the request. The message is the node's.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct Refused {
    /// The name of the gRPC status code.
    code: String,
    message: String,
}

impl Refused {
    fn of(method: &str, status: &Status) -> Self {
        let message = match status.message() {
            "" if status.code() == Code::Unimplemented => {
                format!(
                    "this node runs an older build without {method}; run the command against an upgraded \
                     node"
                )
            }
            message => message.to_owned(),
        };
        Self { code: format!("{:?}", status.code()), message }
    }
}

/// Whether the error came from the node itself, not from the connection.
pub(super) fn is_refusal(error: &anyhow::Error) -> bool {
    error.is::<Refused>()
}

/// Whether a node refused because it runs a build that does not have the method.
pub(super) fn is_older(error: &anyhow::Error) -> bool {
    has_code(error, &format!("{:?}", Code::Unimplemented))
}

/// Whether the S3 port denied the method. Older builds also deny unknown methods, except to root.
pub(super) fn is_denied(error: &anyhow::Error) -> bool {
    has_code(error, "AccessDenied")
}

pub(super) fn is_not_found(error: &anyhow::Error) -> bool {
    has_code(error, &format!("{:?}", Code::NotFound))
}

fn has_code(error: &anyhow::Error, code: &str) -> bool {
    error.downcast_ref::<Refused>().is_some_and(|refused| refused.code == code)
}

#[derive(Clone)]
struct SocketConnector(PathBuf);

impl Service<Uri> for SocketConnector {
    type Response = TokioIo<Box<dyn Connection>>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut task::Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let path = self.0.clone();
        Box::pin(async move { RealNet.connect_unix(&path).await.map(TokioIo::new) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn behind(line: &str) -> String {
        let line = flags_behind(line.split(' ').map(OsString::from));
        line.iter().map(|word| word.to_str().unwrap()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn common_flags_may_precede_the_command() {
        assert_eq!(behind("ashlar --endpoint U status --check"), "ashlar status --check --endpoint U");
        assert_eq!(behind("ashlar --json --admin=S user list"), "ashlar user list --json --admin=S");
        for same in ["ashlar", "ashlar status --admin S", "ashlar --version", "ashlar --admin"] {
            assert_eq!(behind(same), same);
        }
    }

    #[test]
    fn flags_of_jobs_may_precede_its_subcommand() {
        assert_eq!(behind("ashlar jobs --all list"), "ashlar jobs list --all");
        assert_eq!(behind("ashlar --json jobs -w -a ls"), "ashlar jobs ls --json -w -a");
        assert_eq!(behind("ashlar jobs -aw list"), "ashlar jobs list -aw");
        assert_eq!(behind("ashlar jobs --admin S pause scrub"), "ashlar jobs pause scrub --admin S");
        for same in ["ashlar jobs --all", "ashlar jobs list --all", "ashlar --all status"] {
            assert_eq!(behind(same), same);
        }
    }

    #[tokio::test]
    async fn a_missing_or_dead_socket_means_that_the_node_is_not_running() {
        let dir = tempfile::tempdir().unwrap();
        let (missing, dead) = (dir.path().join("missing.sock"), dir.path().join("dead.sock"));
        drop(std::os::unix::net::UnixListener::bind(&dead).unwrap());
        for (path, evidence) in [(missing, "does not exist"), (dead, "nothing is listening")] {
            let error = Client::connect(path).await.err().unwrap();
            let message = format!("{error:#}");
            assert!(
                message.starts_with("the node is not running") && message.contains(evidence),
                "{message}"
            );
            assert!(!message.contains("transport") && !is_refusal(&error), "{message}");
        }
    }

    #[test]
    fn the_first_source_that_names_a_node_wins() {
        let dir = tempfile::tempdir().unwrap();
        let (folder, config) = (dir.path().join("ashlar-data"), dir.path().join("node.toml"));
        let address = |admin: Option<&str>, endpoint: Option<&str>, variables: &[(&str, &str)]| {
            let variable = |name: &str| {
                variables.iter().find(|(known, _)| *known == name).map(|(_, value)| OsString::from(value))
            };
            let admin =
                Admin { admin: admin.map(PathBuf::from), endpoint: endpoint.map(str::to_owned), json: false };
            admin.address(&Defaults { variable: &variable, folder: &folder, config: &config })
        };
        let socket = |path: &str| Address::Socket(path.into());
        let set = [(SOCKET_VARIABLE, "/v")];

        let message = address(None, None, &[]).unwrap_err().to_string();
        assert!(message.contains("--admin") && message.contains("--endpoint"), "{message}");
        fs::write(&config, "\u{feff}data_dir = '/var/lib/x'\nnonsense = 1").unwrap();
        assert_eq!(address(None, None, &[]).unwrap(), socket("/var/lib/x/admin.sock"));
        fs::create_dir(&folder).unwrap();
        assert_eq!(address(None, None, &[]).unwrap(), Address::Socket(folder.join("node-1/data/admin.sock")));
        assert_eq!(address(None, None, &set).unwrap(), socket("/v"));
        assert_eq!(address(None, None, &[(ENDPOINT_VARIABLE, "u")]).unwrap(), Address::Endpoint("u".into()));
        assert!(address(None, None, &[set[0], (ENDPOINT_VARIABLE, "u")]).is_err());
        assert_eq!(address(Some("/f"), None, &set).unwrap(), socket("/f"));
        assert_eq!(address(None, Some("e"), &set).unwrap(), Address::Endpoint("e".into()));
    }
}
