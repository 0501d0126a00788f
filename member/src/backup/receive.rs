//! Writes a backup that a node sends piece by piece into a directory of the caller.
//!
//! A file gets its name when it is complete and durable, and `backup.json` is replaced last, so an
//! interrupted backup leaves the one before it usable.

use super::{BackupError, BackupSummary, IDENTITY, Manifest, Origin, claim, finish};
use ashlar_metadata::node::copying::{Copy, is_sound};
use ashlar_proto::admin::ReceiveBackupReply as Piece;
use ashlar_runtime::{Disk, DiskFile, OpenMode};
use ashlar_types::GroupId;
use base64::{Engine, engine::general_purpose::STANDARD};
use std::{io, path::Path};

pub struct Receiver<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    origin: Origin,
    _lock: Box<dyn Send + Sync>,
    /// The file that is being written, with its name and length.
    open: Option<(String, Box<dyn DiskFile>, u64)>,
    copies: Vec<Copy>,
}

/// Group files of the backup in the directory that still match their digests. Reads all of them.
pub fn kept_files(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>, BackupError> {
    let groups = Manifest::load(disk, dir)?.map(|manifest| manifest.groups).unwrap_or_default();
    Ok(groups.into_iter().map(|group| group.file).filter(|file| is_sound(disk, &dir.join(file))).collect())
}

impl<'a> Receiver<'a> {
    pub fn new(disk: &'a dyn Disk, dir: &'a Path, origin: Origin) -> Result<Self, BackupError> {
        let lock = claim(disk, dir, &origin.cluster)?;
        Ok(Self { disk, dir, origin, _lock: lock, open: None, copies: Vec::new() })
    }

    /// Returns the number of bytes written.
    pub fn write(&mut self, piece: &Piece) -> Result<u64, BackupError> {
        self.write_piece(piece).map_err(|source| BackupError::Receive { path: self.dir.to_owned(), source })
    }

    fn write_piece(&mut self, piece: &Piece) -> io::Result<u64> {
        let name = &piece.file;
        // The name comes from another machine, and must not lead out of the directory.
        let is_expected = match piece.group {
            Some(_) => name.starts_with("group-") && name.ends_with(".tables") && !name.contains('/'),
            None => IDENTITY.contains(&name.as_str()),
        };
        if !is_expected {
            return Err(io::Error::other("the node sent a file name that is not valid in a backup"));
        }
        let (path, partial) = (self.dir.join(name), self.dir.join(format!("{name}.new")));
        if piece.kept {
            self.add(piece, self.disk.open(&path, OpenMode::Read)?.len()?);
            return Ok(0);
        }
        let (open, file, len) = match self.open.take() {
            Some(open) => open,
            None => {
                let file = self.disk.open(&partial, OpenMode::Create)?;
                file.truncate(0)?;
                (name.clone(), file, 0)
            }
        };
        if (&open, len) != (name, piece.offset) {
            return Err(io::Error::other("a piece of the backup is missing"));
        }
        let data = STANDARD.decode(&piece.data).map_err(io::Error::other)?;
        if !data.is_empty() {
            file.write_parts_at(&[&data], len)?;
        }
        let len = len + data.len() as u64;
        if piece.ends_file {
            file.sync_data()?;
            self.disk.rename(&partial, &path)?;
            self.disk.sync_dir(self.dir)?;
            self.add(piece, len);
        } else {
            self.open = Some((open, file, len));
        }
        Ok(data.len() as u64)
    }

    fn add(&mut self, last: &Piece, bytes: u64) {
        let copy = |group| Copy { group: GroupId(group), name: last.file.clone(), bytes, kept: last.kept };
        self.copies.extend(last.group.map(copy));
    }

    pub fn finish(self) -> Result<BackupSummary, BackupError> {
        if self.open.is_some() || self.copies.is_empty() {
            let source = io::Error::other("the node ended the backup early");
            return Err(BackupError::Receive { path: self.dir.to_owned(), source });
        }
        finish(self.disk, self.dir, self.origin, self.copies)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_runtime::RealDisk;
    use ashlar_types::Timestamp;

    fn receiver(dir: &Path) -> Receiver<'_> {
        let origin = Origin { cluster: "c".into(), node: 1, at: Timestamp(5), build: "b".into() };
        Receiver::new(&RealDisk, dir, origin).unwrap()
    }

    fn piece(file: &str, offset: u64, data: &str, ends_file: bool) -> Piece {
        Piece {
            file: file.into(),
            group: Some(1),
            offset,
            data: STANDARD.encode(data),
            ends_file,
            ..Piece::default()
        }
    }

    #[test]
    fn a_backup_that_breaks_off_leaves_the_one_before() {
        let dir = tempfile::tempdir().unwrap();
        let mut first = receiver(dir.path());
        first.write(&piece("group-1-7.tables", 0, "ab", false)).unwrap();
        first.write(&piece("group-1-7.tables", 2, "c", true)).unwrap();
        assert_eq!(first.finish().unwrap().bytes, 3);

        let mut second = receiver(dir.path());
        assert!(second.write(&piece("group-/../x.tables", 0, "x", true)).is_err());
        assert!(second.write(&piece("group-1-9.tables", 1, "gap", true)).is_err());
        second.write(&piece("group-1-9.tables", 0, "half", false)).unwrap();
        assert!(second.finish().is_err());
        let kept = Manifest::load(&RealDisk, dir.path()).unwrap().unwrap().groups.remove(0).file;
        assert_eq!(std::fs::read(dir.path().join(kept)).unwrap(), b"abc");
    }
}
