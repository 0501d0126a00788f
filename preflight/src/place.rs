//! A directory that a node is to use, with what is below it: file system, device, space, flushes.

use crate::{
    flush::{self, Flushes},
    system::{System, device::Device, lossy, mounts::Mount},
};
use ashlar_runtime::{DiskUsage, Env};
use serde::{Deserialize, Serialize};
use std::{
    io,
    path::{Path, PathBuf},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    Drive,
    /// Identity and metadata.
    DataDir,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Place {
    pub role: Role,
    #[serde(serialize_with = "lossy")]
    pub path: PathBuf,
    pub directory: Directory,
    pub mount: Option<Mount>,
    pub device: Option<Device>,
    pub space: Option<Space>,
    pub flushes: Flushing,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Directory {
    There,
    /// A node makes it; until then, what holds this one is what would hold it.
    Missing(#[serde(serialize_with = "lossy")] PathBuf),
    Unusable(ProbeError),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Flushing {
    Measured(Flushes),
    Failed(ProbeError),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Space {
    pub total_bytes: u64,
    pub available_bytes: u64,
}

/// Why something could not be done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeError {
    pub kind: TroubleKind,
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TroubleKind {
    Denied,
    Full,
    ReadOnly,
    NotADirectory,
    Other,
}

impl From<io::Error> for ProbeError {
    fn from(error: io::Error) -> Self {
        let kinds = [
            (io::ErrorKind::PermissionDenied, TroubleKind::Denied),
            (io::ErrorKind::StorageFull, TroubleKind::Full),
            (io::ErrorKind::QuotaExceeded, TroubleKind::Full),
            (io::ErrorKind::ReadOnlyFilesystem, TroubleKind::ReadOnly),
            (io::ErrorKind::NotADirectory, TroubleKind::NotADirectory),
        ];
        let kind = kinds.into_iter().find(|(kind, _)| *kind == error.kind());
        let kind = kind.map_or(TroubleKind::Other, |(_, kind)| kind);
        // The number stands behind the text, and says the same.
        let text = error.to_string();
        Self { kind, text: text.split(" (os error").next().unwrap_or(&text).to_owned() }
    }
}

impl Place {
    /// Looks and measures; blocks for a second or two. The directory is not made.
    pub fn gather(env: &Env, system: &System, role: Role, path: &Path) -> Self {
        let mut place = Self {
            role,
            path: path.to_owned(),
            directory: Directory::There,
            mount: None,
            device: None,
            space: None,
            flushes: Flushing::Failed(ProbeError { kind: TroubleKind::Other, text: "not measured".into() }),
        };
        let held_by = match nearest(path) {
            Ok(found) => found,
            Err(error) => {
                place.directory = Directory::Unusable(error.into());
                return place;
            }
        };
        if !held_by.is_itself {
            place.directory = Directory::Missing(held_by.dir.clone());
        }
        place.mount = system.mount_of(&held_by.dir);
        place.device = place.mount.as_ref().and_then(|mount| system.device_of(mount));
        place.space =
            env.disk.usage(&held_by.dir).ok().map(|DiskUsage { total_bytes, available_bytes, device: _ }| {
                Space { total_bytes, available_bytes }
            });
        place.flushes = match flush::measure(env, &held_by.dir) {
            Ok(flushes) => Flushing::Measured(flushes),
            Err(error) => Flushing::Failed(error.into()),
        };
        place
    }
}

struct Found {
    dir: PathBuf,
    is_itself: bool,
}

/// The directory without links, or the nearest one above it that exists.
fn nearest(path: &Path) -> io::Result<Found> {
    let path = std::path::absolute(path)?;
    for above in path.ancestors() {
        match std::fs::canonicalize(above) {
            Ok(dir) if dir.is_dir() => return Ok(Found { dir, is_itself: above == path }),
            Ok(_) => return Err(io::ErrorKind::NotADirectory.into()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Err(io::ErrorKind::NotFound.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::made_up::Machine;

    fn gather(path: &Path) -> Place {
        let mounts = "28 1 254:0 / / rw - ext4 /dev/vda rw";
        let machine = Machine::with(&[("proc/self/mountinfo", mounts), ("sys/dev/block/254:0/size", "8")]);
        Place::gather(&Env::real(), &machine.system(), Role::Drive, path)
    }

    #[test]
    fn a_missing_directory_is_described_by_its_ancestor_and_not_created() {
        let dir = tempfile::tempdir().unwrap();
        let there = gather(dir.path());
        assert_eq!(there.directory, Directory::There);
        assert!(matches!(there.flushes, Flushing::Measured(_)), "{:?}", there.flushes);
        let wanted = dir.path().join("d1/ashlar");
        let missing = gather(&wanted);
        let held_by = dir.path().canonicalize().unwrap();
        assert_eq!(missing.directory, Directory::Missing(held_by));
        assert!(matches!(missing.flushes, Flushing::Measured(_)), "{:?}", missing.flushes);
        assert_eq!(missing.device.and_then(|device| device.size_bytes), Some(4096));
        assert_eq!(missing.space.map(|space| space.total_bytes), there.space.map(|space| space.total_bytes));
        assert!(!dir.path().join("d1").exists());
    }

    #[test]
    fn a_file_in_the_way_is_an_error() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for path in [file.path().to_owned(), file.path().join("below")] {
            let Directory::Unusable(trouble) = gather(&path).directory else { panic!("{path:?}") };
            assert_eq!(trouble.kind, TroubleKind::NotADirectory);
        }
    }

    #[test]
    fn what_was_seen_can_be_kept_whatever_the_names_are() {
        use std::{ffi::OsStr, os::unix::ffi::OsStrExt};
        let dir = tempfile::tempdir().unwrap();
        let place = gather(&dir.path().join(OsStr::from_bytes(b"\xff")));
        let kept = serde_json::to_string(&place).unwrap();
        let back: Place = serde_json::from_str(&kept).unwrap();
        assert_eq!((back.role, back.flushes), (place.role, place.flushes));
    }
}
