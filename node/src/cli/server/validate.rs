//! Checks a configuration against this machine. Changes nothing and binds no port, so the node may be running.

use anyhow::{Context, bail, ensure};
use ashlar_gateway::certificate::ServedCertificate;
use ashlar_member::{
    cluster::identity::Identity,
    config::{AccessLogTarget, Config},
    http_client,
    store_keys::{self, KeyFileError},
    text_file,
};
use ashlar_runtime::Env;
use std::{net::SocketAddr, path::Path};

/// Refuses to create a directory whose name was meant to be expanded, such as `~/d1` or `disk{1...4}`.
pub(super) fn directories(config: &Config, env: &Env) -> anyhow::Result<()> {
    let drives = config.drives.iter().map(|drive| ("drives", &drive.path));
    for (key, path) in [("data_dir", &config.data_dir)].into_iter().chain(drives) {
        if !is_pattern(path) || path.exists() {
            continue;
        }
        // A member must also start while one of its drives is missing.
        ensure!(
            Identity::load(&*env.disk, &config.data_dir)?.is_some(),
            "`{key}`: {} does not exist, and `~`, `$`, `*` and braces are not expanded. Write out each directory, or \
             create it first if this is really its name",
            path.display()
        );
    }
    Ok(())
}

fn is_pattern(path: &Path) -> bool {
    let text = path.to_string_lossy();
    text.starts_with('~') || text.contains(['{', '*', '$'])
}

pub(super) fn ports(config: &Config) -> anyhow::Result<()> {
    let listeners = config.listeners();
    for (position, &(key, address)) in listeners.iter().enumerate() {
        let mut earlier = listeners[..position].iter();
        if let Some((other, _)) =
            earlier.find(|(_, other)| covers(*other, address) || covers(address, *other))
        {
            bail!("`{other}` and `{key}` both use port {}: give each its own", address.port());
        }
    }
    Ok(())
}

fn covers(wide: SocketAddr, other: SocketAddr) -> bool {
    let has_all = wide.ip().is_unspecified() && (wide.is_ipv6() || other.is_ipv4());
    wide.port() != 0 && wide.port() == other.port() && (has_all || wide.ip() == other.ip())
}

/// Reads the files that the node reads when it starts. Returns warnings about those that would not prevent the start.
pub(super) fn files(config: &Config, env: &Env) -> anyhow::Result<Vec<String>> {
    let certificates = [
        ("s3", config.s3_certificate.clone()),
        ("website", config.website.clone().and_then(|website| website.certificate)),
        ("console", config.console.clone().and_then(|console| console.certificate)),
    ];
    for (table, files) in certificates {
        let Some(files) = files else { continue };
        ServedCertificate::load(env, table.into(), files)
            .with_context(|| format!("the certificate of `{table}`"))?;
    }
    if let Some(AccessLogTarget::File(path)) = config.access_log.as_ref().map(|log| &log.to)
        && let Some(directory) = path.parent().filter(|parent| !parent.as_os_str().is_empty())
    {
        // The node creates its data directory, and the packaged service its log directory.
        let is_created = config.data_dir.starts_with(directory) || directory == Path::new("/var/log/ashlar");
        ensure!(
            is_created || directory.is_dir(),
            "`s3.access_log`: {} is not a directory",
            directory.display()
        );
    }
    let Some(keys) = &config.key_file else { return Ok(Vec::new()) };
    match store_keys::read(keys) {
        Err(KeyFileError::NoCredentials { name }) => {
            return Ok(vec![format!(
                "`key_file` was not checked: only the service has the credential {name:?}"
            )]);
        }
        read => drop(read.context("`key_file`")?),
    }
    let problem = store_keys::transit_key(keys).and_then(|_| vault_files(config).err());
    Ok(problem.iter().map(|error| format!("the keys would stay locked: {error:#}")).collect())
}

fn vault_files(config: &Config) -> anyhow::Result<()> {
    if let Some(Ok(path)) = config.vault.token_file.as_deref().map(store_keys::located) {
        text_file::read_secret(&path)
            .with_context(|| format!("cannot read `vault.token_file`, {}", path.display()))?;
    }
    http_client::trust(config.vault.ca_file.as_deref(), "`vault.ca_file`").map(drop)
}
