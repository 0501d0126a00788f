//! Checks a configuration against this machine. Changes nothing and binds no port, so the node may be running.

use anyhow::{Context, bail, ensure};
use ashlar_gateway::certificate::ServedCertificate;
use ashlar_member::{
    cluster::identity::Identity,
    config::{AccessLogTarget, Config},
    endpoint,
    store_keys::{self, KeyFileError},
    text_file,
};
use ashlar_runtime::Env;
use rustix::fs::{Access, access};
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

/// Checks the places of the metadata and the drives. A member starts despite a bad drive, so it gets only warnings for those.
pub(super) fn storage(config: &Config, env: &Env, is_member: bool) -> anyhow::Result<Vec<String>> {
    let is_writable = |path: &Path| access(existing(path), Access::WRITE_OK | Access::EXEC_OK).is_ok();
    let data_dir = &config.data_dir;
    // The packaged service creates this one.
    let is_created = data_dir == Path::new("/var/lib/ashlar") && !data_dir.exists();
    ensure!(
        is_created || is_writable(data_dir),
        "`data_dir`: this user cannot write to {}",
        existing(data_dir).display()
    );
    let mut warnings = Vec::new();
    for drive in &config.drives {
        let shown = drive.path.display();
        let others = config.drives.iter().map(|other| &other.path).filter(|other| **other != drive.path);
        let inside = others.chain([data_dir]).find(|other| other.starts_with(&drive.path));
        let mistake = match (inside, drive.capacity) {
            (Some(other), _) => {
                Some(format!("also holds {}; a drive needs a directory of its own", other.display()))
            }
            (None, Some(bytes)) if bytes < 1 << 20 => {
                Some(format!("has a capacity of {bytes} bytes; give a unit"))
            }
            (None, _) => None,
        };
        if let Some(mistake) = mistake {
            ensure!(is_member, "`drives`: {shown} {mistake}");
            warnings.push(format!("the drive {shown} {mistake}"));
        }
        if !is_writable(&drive.path) {
            warnings.push(format!("this user cannot write to the drive {shown}"));
        }
        if env.disk.usage(existing(&drive.path)).is_ok_and(|usage| drive.capacity > Some(usage.total_bytes)) {
            warnings.push(format!("the capacity of the drive {shown} exceeds the size of its file system"));
        }
    }
    Ok(warnings)
}

/// The path itself, or the directory in which it would be created.
fn existing(path: &Path) -> &Path {
    path.ancestors().find(|path| path.exists()).unwrap_or(Path::new("."))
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
    if let Some(AccessLogTarget::File(path)) = config.access_log.as_ref().map(|log| &log.to) {
        ensure!(!path.is_dir(), "`s3.access_log`: {} is a directory; name a file", path.display());
        let directory =
            path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        // The node creates its data directory, and the packaged service its log directory.
        let is_created = config.data_dir.starts_with(directory) || directory == Path::new("/var/log/ashlar");
        ensure!(
            is_created || directory.is_dir(),
            "`s3.access_log`: {} is not a directory",
            directory.display()
        );
    }
    config.outbound.check_files().context("`outbound`")?;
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
    endpoint::trust(config.vault.ca_file.as_deref(), "`vault.ca_file`").map(drop)
}
