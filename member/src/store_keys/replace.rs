//! Replaces a key file, and overwrites the former one so that its keys do not stay in the file system's free
//! space.
//!
//! Invariant: at every moment the path names a complete file. The former file is overwritten only after the
//! new one is durable under that path and was opened again.

use super::{KeyFileError, digest, text_of};
use ashlar_runtime::{Disk, OpenMode};
use std::{
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::{MetadataExt, PermissionsExt, chown},
    path::{Path, PathBuf},
};

const OWNER_WRITES: u32 = 0o200;

/// What became of the file that was replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Former {
    /// It was overwritten, or there was none.
    Gone,
    /// It has another hard link, which may be somebody's backup, and was left as it is.
    StillLinked,
}

/// `expected` is the digest of the text from which the new one was made; `None`: there was no file. `opens`
/// is given the text as it is read back. Keeps owner and mode: root changes the file, and the user of the
/// service reads it. Durable on return.
pub(super) fn replace(
    disk: &dyn Disk,
    path: &Path,
    expected: Option<[u8; 32]>,
    text: &str,
    opens: impl Fn(&str) -> bool,
) -> Result<Former, KeyFileError> {
    let failed = |source| KeyFileError::Write { path: path.to_owned(), source };
    // The target of a symbolic link is the file that has the keys.
    let path = &found(fs::canonicalize(path)).map_err(failed)?.unwrap_or_else(|| path.to_owned());
    let dir = path.parent().unwrap_or(Path::new("/"));
    let _lock = File::open(dir).and_then(|dir| dir.lock().map(|()| dir)).map_err(failed)?;
    let former = found(open_to_overwrite(path)).map_err(failed)?;
    if former.as_ref().map(|_| text_of(path)).transpose()?.map(|text| digest(&text)) != expected {
        return Err(KeyFileError::Changed { path: path.clone() });
    }
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    let temporary = &PathBuf::from(temporary);
    // A command that was interrupted may have left keys there.
    discard(temporary).map_err(failed)?;
    let renamed = write(disk, temporary, former.as_ref(), text).and_then(|()| {
        read_back(temporary, &opens)?;
        disk.rename(temporary, path)
    });
    if let Err(source) = renamed {
        let _first_error_counts = discard(temporary);
        return Err(failed(source));
    }
    disk.sync_dir(dir).and_then(|()| read_back(path, |read| read == text)).map_err(failed)?;
    let overwritten = former.as_ref().map_or(Ok(Former::Gone), overwrite_unlinked);
    overwritten.map_err(|source| KeyFileError::NotOverwritten { path: path.clone(), source })
}

fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Its owner may have made it read-only.
fn open_to_overwrite(path: &Path) -> io::Result<File> {
    let before = fs::metadata(path)?;
    if before.mode() & OWNER_WRITES != 0 {
        return File::options().write(true).open(path);
    }
    fs::set_permissions(path, fs::Permissions::from_mode(before.mode() | OWNER_WRITES))?;
    let file = File::options().write(true).open(path);
    fs::set_permissions(path, before.permissions())?;
    file
}

fn write(disk: &dyn Disk, path: &Path, like: Option<&File>, text: &str) -> io::Result<()> {
    let file = disk.open(path, OpenMode::CreateNew)?;
    if let Some(like) = like.map(File::metadata).transpose()? {
        chown(path, Some(like.uid()), Some(like.gid()))?;
        fs::set_permissions(path, like.permissions())?;
    }
    file.write_all_at(text.as_bytes(), 0)?;
    file.sync_data()
}

fn read_back(path: &Path, is_good: impl Fn(&str) -> bool) -> io::Result<()> {
    if is_good(&crate::text_file::read_secret(path)?) {
        return Ok(());
    }
    Err(io::Error::new(
        io::ErrorKind::InvalidData,
        "the new file does not read back the keys that were written",
    ))
}

fn discard(path: &Path) -> io::Result<()> {
    let Some(entry) = found(fs::symlink_metadata(path))? else { return Ok(()) };
    let file = entry.is_file().then(|| open_to_overwrite(path)).transpose()?;
    fs::remove_file(path)?;
    file.as_ref().map(overwrite_unlinked).transpose().map(drop)
}

fn overwrite_unlinked(mut file: &File) -> io::Result<Former> {
    let now = file.metadata()?;
    if now.nlink() > 0 {
        return Ok(Former::StillLinked);
    }
    io::copy(&mut io::repeat(0).take(now.len()), &mut file)?;
    file.sync_data()?;
    Ok(Former::Gone)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::RealDisk;
    use std::os::unix::fs::{FileExt, symlink};

    const OLD: &str = "the old keys\n";
    const NEW: &str = "new\n";

    /// A key file, and a handle that still shows its blocks after it was replaced.
    fn old_file(dir: &Path) -> (PathBuf, impl Fn() -> Vec<u8> + use<>) {
        let path = dir.join("keys");
        fs::write(&path, OLD).unwrap();
        let handle = File::open(&path).unwrap();
        let blocks = move || {
            let mut bytes = vec![1; OLD.len()];
            handle.read_exact_at(&mut bytes, 0).unwrap();
            bytes
        };
        (path, blocks)
    }

    #[test]
    fn the_former_file_is_overwritten_only_after_the_new_one_was_opened() {
        let dir = tempfile::tempdir().unwrap();
        let (path, blocks) = old_file(dir.path());
        let expected = Some(digest(OLD));
        assert!(replace(&RealDisk, &path, expected, NEW, |_| false).is_err());
        assert_eq!((fs::read_to_string(&path).unwrap(), blocks()), (OLD.into(), OLD.into()));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "the temporary file is left");

        let opens = |read: &str| read == NEW && blocks() == OLD.as_bytes();
        assert_eq!(replace(&RealDisk, &path, expected, NEW, opens).unwrap(), Former::Gone);
        assert_eq!((fs::read_to_string(&path).unwrap(), blocks()), (NEW.into(), vec![0; OLD.len()]));
    }

    #[test]
    fn a_file_that_changed_meanwhile_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let (path, _) = old_file(dir.path());
        for expected in [None, Some(digest("what it had before"))] {
            let refused = replace(&RealDisk, &path, expected, NEW, |_| true);
            assert!(matches!(refused, Err(KeyFileError::Changed { .. })), "{refused:?}");
        }
        assert_eq!(fs::read_to_string(&path).unwrap(), OLD);
    }

    #[test]
    fn a_hard_link_keeps_its_keys_and_a_symbolic_link_is_followed() {
        let dir = tempfile::tempdir().unwrap();
        let (path, _) = old_file(dir.path());
        let (hard, soft) = (dir.path().join("backup"), dir.path().join("link"));
        fs::hard_link(&path, &hard).unwrap();
        symlink(&path, &soft).unwrap();
        // Whatever has the temporary name is removed, not written through.
        symlink(&hard, dir.path().join("keys.new")).unwrap();
        assert_eq!(replace(&RealDisk, &soft, Some(digest(OLD)), NEW, |_| true).unwrap(), Former::StillLinked);
        assert_eq!([&hard, &path, &soft].map(|path| fs::read_to_string(path).unwrap()), [OLD, NEW, NEW]);
    }
}
