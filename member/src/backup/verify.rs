//! Checks a backup without a cluster: every file that a restore needs is there and intact.

use super::{BackupError, Manifest};
use crate::{
    cluster::{
        entry::Entry,
        identity::Identity,
        roster::{self, Roster},
    },
    text::with_causes,
    tls::Certificates,
};
use ashlar_metadata::node::copying::is_sound;
use ashlar_runtime::Disk;
use std::path::Path;

/// Returns the manifest and what is wrong. Reads all files; `progress` gets the bytes read so far.
pub fn verify(
    disk: &dyn Disk,
    dir: &Path,
    mut progress: impl FnMut(u64, u64),
) -> Result<(Manifest, Vec<String>), BackupError> {
    let manifest = Manifest::load(disk, dir)?.ok_or_else(|| BackupError::None { path: dir.to_owned() })?;
    let (names, mut problems) =
        (disk.list_dir(dir).unwrap_or_default(), Vec::from_iter(manifest.empty_groups()));
    let (mut done, total) = (0, manifest.groups.iter().map(|group| group.bytes).sum());
    for group in &manifest.groups {
        if !names.contains(&group.file) {
            problems.push(format!("{} is missing", group.file));
        } else if !is_sound(disk, &dir.join(&group.file)) {
            problems.push(format!("{} is unreadable, truncated or does not match its digest", group.file));
        }
        done += group.bytes;
        progress(done, total);
    }
    let mut report = |file: &str, error: &dyn std::error::Error| {
        // The advice in these errors is for a data directory.
        let cause = with_causes(error);
        let cause = cause.split(';').next().unwrap_or_default();
        problems.push(if names.iter().any(|name| name == file) {
            cause.to_owned()
        } else {
            format!("{file} is missing")
        });
    };
    match Identity::load(disk, dir) {
        Ok(Some(identity)) => match Certificates::load(disk, dir, identity.cluster) {
            Ok(certificates) if certificates.is_intact() => {}
            Ok(_) => report("tls.json", &std::io::Error::other("tls.json has a damaged certificate or key")),
            Err(error) => report("tls.json", &error),
        },
        Ok(None) => report("node.json", &std::io::Error::other("node.json is missing")),
        Err(error) => report("node.json", &error),
    }
    match Entry::load(disk, dir) {
        Ok(entry) => {
            let groups = entry.into_map().into_iter().flat_map(|map| map.groups.into_keys());
            let lacking = groups.filter(|id| manifest.groups.iter().all(|group| group.group != id.0));
            problems.extend(lacking.map(|id| format!("backup.json lacks metadata group {id}")));
        }
        Err(error) => report("entry", &error),
    }
    // A restore works without it, and backups from before feature level 5 have none.
    if names.iter().any(|name| name == roster::FILE) && Roster::load(disk, dir).is_none() {
        problems.push(format!("{} is damaged", roster::FILE));
    }
    Ok((manifest, problems))
}
