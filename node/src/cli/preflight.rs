//! `ashlar preflight`: checks whether this machine is suitable as a node.

mod service_user;

use super::{Hangup, Signals, print_json, print_text};
use ashlar_member::config::{Config, default_memory_limit};
use ashlar_preflight::{
    Request,
    finding::State,
    peer::{self, Address, NotAnAddress, listen::answer_all},
    report,
    system::System,
};
use ashlar_runtime::Env;
use clap::Args;
use service_user::ServiceUser;
use std::{
    io::{self, IsTerminal},
    net::{IpAddr, SocketAddr},
    os::unix::fs::{MetadataExt, lchown},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
};

/// Where packages put a node's configuration.
const CONFIG: &str = "/etc/ashlar/node.toml";
const FAILED: u8 = 1;
const WRONG_USE: u8 = 2;

#[derive(Args)]
pub(super) struct Preflight {
    /// Check the drives, directories and ports of this node configuration. Default: /etc/ashlar/node.toml, if
    /// it exists.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["drive", "data_dir"])]
    config: Option<PathBuf>,
    /// Check these drive directories instead of a configuration.
    #[arg(long, value_name = "DIR", num_args = 1..)]
    drive: Vec<PathBuf>,
    /// Check this data directory instead of a configuration.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// When run as root, check that this user can write to the directories. Default: ashlar, if it exists.
    #[arg(long, value_name = "NAME", conflicts_with = "listen")]
    user: Option<String>,
    /// Measure the network to these machines, which must be running `ashlar preflight --listen`.
    #[arg(long, value_name = "HOST[:PORT]", num_args = 1..)]
    peer: Vec<Address>,
    /// Serve network measurements from other machines until Ctrl-C. Use 0.0.0.0 for all interfaces.
    #[arg(
        long,
        value_name = "IP[:PORT]",
        value_parser = listen_address,
        conflicts_with_all = ["config", "drive", "data_dir", "peer", "json"]
    )]
    listen: Option<SocketAddr>,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
}

fn listen_address(text: &str) -> Result<SocketAddr, String> {
    let wrong = || "expected IP or IP:PORT".to_owned();
    let Address { host, port } = text.parse().map_err(|_: NotAnAddress| wrong())?;
    let ip: IpAddr = host.parse().map_err(|_| wrong())?;
    Ok(SocketAddr::new(ip, port))
}

impl Preflight {
    pub(super) async fn run(self) -> anyhow::Result<ExitCode> {
        let env = Env::real();
        if let Some(address) = self.listen {
            return listen(&env, address).await;
        }
        let (request, user) = match self.service_user().and_then(|user| Ok((self.request()?, user))) {
            Ok(both) => both,
            Err(error) => {
                eprintln!("ashlar: {error:#}");
                return Ok(ExitCode::from(WRONG_USE));
            }
        };
        if request.drives.is_empty() {
            eprintln!(
                "No drives are checked: pass a configuration with --config, or directories with --drive."
            );
        }
        let on_terminal = io::stderr().is_terminal();
        let mut report = ashlar_preflight::run(&env, &System::real(), &request, &mut |next| {
            if on_terminal {
                eprint!("\r\x1b[Kmeasuring {next}");
            }
        })
        .await;
        if on_terminal {
            eprint!("\r\x1b[K");
        }
        if let Some(user) = user {
            user.check(&mut report);
        }
        if self.json {
            print_json(&report)?;
        } else {
            print_text(&report.text())?;
        }
        if let Some(data_dir) = request.data_dir.as_deref().filter(|dir| dir.exists()) {
            keep(&env, &report, data_dir);
        }
        Ok(if report.state == State::Failed { ExitCode::from(FAILED) } else { ExitCode::SUCCESS })
    }

    fn service_user(&self) -> anyhow::Result<Option<ServiceUser>> {
        if !rustix::process::geteuid().is_root() {
            anyhow::ensure!(self.user.is_none(), "--user needs root; run preflight as that user instead");
            return Ok(None);
        }
        let name = self.user.as_deref().unwrap_or(service_user::PACKAGED);
        let user = ServiceUser::find(name);
        if user.is_none() {
            anyhow::ensure!(self.user.is_none(), "there is no user {name}");
            eprintln!("Directories are checked as root. If the node runs as another user, pass --user.");
        }
        Ok(user)
    }

    fn request(&self) -> Result<Request, ashlar_member::config::ConfigError> {
        let named = !self.drive.is_empty() || self.data_dir.is_some();
        let by_default = || (!named && Path::new(CONFIG).exists()).then(|| PathBuf::from(CONFIG));
        let Some(path) = self.config.clone().or_else(by_default) else {
            return Ok(Request {
                drives: self.drive.clone(),
                capacity_bytes: None,
                data_dir: self.data_dir.clone(),
                listeners: Vec::new(),
                peers: self.peer.clone(),
                memory_limit_bytes: default_memory_limit(),
            });
        };
        let config = Config::load(&path)?;
        let listeners = config.listeners();
        Ok(Request {
            capacity_bytes: config.drives.iter().try_fold(0, |sum, drive| drive.capacity?.checked_add(sum)),
            drives: config.drives.into_iter().map(|drive| drive.path).collect(),
            data_dir: Some(config.data_dir),
            listeners,
            peers: self.peer.clone(),
            memory_limit_bytes: config.memory_limit,
        })
    }
}

fn keep(env: &Env, report: &report::Report, data_dir: &Path) {
    let path = data_dir.join(report::FILE);
    // The node reads the report, also one that root has written.
    let hand_over = |()| {
        if rustix::process::geteuid().is_root() {
            lchown(&path, Some(data_dir.metadata()?.uid()), None)
        } else {
            Ok(())
        }
    };
    match report.keep(&*env.disk, data_dir).and_then(hand_over) {
        Ok(()) => eprintln!("Saved the report in {}", path.display()),
        Err(error) => eprintln!("Cannot save the report in {}: {error}", path.display()),
    }
}

async fn listen(env: &Env, address: SocketAddr) -> anyhow::Result<ExitCode> {
    let signals = Signals::take(Hangup::Stop)?;
    let listener = match env.net.listen(address).await {
        Ok(listener) => listener,
        Err(error) => {
            eprintln!("ashlar: cannot listen on {address}: {error}");
            return Ok(ExitCode::from(WRONG_USE));
        }
    };
    let port = match address.port() {
        peer::PORT_DEFAULT => String::new(),
        _ => format!(":{}", listener.local_addr()?.port()),
    };
    eprintln!("Listening on {} until Ctrl-C. On the other machines, run:", listener.local_addr()?);
    eprintln!("  ashlar preflight --peer THIS-HOST{port}");
    let system = System::real();
    let on_measured =
        Arc::new(|caller: SocketAddr| eprintln!("{} finished its measurement", caller.ip().to_canonical()));
    tokio::select! {
        () = answer_all(env, &system, &*listener, on_measured) => {}
        () = signals.until_stop(async || {}) => {}
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_has_an_ip_and_perhaps_a_port() {
        assert_eq!(listen_address("0.0.0.0"), Ok(SocketAddr::from(([0, 0, 0, 0], peer::PORT_DEFAULT))));
        assert_eq!(listen_address("[::1]:7"), Ok("[::1]:7".parse().unwrap()));
        for wrong in ["n1", "n1:9190", ""] {
            assert!(listen_address(wrong).is_err(), "{wrong}");
        }
    }
}
