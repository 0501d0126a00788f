//! `ashlar container`: the command of the container image, and its health check.

use super::{
    Admin, Command, Running,
    connection::{CONFIG, VOLUME},
    dev::{Dev, Keys},
    server::Server,
    succeeding,
};
use anyhow::{Context, anyhow, bail, ensure};
use ashlar_gateway::users::syntax;
use ashlar_member::text_file;
use ashlar_proto::admin as wire;
use ashlar_types::BucketName;
use clap::Args;
use rustix::fs::{Access, access};
use std::{future::ready, num::NonZeroU16, path::Path};

const READY_FILE: &str = "ready.json";

#[derive(Args)]
pub(super) struct Container {
    /// Exit with 0 if the store in this container is healthy.
    #[arg(long)]
    health: bool,
}

impl Container {
    pub(super) fn run(self) -> Running {
        if self.health {
            return succeeding(health());
        }
        command().map_or_else(|error| succeeding(ready(Err(error))), super::run)
    }
}

/// A configuration that cannot be read is an error of the server, never a reason to start an empty store.
fn is_configured() -> bool {
    !matches!(Path::new(CONFIG).symlink_metadata(), Err(error) if error.kind() == std::io::ErrorKind::NotFound)
}

fn command() -> anyhow::Result<Command> {
    if is_configured() {
        return Ok(Command::Server(Server::with_config(CONFIG.into())));
    }
    let volume = Path::new(VOLUME);
    ensure!(
        !volume.join("node.json").exists(),
        "{VOLUME} belongs to a node of a cluster: mount its configuration at {CONFIG}"
    );
    access(volume, Access::WRITE_OK)
        .with_context(|| format!("user {} cannot write to {VOLUME}", rustix::process::geteuid().as_raw()))?;
    let keys = match (variable("ASHLAR_ACCESS_KEY")?, variable("ASHLAR_SECRET_KEY")?) {
        (Some(access_key), Some(secret_key)) => {
            syntax::access_key(&access_key).context("ASHLAR_ACCESS_KEY")?;
            syntax::secret_key(&secret_key).context("ASHLAR_SECRET_KEY")?;
            if secret_key.len() < 16 {
                eprintln!("warning: an ASHLAR_SECRET_KEY of fewer than 16 characters is easy to guess");
            }
            Some(Keys { access_key, secret_key })
        }
        (None, None) => None,
        _ => bail!("set both ASHLAR_ACCESS_KEY and ASHLAR_SECRET_KEY, or neither"),
    };
    if keys.is_none() && std::env::var_os("MINIO_ROOT_USER").is_some() {
        eprintln!("warning: MINIO_ROOT_USER is ignored; set ASHLAR_ACCESS_KEY and ASHLAR_SECRET_KEY");
    }
    let bucket = variable("ASHLAR_BUCKET")?
        .map(|name| BucketName::parse(&name))
        .transpose()
        .context("ASHLAR_BUCKET")?;
    let console = variable("ASHLAR_CONSOLE_PORT")?
        .map(|port| port.parse::<NonZeroU16>().map(u16::from))
        .transpose()
        .context("ASHLAR_CONSOLE_PORT must be a port, such as 9001")?;
    Ok(Command::Dev(Dev::for_container(volume.into(), volume.join(READY_FILE), keys, bucket, console)))
}

/// The value of `name`, or the content of the file in `{name}_FILE`. An empty variable is not set.
fn variable(name: &str) -> anyhow::Result<Option<String>> {
    let given = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
    match (given(name), given(&format!("{name}_FILE"))) {
        (None, None) => Ok(None),
        (Some(value), None) => {
            value.into_string().map(Some).map_err(|_| anyhow!("{name} is not valid UTF-8"))
        }
        (None, Some(path)) => {
            let text = text_file::read_secret(Path::new(&path))
                .with_context(|| format!("cannot read {name}_FILE, {}", path.display()))?;
            ensure!(!text.trim().is_empty(), "{name}_FILE, {}, is empty", path.display());
            Ok(Some(text.trim().to_owned()))
        }
        (Some(_), Some(_)) => bail!("set either {name} or {name}_FILE"),
    }
}

/// A configured node only has to respond: restarting it would not help a cluster that is unformed or lacks other nodes.
async fn health() -> anyhow::Result<()> {
    let status = Admin::default()
        .ask(wire::StatusRequest {})
        .await
        .context("the store does not respond; see the container's log")?;
    let volume = Path::new(VOLUME);
    if !is_configured() && volume.join("node-1").exists() {
        ensure!(volume.join(READY_FILE).exists(), "the store is starting");
        ensure!(
            status.verdict.is_some_and(|verdict| verdict.serves_reads && verdict.writes),
            "the store cannot read or write; see `ashlar status`"
        );
    }
    Ok(())
}
